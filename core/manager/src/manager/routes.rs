//! Puts the gRPC services of a manager behind the access rules.

use axum::extract::Request;
use axum::middleware::{self, Next};
use tonic::service::Routes;
use wardroom_api::v1::peer_server::{Peer, PeerServer};
use wardroom_api::v1::raft_server::{Raft, RaftServer};

use crate::context::Context;
use crate::manager::access_check::AccessCheck;
use crate::{control, dispatcher};

/// Returns the routes of the services on the TLS port.
pub(super) fn tls(context: &Context, raft: RaftServer<impl Raft>, peers: PeerServer<impl Peer>) -> Routes {
    let routes = Routes::new(control::service(context))
        .add_service(control::join_service(context))
        .add_service(control::ca_service(context))
        .add_service(dispatcher::service(context));
    with_access_check(context, routes.add_service(raft).add_service(peers))
}

/// Returns the routes of the services for users on this machine's local socket.
pub(super) fn local(context: &Context) -> Routes {
    with_access_check(context, Routes::new(control::service(context)))
}

/// Adds the access check to `routes`, so that a call reaches its handler only if the access rules allow it.
fn with_access_check(context: &Context, routes: Routes) -> Routes {
    let access_check = AccessCheck::new(context);
    let layer = middleware::from_fn(move |mut request: Request, next: Next| {
        let decision = access_check.admit(&mut request);
        async move {
            match decision {
                Ok(()) => next.run(request).await,
                Err(status) => status.into_http(),
            }
        }
    });
    routes.into_axum_router().layer(layer).into()
}
