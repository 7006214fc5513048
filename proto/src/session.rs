//! The messages between a mount and its node: [`Command`], [`ToNode`], [`ToMount`].

use crate::bad::{BadMessage, Why};
use crate::copies::{read_objects, wire_objects};
use crate::field::{Field, Message, at_most, messages, need};
use crate::listed::{read_answer, wire_answer};
use crate::ops::is_clusters_own;
use crate::packed::ListingForm;
use crate::v1::{self, to_mount, to_node};
use crate::{CLIENT_MAX, FORMAT_OLDEST, FORMAT_VERSION, SPEAKS};
use baton_core::limits::{COMMANDS_MESSAGE_BYTES, ORPHANS_AT_ONCE, SESSION_WINDOW};
use baton_core::meta::{
    Op, Query,
    ops::{SliceRef, WriteData},
};
use baton_core::protocol::Speaks;
use baton_core::session::{Command, ToMount, ToNode};
use baton_core::types::{Cred, Ino, Stamp};

messages! {
    Command = v1::Command { session, number, acked, cred, op } if mount_may_send;
}

fn mount_may_send(command: &Command) -> Result<(), BadMessage> {
    if is_clusters_own(&command.op) {
        return Err(Why::ClusterOnly.at(command.op.name()));
    }
    if command.number == 0 { Err(Why::Zero.at("number")) } else { Ok(()) }
}

pub(crate) fn wire_commands(commands: Vec<Command>) -> v1::Commands {
    v1::Commands { commands: commands.into_wire() }
}

pub(crate) fn read_commands(wire: v1::Commands) -> Result<Vec<Command>, BadMessage> {
    at_most(wire.commands.len(), SESSION_WINDOW, "commands")?;
    need(wire.commands, "commands")
}

/// Splits commands into lists for one message each, in their order. A longer command travels alone.
pub fn in_messages(commands: Vec<Command>) -> Vec<Vec<Command>> {
    let mut lists = Vec::new();
    let mut list = Vec::new();
    let mut bytes = 0;
    for command in commands {
        let more = room_for(&command);
        if !list.is_empty() && bytes + more > COMMANDS_MESSAGE_BYTES {
            lists.push(std::mem::take(&mut list));
            bytes = 0;
        }
        bytes += more;
        list.push(command);
    }
    if !list.is_empty() {
        lists.push(list);
    }
    lists
}

/// An upper bound for the bytes of a command in a message: the fields that can be long, and a kilobyte for the rest
/// of each part (two names at most, and some twenty numbers).
fn room_for(command: &Command) -> usize {
    const VARINT64_MAX: usize = 10;
    let slice = |slice: &SliceRef| slice.nodes.len() * VARINT64_MAX;
    let long_fields = |part: &Op| match part {
        Op::Delegate(_) | Op::Return(_) => part.weight(),
        Op::Write(write) => match &write.data {
            WriteData::Inline(bytes) => bytes.len(),
            WriteData::Slice(of) => slice(of),
        },
        Op::CreateWhole(create) => create.data.len(),
        Op::Symlink(link) => link.target.len(),
        Op::SetXattr(set) => set.value.len(),
        Op::PlaceSlice(place) => place.nodes.len() * VARINT64_MAX,
        Op::Merge(merge) => slice(&merge.slice),
        _ => 0,
    };
    let inos = if let Op::Forward(op) = &command.op { op.held.len() + op.found.len() } else { 0 };
    command.op.parts().map(|part| 1024 + long_fields(part)).sum::<usize>() + inos * VARINT64_MAX + command.cred.weight()
}

pub(crate) fn wire_question(id: u64, cred: Cred, query: Query) -> v1::Question {
    v1::Question { id, cred: cred.into_wire(), query: query.into_wire(), session: None, is_guess: false }
}

pub(crate) fn read_question(wire: v1::Question) -> Result<(u64, Cred, Query), BadMessage> {
    Ok((wire.id, need(wire.cred, "ask.cred")?, need(wire.query, "ask.query")?))
}

pub(crate) fn wire_who_holds(round: u64, inos: Vec<Ino>) -> v1::WhoHolds {
    v1::WhoHolds { round, inos: inos.into_wire() }
}

/// Reads the removed files that a mount has open. A follower passes them on, in a message that has a limit too.
pub(crate) fn read_held(inos: Vec<u64>) -> Result<Vec<Ino>, BadMessage> {
    at_most(inos.len(), ORPHANS_AT_ONCE, "holds.inos")?;
    need(inos, "holds.inos")
}

pub(crate) fn read_client(client: String) -> Result<String, BadMessage> {
    at_most(client.len(), CLIENT_MAX, "client")?;
    Ok(client)
}

