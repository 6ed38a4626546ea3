//! Checks a health check's settings. Its command must have one of Docker's forms, such as `CMD-SHELL`, and Docker must
//! accept its limits.

use super::update_settings::{PERIOD_LIMIT, is_within_period_limit};
use super::{has_nul, invalid, require};
use crate::model::service::{Executor, HealthCheck};
use crate::refusal::Refusal;

const RETRIES_MAX: u32 = 1_000_000;
const PART: &str = "health check";

pub(super) fn check(health: &HealthCheck, executor: &Executor) -> Result<(), Refusal> {
    check_test(&health.test, executor)?;
    let periods = [health.interval_ms, health.timeout_ms, health.start_period_ms];
    require(periods.into_iter().all(is_within_period_limit), PART, || format!("its durations must be {PERIOD_LIMIT}"))?;
    require(health.retries <= RETRIES_MAX, PART, || format!("it can have at most {RETRIES_MAX} retries"))
}

/// Checks that the test has one of Docker's forms. Only a container may omit it, because its image can provide one.
fn check_test(test: &[String], executor: &Executor) -> Result<(), Refusal> {
    let args: Vec<&str> = test.iter().map(String::as_str).collect();
    let problem = match args.as_slice() {
        [] if executor.is_container() => None,
        [] => Some("a process has no image to provide a test; specify a test, such as CMD-SHELL and a command line"),
        ["NONE"] | ["CMD", _, ..] | ["CMD-SHELL", _] => None,
        ["NONE", ..] => Some("NONE accepts no arguments"),
        ["CMD"] => Some("CMD must be followed by a program and its arguments"),
        ["CMD-SHELL", ..] => Some("CMD-SHELL must be followed by exactly one shell command line"),
        _ => Some("its test must start with CMD, CMD-SHELL or NONE"),
    };
    if let Some(problem) = problem {
        return Err(invalid(PART, problem));
    }

    let is_command_empty = test.get(1).is_some_and(String::is_empty);
    require(
        !has_nul(test) && !is_command_empty,
        PART,
        || "the arguments of its test cannot be empty or contain a NUL byte",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(test: &[&str], executor: &Executor) -> Result<(), String> {
        let health = HealthCheck {
            test: test.iter().map(ToString::to_string).collect(),
            interval_ms: 1,
            timeout_ms: 0,
            start_period_ms: 0,
            retries: 3,
        };
        check(&health, executor).map_err(|refusal| refusal.to_string())
    }

    #[test]
    fn a_health_check_needs_one_of_dockers_forms() {
        for test in [&["NONE"][..], &["CMD", "true"], &["CMD", "a", "b"], &["CMD-SHELL", "a || b"]] {
            assert_eq!(outcome(test, &Executor::Process), Ok(()));
        }
        assert_eq!(outcome(&[], &Executor::Container), Ok(()), "the image's own");
        for test in [
            &[][..],
            &["NONE", "x"],
            &["CMD"],
            &["CMD", ""],
            &["CMD", "a\0"],
            &["CMD-SHELL"],
            &["CMD-SHELL", "a", "b"],
            &["true"],
        ] {
            let text = outcome(test, &Executor::Process).unwrap_err();
            assert!(text.starts_with("invalid health check: "), "{text}");
        }
    }

    #[test]
    fn times_and_retries_have_limits() {
        let health = |interval_ms, retries| HealthCheck {
            test: vec!["NONE".into()],
            interval_ms,
            timeout_ms: 0,
            start_period_ms: 0,
            retries,
        };
        assert_eq!(check(&health(365 * 86_400_000, 1_000_000), &Executor::Process), Ok(()));
        assert!(check(&health(365 * 86_400_000 + 1, 0), &Executor::Process).is_err());
        assert!(check(&health(0, 1_000_001), &Executor::Process).is_err());
    }
}
