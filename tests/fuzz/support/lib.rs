//! Contains what the targets share: the limit on time, and the parts of a manager that they need.

pub mod mock_manager;
pub mod storage;

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// What one input may take in an instrumented build, which is about ten times slower than a release.
const PROCESSOR_TIME_MAX: Duration = Duration::from_secs(10);

/// Runs one input, and fails if it takes too long. libFuzzer's own limit counts the time on the wall, so it has to be
/// generous on a busy machine.
pub fn run_limited<T: AsRef<[u8]> + ?Sized>(input: &T, run: fn(&T)) {
    save_current_input(input.as_ref());
    let start = processor_time();
    run(input);
    let taken = processor_time() - start;
    assert!(taken <= PROCESSOR_TIME_MAX, "the input took {taken:?} of processor time");
}

/// Without a sanitizer, libFuzzer cannot save an input that overflows the stack.
fn save_current_input(input: &[u8]) {
    static FILE: LazyLock<Option<File>> =
        LazyLock::new(|| std::env::var_os("WARDROOM_FUZZ_CURRENT_INPUT").map(|path| File::create(path).unwrap()));
    if let Some(file) = &*FILE {
        file.write_all_at(input, 0).unwrap();
        file.set_len(input.len() as u64).unwrap();
    }
}

fn processor_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}

/// Fails if a message could control a terminal.
pub fn assert_printable(message: &str) {
    assert!(!message.contains(char::is_control), "a message has a control character: {message:?}");
}
