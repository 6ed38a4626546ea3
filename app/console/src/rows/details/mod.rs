//! Lists the facts about the selected row: below or beside its list if there is room, and on the page that `d` opens.

mod due;
mod monitoring;
mod people;
mod source;

use std::collections::BTreeSet;

use wardroom_api::Word;
use wardroom_api::v1::{AuditRecord, Task, Version, VersionState};
use wardroom_view::managers::{Manager, managers};
use wardroom_view::{format, history, key_changes, keys, members, secrets, time};

use super::lists::cluster::raft;
use super::lists::monitoring::audit;
use super::selection;
use crate::model::{ListId, Model, ScreenId};
use crate::widgets::key;
use crate::widgets::{Text, bad, dim, good, plain, toned, warning, wrap};

/// The name of each fact, and its text.
type Facts<'a> = Vec<(&'a str, Text)>;

pub struct Details {
    pub title: String,
    facts: Vec<(String, Text)>,
}

impl Details {
    /// Leaves out the facts without a text.
    fn new(title: impl Into<String>, facts: Facts<'_>) -> Self {
        let facts = facts.into_iter().filter(|(_, text)| text.width() > 0);
        Self { title: title.into(), facts: facts.map(|(name, text)| (name.to_owned(), text)).collect() }
    }

    /// The facts below each other, broken where they are too wide.
    pub fn lines(&self, width: usize) -> Vec<Text> {
        let names = self
            .facts
            .iter()
            .map(|(name, _)| name.len())
            .max()
            .map_or(0, |widest| if widest == 0 { 0 } else { widest + 3 });
        let room = width.saturating_sub(names).max(12);
        let mut lines = Vec::new();
        for (name, text) in &self.facts {
            let parts = match text.0.first() {
                Some((_, tone)) if text.width() > room => {
                    wrap(&text.string(), room).into_iter().map(|part| toned(part, *tone)).collect()
                }
                _ => vec![text.clone()],
            };
            let names =
                std::iter::once(name.as_str()).chain(std::iter::repeat("")).map(|name| dim(format!("{name:<names$}")));
            lines.extend(names.zip(parts).map(|(name, part)| name + part));
        }
        lines
    }
}

/// The facts about the selected row. `None` if it stands for a secret, service or node, which have screens of their
/// own.
pub fn selected(model: &Model) -> Option<Details> {
    let view = &model.cluster;
    let list = model.focused();
    let key = model.selected(list)?;
    let of_node = |id: &str| managers(view).into_iter().find(|manager| manager.node.id == id);
    let (title, facts) = match list {
        ListId::Attention => return Some(monitoring::finding(model, selection::problem(model)?)),
        ListId::Checks => return monitoring::check(model, key),
        ListId::Teams => return Some(people::team(view, selection::team(model)?)),
        ListId::Alerts => return monitoring::receiver(model, key),
        ListId::Backups => return Some(monitoring::backup(model, selection::backup(model)?)),
        ListId::People if selection::problem(model).is_some() => {
            return Some(monitoring::finding(model, selection::problem(model)?));
        }
        ListId::Audit | ListId::Changes => {
            let record = selection::record(model)?;
            (format!("Record {}", format::number(record.sequence)), record_facts(model, record))
        }
        ListId::Due => return Some(due::details(model, selection::due(model)?)),
        ListId::Sources => return Some(source::details(model, &selection::source(model)?)),
        ListId::Variables => (key.to_owned(), variable_facts(model, key)?),
        ListId::LeakSteps => {
            let step = model.gathered.exposure.as_ref()?.steps.iter().find(|step| step.goal == key)?;
            let state = if step.is_done { "done" } else { "open" };
            (step.goal.clone(), vec![(state, plain(&step.proof)), ("remedy", remedy(&step.command))])
        }
        ListId::LeakHolders => {
            let holder = model.gathered.exposure.as_ref()?.holders.iter().find(|holder| holder.who() == key)?;
            let all = |names: &BTreeSet<String>| {
                plain(format::with_hostnames(view, &names.iter().cloned().collect::<Vec<_>>().join(", ")))
            };
            let facts = vec![("when", plain(holder.period())), ("now", plain(holder.state()))];
            (holder.who(), [facts, vec![("machines", all(&holder.hostnames)), ("tasks", all(&holder.tasks))]].concat())
        }
        ListId::Versions => {
            let ScreenId::Secret(id) = model.screen() else { return None };
            let secret = view.secrets.get(id)?;
            let version = secret.versions.iter().find(|version| version.number.to_string() == key)?;
            (format!("{} v{}", secret.name, version.number), version_facts(model, &secret.id, version))
        }
        ListId::Managers => {
            let manager = of_node(key)?;
            (manager.node.hostname.clone(), manager_facts(model, &manager))
        }
        ListId::Nodes | ListId::Keys | ListId::Certificates if selection::node(model).is_some() => {
            let manager = of_node(&selection::node(model)?.id)?;
            (manager.node.hostname.clone(), manager_facts(model, &manager))
        }
        ListId::KeyChanges => {
            let change = key_changes::with_key(view, key)?;
            let part = |part: &key_changes::NodeProgress| {
                let text = format!("{}: {}", part.name, part.words);
                ("", if part.is_done() { plain(text) } else { warning(text) })
            };
            (change.what.clone(), change.parts.iter().map(part).collect())
        }
        ListId::Logs => {
            let line = model.logs.as_ref()?.get(key.parse().ok()?)?;
            let facts = vec![
                ("task", plain(&line.task)),
                ("time", plain(time::clock(line.at_ms))),
                ("text", plain(&line.text)),
            ];
            ("One line".to_owned(), facts)
        }
        ListId::Keys | ListId::Tokens if explanation(key).is_some() => return explanation(key),
        ListId::Certificates | ListId::People => return Some(people::details(model, selection::operator(model)?)),
        _ => {
            let task = selection::task(model)?;
            (format::with_hostnames(view, &task.name), task_facts(model, task))
        }
    };
    Some(Details::new(title, facts))
}