/// Fails unless both sides speak a common version. The other side speaks the versions from `oldest` to `newest`.
/// Versions count from 1; a side that names no oldest version speaks only one.
pub(crate) fn have_one_in_common(ours: Speaks, oldest: u32, newest: u32) -> Result<(), Why> {
    let oldest = if oldest == 0 { newest } else { oldest };
    if oldest > ours.newest {
        Err(Why::Newer { theirs: oldest, ours: ours.newest })
    } else if newest < ours.oldest {
        Err(Why::Older { theirs: newest, ours: ours.oldest })
    } else {
        Ok(())
    }
}

impl From<ToNode> for v1::ToNode {
    fn from(message: ToNode) -> Self {
        use to_node::Is;
        let is = match message {
            ToNode::Hello { session, client, nonce, link } => {
                let (wire_version, wire_oldest) = (FORMAT_VERSION, FORMAT_OLDEST);
                let session = session.into_wire();
                Is::Hello(to_node::Hello {
                    session,
                    client,
                    nonce,
                    wire_version,
                    wire_oldest,
                    link,
                    reads_packed: true,
                })
            }
            ToNode::Commands(commands) => Is::Commands(wire_commands(commands)),
            ToNode::Ask { id, cred, query, keep: false } => Is::Ask(wire_question(id, cred, query)),
            ToNode::Ask { id, cred, query, keep: true } => Is::AskAndKeep(wire_question(id, cred, query)),
            ToNode::Guess { id, query } => {
                Is::AskAndKeep(v1::Question { is_guess: true, ..wire_question(id, Cred::ROOT, query) })
            }
            ToNode::Renew { sent } => Is::Renew(sent),
            ToNode::GaveBack(objects) => Is::GaveBack(wire_objects(objects)),
            ToNode::Keep { id, objects } => Is::Keep(v1::Handover { id, objects: Some(wire_objects(objects)) }),
            ToNode::Returned(objects) => Is::Returned(wire_objects(objects)),
            ToNode::Empty => Is::Empty(v1::Unit {}),
            ToNode::Alive => Is::Alive(v1::Unit {}),
            ToNode::Holds { round, inos } => Is::Holds(to_node::Holds { round, inos: inos.into_wire() }),
            ToNode::Uses { question, open, writes } => Is::Uses(to_node::Uses { question, open, writes }),
            ToNode::Goodbye => Is::Goodbye(v1::Unit {}),
        };
        Self { is: Some(is) }
    }
}

impl TryFrom<v1::ToNode> for ToNode {
    type Error = BadMessage;
    fn try_from(message: v1::ToNode) -> Result<Self, BadMessage> {
        use to_node::Is;
        Ok(match message.is.ok_or(Why::Missing.at("a mount's message"))? {
            Is::Hello(hello) => {
                have_one_in_common(SPEAKS, hello.wire_oldest, hello.wire_version)
                    .map_err(|why| why.at("wire_version"))?;
                ToNode::Hello {
                    session: need(hello.session, "hello.session")?,
                    client: read_client(hello.client)?,
                    nonce: hello.nonce,
                    link: hello.link,
                }
            }
            Is::Commands(commands) => ToNode::Commands(read_commands(commands)?),
            Is::Ask(question) => {
                let (id, cred, query) = read_question(question)?;
                ToNode::Ask { id, cred, query, keep: false }
            }
            Is::AskAndKeep(question) if question.is_guess => {
                let (id, _, query) = read_question(question)?;
                ToNode::Guess { id, query }
            }
            Is::AskAndKeep(question) => {
                let (id, cred, query) = read_question(question)?;
                ToNode::Ask { id, cred, query, keep: true }
            }
            Is::Renew(sent) => ToNode::Renew { sent },
            Is::GaveBack(objects) => ToNode::GaveBack(read_objects(objects)?),
            Is::Keep(v1::Handover { id, objects }) => {
                ToNode::Keep { id, objects: read_objects(objects.unwrap_or_default())? }
            }
            Is::Returned(objects) => ToNode::Returned(read_objects(objects)?),
            Is::Empty(_) => ToNode::Empty,
            Is::Alive(_) => ToNode::Alive,
            Is::Holds(holds) => ToNode::Holds { round: holds.round, inos: read_held(holds.inos)? },
            Is::Uses(to_node::Uses { question, open, writes }) => ToNode::Uses { question, open, writes },
            Is::Goodbye(_) => ToNode::Goodbye,
        })
    }
}

impl From<ToMount> for v1::ToMount {
    fn from(message: ToMount) -> Self {
        Self::new(message, ListingForm::Plain)
    }
}

