//! Reads the streams of the API, and resumes them where they broke.

pub(crate) mod log;
pub mod watch;

use std::time::Duration;

use crate::backoff::Backoff;

/// The pauses before a broken stream is opened again.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(3));
