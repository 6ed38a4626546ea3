//! A service with two replicas and a health check keeps a healthy task, unless a user's command takes it down.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::Verdict;
use crate::docker::{PAUSE, Service, Swarm};
use crate::site::{BROKEN_IMAGE, GOOD_IMAGES};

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
            for name in state.protected.clone() {
                let Some(service) = swarm.service(&format!("shop_{name}")) else { continue };
                if service.healthy() == 0 {
                    state.failure.get_or_insert(format!("shop_{name} has lost its last healthy task"));
                } else if will_roll_back_to_unfinished_update(&service) {
                    state.protected.remove(name);
                }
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

/// Whether a broken deployment has interrupted an update. Its rollback then has to replace the healthy tasks too, and
/// Docker ignores `start-first` in every slot where it is already restarting a failed task. Docker's API cannot prevent
/// the interruption.
fn will_roll_back_to_unfinished_update(service: &Service) -> bool {
    let is_broken_deployment = service.image() == BROKEN_IMAGE && GOOD_IMAGES.contains(&service.previous_image());
    is_broken_deployment && !service.is_paused() && !service.runs_only_previous_spec()
}