/// The command, behind the key that opens its page.
fn remedy(command: &str) -> Text {
    if command.is_empty() { Text::default() } else { key("f") + dim("  $ ") + plain(command) }
}

/// The secret of the variable in each environment.
fn variable_facts<'a>(model: &'a Model, name: &str) -> Option<Facts<'a>> {
    let in_each = model.gathered.variables.get(name)?;
    let fact = |environment: &'a String| {
        let Some(secret) = in_each.get(environment).and_then(|id| model.cluster.secrets.get(id)) else {
            return (environment.as_str(), warning("missing"));
        };
        let value = secret.current_version().map_or_else(
            || "revoked".to_owned(),
            |it| {
                // Docker does not tell the size.
                let size = if it.size == 0 { String::new() } else { format!("{}, ", format::count(it.size, "byte")) };
                let by = history::by(&model.cluster, &it.created_by);
                format!("v{}, {size}set {}{by}", it.number, time::day_and_minute(it.created_at_ms))
            },
        );
        let readers = Some(model.states.readers(&secret.id)).filter(|readers| !readers.is_empty());
        let readers = readers.map_or_else(String::new, |readers| format!(", used by {readers}"));
        (environment.as_str(), plain(value) + dim(readers))
    };
    Some(model.gathered.environments.iter().map(fact).collect())
}

/// The first receipts that a change has caused.
fn effects(model: &Model, cause: &AuditRecord) -> Facts<'static> {
    const SHOWN: usize = 20;
    let all = model.gathered.audit.effects.get(&cause.sequence).map_or(&[][..], |effects| &effects.records);
    let line = |record: &AuditRecord| {
        let who = history::who(&model.cluster, &record.actor);
        dim(time::clock(record.at_ms)) + plain(format!("  {who} ")) + audit::sentence(model, record)
    };
    let lines = all.iter().take(SHOWN).filter_map(|sequence| model.record(*sequence)).map(line);
    let more = (all.len() > SHOWN).then(|| dim(format!("and {} more", format::number(all.len() - SHOWN))));
    labelled("then", lines.chain(more))
}

/// Several lines under one name.
fn labelled(name: &'static str, lines: impl IntoIterator<Item = Text>) -> Facts<'static> {
    std::iter::once(name).chain(std::iter::repeat("")).zip(lines).collect()
}

fn explanation(key: &str) -> Option<Details> {
    let explain = |title: &str, text: &str| Details::new(title, vec![("", plain(text))]);
    Some(match key {
        "unlock-key" => explain(
            "Unlock key",
            "It opens the disk key of every manager, and no disk contains it: with autolock, a manager that restarts \
             waits until somebody enters it, or enough shares of it.",
        ),
        "master" => explain("Master key of all values", "It encrypts one data key for each version of a secret."),
        "worker" => {
            explain("Join token for workers", "Its holder can add machines that run tasks and get their secrets.")
        }
        "manager" => {
            explain("Join token for managers", "Its holder can add machines that store every secret, encrypted.")
        }
        _ => return None,
    })
}

fn task_facts(model: &Model, task: &Task) -> Facts<'static> {
    let view = &model.cluster;
    let state = task.state().word();
    let pid = if task.pid == 0 { String::new() } else { format!(", process {}", task.pid) };
    let mut facts = vec![
        ("state", plain(format!("{state} since {}", time::date(task.state_since_ms)))),
        ("why", format::task_problem(task).map_or_else(|| plain(&task.message), warning)),
        ("worker", plain(format!("{}{pid}", view.hostname(&task.node_id)))),
        ("health", plain(&task.health)),
        ("id", plain(&task.id)),
    ];
    facts.extend(task.files.iter().map(|file| {
        let word = if secrets::is_proved(view, task, file) { secrets::proved(view) } else { secrets::not_proved(view) };
        ("file", plain(format!("{} v{} as {}: {word}", file.secret_name, file.version, file.target)))
    }));
    facts.extend(secrets::service_path(view, task).map(|path| ("path", plain(path))));
    facts.push(("folder", plain(&task.secrets_dir)));
    facts
}

