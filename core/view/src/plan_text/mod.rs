//! Puts the plan of a change into a verdict and a few lines, for the console and `--plan` alike. A rotation has one
//! line for each service. Equal lines are joined, so that a change of many objects has a short plan, too.

pub mod grants;
mod line;
pub mod revocation;
pub mod summary;

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{
    CheckLevel, Executor, FileRecord, Grant, OnChange, Plan, Reading, RollSettings, Secret, Service, Task, TaskState,
};
use wardroom_api::{ClusterView, ValueCheck};

pub use self::grants::{GrantEdit, Route, RouteChange};
pub use self::line::{PlanLine, Verb};
pub use self::revocation::Revoked;
use crate::copies::{self, swarm};
use crate::{Capabilities, format, old_values, secrets, service_status, time};

/// The most lines of one kind before equal ones are joined.
const LINES: usize = 8;
/// The most tasks that a line names.
const NAMED: usize = 8;

/// The secrets that a change rotates, by id.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rotated {
    pub secrets: Vec<String>,
    pub erases_old: bool,
    /// In a rollback, the version whose value comes back.
    pub value_of: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanText {
    pub level: CheckLevel,
    /// The fact that decides, such as `v1 stays until api runs`. It is never cut.
    pub verdict: String,
    pub lines: Vec<PlanLine>,
}

impl PlanText {
    /// The text of a plan that the leader or the console has made.
    pub fn new(plan: &Plan, rotated: Option<&Rotated>, view: &ClusterView, now_ms: i64) -> Self {
        // A Docker Swarm replaces all tasks, which its own plan describes.
        let rotated = rotated.filter(|_| Capabilities::of(view).changes_files_in_place);
        let (stays, mut lines) = match rotated {
            Some(rotated) => rotation(plan, rotated, view, now_ms),
            None => (None, joined(steps(plan, view))),
        };
        let checks = plan.checks.iter().filter(|check| check.level() != CheckLevel::Ok);
        lines.extend(checks.map(|check| line(check.level(), "", "", &check.text)));
        let (level, verdict) = verdict(stays, &lines);
        Self { level, verdict, lines }
    }
}

fn line(level: CheckLevel, subject: &str, amount: &str, text: &str) -> PlanLine {
    PlanLine { level, amount: amount.into(), ..PlanLine::new(Verb::None, subject, text) }
}

/// What prevents the change, or else what it does not reach, or the only warning.
fn verdict(stays: Option<String>, lines: &[PlanLine]) -> (CheckLevel, String) {
    let of = |level| lines.iter().filter(move |line| line.level == level);
    if let Some(reason) = of(CheckLevel::Blocked).next() {
        return (CheckLevel::Blocked, reason.text.clone());
    }
    let mut warnings = of(CheckLevel::Warn);
    match (stays, warnings.next(), warnings.count()) {
        (Some(stays), ..) => (CheckLevel::Warn, stays),
        (None, None, _) => (CheckLevel::Ok, "no problem found".to_owned()),
        (None, Some(one), 0) => (CheckLevel::Warn, format!("{} {}", one.subject, one.text).trim_start().to_owned()),
        (None, Some(_), more) => (CheckLevel::Warn, format!("{} warnings", more + 1)),
    }
}

/// The tasks of a global service have the id of their node in their names.
fn steps(plan: &Plan, view: &ClusterView) -> Vec<PlanLine> {
    let mut lines = Vec::new();
    for step in &plan.steps {
        let subject = format::with_hostnames(view, &step.subject);
        let text = format::with_hostnames(view, &step.detail);
        lines.push(PlanLine { action: step.action(), ..PlanLine::new(step.action().into(), subject, text) });
    }
    lines
}

