//! A service of `shop` keeps a healthy task whenever its twin does.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::docker::{PAUSE, Swarm};

pub(crate) const CHECKED: [&str; 2] = ["web", "api"];

/// The services that were seen without a healthy task.
#[derive(Default)]
pub(crate) struct Health(Mutex<BTreeSet<String>>);

impl Health {
    pub(crate) fn watch(&self, swarm: &Swarm, is_over: &AtomicBool) {
        while !is_over.load(Ordering::Relaxed) {
            // Locked during the reads, so that an outage does not count for the next step.
            let mut down = self.0.lock().unwrap();
            let names = CHECKED.iter().flat_map(|name| [format!("shop_{name}"), format!("twin_{name}")]);
            down.extend(names.filter(|name| swarm.service(name).is_none_or(|service| service.healthy() == 0)));
            drop(down);
            std::thread::park_timeout(PAUSE);
        }
    }

    /// The services that were down in `shop` since the last call, but not in `twin`.
    pub(crate) fn take_outages(&self) -> Vec<&'static str> {
        let down = std::mem::take(&mut *self.0.lock().unwrap());
        let is_worse = |name: &&str| down.contains(&format!("shop_{name}")) && !down.contains(&format!("twin_{name}"));
        CHECKED.into_iter().filter(is_worse).collect()
    }
}
