//! Describes the lists of the key hierarchy, the certificates, the join tokens and the key changes.

use wardroom_api::Word;
use wardroom_api::v1::{JoinTokenFacts, Role};
use wardroom_view::attention::certificates;
use wardroom_view::key_changes::{self, KeyChange, key_changes};
use wardroom_view::keys::{self, ManagerKeyInfo};
use wardroom_view::order::Natural;
use wardroom_view::{format, members, time};

use crate::input::char_key;
use crate::model::{ListId, Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, ENTER, NO_KEY};
use crate::rows::details::Details;
use crate::rows::lists::access::people;
use crate::rows::lists::actions;
use crate::rows::lists::cluster::{nodes, raft};
use crate::rows::{Description, Destination, Row, Selection, Table, cells};
use crate::theme::{Tone, sign};
use crate::widgets::{Column, Text, accent, bad, bar, dim, good, line, plain, strong, toned, warning};

pub static KEYS: Description = Description {
    tabs: &[Tab::new(3, "Keys", ScreenId::Keys)],
    gather: |model, gathered| {
        gathered.keys.data_keys = keys::data_keys(&model.cluster);
        gathered.keys.current_secrets = model.cluster.current_secret_count();
    },
    select: select_key,
    details: |model, row| raft::manager_details(model, row).or_else(|| explanation(row.key)),
    open: open_key,
    actions: &[
        actions::OPEN,
        ROTATE_KEY,
        SHOW_UNLOCK_KEY,
        AUTOLOCK,
        LOCK,
        ROTATE_DISK_KEYS,
        ROTATE_ROOT,
        actions::SHOW_JOIN_TOKEN,
    ],
    ..Description::new(tree_table)
};

pub static VALUES: Description = Description { is_part: false, ..Description::new(changes_table) };

pub static STOLEN: Description = Description::new(changes_table);

pub static CERTIFICATES: Description = Description {
    select: |model, row| {
        row.node = model.cluster.nodes.get(row.key);
        row.operator = model.cluster.operators.get(row.key);
    },
    details: |model, row| raft::manager_details(model, row).or_else(|| people::details(model, row)),
    actions: &[ROTATE_ROOT, actions::RENEW_OPERATOR, actions::REMOVE_OPERATOR],
    ..Description::new(certificates_table)
};

pub static TOKENS: Description = Description {
    select: |_, row| row.token_role = Some(if row.key == "manager" { Role::Manager } else { Role::Worker }),
    details: |_, row| explanation(row.key),
    fix: |model, _| if *model.screen() == ScreenId::Join { nodes::join_command(model) } else { None },
    actions: &[
        Binding::new("open", ENTER, Action::ShowToken).bar("show the token").help("for 30 seconds"),
        Binding::change("new", &[char_key('r'), char_key('n')], OperationId::RotateJoinToken)
            .bar("rotate")
            .help("a new token; the old one is refused at once"),
    ],
    ..Description::new(tokens_table)
};

pub static CHANGES: Description = Description {
    details: change_details,
    actions: &[ROTATE_KEY, SHOW_UNLOCK_KEY, AUTOLOCK, LOCK, ROTATE_DISK_KEYS, ROTATE_ROOT, actions::SHOW_JOIN_TOKEN],
    ..Description::new(changes_table)
};

const ROTATE_KEY: Binding = Binding::change("unlock-key", &[char_key('r')], OperationId::RotateUnlockKey)
    .bar("rotate")
    .help("the selected disk key or secret; else the unlock key");
const SHOW_UNLOCK_KEY: Binding =
    Binding::new("show-unlock-key", NO_KEY, Action::ShowUnlockKey).menu("show the unlock key").help("for 30 seconds");
const AUTOLOCK: Binding = Binding::change("autolock", NO_KEY, OperationId::ToggleAutolock)
    .menu("autolock")
    .help("require the unlock key at every start, or not");
const LOCK: Binding =
    Binding::change("lock", NO_KEY, OperationId::Lock).menu("lock").help("lock the managers on the connected machine");
const ROTATE_DISK_KEYS: Binding = Binding::change("disk-keys", NO_KEY, OperationId::RotateDiskKeys)
    .menu("new disk keys")
    .help("every manager encrypts its disk with a new key");
const ROTATE_ROOT: Binding = Binding::change("root", NO_KEY, OperationId::RotateRoot)
    .menu("new root")
    .help("a new root certificate; nobody is disconnected");

