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

/// How long a call waits for a manager that is starting or changing, before it gets an error. Shorter than the client's
/// own deadline.
const START_TIMEOUT: Duration = Duration::from_secs(8);
/// Path prefix of the service that only managers provide.
const CONTROL: &str = "/wardroom.v1.Control/";

struct LocalManager {
    node: Arc<str>,
    manager: Option<Manager>,
    /// Set as soon as it can answer calls.
    routes: Option<AxumRouter>,
    /// Cancelled while the other managers cannot reach it. Its calls and streams end then, so that clients repeat them.
    lost: CancellationToken,
}

/// Clones route to the same managers.
#[derive(Clone)]
pub struct ControlRouter {
    /// Calls go to the first one that answers. It stays the same as long as it runs, so that clients can read what they
    /// have written.
    managers: watch::Sender<Vec<LocalManager>>,
    /// The node whose manager this clone adds and removes.
    node: Arc<str>,
    why_none: Arc<dyn Fn() -> BoxFuture<'static, Refusal> + Send + Sync>,
}

impl ControlRouter {
    /// Starts without a manager. `why_none` returns the reason for a state of the process. While the state is passing,
    /// a manager may still start, so calls wait.
    pub fn new<S: Send + Sync + 'static>(
        state: watch::Receiver<S>,
        is_transient: fn(&S) -> bool,
        why_none: fn(&S) -> Refusal,
    ) -> Self {
        let why_none = move || {
            let mut state = state.clone();
            async move {
                // After a timeout, or when the process stops, the current state is reported.
                let _ = tokio::time::timeout(START_TIMEOUT, state.wait_for(|state| !is_transient(state))).await;
                why_none(&state.borrow())
            }
            .boxed()
        };
        Self { managers: watch::Sender::default(), node: "".into(), why_none: Arc::new(why_none) }
    }

    /// Waits for a limited time until the state of the process is no longer passing.
    pub async fn settled(&self) {
        (self.why_none)().await;
    }

    /// Returns the same router for the manager of another node.
    pub fn for_node(&self, node: &str) -> Self {
        Self { node: node.into(), ..self.clone() }
    }

    pub fn started(&self, manager: &Manager) {
        self.add(Some(manager.clone()), None);
    }

    /// Routes calls to the node's manager from now on. Does nothing if that is so already.
    pub fn answers(&self) {
        let answers = |known: &LocalManager| known.node == self.node && known.routes.is_some();
        let has_answered = self.managers.borrow().iter().any(answers);
        if let Some(manager) = self.manager().filter(|_| !has_answered) {
            let routes = manager.local_routes().prepare().into_axum_router();
            self.add(Some(manager), Some(routes));
        }
    }

    /// Removes the node's manager, which is about to stop.
    pub fn stopped(&self) {
        self.managers.send_modify(|managers| managers.retain(|known| known.node != self.node));
    }

    fn add(&self, manager: Option<Manager>, routes: Option<AxumRouter>) {
        self.managers.send_modify(|managers| {
            managers.retain(|known| known.node != self.node);
            managers.push(LocalManager {
                node: Arc::clone(&self.node),
                manager,
                routes,
                lost: CancellationToken::new(),
            });
        });
    }

    /// Sets whether the other managers can reach the node's manager.
    pub fn set_reachable(&self, is_reachable: bool) {
        self.managers.send_modify(|managers| {
            for known in managers.iter_mut().filter(|known| known.node == self.node) {
                if is_reachable {
                    known.lost = CancellationToken::new();
                } else {
                    known.lost.cancel();
                }
            }
        });
    }

    /// Returns the node's own manager, if it runs.
    pub fn manager(&self) -> Option<Manager> {
        self.managers.borrow().iter().find(|known| known.node == self.node).and_then(|known| known.manager.clone())
    }

    pub fn managers(&self) -> Vec<Manager> {
        self.managers.borrow().iter().filter_map(|known| known.manager.clone()).collect()
    }

    /// Waits for a manager of this process that leads and has applied all earlier entries, and returns it.
    pub async fn leader(&self) -> Manager {
        let mut changes = self.managers.subscribe();
        loop {
            changes.mark_unchanged();
            let reachable = |known: &LocalManager| known.manager.clone().filter(|_| !known.lost.is_cancelled());
            let managers: Vec<Manager> = self.managers.borrow().iter().filter_map(reachable).collect();
            let mut leading: FuturesUnordered<_> = managers.into_iter().map(leads).collect();
            tokio::select! {
                biased;
                Some(leader) = leading.next() => return leader,
                _ = changes.changed() => {}
            }
        }
    }

    /// Returns the routes of the local socket: `own` first, then those of the current manager.
    pub fn behind(self, own: Routes) -> Routes {
        own.into_axum_router().fallback_service(self).into()
    }

    fn current(&self) -> Option<(AxumRouter, CancellationToken)> {
        let reachable = |known: &LocalManager| known.routes.clone().filter(|_| !known.lost.is_cancelled());
        self.managers.borrow().iter().find_map(|known| Some((reachable(known)?, known.lost.clone())))
    }

    /// Returns the manager. Without one, waits until a manager answers or the reason for its absence is known.
    async fn wait_for_manager(&self) -> Result<(AxumRouter, CancellationToken), Refusal> {
        let mut managers = self.managers.subscribe();
        let answers = |managers: &Vec<LocalManager>| {
            managers.iter().any(|known| known.routes.is_some() && !known.lost.is_cancelled())
        };
        let refusal = tokio::select! {
            biased;
            Ok(_) = managers.wait_for(answers) => Refusal::stopping(),
            refusal = (self.why_none)() => refusal,
        };
        self.current().ok_or(refusal)
    }
}

