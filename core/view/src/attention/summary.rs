//! Joins many entries of one matter into one line.

use std::collections::BTreeSet;

use super::entry::SUM;
use super::{About, Attention, Check, Severity};
use crate::format;

/// More entries of one matter than this are one line in [`summed`].
const NAMED: usize = 3;

/// A problem that many objects can have at once.
struct Matter {
    severity: Severity,
    check: Check,
    /// What is said about all of them, after their number.
    what: &'static str,
    /// The command that shows them, without `wardroom`.
    command: &'static str,
    about: About,
}

const MATTERS: [Matter; 16] = [
    Matter {
        severity: Severity::Failure,
        check: Check::SecretEnds,
        what: "values in use have ended",
        command: "secret ls",
        about: About::Due,
    },
    Matter {
        severity: Severity::Warning,
        check: Check::SecretEnds,
        what: "values have ended or end soon",
        command: "secret ls",
        about: About::Due,
    },
    Matter {
        severity: Severity::Advice,
        check: Check::UnreadGrant,
        what: "services have secrets that they have not read",
        command: "status",
        about: About::Services(""),
    },
    Matter {
        severity: Severity::Failure,
        check: Check::Service,
        what: "services have failed",
        command: "service ls",
        about: About::Services("state=failed|paused|rolled"),
    },
    Matter {
        severity: Severity::Failure,
        check: Check::NodeDown,
        what: "nodes are down",
        command: "node ls",
        about: About::Nodes("state=down|left"),
    },
    Matter {
        severity: Severity::Failure,
        check: Check::OldValue,
        what: "secrets still have an old value",
        command: "secret ls",
        about: About::Secrets("state=erased"),
    },
    Matter {
        severity: Severity::Failure,
        check: Check::Erasure,
        what: "secrets have unconfirmed erasures",
        command: "secret ls",
        about: About::Secrets("state=erased"),
    },
    Matter {
        severity: Severity::Failure,
        check: Check::Machine,
        what: "nodes cannot deliver secrets",
        command: "status",
        about: About::Nodes(""),
    },
    Matter {
        severity: Severity::Warning,
        check: Check::Machine,
        what: "nodes lack rights that tasks need",
        command: "status",
        about: About::Nodes(""),
    },
    Matter {
        severity: Severity::Warning,
        check: Check::Service,
        what: "services have failed recently",
        command: "service ls",
        about: About::Services(""),
    },
    Matter {
        severity: Severity::Warning,
        check: Check::Update,
        what: "services have failed updates",
        command: "service ls",
        about: About::Services("state=paused|rolled"),
    },
    Matter {
        severity: Severity::Warning,
        check: Check::EarlierValue,
        what: "services still use an earlier value",
        command: "service ls",
        about: About::Services(""),
    },
    Matter {
        severity: Severity::Warning,
        check: Check::RotationFailed,
        what: "rotations have failed",
        command: "rotation ls",
        about: About::Secrets("state=rolled"),
    },
    Matter {
        severity: Severity::Warning,
        check: Check::Schedule,
        what: "scheduled rotations did not begin",
        command: "secret ls",
        about: About::Secrets(""),
    },
    Matter {
        severity: Severity::Warning,
        check: Check::Certificate,
        what: "certificates have expired or end soon",
        command: "node ls",
        about: About::Keys,
    },
    Matter {
        severity: Severity::Warning,
        check: Check::FutureCertificate,
        what: "certificates are not valid yet",
        command: "node ls",
        about: About::Keys,
    },
];

/// The entries for a screen: a lost quorum comes first, because nothing can be changed without one, and then a value
/// that should be gone. Many entries of one matter are one line, with the reason that they have in common.
pub fn summed(mut entries: Vec<Attention>) -> Vec<Attention> {
    entries.sort_by_key(|entry| (entry.severity, entry.check != Check::Quorum, entry.check != Check::OldValue));
    for Matter { severity, check, what, command, about } in MATTERS {
        let is_one = |entry: &Attention| entry.severity == severity && entry.check == check;
        let all: Vec<&Attention> = entries.iter().filter(|entry| is_one(entry)).collect();
        // One object can have several entries.
        let objects: BTreeSet<&str> = all.iter().filter_map(|entry| entry.name.split('/').nth(1)).collect();
        let Some(first) = entries.iter().position(is_one).filter(|_| objects.len() > NAMED) else { continue };
        let is_common = all.iter().all(|entry| entry.why == all[0].why);
        let sum = Attention {
            check,
            // A check can have a line for each severity.
            name: format!("{}/{}{SUM}", check.name(), severity.word()),
            since_ms: all.iter().map(|entry| entry.since_ms).min().unwrap_or(0),
            mute: None,
            severity,
            what: format!("{} {what}", format::number(objects.len())),
            why: if is_common { all[0].why.clone() } else { String::new() },
            command: format!("wardroom {command}"),
            about,
        };
        entries.retain(|entry| !is_one(entry));
        entries.insert(first, sum);
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_entries_of_one_matter_are_one_line() {
        let entry = |number: usize, check: Check, why: &str| Attention {
            check,
            name: format!("{}/{number}", check.name()),
            since_ms: 0,
            mute: None,
            severity: Severity::Failure,
            what: format!("service {number}"),
            why: why.into(),
            command: String::new(),
            about: About::Managers,
        };
        let texts = |entries: Vec<Attention>| summed(entries).iter().map(Attention::text).collect::<Vec<_>>();
        let equal = |count: usize| (0..count).map(|number| entry(number, Check::Service, "exit code 1"));
        assert_eq!(texts(equal(3).collect()).len(), 3);
        let quorum = entry(0, Check::Quorum, "");
        let many = std::iter::once(quorum).chain(equal(1200)).chain([entry(7, Check::Update, "")]).collect();
        assert_eq!(texts(many), ["service 0", "1,200 services have failed: exit code 1", "service 7"]);
        let different = equal(3).chain([entry(4, Check::Service, "exit code 2")]).collect();
        assert_eq!(texts(different), ["4 services have failed"]);
    }
}