/// The lines of the screen that the secrets below the master key leave to everything else.
const OTHER_LINES: u16 = 31;
const BAR: usize = 20;

/// The number of secrets that are shown below the master key. Of the others only the number is shown.
fn secrets_shown(model: &Model) -> usize {
    model.size.height.saturating_sub(OTHER_LINES).max(2).into()
}

/// Whether the selected key protects the row, directly or through other keys.
fn is_protected(model: &Model, key: &str) -> bool {
    let is_value = key.starts_with("secret/") || key == "others";
    match model.selected(ListId::Keys).filter(|_| model.focused() == ListId::Keys) {
        Some("unlock-key") => key != "unlock-key" && keys::autolock(&model.cluster),
        Some("master") => is_value,
        // The log of each manager has every version, encrypted once more.
        Some(selected) => selected.starts_with("disk/") && is_value,
        None => false,
    }
}

/// The keys of the rows: what protects what, from the unlock key to the values.
fn tree(model: &Model) -> Vec<String> {
    let view = &model.cluster;
    if keys::is_docker_swarm(view) {
        return vec!["unlock-key".to_owned(), "unreported".to_owned()];
    }
    let has_value = |id: &&String| view.secrets.get(*id).is_some_and(|secret| secret.current > 0);
    let mut secrets = model.secrets.all.iter().filter(has_value);
    let disks = keys::of_managers(view).into_iter().map(|manager| format!("disk/{}", manager.node.id));
    let mut lines = vec!["unlock-key".to_owned()];
    lines.extend(disks);
    lines.push("master".to_owned());
    lines.extend(secrets.by_ref().take(secrets_shown(model)).map(|id| format!("secret/{id}")));
    lines.extend(secrets.next().map(|_| "others".to_owned()));
    lines
}

pub fn tree_table(model: &Model) -> Table<'_> {
    let row = |key: String| {
        let is_unused_unlock_key = key == "unlock-key" && !keys::autolock(&model.cluster);
        Row::new(key, "").problem(is_unused_unlock_key)
    };
    let rows = move || tree(model).into_iter().map(row).collect();
    let last = tree(model).pop();
    let cells = move |key: &str| {
        let end = if last.as_deref() == Some(key) { sign::LAST_BRANCH } else { sign::BRANCH };
        let [name, state] = tree_line(model, key, end)?;
        let lit = |(text, tone)| (text, if matches!(tone, Tone::Line | Tone::Plain) { Tone::Accent } else { tone });
        Some(vec![if is_protected(model, key) { Text(name.0.into_iter().map(lit).collect()) } else { name }, state])
    };
    Table::new(vec![Column::untitled(); 2], rows, cells)
}

/// The name of a key below the one that protects it, and its state.
fn tree_line(model: &Model, key: &str, end: &str) -> Option<[Text; 2]> {
    let view = &model.cluster;
    let good_state = |text: String| good(sign::GOOD) + plain(format!(" {text}"));
    let warned = |text: &str| warning(format!("{} ", sign::WARNING)) + plain(text);
    let sign = || accent(sign::KEY) + " ".into();
    Some(match key.split_once('/').unwrap_or((key, "")) {
        ("unlock-key", _) => {
            let cluster_keys = keys::of_cluster(view);
            let since = cluster_keys.map(|cluster_keys| cluster_keys.unlock_key_since_ms).filter(|since| *since > 0);
            let made = since.map_or_else(String::new, |at| format!(", made {}", time::clock_or_day(model.now_ms, at)));
            let number = cluster_keys.map_or(String::new(), |_| format!("  number {}{made}", keys::unlock_epoch(view)));
            let state = match () {
                () if !keys::autolock(view) => warned("autolock off: disks are not protected"),
                () if !keys::is_unlock_key_active(view) => warned("not confirmed yet: enter shows it"),
                () => good_state("autolock on: managers need it to start".to_owned()),
            };
            [sign() + strong("Unlock key") + dim(number), state]
        }
        ("disk", id) => {
            let found = keys::of_manager(view, id);
            let number = dim(format!("  number {}", found.as_ref().map_or(0, ManagerKeyInfo::dek_epoch)));
            let state = found.map_or_else(|| dim("no status yet"), |found| disk_key(model, &found));
            [line(sign::BRANCH) + sign() + plain(format!("Disk key of {}", view.hostname(id))) + number, state]
        }
        ("master", _) => {
            let mismatched = view.cluster.as_ref().map_or_else(Vec::new, |it| keys::mismatched_sealing_roots(view, it));
            let state = if mismatched.is_empty() {
                good_state(format!("wraps one key for each version: {} now", model.gathered.keys.data_keys))
            } else {
                bad(format!("{} ", sign::BAD)) + plain(format!("{} has another key: restore it", mismatched.join(", ")))
            };
            [line(sign::LAST_BRANCH) + sign() + "Master key of all values".into(), state]
        }
        ("unreported", _) => {
            let name = line(sign::LAST_BRANCH) + sign() + "Keys of the managers' disks".into();
            [name, dim("a Docker Swarm does not show them")]
        }
        ("secret", id) => {
            let secret = view.secrets.get(id)?;
            let kept = secret.versions.iter().rev().filter(|version| !version.key_check.is_empty());
            let kept: Vec<String> = kept.take(4).map(|version| format!("v{}", version.number)).collect();
            let name = plain(&secret.name) + dim(format!("  {}", kept.join("  ")));
            let readers = model.states.readers(id);
            [
                line(format!("   {end}")) + name,
                dim(if readers.is_empty() { String::new() } else { format!("for {readers}") }),
            ]
        }
        _ => {
            let others = model.gathered.keys.current_secrets.saturating_sub(secrets_shown(model));
            [line(format!("   {end}")) + dim(format!("{others} more")), Text::default()]
        }
    })
}

