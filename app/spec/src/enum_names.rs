//! Converts enum values of the API to text. A value that only newer managers know becomes `unknown`.

use wardroom_api::{Labeled, label_of_number, v1};

pub use wardroom_view::format::count;

/// Returns the name of a port's protocol. A protocol that this version does not know is shown as `unknown`, so that it
/// is not mistaken for the default, TCP.
pub fn protocol_name(value: i32) -> &'static str {
    label_of_number(v1::Protocol::LABELS, value)
}

/// The names of task states, node states and availabilities, capitalized as in Docker's tables.
const CAPITALIZED_NAMES: &str = "New Pending Assigned Accepted Preparing Ready Starting Running Complete Shutdown \
                                 Failed Rejected Remove Orphaned Down Active Pause Drain";

/// Returns the capitalized form of the name of a state, or `Unknown` if [`CAPITALIZED_NAMES`] does not list it.
fn capitalize(name: &str) -> &'static str {
    CAPITALIZED_NAMES.split(' ').find(|capitalized| capitalized.eq_ignore_ascii_case(name)).unwrap_or("Unknown")
}

pub fn task_state_name(state: i32) -> &'static str {
    capitalize(label_of_number(v1::TaskState::LABELS, state))
}

pub fn node_state_name(state: i32) -> &'static str {
    capitalize(label_of_number(v1::NodeState::LABELS, state))
}

pub fn availability_name(availability: i32) -> &'static str {
    capitalize(label_of_number(v1::Availability::LABELS, availability))
}

/// Formats a grant's `on-change` setting as it is written in `--secret`: `auto`, `swap`, `restart` or `signal:SIGHUP`.
pub fn format_on_change(grant: &v1::Grant) -> String {
    match grant.on_change() {
        v1::OnChange::Signal => format!("signal:{}", grant.signal),
        other => other.label().to_owned(),
    }
}

/// Describes why the managers were ordered to rotate their data encryption keys (DEKs).
pub fn describe_dek_reason(order: &v1::DekOrder) -> String {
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
        assert_eq!((version.state().label(), protocol_name(99)), ("unknown", "unknown"));
        assert_eq!(task_state_name(1), "Unknown");
        assert_eq!(v1::FileRecordState::Present.label(), "present");
        assert_eq!(count(1, "task"), "1 task");
        assert_eq!(count(0, "task"), "0 tasks");
    }

    #[test]
    fn a_dek_rotation_has_a_reason() {
        let mut order = v1::DekOrder { secret_name: "db".into(), versions: vec![1, 2], ..v1::DekOrder::default() };
        assert_eq!(describe_dek_reason(&order), "unknown");
        order.set_reason(v1::DekReason::Shred);
        assert_eq!(describe_dek_reason(&order), "db v1, v2 shredded");
    }
}
