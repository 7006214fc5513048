//! Starts a node, in this order:
//!
//! ```text
//!   data folder   is opened on the caller's thread, so that the caller hears what is wrong with it
//!   peers         are dialled; their messages wait until the runner takes them
//!   machine       goes on where the log and the state on the disk end
//!   slices        need the peers, which keep the replicas, and the machine's state, which says where they lie
//!   disk          begins to write the log and the state, now that the machine has read them
//!   services      take connections, now that there is something to answer them
//!   repair        compares the slices on this disk with the state
//!   runner        steps the machine until the node ends; only then do the services end
//! ```

mod data;
mod descriptors;
mod entrances;
mod error;
mod links;
mod node;
mod owner;

use crate::activity;
use crate::config::NodeConfig;
use crate::disk::{Disk, OwnSlices, Room, StateSlot};
use crate::events::{Event, Events};
use crate::handle::NodeHandle;
use crate::peers::{Identity, LocalNode};
use crate::random::drawn;
use crate::run::{Callers, Changes, Clock, Runner, Stopped};
use crate::service::{
    About, AccessService, AdminService, ChangesService, ComputeService, MountService, PeersService, Services,
    SlicesService,
};
use crate::slices::{Repair, Slices, scrub};
use crate::storage::{DataFolder, Recovered};
use baton_core::limits::{EXTENTS_AT_ONCE, TOKENS_KEPT};
use baton_core::node::{Config, NodeMachine, Now, Recovered as Found, Unfit};
use baton_core::types::{ClusterId, Members, Owner};
use baton_core::upkeep::MergeRule;
use baton_proto::SPEAKS;
use data::{Opened, members_known, open};
pub use entrances::Entrances;
pub use error::NodeError;
pub use links::Links;
pub use node::Node;
pub use owner::{claim, moved, prepare, whose};
use rustix::process::{getegid, geteuid};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};

/// Binds the address on which a node will listen.
pub fn listen(address: &str) -> Result<TcpListener, NodeError> {
    TcpListener::bind(address).map_err(|source| NodeError::Listen { address: address.to_owned(), source })
}

/// Starts a node on listeners that the caller has bound already, so that nobody else can take a port that was found to
/// be free. `bulk` is the runtime, with threads of its own, that handles slices.
pub fn start_on(
    entrances: Entrances,
    config: &NodeConfig,
    links: Links,
    bulk: tokio::runtime::Handle,
) -> Result<Node, NodeError> {
    descriptors::raise_limit();
    let opened = open(config)?;
    let (tell_ready, ready) = std::sync::mpsc::channel();
    let asked_to_stop = Arc::new(AtomicBool::new(false));
    let (config, asked) = (config.clone(), asked_to_stop.clone());
    let thread = std::thread::Builder::new()
        .name(format!("baton-node-{}", config.id))
        .spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(NodeError::Thread)?;
            runtime.block_on(run(&config, opened, entrances, links, bulk, asked, &tell_ready))
        })
        .map_err(NodeError::Thread)?;
    match ready.recv() {
        Ok(handle) => Ok(Node::new(handle, asked_to_stop, thread)),
        Err(_) => Err(thread.join().unwrap_or(Err(NodeError::Panicked)).err().unwrap_or(NodeError::Panicked)),
    }
}

