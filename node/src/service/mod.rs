//! The gRPC services of a node, with one file for each. Every message is checked while it is converted. An invalid
//! message ends only its own stream, and the sender gets the reason.

mod access;
mod admin;
mod changes;
mod compute;
mod door;
mod mount;
mod outgoing;
mod peers;
mod slices;

pub(crate) use access::AccessService;
pub(crate) use admin::{About, AdminService};
pub(crate) use changes::ChangesService;
pub(crate) use compute::ComputeService;
pub(crate) use mount::MountService;
pub(crate) use peers::PeersService;
pub(crate) use slices::SlicesService;

use baton_proto::connection::{self, Credentials, Limits};
use baton_proto::v1::access_server::AccessServer;
use baton_proto::v1::admin_server::AdminServer;
use baton_proto::v1::changes_server::ChangesServer;
use baton_proto::v1::compute_server::ComputeServer;
use baton_proto::v1::mount_server::MountServer;
use baton_proto::v1::peers_server::PeersServer;
use baton_proto::v1::slices_server::SlicesServer;
use baton_proto::{MESSAGE_MAX, SLICE_MESSAGE_MAX};
use door::{Door, Porter};
use std::time::Duration;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::oneshot;
use tokio_stream::StreamExt;
use tonic::service::Routes;

/// The most streams that one connection may have open. A mount needs one stream, and one more for each slice in
/// transit.
const STREAMS_MAX: u32 = 64;
/// The largest message that a stranger can have a node read.
const ACCESS_MESSAGE_MAX: usize = 2048;
const HEADERS_MAX: u32 = 16 * 1024;
/// A mount or a node that is silent for this long is considered lost.
const LIMITS: Limits = Limits { ping_after: Duration::from_secs(2), patience: Duration::from_secs(5) };

pub(crate) struct Services {
    pub(crate) access: AccessService,
    pub(crate) mount: MountService,
    pub(crate) peers: PeersService,
    pub(crate) slices: SlicesService,
    pub(crate) admin: AdminService,
    pub(crate) changes: ChangesService,
    pub(crate) compute: ComputeService,
}

impl Services {
    pub(crate) async fn serve(
        self,
        port: Option<TcpListener>,
        socket: Option<UnixListener>,
        me: Credentials,
        stop: oneshot::Receiver<()>,
    ) {
        let mut porter = Porter::new(self.mount.node.clone(), &me);
        let taken = connection::incoming(port, socket, LIMITS, &me)
            .filter_map(move |(from, arrival)| porter.take(from, arrival).map(std::io::Result::Ok));
        let own = self.slices.own.clone();
        let routes = Routes::new(AccessServer::new(self.access).max_decoding_message_size(ACCESS_MESSAGE_MAX))
            .add_service(MountServer::new(self.mount).max_decoding_message_size(MESSAGE_MAX))
            .add_service(PeersServer::new(self.peers).max_decoding_message_size(MESSAGE_MAX))
            .add_service(SlicesServer::new(self.slices).max_decoding_message_size(SLICE_MESSAGE_MAX))
            .add_service(AdminServer::new(self.admin))
            .add_service(ChangesServer::new(self.changes))
            .add_service(ComputeServer::new(self.compute));
        let served = connection::server(LIMITS)
            .max_concurrent_streams(STREAMS_MAX)
            .http2_max_header_list_size(HEADERS_MAX)
            .serve_with_incoming_shutdown(Door { routes: routes.prepare(), own }, taken, async {
                let _stopped = stop.await;
            })
            .await;
        if let Err(error) = served {
            tracing::error!("this node takes no connections any more: {error}. Start it again");
        }
    }
}
