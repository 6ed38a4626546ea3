//! Defines the records that managers write and clients read. This is the only crate that knows their stored text.
//!
//! Although people can read that text, it is a storage format and must not change: audit records are hashed, managers
//! of different releases in one cluster must write the same bytes, and old records are never rewritten. To change what
//! users see, change `core/view`, which builds its sentences from these types.
//!
//! | part | what it defines |
//! |---|---|
//! | [`audit`] | the events in the audit records of every release, and of a Docker Swarm |
//! | [`rotation`] | why a rotation waits or has failed |
//! | [`swarm`] | the nodes of a Docker Swarm that may still have a value, and a rollback that is stuck there |
//! | [`task`] | whether a running task is reloading its programs or syncing a Docker Swarm |
//! | [`node`] | why a node is not ready, and the hostname of a runner |
//! | [`file_record`] | the name of a removed secret in the records of its files |
//! | [`plan`] | what a plan has found out about the new value of a secret |
//! | [`finding`] | the severity of findings, and the fields of a stored finding |

pub mod audit;
pub mod file_record;
pub mod finding;
pub mod node;
pub mod plan;
pub mod rotation;
pub mod swarm;
pub mod task;

/// The fact of a node that changes whenever its machine boots.
pub const BOOT_ID_FACT: &str = "boot.id";

/// How long a replaced credential stays valid, unless its secret sets another time.
pub const DEFAULT_RETIRE_AFTER_MS: u64 = 3_600_000;

/// The label on the service of a `run` whose program passes its values to programs that nobody watches.
pub const PASSES_ON_LABEL: &str = "wardroom.passes-on";

/// Whether a service with these labels and this command passes its values to programs that nobody watches. A sidecar
/// that runs `render --secrets-dir` always does.
pub fn passes_values_on(labels: &std::collections::BTreeMap<String, String>, command: &[String]) -> bool {
    labels.contains_key(PASSES_ON_LABEL) || command.iter().any(|word| word.contains("--secrets-dir"))
}
