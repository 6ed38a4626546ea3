//! Lists the facts about the selected row: beside its list on a wide screen, else on the page that `enter` or `d` opens.

use ratatui::layout::Rect;
use wardroom_api::Word;
use wardroom_api::v1::{AuditRecord, Task, Version};
use wardroom_view::managers::{Manager, managers};
use wardroom_view::{format, history, key_changes, keys, members, secrets, time};

use super::{below, raft, selection};
use crate::model::{ListId, Model, ScreenId};
use crate::widgets::{Canvas, Text, bad, dim, extent, good, plain, toned, warning, wrap};

/// The name of each fact, and its text.
type Facts = Vec<(&'static str, Text)>;

pub struct Details {
    pub title: String,
    facts: Facts,
}

impl Details {
    /// The facts below each other, broken where they are too wide.
    pub fn lines(&self, width: usize) -> Vec<Text> {
        let names = self.facts.iter().map(|(name, _)| name.len()).max().unwrap_or(0) + 3;
        let room = width.saturating_sub(names).max(12);
        let mut lines = Vec::new();
        for (name, text) in &self.facts {
            let parts = match text.0.first() {
                Some((_, tone)) if text.width() > room => {
                    wrap(&text.string(), room).into_iter().map(|part| toned(part, *tone)).collect()
                }
                _ => vec![text.clone()],
            };
            let names = std::iter::once(*name).chain(std::iter::repeat("")).map(|name| dim(format!("{name:<names$}")));
            lines.extend(names.zip(parts).map(|(name, part)| name + part));
        }
        lines
    }

    /// Returns the area below.
    pub fn draw(&self, canvas: &mut Canvas<'_>, area: Rect) -> Rect {
        let inner = canvas.section(area, &self.title, Text::default(), false);
        let lines = self.lines(inner.width.saturating_sub(2).into());
        let used = extent(lines.len()).saturating_add(2);
        canvas.lines(inner, lines);
        below(area, used)
    }
}

/// The facts about the selected row. `None` if it stands for a secret, service or node, which have screens of their own.
pub fn selected(model: &Model) -> Option<Details> {
    let view = &model.cluster;
    let list = model.focused();
    let key = model.selected(list)?;
    let of_node = |id: &str| managers(view).into_iter().find(|manager| manager.node.id == id);
    let (title, facts) = match list {
        ListId::Attention => {
            let item = selection::noted(model)?;
            ("Why this needs attention".to_owned(), vec![("what", plain(item.text())), ("next", plain(&item.command))])
        }
        ListId::Audit | ListId::Changes => {
            let record = view.audit.get(&key.parse().ok()?)?;
            (format!("Record {}", record.sequence), record_facts(model, record))
        }
        ListId::Versions => {
            let ScreenId::Secret(id) = model.place() else { return None };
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
        ListId::Keys | ListId::Tokens if explanation(key).is_some() => {
            let (title, text) = explanation(key)?;
            (title.to_owned(), vec![("", plain(text))])
        }
        ListId::Certificates => {
            let operator = view.operators.get(key)?;
            let made =
                format!("{} by {}", time::date(operator.created_at_ms), history::who(view, &operator.created_by));
            let left = match members::operator_life(operator).1 {
                0 if operator.identity.is_some() => "valid until the runner is removed".to_owned(),
                until if until > model.now_ms => format!("{} left", time::long_left(model.now_ms, until)),
                until => time::long_left(model.now_ms, until),
            };
            let facts = vec![
                ("role", plain(members::operator_role(operator))),
                ("added", plain(made)),
                (if operator.secrets.is_empty() { "certificate" } else { "token" }, plain(left)),
                ("secrets", plain(operator.secrets.join(" "))),
                ("sha256", dim(&operator.certificate_fingerprint)),
            ];
            (operator.name.clone(), facts)
        }
        _ => {
            let task = selection::task(model)?;
            (format::with_hostnames(view, &task.name), task_facts(model, task))
        }
    };
    let facts = facts.into_iter().filter(|(_, text)| text.width() > 0).collect();
    Some(Details { title, facts })
}

fn explanation(key: &str) -> Option<(&'static str, &'static str)> {
    Some(match key {
        "unlock-key" => (
            "Unlock key",
            "It opens the disk key of every manager, and no disk contains it: with autolock, a manager that restarts \
             waits until somebody enters it, or enough shares of it.",
        ),
        "master" => ("Master key of all values", "It encrypts one data key for each version of a secret."),
        "worker" => ("Join token for workers", "Its holder can add machines that run tasks and get their secrets."),
        "manager" => ("Join token for managers", "Its holder can add machines that store every secret, encrypted."),
        _ => return None,
    })
}

fn task_facts(model: &Model, task: &Task) -> Facts {
    let view = &model.cluster;
    let state = task.state().word();
    let pid = if task.pid == 0 { String::new() } else { format!(", process {}", task.pid) };
    let mut facts = vec![
        ("state", plain(format!("{state} since {}", time::date(task.state_since_ms)))),
        ("why", format::task_trouble(task).map_or_else(|| plain(&task.message), warning)),
        ("worker", plain(format!("{}{pid}", view.hostname(&task.node_id)))),
        ("health", plain(&task.health)),
        ("id", plain(&task.id)),
    ];
    facts.extend(task.files.iter().map(|file| {
        let word = if secrets::is_proved(view, task, file) { secrets::proved(view) } else { "not proved yet" };
        ("file", plain(format!("{} v{} as {}: {word}", file.secret_name, file.version, file.target)))
    }));
    facts.extend(secrets::service_path(view, task).map(|path| ("path", plain(path))));
    facts.push(("folder", plain(&task.secrets_dir)));
    facts
}

/// What a change has changed stands before its other facts, as it was before and after.
fn record_facts(model: &Model, record: &AuditRecord) -> Facts {
    let named = |text: &str| plain(format::with_hostnames(&model.cluster, text));
    let before = record.sequence.checked_sub(1).and_then(|before| model.cluster.audit.get(&before));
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
    for (before, after) in history::changes(&record.detail) {
        facts.extend([("before", named(before)), ("after", named(after))]);
    }
    facts.extend([
        ("detail", named(&record.detail)),
        ("chain", chained),
        ("hash", dim(&record.hash)),
        ("change", dim(record.index.to_string())),
    ]);
    facts
}

fn version_facts(model: &Model, secret_id: &str, version: &Version) -> Facts {
    let view = &model.cluster;
    let held = view.holdings_of_secret(secret_id).filter(|it| it.version == version.number);
    let holders = held.filter(|it| secrets::is_in_memory(it)).map(|it| format::with_hostnames(view, &it.task_name));
    let is_sealed = secrets::is_sealed(view, secret_id, version.number);
    let sealed = if is_sealed { "stored on every manager, encrypted" } else { "deleted" };
    vec![
        (
            "made",
            plain(format!("{} by {}", time::date(version.created_at_ms), history::who(view, &version.created_by))),
        ),
        ("value", plain(sealed)),
        ("in memory", plain(holders.collect::<Vec<_>>().join(", "))),
        ("name", dim(&version.name)),
        ("key check", dim(&version.key_check)),
    ]
}

fn manager_facts(model: &Model, manager: &Manager<'_>) -> Facts {
    let view = &model.cluster;
    let node = manager.node;
    let mut facts = vec![
        ("state", raft::standing(manager)),
        ("why", manager.lost.map_or_else(Text::default, bad)),
        ("address", plain(&node.address)),
        ("version", plain(&node.version)),
        ("certificate", plain(format!("{} left", time::long_left(model.now_ms, node.certificate_not_after_ms)))),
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
    if let Some(found) = keys::of_manager(view, &node.id) {
        let since = time::clock_or_day(model.now_ms, found.dek_since_ms());
        facts.push(("disk key", plain(format!("number {} since {since}", found.dek_epoch()))));
    }
    facts
}