/// What a change has changed stands before its other facts, as it was before and after.
fn record_facts(model: &Model, record: &AuditRecord) -> Facts<'static> {
    let named = |text: &str| plain(format::with_hostnames(&model.cluster, text));
    let before = record.sequence.checked_sub(1).and_then(|before| model.record(before));
    let chained = match before {
        Some(before) if before.hash == record.previous => good("matches the previous record"),
        Some(_) => bad("does NOT match the previous record"),
        None => dim("the previous record is not stored here"),
    };
    let from = if record.from.is_empty() { String::new() } else { format!(" from {}", record.from) };
    let mut facts = vec![
        ("who", named(&format!("{}{from}", record.actor))),
        ("time", plain(time::date(record.at_ms))),
        ("what", named(&format!("{} {}: {}", record.action, record.object, record.outcome))),
    ];
    for (before, after) in wardroom_api::audit::transitions(&record.detail) {
        facts.extend([("before", named(before)), ("after", named(after))]);
    }
    facts.push(("detail", named(&record.detail)));
    facts.extend(effects(model, record));
    facts.extend([("chain", chained), ("hash", dim(&record.hash)), ("change", dim(record.index.to_string()))]);
    facts
}

fn version_facts(model: &Model, secret_id: &str, version: &Version) -> Facts<'static> {
    let view = &model.cluster;
    let held = view.holdings_of_secret(secret_id).filter(|it| it.version == version.number);
    let holders = held.filter(|it| secrets::is_in_memory(it)).map(|it| format::with_hostnames(view, &it.task_name));
    let is_sealed = secrets::is_sealed(view, secret_id, version.number);
    let sealed = match (is_sealed, keys::is_docker_swarm(view)) {
        (true, true) if version.state() == VersionState::Revoked => "still stored by Docker",
        (true, true) => "stored by Docker",
        (true, false) => "stored on every manager, encrypted",
        (false, _) => "deleted",
    };
    vec![
        ("made", plain(format!("{}{}", time::date(version.created_at_ms), history::by(view, &version.created_by)))),
        ("value", plain(sealed)),
        (
            "ends",
            plain(if version.ends_at_ms == 0 {
                String::new()
            } else {
                format!("{} UTC", time::date(version.ends_at_ms))
            }),
        ),
        ("valid for", plain(version.certificate_names.join(", "))),
        ("in memory", plain(holders.collect::<Vec<_>>().join(", "))),
        ("name", dim(&version.name)),
        ("key check", dim(&version.key_check)),
    ]
}

fn manager_facts(model: &Model, manager: &Manager<'_>) -> Facts<'static> {
    let view = &model.cluster;
    let node = manager.node;
    let left = time::long_left(model.now_ms, node.certificate_not_after_ms);
    let mut facts = vec![
        ("state", raft::state_text(manager)),
        ("why", manager.lost.map_or_else(Text::default, bad)),
        ("address", plain(&node.address)),
        ("version", plain(&node.version)),
        ("certificate", if keys::is_docker_swarm(view) { Text::default() } else { plain(format!("{left} left")) }),
        (
            "root",
            warning(if members::is_under_older_root(view, &node.certificate_issuer) { "an older one" } else { "" }),
        ),
    ];
    if let Some((status, log)) = manager.status.and_then(|status| Some((status, status.log.as_ref()?))) {
        let ms = |us: u64| format!("{}.{} ms", (us + 50) / 1000, (us + 50) % 1000 / 100);
        facts.extend([
            (
                "log",
                plain(format!("changes {} to {}, {}", status.first_index, status.last_index, format::size(log.bytes))),
            ),
            ("a write", plain(format!("takes {}, and 1 of 100 over {}", ms(log.fsync_p50_us), ms(log.fsync_p99_us)))),
            ("snapshot", plain(format!("of change {}", status.snapshot_index))),
        ]);
    }
    if let Some(found) = keys::of_manager(view, &node.id).filter(|_| !keys::is_docker_swarm(view)) {
        let since = time::clock_or_day(model.now_ms, found.dek_since_ms());
        facts.push(("disk key", plain(format!("number {} since {since}", found.dek_epoch()))));
    }
    facts
}

/// The first lines of the selected config's text.
pub fn config_lines(model: &Model, most: usize) -> Vec<Text> {
    match model.config_text.as_ref().map(|text| &text.data) {
        None => vec![dim("it has no current version")],
        Some(None) => vec![dim("the text is being read")],
        Some(Some(Err(error))) => vec![warning(error)],
        Some(Some(Ok(data))) => match std::str::from_utf8(data) {
            Ok(text) => text.lines().take(most).map(|line| plain(line.replace('\t', "    "))).collect(),
            Err(_) => vec![dim(format!("{}, not text", format::size(data.len() as u64)))],
        },
    }
}
