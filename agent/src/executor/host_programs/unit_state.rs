//! Asks systemd about a unit, and interprets its answer.

use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};
use tokio::time::timeout;

use super::judge::{Phase, Sample};
use crate::executor::reload::host_command;
use crate::reads::process_age;

pub(super) async fn ask_systemd(arguments: &[&str]) -> Option<String> {
    ask("systemctl", arguments).await
}

async fn ask(program: &str, arguments: &[&str]) -> Option<String> {
    let output = host_command(program).args(arguments).stdout(Stdio::piped()).output();
    let output = timeout(Duration::from_secs(10), output).await.ok()?.ok()?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Whether this kind of unit starts another one as often as it has work, and fails if that does not succeed.
pub(super) fn is_trigger(unit: &str) -> bool {
    [".socket", ".path"].iter().any(|suffix| unit.ends_with(suffix))
}

/// The time since boot, by the clock that systemd uses.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) struct MonotonicTime(Duration);

impl MonotonicTime {
    pub(super) fn now() -> Self {
        Self(clock_gettime(ClockId::Monotonic).try_into().unwrap_or(Duration::MAX))
    }
}

/// The properties of a unit, as `systemctl show` prints them.
pub(super) struct UnitState(String);

impl UnitState {
    /// Returns `None` if there is no such unit, or no systemd that answers.
    pub(super) async fn of(unit: &str) -> Option<Self> {
        let state = Self(ask_systemd(&["show", "--", unit]).await?);
        matches!(state.get("LoadState"), "loaded" | "masked").then_some(state)
    }

    /// The phase of a hook's unit, which is meant to keep running.
    pub(super) async fn phase_of(unit: &str) -> Option<Phase> {
        let state = Self::of(unit).await?;
        Some(state.unplanned_stop().await.unwrap_or_else(|| state.phase()))
    }

    pub(super) fn get(&self, property: &str) -> &str {
        self.0.lines().find_map(|line| line.strip_prefix(property)?.strip_prefix('=')).unwrap_or_default()
    }

    /// The units that a property lists. `systemctl` quotes a name with an escape, such as `\x2d`, as for a shell.
    pub(super) fn units(&self, property: &str) -> impl Iterator<Item = String> + use<'_> {
        self.get(property).split_whitespace().map(|name| name.trim_matches('"').replace(r"\\", r"\"))
    }

    fn number(&self, property: &str) -> u32 {
        self.get(property).parse().unwrap_or(0)
    }

    /// When systemd last began to start the unit.
    pub(super) fn started_at(&self) -> MonotonicTime {
        self.time("InactiveExitTimestampMonotonic")
    }

    pub(super) fn has_been_active_since(&self, time: MonotonicTime) -> bool {
        self.get("ActiveState") == "active" && self.time("ActiveEnterTimestampMonotonic") < time
    }

    fn time(&self, property: &str) -> MonotonicTime {
        MonotonicTime(Duration::from_micros(self.get(property).parse().unwrap_or(0)))
    }

    pub(super) fn is_up(&self) -> bool {
        matches!(self.get("ActiveState"), "active" | "activating" | "reloading")
    }

    fn is_job(&self) -> bool {
        self.get("Type") == "oneshot"
    }

    pub(super) fn is_job_at_work(&self) -> bool {
        (self.is_job() && self.get("SubState").starts_with("start")) || (self.is_scheduled_job() && self.is_up())
    }

    /// Whether a start would repeat the unit's work. It would not if a stop undoes that work, as for a Compose project,
    /// or ends processes that the unit has left running.
    pub(super) fn runs_once(&self) -> bool {
        let has_nothing_to_stop =
            ["ExecStop", "ExecStopPost", "ControlGroup"].iter().all(|key| self.get(key).is_empty());
        self.is_job_at_work() || (self.is_job() && has_nothing_to_stop)
    }

    /// Whether the unit is a job that a timer starts. Its next run reads the new files.
    pub(super) fn is_scheduled_job(&self) -> bool {
        let may_end = self.is_job() || self.get("Restart") == "no";
        may_end && self.get("RemainAfterExit") == "no" && self.get("TriggeredBy").contains(".timer")
    }

    /// The sockets and path units that start the unit.
    pub(super) fn triggers(&self) -> impl Iterator<Item = String> {
        self.units("TriggeredBy").filter(|name| is_trigger(name))
    }

    /// A trigger fails when its unit keeps failing. The unit then runs without it, and gets no requests.
    pub(super) async fn failed_triggers(&self) -> Vec<String> {
        let mut failed = Vec::new();
        for trigger in self.triggers() {
            if Self::of(&trigger).await.is_some_and(|state| state.get("ActiveState") == "failed") {
                failed.push(trigger);
            }
        }
        failed
    }

    /// Whether the next request starts the unit, so that it is idle rather than stopped.
    pub(super) async fn has_listening_socket(unit: &str) -> bool {
        let triggers = Self::of(unit).await.map_or_default(|state| Vec::from_iter(state.triggers()));
        for socket in triggers.iter().filter(|name| name.ends_with(".socket")) {
            if Self::of(socket).await.is_some_and(|state| state.is_up()) {
                return true;
            }
        }
        false
    }

    pub(super) fn is_enabled(&self) -> bool {
        match self.get("UnitFileState") {
            // These cannot be enabled, but a target can pull them in.
            "static" | "generated" => self.units("WantedBy").any(|name| name.ends_with(".target")),
            state => state.starts_with("enabled"),
        }
    }

    /// Whether systemd would start the unit at boot, as soon as its files are there.
    pub(super) fn starts_with_files(&self) -> bool {
        self.get("BindsTo").contains("wardroom-files@") && self.is_enabled()
    }

    /// Whether systemd has only just started the unit again after a crash. It may be about to crash once more.
    pub(super) fn is_recovering(&self) -> bool {
        const RECOVERY: Duration = Duration::from_secs(10);
        self.number("NRestarts") > 0 && process_age(self.number("MainPID")).is_some_and(|age| age < RECOVERY)
    }

    /// Whether the last of the unit's starts and stops since that time was a `verb`, according to the journal.
    async fn was_last_told_to(&self, verb: &str, since: SystemTime) -> bool {
        let since = format!("--since=@{:.6}", since.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64());
        let options = [&since, "--reverse", "--lines=1", "--output=export"];
        let matches = ["_PID=1", &format!("UNIT={}", self.get("Id")), "JOB_TYPE=start", "JOB_TYPE=stop"];
        let entry = ask("journalctl", &[options.as_slice(), &matches].concat()).await.unwrap_or_default();
        Self(entry).get("JOB_TYPE") == verb
    }

    pub(super) async fn was_started_since(&self, time: SystemTime) -> bool {
        self.was_last_told_to("start", time).await
    }

    /// Whether systemd is still starting or stopping the unit, or is about to.
    pub(super) fn is_in_transition(&self) -> bool {
        !self.get("Job").is_empty()
    }

    /// Whether the unit has stopped on request, and not because its program has exited.
    pub(super) async fn was_told_to_stop(&self) -> bool {
        // systemd forgets the times of a unit that is neither running nor enabled.
        let is_forgotten = self.get("ActiveState") == "inactive" && self.get("ActiveExitTimestampMonotonic") == "0";
        self.shows_requested_stop() || (is_forgotten && self.was_last_told_to("stop", UNIX_EPOCH).await)
    }

    /// The failure of an enabled unit that is down although nobody has stopped it. systemd sees none in that.
    pub(super) async fn unplanned_stop(&self) -> Option<Phase> {
        let may_end = self.is_job() || !self.get("TriggeredBy").is_empty();
        if self.get("ActiveState") != "inactive" || !self.is_enabled() || may_end {
            return None;
        }
        if self.get("AssertResult") == "no" && self.get("AssertTimestampMonotonic") != "0" {
            return Some(Phase::Failed("was not started, because an assertion has failed; see its status".to_owned()));
        }
        if self.get("Result") == "exec-condition" {
            return Some(Phase::Failed("was not started, because its ExecCondition= has failed".to_owned()));
        }
        if !self.shows_requested_stop() && self.number("ExecMainCode") != 0 {
            return Some(Phase::Failed("has exited by itself".to_owned()));
        }
        // A requested stop takes the units down in the opposite order.
        let is_earlier = |name: &String| self.units("After").any(|other| other == *name);
        let needed = self.units("BindsTo").filter(|name| !name.starts_with("wardroom-files@"));
        for name in needed.filter(is_earlier) {
            if Self::of(&name).await?.was_down_at(self.time("ActiveExitTimestampMonotonic")) {
                return Some(Phase::Failed(format!("has stopped, because {name} has ended")));
            }
        }
        None
    }

    /// Whether `time` is within the unit's last downtime.
    fn was_down_at(&self, time: MonotonicTime) -> bool {
        let (left, entered) = (self.time("ActiveExitTimestampMonotonic"), self.time("ActiveEnterTimestampMonotonic"));
        left < time && (entered < left || entered > time)
    }

    /// Whether only a requested stop can leave the unit inactive.
    fn always_restarts(&self) -> bool {
        let exceptions = ["ExecCondition", "RestartPreventExitStatus"];
        self.get("Restart") == "always" && exceptions.iter().all(|property| self.get(property).is_empty())
    }

    fn shows_requested_stop(&self) -> bool {
        let time = |event: &str| self.time(&format!("{event}TimestampMonotonic"));
        let stopped_first = time("ExecMainStart") < time("ActiveExit")
            && (time("ActiveExit") < time("ExecMainExit") || self.number("MainPID") != 0);
        match self.get("ActiveState") {
            "inactive" => stopped_first || self.always_restarts(),
            "deactivating" | "failed" => {
                stopped_first && matches!(self.get("Result"), "success" | "exit-code" | "timeout")
            }
            _ => false,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        let status = self.number("ExecMainStatus");
        let failure = || {
            Phase::Failed(match self.get("Result") {
                "exit-code" if status == 0 => "has a command that fails".to_owned(),
                "exit-code" | "success" => format!("has exited with code {status}"),
                result => format!("has failed ({result})"),
            })
        };
        match (self.get("ActiveState"), self.get("SubState")) {
            (_, detail) if detail.contains("auto-restart") => failure(),
            _ if self.shows_requested_stop() => Phase::Stopped,
            ("failed" | "deactivating", _) if self.get("Result") != "success" => failure(),
            (_, "exited") => Phase::Finished,
            _ if self.is_job() && self.get("RemainAfterExit") == "no" => Phase::Finished,
            ("inactive" | "deactivating" | "failed", _) => Phase::Stopped,
            _ => Phase::Running,
        }
    }

    pub(super) fn sample(&self) -> Sample {
        let (pid, restarts) = (self.number("MainPID"), self.number("NRestarts"));
        Sample { phase: self.phase(), pid, restarts, run: self.get("InvocationID").to_owned(), ..Sample::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_units_is_unquoted() {
        let state = UnitState(r#"RequiredBy=work@mail.service "work@high\\x2dprio.service""#.to_owned());
        assert_eq!(Vec::from_iter(state.units("RequiredBy")), ["work@mail.service", r"work@high\x2dprio.service"]);
    }

    #[test]
    fn a_unit_that_a_target_pulls_in_counts_as_enabled() {
        let is_enabled = |state| UnitState(format!("UnitFileState={state}")).is_enabled();
        assert!(is_enabled("enabled-runtime") && is_enabled("generated\nWantedBy=multi-user.target"));
        assert!(!is_enabled("disabled") && !is_enabled("static\nWantedBy=web.service"));
    }

    #[tokio::test]
    async fn a_start_that_a_condition_has_skipped_is_a_failure() {
        let state = UnitState("ActiveState=inactive\nUnitFileState=enabled\nResult=exec-condition".to_owned());
        assert!(matches!(state.unplanned_stop().await, Some(Phase::Failed(_))));
    }

    #[test]
    fn a_unit_that_may_stay_down_by_itself_was_not_stopped_on_request() {
        let is_requested =
            |more| UnitState(format!("ActiveState=inactive\nRestart=always\n{more}")).shows_requested_stop();
        assert!(is_requested("RestartPreventExitStatus="));
        assert!(!is_requested("RestartPreventExitStatus=78"));
        assert!(!is_requested("ExecCondition={ path=/bin/grep ; argv[]=/bin/grep -q good key }"));
    }
}
