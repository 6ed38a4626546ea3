//! Counts segments, records and bytes of the log, and measures how long syncs take.

use std::collections::VecDeque;
use std::time::Duration;

/// The number of recent syncs that the percentiles cover.
const SAMPLES_MAX: usize = 512;

/// The statistics of a log. The sync times are 0 in simulations, which do not measure time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogStats {
    pub segments: u64,
    /// The size of all segments, including headers. The current segment counts only as far as it has been written.
    pub bytes: u64,
    /// The number of batches written since the log was opened.
    pub appends: u64,
    /// The number of records written since the log was opened.
    pub records: u64,
    /// The median time for writing and syncing a batch, in microseconds.
    pub fsync_p50_us: u64,
    pub fsync_p99_us: u64,
}

/// The durations of the most recent syncs in microseconds, oldest first.
#[derive(Default)]
pub(crate) struct SyncTimes(VecDeque<u32>);

impl SyncTimes {
    pub(crate) fn add(&mut self, duration: Duration) {
        if self.0.len() == SAMPLES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(u32::try_from(duration.as_micros()).unwrap_or(u32::MAX));
    }

    /// Returns the median and the 99th percentile, in microseconds.
    pub(crate) fn percentiles(&self) -> (u64, u64) {
        let mut sorted: Vec<u32> = self.0.iter().copied().collect();
        sorted.sort_unstable();
        (percentile(&sorted, 50), percentile(&sorted, 99))
    }
}

/// Returns the given percentile of the sorted values, or 0 if there are none.
fn percentile(sorted: &[u32], percent: usize) -> u64 {
    if sorted.is_empty() {
        return 0;
    }
    let index = (sorted.len() * percent / 100).min(sorted.len() - 1);
    u64::from(sorted[index])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_cover_the_last_window() {
        let mut times = SyncTimes::default();
        assert_eq!(times.percentiles(), (0, 0));
        times.add(Duration::from_secs(9)); // is dropped from the window below
        for us in 1..=512 {
            times.add(Duration::from_micros(us));
        }
        assert_eq!(times.percentiles(), (257, 507));
    }
}