/// Joins the lines that differ only in their subject, if there are many of one kind.
fn joined(lines: Vec<PlanLine>) -> Vec<PlanLine> {
    let kind = |line: &PlanLine| (line.action, line.amount.clone(), line.text.clone());
    let mut subjects: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for line in &lines {
        subjects.entry(kind(line)).or_default().push(line.subject.clone());
    }
    let mut joined = Vec::new();
    for line in lines {
        match subjects.get(&kind(&line)).map(Vec::len) {
            Some(..=LINES) => joined.push(line),
            Some(count) => {
                let names = subjects.remove(&kind(&line)).unwrap_or_default();
                let subject = format!("{} and {} more", line.subject, format::number(count - 1));
                let text = if line.verb == Verb::None { line.text.clone() } else { format!("each: {}", line.text) };
                joined.push(PlanLine { subject, names, text, joined_text: Some(line.text), ..line });
            }
            None => {}
        }
    }
    joined
}

/// A service that gets a new version of some secrets.
struct Affected<'a> {
    name: &'a str,
    running: usize,
    wanted: usize,
    /// What its tasks do: `get` or `restart`.
    verb: &'static str,
    /// The rest of that sentence.
    text: String,
    /// Whether `text` names tasks that restart unless they read the new file.
    may_restart: bool,
    /// Why its tasks fail now.
    fails: Option<String>,
}

impl Affected<'_> {
    fn line(&self) -> PlanLine {
        let amount = if self.running == self.wanted {
            format::count(self.wanted, "task")
        } else {
            format!("{} of {} running", self.running, self.wanted)
        };
        if let Some(why) = &self.fails {
            return line(CheckLevel::Warn, self.name, &amount, &format!("is already failing: {why}"));
        }
        let ending = if self.running == 1 { "s" } else { "" };
        line(CheckLevel::Ok, self.name, &amount, &format!("{}{ending} {}", self.verb, self.text))
    }
}

/// Returns what keeps the old values, if they should be erased, and the lines.
fn rotation(plan: &Plan, rotated: &Rotated, view: &ClusterView, now_ms: i64) -> (Option<String>, Vec<PlanLine>) {
    let found: Vec<&Secret> = rotated.secrets.iter().filter_map(|id| view.secrets.get(id)).collect();
    let ids: BTreeSet<&str> = found.iter().map(|secret| secret.id.as_str()).collect();
    let tasks = service_status::tasks_by_service(view);
    let mut affected: Vec<Affected<'_>> = Vec::new();
    for service in view.services.values() {
        let grants = service.spec.iter().flat_map(|spec| &spec.grants);
        let follows = |grant: &Grant| grant.pinned == 0 && ids.contains(grant.secret_id.as_str());
        let inputs: BTreeSet<&str> = grants.clone().filter(|it| follows(it)).map(|it| it.target.as_str()).collect();
        if !inputs.is_empty() {
            let tasks = tasks.get(service.id.as_str()).map_or(&[][..], Vec::as_slice);
            let templates = templates_with(view, tasks, &inputs);
            let grants: Vec<&Grant> =
                grants.filter(|it| follows(it) || templates.contains(it.target.as_str())).collect();
            affected.push(of_service(view, service, tasks, &grants, now_ms));
        }
    }
    affected.sort_by(|a, b| (a.fails.is_none(), a.name).cmp(&(b.fails.is_none(), b.name)));
    let mut lines = Vec::new();
    if let several @ 2.. = found.len() {
        let erased = if rotated.erases_old { ", and the old value is erased" } else { "" };
        let text = format!("each get a new value{erased}");
        lines.push(line(CheckLevel::Ok, &format!("{} secrets", format::number(several)), "", &text));
    }
    if let ([one], Some(earlier)) = (found.as_slice(), rotated.value_of) {
        let next = format!("v{}", secrets::next_version(view, one));
        lines.push(line(CheckLevel::Ok, &next, "", &format!("gets the value of v{earlier}")));
    }
    lines.extend(services(&affected));
    if let [one] = found.as_slice() {
        lines.extend(joined(pins(view, one)));
    }
    let stays = if rotated.erases_old { old_values::stay(view, &found, now_ms) } else { None };
    if let [one] = found.as_slice()
        && one.current > 0
    {
        let text = match &one.retire_hook {
            Some(hook) => format!("is permanently retired by hook {} once nothing uses it", hook.name),
            None if one.credentials.iter().any(|it| it.version == one.current) => {
                "is destroyed, its account disabled and its sessions ended, once nothing uses it".to_owned()
            }
            None if stays.is_some() => "stays for now, and is erased once nothing needs it".to_owned(),
            None => old_value(plan, secrets::next_version(view, one), rotated.erases_old),
        };
        lines.push(line(CheckLevel::Ok, &format!("v{}", one.current), "", &text));
    }
    (stays, lines)
}

