//! Routes API calls to a manager of this process, or explains why no manager can take them. Each call on an open
//! connection goes to the current manager. A call waits while a manager may still start.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use http_body_util::{BodyStream, StreamBody};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tonic::service::{AxumBody, AxumRouter, Routes};
use wardroom_manager::Manager;

use crate::refusal::Refusal;

/// How long an API call waits for a manager that is still starting. This is shorter than the client's deadline, so that
/// the user gets our explanation instead of a plain timeout.
const START_TIMEOUT: Duration = Duration::from_secs(8);
/// Path prefix of the service that only managers provide.
const CONTROL_PATH_PREFIX: &str = "/wardroom.v1.Control/";

/// A manager that runs in this process.
struct LocalManager {
    node: Arc<str>,
    /// Always `Some`, except in tests of the router.
    manager: Option<Manager>,
    /// The manager's API. `None` until the manager is ready to answer calls.
    routes: Option<AxumRouter>,
    /// Cancelled when a demo disconnects this manager from the others. That ends its open calls and streams, so that
    /// clients retry them with another manager.
    disconnected: CancellationToken,
}

impl LocalManager {
    fn is_reachable(&self) -> bool {
        !self.disconnected.is_cancelled()
    }

    fn accepts_calls(&self) -> bool {
        self.routes.is_some() && self.is_reachable()
    }
}

/// The manager to which a call is sent. See [`LocalManager`] for the fields.
struct CallTarget {
    routes: AxumRouter,
    disconnected: CancellationToken,
}

/// Passes calls of the Control API to a manager of this process. Clones route to the same managers.
#[derive(Clone)]
pub struct ControlRouter {
    /// The managers of this process. Calls go to the first one that accepts them. Sticking to one manager lets clients
    /// read their own writes.
    managers: watch::Sender<Vec<LocalManager>>,
    /// The hostname of the node to which this clone of the router belongs. Methods such as `add_manager` act on that
    /// node's entry in `managers`.
    node: Arc<str>,
    /// Produces the error for a call that no manager can take. If a manager may be about to start, it first waits up to
    /// `START_TIMEOUT`.
    wait_then_build_error: Arc<dyn Fn() -> BoxFuture<'static, Refusal> + Send + Sync>,
}

