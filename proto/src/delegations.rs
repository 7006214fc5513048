//! The commands and answers about delegations.

use crate::bad::{BadMessage, Why};
use crate::field::{Field, at_least, at_most, messages, need};
use crate::v1;
use baton_core::limits::{DELEGATED_AT_ONCE, JOINT_WRITES_MAX, MERGED_BYTES_MAX};
use baton_core::meta::ops::{
    Delegate, DelegateLarge, Forward, GetTerms, GiveWay, Replay, ReplayWrites, Reserve, Return, WriteData,
};
use baton_core::meta::{Op, Terms};

messages! {
    Reserve = v1::Reserve {};
    Delegate = v1::Delegate { inos } if delegate_fits;
    DelegateLarge = v1::DelegateLarge { dir };
    Replay = v1::Replay { op, stamp, made, merged, outcome } if replay_fits;
    ReplayWrites = v1::ReplayWrites { writes } if joint_writes_fit;
    Forward = v1::Forward { op, made, held, found } if forward_fits;
    Return = v1::Return { dirs, others } if return_fits;
    GiveWay = v1::GiveWay {};
    GetTerms = v1::GetTerms {};
    Terms = v1::Terms {
        lasts, date, has_rules, has_locks, has_large, has_handover, has_copy_range, has_joint_writes, has_long_writes,
        has_ranges
    };
}

fn delegate_fits(op: &Delegate) -> Result<(), BadMessage> {
    at_most(op.inos.len(), DELEGATED_AT_ONCE, "inos")
}

fn replay_fits(op: &Replay) -> Result<(), BadMessage> {
    at_most(op.merged as usize, MERGED_BYTES_MAX, "merged")
}

fn joint_writes_fit(op: &ReplayWrites) -> Result<(), BadMessage> {
    at_least(op.writes.len(), 1, "writes")?;
    at_most(op.writes.len(), JOINT_WRITES_MAX, "writes")?;
    let lens = op.writes.iter().map(|replay| match &*replay.op {
        Op::Write(write) if replay.made.is_none() => Ok(write.data.size() as usize),
        _ => Err(Why::Order("only writes can be joined").at("writes")),
    });
    at_most(lens.sum::<Result<usize, _>>()?, MERGED_BYTES_MAX, "writes")
}

fn forward_fits(op: &Forward) -> Result<(), BadMessage> {
    at_most(op.held.len() + op.found.len(), DELEGATED_AT_ONCE, "held")
}

fn return_fits(op: &Return) -> Result<(), BadMessage> {
    at_most(op.dirs.len() + op.others.len(), DELEGATED_AT_ONCE, "others")
}

/// The operation inside a replay or a forward.
impl Field<Option<Box<v1::Command>>> for Box<Op> {
    fn into_wire(self) -> Option<Box<v1::Command>> {
        Some(Box::new(v1::Command { op: (*self).into_wire(), ..v1::Command::default() }))
    }

    fn from_wire(wire: Option<Box<v1::Command>>) -> Result<Box<Op>, BadMessage> {
        let mut wire = wire.and_then(|command| command.op);
        // A write may carry more bytes here than elsewhere.
        let inline = match &mut wire {
            Some(v1::command::Op::Write(v1::Write { data: Some(v1::write::Data::Inline(bytes)), .. })) => {
                Some(std::mem::take(bytes))
            }
            _ => None,
        };
        let mut op: Op = need(wire, "op")?;
        if let (Op::Write(write), Some(bytes)) = (&mut op, inline) {
            at_most(bytes.len(), MERGED_BYTES_MAX, "inline")?;
            write.data = WriteData::Inline(bytes);
        }
        if op.is_about_delegations() {
            return Err(Why::Order("a command about delegations cannot lie inside another").at("op"));
        }
        Ok(Box::new(op))
    }
}