/// The services that a rotation passes by.
fn pins(view: &ClusterView, secret: &Secret) -> Vec<PlanLine> {
    let mut lines = Vec::new();
    for service in view.services_granted(&secret.id) {
        let grants = service.spec.iter().flat_map(|spec| &spec.grants);
        for grant in grants.filter(|grant| grant.secret_id == secret.id && grant.pinned > 0) {
            let text = format!("keeps v{}, which it pins", grant.pinned);
            lines.push(line(CheckLevel::Ok, format::service_name(service), "", &text));
        }
    }
    lines
}

/// The targets of the templates that insert one of the `inputs` in any of the tasks.
fn templates_with<'a>(view: &'a ClusterView, tasks: &[&Task], inputs: &BTreeSet<&str>) -> BTreeSet<&'a str> {
    let copies = tasks.iter().flat_map(|task| secrets::insertions_of(view, task));
    let insertions = copies.filter(|copy| secrets::is_proof(copy)).filter_map(FileRecord::insertion);
    insertions.filter(|insertion| inputs.contains(insertion.input)).map(|insertion| insertion.template).collect()
}

/// One line a service. Many that fail alike are one line, and many others are counted by what happens to them.
fn services(affected: &[Affected<'_>]) -> Vec<PlanLine> {
    let mut lines = joined(affected.iter().filter(|it| it.fails.is_some()).map(Affected::line).collect());
    let well: Vec<&Affected<'_>> = affected.iter().filter(|it| it.fails.is_none()).collect();
    if well.len() <= LINES {
        lines.extend(well.into_iter().map(Affected::line));
        return lines;
    }
    let mut counted: BTreeMap<(&str, &str), (Vec<String>, usize)> = BTreeMap::new();
    for service in well {
        // The names of the tasks that may restart would make each line different.
        let text = if service.may_restart { "new files, and some restart" } else { service.text.as_str() };
        let (services, tasks) = counted.entry((service.verb, text)).or_default();
        services.push(service.name.to_owned());
        *tasks += service.running;
    }
    let line = |((verb, text), (names, tasks)): ((&str, &str), (Vec<String>, usize))| {
        let subject = format::count(names.len(), "service");
        let amount = format::count(tasks, "task");
        let ending = if tasks == 1 { "s" } else { "" };
        PlanLine { names, ..line(CheckLevel::Ok, &subject, &amount, &format!("{verb}{ending} {text}")) }
    };
    lines.extend(counted.into_iter().map(line));
    lines
}

fn of_service<'a>(
    view: &ClusterView,
    service: &'a Service,
    tasks: &[&Task],
    grants: &[&Grant],
    now_ms: i64,
) -> Affected<'a> {
    let active: Vec<&Task> = tasks.iter().copied().filter(|task| format::is_active(task)).collect();
    let running = active.iter().filter(|task| task.state() == TaskState::Running).count();
    let spec = service.spec.clone().unwrap_or_default();
    let wanted = if spec.global { active.len() } else { spec.replicas as usize };
    let files = match grants.len() {
        1 => "the new file".to_owned(),
        several => format!("{several} new files"),
    };
    let pace = pace(&spec.update_or_default(), running);
    let signals: BTreeSet<&str> = grants.iter().map(|it| it.signal.as_str()).filter(|it| !it.is_empty()).collect();
    let mut may_restart = Vec::new();
    let (verb, text) = if spec.executor() == Executor::Swarm {
        let users = grants.iter().flat_map(|grant| swarm::users_of(view, &grant.secret_id, &spec.name));
        let users: BTreeSet<String> =
            users.filter(|user| user.service.tasks > 0).map(|user| user.service.name.clone()).collect();
        let effect = match Vec::from_iter(users).as_slice() {
            [] => "where no task runs with it".to_owned(),
            users => format!("which restarts {}", copies::list(users)),
        };
        ("put", format!("it into the Docker Swarm, {effect}"))
    } else if grants.iter().any(|grant| grant.on_change() == OnChange::Restart) {
        ("restart", format!("with {files}{pace}"))
    } else if !signals.is_empty() {
        let signals = signals.into_iter().collect::<Vec<_>>().join(" and ");
        ("get", format!("{files} and {signals}{pace}"))
    } else {
        let is_replaceable = !spec.one_off && spec.executor() != Executor::Files;
        if is_replaceable {
            may_restart = restarting(view, &active, grants);
        }
        let within = seconds(spec.update_or_default().monitor_ms);
        let restart = match may_restart.len() {
            0 => String::new(),
            1 => format!("; {} restarts unless it reads the file within {within}", may_restart[0]),
            2..=NAMED => format!("; {} restart unless they read the file within {within}", may_restart.join(", ")),
            many => format!("; {many} of them restart unless they read the file within {within}"),
        };
        ("get", format!("{files}{restart}"))
    };
    let fails = service_status::fails_now(view, service, tasks, now_ms);
    Affected {
        name: format::service_name(service),
        running,
        wanted,
        verb,
        text,
        may_restart: !may_restart.is_empty(),
        fails,
    }
}