fn disk_key(model: &Model, found: &ManagerKeyInfo<'_>) -> Text {
    let warned = |text: String| warning(format!("{} ", sign::WARNING)) + plain(text);
    let away = if found.silent { ", and is down" } else { "" };
    if let Some(error) = found.trouble() {
        return bad(format!("{} ", sign::BAD)) + plain(error);
    }
    if let Some(epoch) = found.outdated_unlock_key(&model.cluster) {
        return warned(format!("still needs unlock key {epoch}{away}"));
    }
    if let Some(pending) = found.pending() {
        let step = keys::step_number(&pending.step);
        let steps = keys::STEPS.len();
        let text = format!("number {} replaces it: step {step} of {steps}", pending.pending_dek_epoch);
        return accent(format!("{} ", sign::UNDER_WAY)) + plain(text);
    }
    if found.silent {
        return warned("this manager is down; this is its last report".into());
    }
    let tls = if found.locks() { ", snapshots and TLS key" } else { " and snapshots" };
    good(sign::GOOD) + plain(format!(" protects log{tls}"))
}

struct Certificate<'a> {
    key: &'a str,
    name: &'a str,
    holder: &'a str,
    issued_ms: i64,
    expires_ms: i64,
    issuer: &'a str,
}

/// The root first, then the certificates that expire first.
fn certificates(model: &Model) -> Vec<Certificate<'_>> {
    let view = &model.cluster;
    let nodes = view.nodes.values().filter(|node| !node.has_left() && !node.runner).map(|node| Certificate {
        key: &node.id,
        name: &node.hostname,
        holder: node.role().word(),
        issued_ms: node.certificate_not_before_ms,
        expires_ms: node.certificate_not_after_ms,
        issuer: &node.certificate_issuer,
    });
    let operators = view.operators.values().filter(|operator| operator.unix_user.is_empty()).map(|operator| {
        let (issued_ms, expires_ms) = members::operator_life(operator);
        Certificate {
            key: &operator.id,
            name: &operator.name,
            holder: members::operator_role(operator),
            issued_ms,
            expires_ms,
            issuer: &operator.certificate_issuer,
        }
    });
    let mut found: Vec<Certificate<'_>> = nodes.chain(operators).collect();
    found.sort_by_key(|it| (it.expires_ms, Natural(it.name)));
    let root = view.cluster.as_ref().map(|cluster| Certificate {
        key: "root",
        name: "root",
        holder: "all",
        issued_ms: cluster.created_at_ms,
        expires_ms: cluster.root_not_after_ms,
        issuer: "",
    });
    root.into_iter().chain(found).collect()
}

