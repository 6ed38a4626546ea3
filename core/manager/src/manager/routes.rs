//! Puts the gRPC services of a manager behind the access rules.

use axum::extract::Request;
use axum::middleware::{self, Next};
use tonic::service::Routes;
use wardroom_api::v1::peer_server::{Peer, PeerServer};
use wardroom_api::v1::raft_server::{Raft, RaftServer};

use crate::context::Context;
use crate::manager::access_check::AccessCheck;
use crate::{control, dispatcher};

/// The services on the TLS port.
pub(super) fn tls(context: &Context, raft: RaftServer<impl Raft>, peers: PeerServer<impl Peer>) -> Routes {
    let routes = Routes::new(control::service(context))
        .add_service(control::join_service(context))
        .add_service(control::ca_service(context))
        .add_service(dispatcher::service(context));
    guarded(context, routes.add_service(raft).add_service(peers))
}

/// The services for administrators on this machine.
pub(super) fn local(context: &Context) -> Routes {
    guarded(context, Routes::new(control::service(context)))
}

fn guarded(context: &Context, routes: Routes) -> Routes {
    let access = AccessCheck::of(context);
    let checked = move |mut request: Request, next: Next| {
        let admitted = access.admit(&mut request);
        async move {
            match admitted {
                Ok(()) => next.run(request).await,
                Err(status) => status.into_http(),
            }
        }
    };
    routes.into_axum_router().layer(middleware::from_fn(checked)).into()
}
