//! Converts enum values of the API to text. A value that only newer managers know becomes `unknown`.

use wardroom_api::{Word, v1, word_of};

pub use wardroom_view::format::count;

/// Returns the name of a port's protocol. A protocol that this version does not know is shown as `unknown`, so that it
/// is not mistaken for the default, TCP.
// RENAME: protocol_name
pub fn protocol(value: i32) -> &'static str {
    word_of(v1::Protocol::WORDS, value)
}

/// The names of task states, node states and availabilities, capitalized as in Docker's tables.
const CAPITALIZED_NAMES: &str = "New Pending Assigned Accepted Preparing Ready Starting Running Complete Shutdown \
                                 Failed Rejected Remove Orphaned Down Active Pause Drain";

/// Returns the capitalized form of the name of a state, or `Unknown` if [`CAPITALIZED_NAMES`] does not list it.
fn capitalize(name: &str) -> &'static str {
    CAPITALIZED_NAMES.split(' ').find(|capitalized| capitalized.eq_ignore_ascii_case(name)).unwrap_or("Unknown")
}

// RENAME: task_state_name
pub fn task_state(state: i32) -> &'static str {
    capitalize(word_of(v1::TaskState::WORDS, state))
}

// RENAME: node_state_name
pub fn node_state(state: i32) -> &'static str {
    capitalize(word_of(v1::NodeState::WORDS, state))
}

// RENAME: availability_name
pub fn availability(availability: i32) -> &'static str {
    capitalize(word_of(v1::Availability::WORDS, availability))
}

/// Formats a grant's `on-change` setting as it is written in `--secret`: `auto`, `swap`, `restart` or `signal:SIGHUP`.
// RENAME: format_on_change
pub fn on_change(grant: &v1::Grant) -> String {
    match grant.on_change() {
        v1::OnChange::Signal => format!("signal:{}", grant.signal),
        other => other.word().to_owned(),
    }
}

/// Describes why the managers were ordered to rotate their data encryption keys (DEKs).
// RENAME: describe_dek_reason
pub fn dek_reason(order: &v1::DekOrder) -> String {
    match order.reason() {
        v1::DekReason::Autolock => "autolock was turned on".to_owned(),
        v1::DekReason::UnlockKey => "the unlock key was rotated".to_owned(),
        v1::DekReason::Shred => {
            let versions: Vec<String> = order.versions.iter().map(|number| format!("v{number}")).collect();
            format!("{} {} shredded", order.secret_name, versions.join(", "))
        }
        v1::DekReason::Demand => "on demand".to_owned(),
        v1::DekReason::Unspecified => "unknown".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_values_of_newer_managers_have_a_name() {
        let version = v1::Version { state: 99, ..v1::Version::default() };
        assert_eq!((version.state().word(), protocol(99)), ("unknown", "unknown"));
        assert_eq!(task_state(1), "Unknown");
        assert_eq!(v1::FileRecordState::Present.word(), "present");
        assert_eq!(count(1, "task"), "1 task");
        assert_eq!(count(0, "task"), "0 tasks");
    }

    #[test]
    fn a_dek_rotation_has_a_reason() {
        let mut order = v1::DekOrder { secret_name: "db".into(), versions: vec![1, 2], ..v1::DekOrder::default() };
        assert_eq!(dek_reason(&order), "unknown");
        order.set_reason(v1::DekReason::Shred);
        assert_eq!(dek_reason(&order), "db v1, v2 shredded");
    }
}
