//! Implements the failpoints of [`crate::failpoint`] in builds with debug assertions.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

type Hook = Arc<dyn Fn() + Send + Sync>;

/// A hook that a test has set for a failpoint with [`arm`].
struct ArmedHook {
    id: u64,
    failpoint: &'static str,
    hook: Hook,
}

/// How the process fails at the failpoint that `WARDROOM_FAILPOINT` selects.
enum Failure {
    Abort,
    /// Panics at random, on average once in `one_in` times.
    Panic {
        one_in: u64,
    },
}

static FROM_ENVIRONMENT: LazyLock<Option<(String, Failure)>> = LazyLock::new(read_environment);
static HOOKS: Mutex<Vec<ArmedHook>> = Mutex::new(Vec::new());

/// Parses `WARDROOM_FAILPOINT`, which is `NAME` or `NAME%N`, into the name of a failpoint and its failure.
fn read_environment() -> Option<(String, Failure)> {
    let setting = std::env::var("WARDROOM_FAILPOINT").ok()?;
    if let Some((name, one_in)) = setting.split_once('%')
        && let Ok(one_in) = one_in.parse::<u64>()
        && one_in > 0
    {
        return Some((name.to_owned(), Failure::Panic { one_in }));
    }
    Some((setting, Failure::Abort))
}

fn lock_hooks() -> MutexGuard<'static, Vec<ArmedHook>> {
    HOOKS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Aborts or panics if the environment selects the failpoint `name`. Otherwise calls the hooks that are set for it.
pub(crate) fn reach(name: &str) {
    if let Some((failpoint, failure)) = &*FROM_ENVIRONMENT
        && failpoint == name
    {
        match failure {
            Failure::Abort => std::process::abort(),
            // Do not panic while another panic unwinds, because that would abort the process.
            Failure::Panic { .. } if std::thread::panicking() => {}
            Failure::Panic { one_in } => {
                // Each `RandomState` has new random keys, so hashing nothing gives a random number.
                let random = RandomState::new().build_hasher().finish();
                assert!(!random.is_multiple_of(*one_in), "failpoint {name}");
            }
        }
    }

    // Call the hooks without the lock, so that they may take long, and may set or remove hooks.
    let hooks: Vec<Hook> =
        lock_hooks().iter().filter(|armed| armed.failpoint == name).map(|armed| Arc::clone(&armed.hook)).collect();
    for hook in hooks {
        hook();
    }
}

/// Returns whether a test has set a hook for the failpoint `name`. Code uses this to bring back a fixed bug, so that
/// the test can check that the bug would be detected.
pub fn is_planted(name: &str) -> bool {
    lock_hooks().iter().any(|armed| armed.failpoint == name)
}

/// A guard that removes its hook when it is dropped.
#[must_use = "dropping it removes the hook"]
pub struct Armed(u64);

/// Calls `hook` each time any code in this process reaches the failpoint `name`, on the thread that reaches it.
pub fn arm(name: &'static str, hook: impl Fn() + Send + Sync + 'static) -> Armed {
    let mut hooks = lock_hooks();
    let id = match hooks.last() {
        Some(newest) => newest.id + 1,
        None => 0,
    };
    hooks.push(ArmedHook { id, failpoint: name, hook: Arc::new(hook) });
    Armed(id)
}

impl Drop for Armed {
    fn drop(&mut self) {
        lock_hooks().retain(|armed| armed.id != self.0);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[test]
    fn a_hook_is_called_at_its_point_until_it_is_removed() {
        let count = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&count);
        let armed = arm("test.here", move || {
            counter.fetch_add(1, Ordering::Relaxed);
        });
        reach("test.there");
        assert_eq!(count.load(Ordering::Relaxed), 0);
        reach("test.here");
        reach("test.here");
        assert_eq!(count.load(Ordering::Relaxed), 2);
        drop(armed);
        reach("test.here");
        assert_eq!(count.load(Ordering::Relaxed), 2);
    }
}