/// Puts the node together, on its own runtime, and runs it until it ends. `ready` gets the node's handle once the node
/// takes requests.
async fn run(
    config: &NodeConfig,
    opened: Opened,
    entrances: Entrances,
    links: Links,
    bulk: tokio::runtime::Handle,
    asked_to_stop: Arc<AtomicBool>,
    ready: &std::sync::mpsc::Sender<NodeHandle>,
) -> Result<(), NodeError> {
    let (id, clock) = (config.id, Clock::start());
    let (events, queued) = mpsc::unbounded_channel();
    let Opened { folder, log, recovered, state, slices } = opened;
    // The cluster's own list counts more than the configuration with which this node was set up.
    let known = members_known(&folder, &state)?;
    let is_founder = known.is_none();
    let members = known.unwrap_or_else(|| Members::founding(config.peers.clone()));
    let credentials = entrances.credentials.clone();
    let identity = Identity::new(config, members.clone(), folder.cluster(), credentials.clone());
    let changes = Arc::new(Changes::starting_after(state.applied().index));
    let state = StateSlot::new(state);
    let room = Room::new(folder.path().to_owned());
    room.take_ballast();
    let own = Arc::new(OwnSlices::new(Arc::new(slices), room.clone(), bulk.clone()));

    let here = LocalNode { events: events.clone(), state: state.clone(), own: own.clone() };
    let peers = links.connect(config, &identity, &members, here, &bulk);

    let machine = machine(config, &members, is_founder, &folder, recovered, &state, clock.now())?;
    let reader = machine.reader();

    let slices = Arc::new(Slices::new(id, members, reader.clone(), own.clone(), peers.clone(), bulk.clone()));
    let node = NodeHandle::new(id, events.clone(), reader.clone(), clock, slices.clone());

    let disk = Disk::start(log, state.clone(), folder.state(), room, events.clone()).map_err(NodeError::Thread)?;

    let (port, socket) =
        entrances.open().map_err(|source| NodeError::Listen { address: config.listen.clone(), source })?;
    let about = About {
        addresses: config.peers.clone(),
        peers: peers.clone(),
        regions: config.topology.regions.clone(),
        started: Instant::now(),
    };
    let services = Services {
        access: AccessService { node: node.clone(), keys: credentials.cluster(), admitting: Default::default() },
        mount: MountService { node: node.clone(), identity: identity.clone(), keys: credentials.cluster() },
        peers: PeersService { identity: identity.clone(), peers: peers.clone(), events: events.clone(), state },
        slices: SlicesService::new(identity.clone(), own.clone(), slices.clone(), node.meter().clone()),
        admin: AdminService { node: node.clone(), about },
        changes: ChangesService::new(identity.clone(), changes.clone()),
        compute: ComputeService { node: node.clone() },
    };
    let (stop_serving, stopped) = oneshot::channel();
    tokio::spawn(services.serve(port, socket, credentials, stopped));

    bulk.spawn(activity::tick(node.meter().clone(), reader.clone(), events.clone()));
    let repair = Repair::new(id, slices.clone(), own.clone(), reader, events.clone());
    look_after_slices(repair.run(), &bulk, events.clone());
    look_after_slices(scrub(own.clone(), events.clone()), &bulk, events.clone());

    let _gone = ready.send(node);
    let runner = Runner {
        id,
        machine,
        events: queued,
        tell: events,
        disk,
        peers,
        sends_at_once: links.are_instant(),
        slices,
        own,
        bulk,
        mounts: BTreeMap::new(),
        callers: Callers::default(),
        changes,
        clock,
        folder,
        identity,
        asked_to_stop,
    };
    let outcome = runner.run().await;
    let _stopped = stop_serving.send(());
    links.leave(config);
    Ok(outcome?)
}

fn machine(
    config: &NodeConfig,
    members: &Members,
    is_founder: bool,
    folder: &DataFolder,
    log: Recovered,
    state: &Arc<StateSlot>,
    now: Now,
) -> Result<NodeMachine, NodeError> {
    let stored = state.get().applied();
    let found = Found {
        member: folder.is_member(),
        hard_state: log.hard_state,
        start: (log.base.index, log.base.term),
        entries: log.entries,
        base: state.clone(),
        stored: (stored.index, stored.term),
        imported_over: None,
    };
    let config = Config {
        id: config.id,
        members: members.clone(),
        is_founder,
        seed: drawn(),
        cluster: ClusterId(drawn() | 1),
        topology: config.topology.clone(),
        serves: config.serves,
        merge: MergeRule::default(),
        away_after_us: u64::try_from(config.away_after.as_micros()).unwrap_or(u64::MAX),
        speaks: SPEAKS,
        extents_at_once: EXTENTS_AT_ONCE,
        tokens_kept: TOKENS_KEPT,
        founder: founder(),
    };
    NodeMachine::new(config, found, now).map_err(|unfit| match unfit {
        Unfit::Unspoken(unspoken) => NodeError::Stopped(Stopped::Unspoken(unspoken)),
        Unfit::Damaged(why) => NodeError::State(why),
    })
}

/// Returns the owner of a new tree's root: the person who runs the node, or root if a system user does. The number of a
/// system user means somebody else on each machine.
fn founder() -> Owner {
    const FIRST_PERSON: u32 = 1000;
    let (uid, gid) = (geteuid().as_raw(), getegid().as_raw());
    if uid < FIRST_PERSON { Owner::ROOT } else { Owner { uid, gid } }
}

/// Runs a task for as long as the node runs. This work spends much time on reading the state and the disk, so it
/// runs on `bulk` and not on the node's own thread.
fn look_after_slices(task: impl Future<Output = ()> + Send + 'static, bulk: &tokio::runtime::Handle, events: Events) {
    let running = bulk.spawn(task);
    tokio::spawn(async move {
        if running.await.is_err_and(|ended| ended.is_panic()) {
            tracing::error!("a task that looks after the slices panicked: this node ends, and has to be started again");
            let _stopped = events.send(Event::Stop);
        }
    });
}
