//! Converts enum values of the API to text. A value that only newer managers know becomes `unknown`.

use wardroom_api::{Word, v1, word_of};

pub use wardroom_view::format::count;

/// A protocol that this version does not know must not be taken for TCP, the default.
pub fn protocol(value: i32) -> &'static str {
    word_of(v1::Protocol::WORDS, value)
}

/// Docker's tables write these words with a capital letter.
const CAPITALIZED: &str = "New Pending Assigned Accepted Preparing Ready Starting Running Complete Shutdown Failed \
                           Rejected Remove Orphaned Down Active Pause Drain";

fn capitalized(word: &str) -> &'static str {
    CAPITALIZED.split(' ').find(|known| known.eq_ignore_ascii_case(word)).unwrap_or("Unknown")
}

pub fn task_state(state: i32) -> &'static str {
    capitalized(word_of(v1::TaskState::WORDS, state))
}

pub fn node_state(state: i32) -> &'static str {
    capitalized(word_of(v1::NodeState::WORDS, state))
}

pub fn availability(availability: i32) -> &'static str {
    capitalized(word_of(v1::Availability::WORDS, availability))
}

/// `auto`, `swap`, `restart` or `signal:SIGHUP`, as in `--secret on-change=`.
pub fn on_change(grant: &v1::Grant) -> String {
    match grant.on_change() {
        v1::OnChange::Signal => format!("signal:{}", grant.signal),
        other => other.word().to_owned(),
    }
}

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
