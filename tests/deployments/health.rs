//! A service with two replicas and a health check keeps a healthy task, unless a user's command takes it down.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::Verdict;
use crate::docker::{PAUSE, Swarm};

pub(crate) const CHECKED: [&str; 2] = ["web", "api"];

#[derive(Default)]
pub(crate) struct Health(Mutex<State>);

#[derive(Default)]
struct State {
    /// The services that must have a healthy task now.
    protected: BTreeSet<&'static str>,
    failure: Option<String>,
}

impl Health {
    pub(crate) fn watch(&self, swarm: &Swarm, is_over: &AtomicBool) {
        while !is_over.load(Ordering::Relaxed) {
            // Locked during the reads, so that no command starts between a service's release and its check.
            let mut state = self.0.lock().unwrap();
            let is_down = |name: &&&str| swarm.service(&format!("shop_{name}")).is_some_and(|it| it.healthy() == 0);
            if let Some(name) = state.protected.iter().find(is_down).copied() {
                state.failure.get_or_insert(format!("shop_{name} has lost its last healthy task"));
            }
            drop(state);
            std::thread::park_timeout(PAUSE);
        }
    }

    /// The next command may take the service down.
    pub(crate) fn release(&self, service: &str) {
        self.0.lock().unwrap().protected.remove(service);
    }

    /// From now on, the services that have a healthy task must keep one.
    pub(crate) fn protect(&self, swarm: &Swarm) {
        for name in CHECKED {
            if swarm.service(&format!("shop_{name}")).is_some_and(|service| service.healthy() > 0) {
                self.0.lock().unwrap().protected.insert(name);
            }
        }
    }

    pub(crate) fn verdict(&self) -> Verdict {
        self.0.lock().unwrap().failure.clone().map_or(Ok(()), Err)
    }
}