impl ControlRouter {
    /// Creates a router that has no manager yet. Its node has an empty name; [`Self::for_node`] sets another.
    ///
    /// The arguments decide what happens to a call while no manager is available. The call waits, for a limited time,
    /// as long as `manager_may_start` is true for `state`. It then fails with the error from `error_for_state`.
    pub fn new<S: Send + Sync + 'static>(
        state: watch::Receiver<S>,
        manager_may_start: fn(&S) -> bool,
        error_for_state: fn(&S) -> Refusal,
    ) -> Self {
        let wait_then_build_error = Arc::new(move || {
            let mut state = state.clone();
            async move {
                // Ignore a timeout or a closed channel. Either way, the error describes the latest state.
                let _ = tokio::time::timeout(START_TIMEOUT, state.wait_for(|state| !manager_may_start(state))).await;
                error_for_state(&state.borrow())
            }
            .boxed()
        });
        Self { managers: watch::Sender::default(), node: "".into(), wait_then_build_error }
    }

    /// Waits for a limited time, as long as a manager of this process may be about to start.
    pub async fn wait_while_starting(&self) {
        // Producing the error includes exactly this wait. The error itself is not needed.
        (self.wait_then_build_error)().await;
    }

    /// Returns a clone of this router for the node with the hostname `node`. Methods such as `add_manager` and
    /// `remove_manager` of the clone act on that node's manager.
    pub fn for_node(&self, node: &str) -> Self {
        Self { node: node.into(), ..self.clone() }
    }

    /// Adds the node's manager, which has just started. It gets no calls until [`Self::enable_calls`].
    pub fn add_manager(&self, manager: &Manager) {
        self.replace_entry(Some(manager.clone()), None);
    }

    /// Routes calls to the node's manager from now on. Does nothing if calls are already enabled.
    pub fn enable_calls(&self) {
        let is_enabled = self.managers.borrow().iter().any(|entry| entry.node == self.node && entry.routes.is_some());
        if !is_enabled && let Some(manager) = self.manager() {
            let routes = manager.local_routes().prepare().into_axum_router();
            self.replace_entry(Some(manager), Some(routes));
        }
    }

    /// Removes the node's manager, which is about to stop.
    pub fn remove_manager(&self) {
        self.managers.send_modify(|managers| managers.retain(|entry| entry.node != self.node));
    }

    /// Removes the node's entry from the list of managers, and appends a new one that counts as reachable. The manager
    /// gets no calls while `routes`, its API, is `None`.
    fn replace_entry(&self, manager: Option<Manager>, routes: Option<AxumRouter>) {
        self.managers.send_modify(|managers| {
            managers.retain(|entry| entry.node != self.node);
            managers.push(LocalManager {
                node: Arc::clone(&self.node),
                manager,
                routes,
                disconnected: CancellationToken::new(),
            });
        });
    }

    /// Simulates disconnecting or reconnecting this node's manager. A disconnected manager's open calls end, and new
    /// calls go to another manager.
    pub fn set_reachable(&self, is_reachable: bool) {
        self.managers.send_modify(|managers| {
            for entry in managers.iter_mut().filter(|entry| entry.node == self.node) {
                if is_reachable {
                    entry.disconnected = CancellationToken::new();
                } else {
                    entry.disconnected.cancel();
                }
            }
        });
    }

    /// Returns the node's own manager, if it runs.
    pub fn manager(&self) -> Option<Manager> {
        let managers = self.managers.borrow();
        let entry = managers.iter().find(|entry| entry.node == self.node)?;
        entry.manager.clone()
    }

    /// Returns all managers that run in this process.
    pub fn managers(&self) -> Vec<Manager> {
        self.managers.borrow().iter().filter_map(|entry| entry.manager.clone()).collect()
    }

    fn reachable_managers(&self) -> Vec<Manager> {
        let managers = self.managers.borrow();
        managers.iter().filter(|entry| entry.is_reachable()).filter_map(|entry| entry.manager.clone()).collect()
    }

    /// Waits until a reachable manager of this process is the leader and has applied all earlier entries. Returns it.
    pub async fn leader(&self) -> Manager {
        let mut changes = self.managers.subscribe();
        loop {
            changes.mark_unchanged();
            let mut candidates: FuturesUnordered<_> =
                self.reachable_managers().into_iter().map(wait_until_leading).collect();
            tokio::select! {
                biased;
                Some(leader) = candidates.next() => return leader,
                // The list of managers has changed, so start again with the new list.
                _ = changes.changed() => {}
            }
        }
    }

    /// Adds this router to `routes` as their fallback, so that it gets all calls that they do not handle.
    pub fn into_fallback_of(self, routes: Routes) -> Routes {
        routes.into_axum_router().fallback_service(self).into()
    }

    /// Returns the first manager that accepts calls.
    fn current_target(&self) -> Option<CallTarget> {
        let managers = self.managers.borrow();
        for entry in managers.iter() {
            if let Some(routes) = &entry.routes
                && entry.is_reachable()
            {
                return Some(CallTarget { routes: routes.clone(), disconnected: entry.disconnected.clone() });
            }
        }
        None
    }

    /// Waits until some manager accepts calls. Fails with an explanation once it is clear that none is starting, or
    /// after `START_TIMEOUT`.
    async fn wait_for_target(&self) -> Result<CallTarget, Refusal> {
        let mut managers = self.managers.subscribe();
        let refusal = tokio::select! {
            biased;
            // A manager is available, so `current_target` below normally succeeds. This error is only used if that
            // manager is removed again in between.
            Ok(_) = managers.wait_for(|entries| entries.iter().any(LocalManager::accepts_calls)) => Refusal::stopping(),
            // This future waits as long as a manager may be starting, and has the timeout.
            refusal = (self.wait_then_build_error)() => refusal,
        };
        self.current_target().ok_or(refusal)
    }
}