pub fn certificates_table<'a>(model: &'a Model) -> Table<'a> {
    let is_expiring = |it: &Certificate<'_>| certificates::is_expiring(model.now_ms, it.issued_ms, it.expires_ms);
    let row = move |it: &Certificate<'a>| Row::new(it.key, it.name).at(it.issued_ms).problem(is_expiring(it));
    let cells = move |it: &Certificate<'_>| {
        let tone = if is_expiring(it) { Tone::Warning } else { Tone::Good };
        let part = |length: i64| u64::try_from(length).unwrap_or(0);
        let left = bar(part(it.expires_ms - model.now_ms), part(it.expires_ms - it.issued_ms), BAR, tone);
        let older = members::is_under_older_root(&model.cluster, it.issuer);
        cells![
            plain(it.name),
            plain(it.holder),
            toned(time::long_left(model.now_ms, it.expires_ms), if tone == Tone::Good { Tone::Plain } else { tone })
                .by_time(it.expires_ms),
            if older { warning("from older root") } else { left },
        ]
    };
    Table::of(
        vec![
            Column::new("CERTIFICATE"),
            Column::new("FOR"),
            Column::new("ENDS IN").unknown_to_docker(),
            Column::untitled().optional(1).unknown_to_docker(),
        ],
        certificates(model),
        row,
        cells,
    )
}

pub fn tokens_table(model: &Model) -> Table<'_> {
    let roles = [(Role::Worker, "worker"), (Role::Manager, "manager")].into_iter();
    let known = roles.filter_map(|(role, word)| Some((word, members::join_token(&model.cluster, role)?)));
    let row = |(word, _): &(&'static str, &JoinTokenFacts)| Row::new(*word, *word);
    let cells = |(word, facts): &(&str, &JoinTokenFacts)| {
        let ends =
            if facts.expires_at_ms == 0 { "never".to_owned() } else { time::left(model.now_ms, facts.expires_at_ms) };
        let used = match (facts.uses, facts.max_uses) {
            _ if keys::is_docker_swarm(&model.cluster) => "unknown".to_owned(),
            (uses, 0) => format::count(uses, "time"),
            (uses, most) => format!("{uses} of {most}"),
        };
        let since = time::clock_or_day(model.now_ms, facts.created_at_ms);
        cells![
            plain(format!("{word}s")),
            plain(since).by_time(facts.created_at_ms),
            plain(ends).by_time(facts.expires_at_ms),
            plain(used).by_number(facts.uses)
        ]
    };
    Table::of(
        vec![Column::new("LETS IN"), Column::new("SINCE"), Column::new("ENDS"), Column::new("USED")],
        known.collect(),
        row,
        cells,
    )
}

pub fn changes_table(model: &Model) -> Table<'_> {
    let row = |it: &KeyChange| Row::new(it.key.clone(), it.what.clone()).at(it.at_ms).problem(!it.is_done());
    let cells = |found: &KeyChange| {
        let (done, all) = found.share();
        let tone = if found.is_done() { Tone::Good } else { Tone::Accent };
        let pending = found.parts.iter().find(|part| !part.is_done());
        let pending = pending.map_or_else(Text::default, |part| dim(format!("{}: {}", part.name, part.words)));
        cells![
            dim(time::clock_or_day(model.now_ms, found.at_ms)).by_time(found.at_ms),
            plain(found.what.as_str()),
            (bar(done, all, BAR, tone) + plain(format!("  {done} of {all}"))).by_number(done),
            pending,
        ]
    };
    let columns = vec![
        Column::new("TIME"),
        Column::new("WHAT"),
        Column::new("HAVE IT"),
        Column::new("STILL TO COME").optional(1),
    ];
    Table::of(columns, key_changes(&model.cluster), row, cells).or_empty("none recently")
}

fn select_key<'a>(model: &'a Model, row: &mut Selection<'a>) {
    match row.key.split_once('/') {
        Some(("secret", id)) => row.secret = model.cluster.secrets.get(id),
        Some(("disk", id)) => row.node = model.cluster.nodes.get(id),
        _ => {}
    }
}

fn open_key(model: &Model, row: &Selection<'_>) -> Option<Destination> {
    if row.key == "unlock-key" && !model.read_only() {
        return Some(Destination::UnlockKey);
    }
    Destination::secret(model, row).or_else(|| Destination::node(model, row))
}

fn change_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let change = key_changes::with_key(&model.cluster, row.key)?;
    let part = |part: &key_changes::NodeProgress| {
        let text = format!("{}: {}", part.name, part.words);
        ("", if part.is_done() { plain(text) } else { warning(text) })
    };
    Some(Details::new(&change.what, change.parts.iter().map(part).collect()))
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