impl v1::ToMount {
    /// Converts a message for a mount that reads listings in this form.
    pub fn new(message: ToMount, form: ListingForm) -> Self {
        use to_mount::Is;
        let is = match message {
            ToMount::Welcome { session, nonce, last, node } => {
                Is::Welcome(to_mount::Welcome { session: session.into_wire(), nonce, last, node: node.into_wire() })
            }
            ToMount::Gone { session } => Is::Gone(session.into_wire()),
            ToMount::Replies(replies) => {
                let numbered =
                    |(number, reply): (u64, _)| to_mount::Numbered { number, reply: Field::into_wire(reply) };
                Is::Replies(to_mount::Replies { replies: replies.into_iter().map(numbered).collect() })
            }
            ToMount::Copies(all) => {
                let left = |(number, facts): (u64, _)| to_mount::Left { number, facts: Field::into_wire(facts) };
                Is::Copies(to_mount::Copies { of: all.into_iter().map(left).collect() })
            }
            ToMount::Answer { id, reply, facts } => Is::Answer(wire_answer(id, reply, facts, form)),
            ToMount::Lease { sent, lasts, date, delegates } => {
                Is::Lease(to_mount::Lease { sent, lasts, date: date.into_wire(), delegates })
            }
            ToMount::Kept { id, objects } => Is::Kept(v1::Handover { id, objects: Some(wire_objects(objects)) }),
            ToMount::Recall(objects) => Is::Recall(wire_objects(objects)),
            ToMount::Reclaim(inos) => Is::Reclaim(v1::Reclaim { session: 0, inos: inos.into_wire() }),
            ToMount::Again => Is::Again(v1::Unit {}),
            ToMount::WhoHolds { round, inos } => Is::WhoHolds(wire_who_holds(round, inos)),
            ToMount::WhoUses { question, ino } => Is::WhoUses(to_mount::WhoUses { question, ino: ino.into_wire() }),
            ToMount::LockCame { ticket } => Is::LockCame(ticket),
            ToMount::LocksBroken { ino } => Is::LocksBroken(ino.into_wire()),
        };
        Self { is: Some(is) }
    }
}

impl TryFrom<v1::ToMount> for ToMount {
    type Error = BadMessage;
    fn try_from(message: v1::ToMount) -> Result<Self, BadMessage> {
        use to_mount::Is;
        Ok(match message.is.ok_or(Why::Missing.at("a node's message"))? {
            Is::Welcome(welcome) => ToMount::Welcome {
                session: need(welcome.session, "welcome.session")?,
                nonce: welcome.nonce,
                last: welcome.last,
                node: need(welcome.node, "welcome.node")?,
            },
            Is::Gone(session) => ToMount::Gone { session: need(session, "gone")? },
            Is::Replies(all) => {
                let one = |n: to_mount::Numbered| Ok((n.number, need(n.reply, "replies.reply")?));
                ToMount::Replies(all.replies.into_iter().map(one).collect::<Result<_, BadMessage>>()?)
            }
            Is::Copies(all) => {
                let one = |left: to_mount::Left| Ok((left.number, need(left.facts, "copies.facts")?));
                ToMount::Copies(all.of.into_iter().map(one).collect::<Result<_, BadMessage>>()?)
            }
            Is::Answer(answered) => read_answer(answered)?,
            Is::Lease(lease) => {
                // Nodes of an older build send no date.
                let date = if lease.date.is_some() { need(lease.date, "lease.date")? } else { Stamp::default() };
                ToMount::Lease { sent: lease.sent, lasts: lease.lasts, date, delegates: lease.delegates }
            }
            Is::Kept(v1::Handover { id, objects }) => {
                ToMount::Kept { id, objects: read_objects(objects.unwrap_or_default())? }
            }
            Is::Recall(objects) => ToMount::Recall(read_objects(objects)?),
            Is::Reclaim(reclaim) => ToMount::Reclaim(need(reclaim.inos, "reclaim")?),
            Is::Again(_) => ToMount::Again,
            Is::WhoUses(who) => ToMount::WhoUses { question: who.question, ino: need(who.ino, "who_uses.ino")? },
            Is::LockCame(ticket) => ToMount::LockCame { ticket },
            Is::LocksBroken(ino) => ToMount::LocksBroken { ino: need(ino, "locks_broken")? },
            Is::WhoHolds(who) => ToMount::WhoHolds { round: who.round, inos: need(who.inos, "who_holds.inos")? },
        })
    }
}

impl Message for ToNode {
    type Wire = v1::ToNode;
}
impl Message for ToMount {
    type Wire = v1::ToMount;
}