/// Sends a call to a manager. If the manager is cut off from the others, the call fails or its response stream ends.
async fn forward_call(target: CallTarget, request: Request<AxumBody>) -> Result<Response<AxumBody>, Infallible> {
    let CallTarget { mut routes, disconnected } = target;
    tokio::select! {
        biased;
        Ok(response) = routes.call(request) => Ok(response.map(|body| end_body_on_cancel(body, disconnected))),
        () = disconnected.cancelled() => {
            let message = "this manager can no longer reach the other managers: repeat the command";
            Ok(tonic::Status::unavailable(message).into_http())
        }
    }
}

fn end_body_on_cancel(body: AxumBody, token: CancellationToken) -> AxumBody {
    let frames = BodyStream::new(body).take_until(token.cancelled_owned());
    AxumBody::new(StreamBody::new(frames))
}

/// Returns `manager` once it is the leader. Never returns if the manager stops before that.
async fn wait_until_leading(manager: Manager) -> Manager {
    let mut leadership = manager.leadership();
    let has_stopped = leadership.wait_for(|leadership| leadership.leads_here).await.is_err();
    if has_stopped {
        std::future::pending::<()>().await;
    }
    manager
}

impl Service<Request<AxumBody>> for ControlRouter {
    type Response = Response<AxumBody>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<AxumBody>) -> Self::Future {
        if !request.uri().path().starts_with(CONTROL_PATH_PREFIX) {
            let status = tonic::Status::unimplemented(
                "this socket does not provide this service: use the same version of wardroom as the daemon",
            );
            return Box::pin(std::future::ready(Ok(status.into_http())));
        }
        if let Some(target) = self.current_target() {
            return Box::pin(forward_call(target, request));
        }
        let router = self.clone();
        Box::pin(async move {
            match router.wait_for_target().await {
                Ok(target) => forward_call(target, request).await,
                Err(refusal) => Ok(tonic::Status::from(refusal).into_http()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use tonic::{Code, Status};

    use super::*;

    const LIST: &str = "/wardroom.v1.Control/List";

    async fn ask(router: &ControlRouter, path: &str) -> Status {
        let request = Request::builder().uri(path).body(AxumBody::empty()).unwrap();
        let answer = router.clone().call(request).await.unwrap();
        Status::from_header_map(answer.headers()).unwrap()
    }

    /// Stands for a manager that provides no service.
    fn empty() -> AxumRouter {
        Routes::default().prepare().into_axum_router()
    }

    #[tokio::test]
    async fn without_a_manager_the_error_gives_the_reason() {
        let (reason, why) = tokio::sync::watch::channel("locked");
        let router = ControlRouter::new(why, |_| false, |why| Refusal::wrong_state(*why));
        let answer = ask(&router, LIST).await;
        assert_eq!((answer.code(), answer.message()), (Code::FailedPrecondition, "locked"));
        reason.send_replace("a worker");
        assert_eq!(ask(&router, LIST).await.message(), "a worker");
        assert_eq!(ask(&router, "/wardroom.v1.Peer/Keys").await.code(), Code::Unimplemented);
    }

    #[tokio::test]
    async fn each_call_goes_to_a_manager_that_answers_now() {
        let router = ControlRouter::new(watch::channel(()).1, |()| false, |()| Refusal::wrong_state("nobody"));
        let first = router.for_node("first");
        let second = router.for_node("second");
        first.replace_entry(None, None);
        assert_eq!(ask(&router, LIST).await.code(), Code::FailedPrecondition, "it does not answer yet");
        second.replace_entry(None, Some(empty()));
        assert_eq!(ask(&router, LIST).await.code(), Code::Unimplemented);
        first.remove_manager();
        assert_eq!(ask(&router, LIST).await.code(), Code::Unimplemented);
        second.remove_manager();
        assert_eq!(ask(&router, LIST).await.code(), Code::FailedPrecondition);
    }

    #[tokio::test]
    async fn a_call_waits_while_the_manager_is_starting() {
        let (_starting, state) = watch::channel(());
        let router = ControlRouter::new(state, |()| true, |()| Refusal::wrong_state("too late"));
        let mut early = Box::pin(ask(&router, LIST));
        assert!(early.as_mut().now_or_never().is_none(), "the call still waits");
        router.replace_entry(None, Some(empty()));
        assert_eq!(early.await.code(), Code::Unimplemented, "the manager has answered");
    }
}
