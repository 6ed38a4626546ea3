//! Says what a command waits for when standard error is not a terminal, as in a script or in CI.

use std::cell::OnceCell;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Shorter waits are not worth a line.
const INTERVAL: Duration = Duration::from_secs(1);

/// Prints the latest progress at most once per [`INTERVAL`], if it has changed.
#[derive(Default)]
pub(crate) struct ProgressLog(OnceCell<Arc<Mutex<Option<String>>>>);

impl ProgressLog {
    pub(crate) fn set(&self, text: Option<&str>) {
        if text.is_some() || self.0.get().is_some() {
            *self.0.get_or_init(start_thread).lock().unwrap_or_else(PoisonError::into_inner) = text.map(str::to_owned);
        }
    }
}

fn start_thread() -> Arc<Mutex<Option<String>>> {
    let latest = Arc::new(Mutex::new(None::<String>));
    let shared = Arc::downgrade(&latest);
    let _ = std::thread::Builder::new().spawn(move || {
        let mut printed = String::new();
        loop {
            std::thread::sleep(INTERVAL);
            let Some(latest) = shared.upgrade() else { return };
            let latest = latest.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(text) = latest.as_ref().filter(|text| **text != printed) {
                let _ = io::stderr().write_all(format!("progress: {text}\n").as_bytes());
                printed.clone_from(text);
            }
        }
    });
    latest
}