/// Makes a call. It fails, and its answer breaks off, as soon as the manager is `lost`.
async fn call(
    mut manager: AxumRouter,
    request: Request<AxumBody>,
    lost: CancellationToken,
) -> Result<Response<AxumBody>, Infallible> {
    tokio::select! {
        biased;
        Ok(response) = manager.call(request) => Ok(response.map(|body| {
            AxumBody::new(StreamBody::new(BodyStream::new(body).take_until(lost.cancelled_owned())))
        })),
        () = lost.cancelled() => {
            let message = "this manager can no longer reach the other managers: repeat the command";
            Ok(tonic::Status::unavailable(message).into_http())
        }
    }
}

async fn leads(manager: Manager) -> Manager {
    let mut leadership = manager.leadership();
    let has_stopped = leadership.wait_for(|leadership| leadership.mine).await.is_err();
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
        if !request.uri().path().starts_with(CONTROL) {
            let status = tonic::Status::unimplemented(
                "this socket does not provide this service: use the same version of wardroom as the daemon",
            );
            return Box::pin(std::future::ready(Ok(status.into_http())));
        }
        if let Some((manager, lost)) = self.current() {
            return Box::pin(call(manager, request, lost));
        }
        let router = self.clone();
        Box::pin(async move {
            match router.wait_for_manager().await {
                Ok((manager, lost)) => call(manager, request, lost).await,
                Err(refusal) => Ok(tonic::Status::from(refusal).into_http()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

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
        let router = ControlRouter::new(why, |_| false, |why| Refusal::state(*why));
        let answer = ask(&router, LIST).await;
        assert_eq!((answer.code(), answer.message()), (Code::FailedPrecondition, "locked"));
        reason.send_replace("a worker");
        assert_eq!(ask(&router, LIST).await.message(), "a worker");
        assert_eq!(ask(&router, "/wardroom.v1.Peer/Keys").await.code(), Code::Unimplemented);
    }

    #[tokio::test]
    async fn each_call_goes_to_a_manager_that_answers_now() {
        let router = ControlRouter::new(watch::channel(()).1, |()| false, |()| Refusal::state("nobody"));
        let first = router.for_node("first");
        let second = router.for_node("second");
        first.add(None, None);
        assert_eq!(ask(&router, LIST).await.code(), Code::FailedPrecondition, "it does not answer yet");
        second.add(None, Some(empty()));
        assert_eq!(ask(&router, LIST).await.code(), Code::Unimplemented);
        first.stopped();
        assert_eq!(ask(&router, LIST).await.code(), Code::Unimplemented);
        second.stopped();
        assert_eq!(ask(&router, LIST).await.code(), Code::FailedPrecondition);
    }

    #[tokio::test]
    async fn a_call_waits_while_the_manager_is_starting() {
        let (_starting, state) = watch::channel(());
        let router = ControlRouter::new(state, |()| true, |()| Refusal::state("too late"));
        let mut early = Box::pin(ask(&router, LIST));
        assert!(early.as_mut().now_or_never().is_none(), "the call still waits");
        router.add(None, Some(empty()));
        assert_eq!(early.await.code(), Code::Unimplemented, "the manager has answered");
    }
}