/// `, 1 s apart`; empty for a single task.
fn pace(settings: &RollSettings, tasks: usize) -> String {
    match (settings.parallelism as usize, settings.delay_ms) {
        _ if tasks < 2 => String::new(),
        (0, _) => ", all at once".to_owned(),
        (1, 0) => ", one by one".to_owned(),
        (1, delay) => format!(", {} apart", seconds(delay)),
        (some, 0) => format!(", {some} at a time"),
        (some, delay) => format!(", {some} at a time, {} apart", seconds(delay)),
    }
}

/// `5 s`, `1.5s`.
fn seconds(length_ms: u64) -> String {
    match length_ms {
        0..60_000 if length_ms.is_multiple_of(1_000) => format!("{} s", length_ms / 1_000),
        _ => time::precise(length_ms),
    }
}

/// The tasks with `on-change=auto` whose programs have read an earlier version, or may have.
fn restarting<'a>(view: &ClusterView, tasks: &[&'a Task], grants: &[&Grant]) -> Vec<&'a str> {
    let auto = |target: &str| {
        let grant = grants.iter().find(|grant| grant.target == target);
        grant.is_some_and(|grant| matches!(grant.on_change(), OnChange::Auto | OnChange::Unspecified))
    };
    let uses = |task: &&&Task| {
        let mut file_records = secrets::file_records_of(view, task).filter(|file_record| auto(&file_record.target));
        file_records.any(|file_record| file_record.reading() != Reading::Watched)
    };
    tasks.iter().filter(uses).map(|task| task.name.as_str()).collect()
}

fn old_value(plan: &Plan, next: u32, erases: bool) -> String {
    if !erases {
        return "is kept encrypted for a rollback".to_owned();
    }
    let places = match plan.leaves.as_slice() {
        [] => "is erased".to_owned(),
        nodes if nodes.len() <= NAMED => format!("is erased on {}", nodes.join(", ")),
        many => format!("is erased on {} nodes", format::number(many.len())),
    };
    format!("{places} once every task has v{next}")
}

/// The warnings about the value of a rotation, such as that it was used before. A plan that was confirmed may have had
/// no value, so only the plan in the answer is sure to have them.
pub fn value_warnings(plan: &Plan) -> Vec<String> {
    let mut warnings = Vec::new();
    for check in &plan.checks {
        match ValueCheck::parse(&check.text) {
            Some(ValueCheck::UsedBefore { .. }) => {
                warnings.push(format!("{}; if that value has leaked, rotate again", check.text));
            }
            Some(ValueCheck::Problem(_)) => warnings.push(check.text.clone()),
            _ => {}
        }
    }
    warnings
}

#[cfg(test)]
mod tests;
