//! `wardroom alert`: adds, tests, lists and removes the receivers of alerts, mutes findings, and changes the settings.

use std::path::Path;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::Subcommand;
use serde_json::{Value, json};
use wardroom_api::v1::PlanAction;
use wardroom_api::v1::{self, Kind, ReceiverKind};
use wardroom_api::{ClusterView, Labeled};
use wardroom_keys::SecretBytes;
use wardroom_report::{Exit, Report, sanitize};
use wardroom_spec::duration;
use wardroom_view::alerts;

use crate::arguments::Choice;
use crate::arguments::choice;
use crate::batch;
use crate::command::{Command, command};
use crate::input::Input;
use crate::input::{password_prompt, text_file};
use crate::nouns::status;
use crate::object;
use crate::output::Ask;
use crate::output::CreatedKind;
use crate::output::Plan;
use crate::output::columns::receiver::{HEARTBEAT, KIND, LAST_MESSAGE, NAME, STATE, TO};
use crate::output::{Table, natural_order};
use crate::session::{Calls, Session};
use crate::time::{self, Expiry};

#[derive(Debug, Subcommand)]
pub enum Alert {
    Add(AlertAdd),
    Ls,
    Test {
        /// Receiver names (default: all)
        #[arg(value_name = "NAME")]
        names: Vec<String>,
    },
    Rm {
        /// Receiver names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
    Mute(AlertMute),
    Unmute {
        /// Name of the muted finding or check
        #[arg(value_name = "FINDING")]
        name: String,
    },
    Update(AlertUpdate),
}

#[rustfmt::skip] // one row per line is easier to read
pub const COMMANDS: &[Command] = &[
    command("alert", "add", "Add a receiver: a webhook, Slack, Alertmanager or a hook").key(":alerts n").changing(),
    command("alert", "ls", "List receivers, settings and mutes").key(":alerts").alias("list"),
    command("alert", "test", "Send a test message and show the result").key(":alerts t"),
    command("alert", "rm", "Remove receivers").key(":alerts x").alias("remove").changing().destroying(),
    command("alert", "mute", "Mute a finding for a limited time").key("1 ] z").changing(),
    command("alert", "unmute", "Unmute a finding").key("1 ] z").changing(),
    command("alert", "update", "Set the alert delay and what counts as unusual activity").key(":alerts .").changing(),
];

pub async fn dispatch(command: &Alert, session: &mut Session) -> Result<(), Report> {
    match command {
        Alert::Add(args) => add(args, session).await,
        Alert::Ls => list(session).await,
        Alert::Test { names } => test(names, session).await,
        Alert::Rm { names } => remove(names, session).await,
        Alert::Mute(args) => mute(args, session).await,
        Alert::Unmute { name } => unmute(name, session).await,
        Alert::Update(args) => update(args, session).await,
    }
}

const RECEIVER_KINDS: &[Choice<ReceiverKind>] = &[
    Choice { word: "webhook", help: "Post plain JSON", value: ReceiverKind::Webhook },
    Choice { word: "slack", help: "Post to a Slack or Mattermost channel", value: ReceiverKind::Slack },
    Choice { word: "alertmanager", help: "Post to Prometheus Alertmanager", value: ReceiverKind::Alertmanager },
    Choice { word: "hook", help: "Run a program from the managers' hooks directory", value: ReceiverKind::Hook },
];

#[derive(Debug, Args)]
pub struct AlertAdd {
    /// Name of the receiver
    pub name: String,
    /// Kind of receiver
    #[arg(value_parser = choice(RECEIVER_KINDS))]
    pub kind: ReceiverKind,
    /// Post to this URL; prefer --url-file, because other users can see your command line
    #[arg(long, value_name = "URL", conflicts_with = "url_file")]
    pub url: Option<String>,
    /// Read the URL from a file (- for stdin; default: prompt)
    #[arg(long, value_name = "FILE|-")]
    pub url_file: Option<PathBuf>,
    /// Hook: run the program with this name
    #[arg(long, value_name = "NAME", conflicts_with_all = ["url", "url_file", "key_file", "ca_file"])]
    pub program: Option<String>,
    /// Webhook: sign messages with the key in this file
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Trust only the CA certificates in this file
    #[arg(long, value_name = "FILE")]
    pub ca_file: Option<PathBuf>,
    /// Set the heartbeat interval, or 0 for none (default: depends on the kind)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub heartbeat: Option<Duration>,
    /// Update an existing receiver; omitted options keep their values unless the kind changes
    #[arg(long)]
    pub replace: bool,
}

#[derive(Debug, Args)]
pub struct AlertMute {
    /// Finding to mute, or a check to mute all of its findings
    #[arg(value_name = "FINDING")]
    pub name: String,
    /// Mute until this date or for this duration, e.g. 7d
    #[arg(long, alias = "for", value_name = "DATE|DURATION", value_parser = Expiry::parse)]
    pub until: Expiry,
    /// Show this reason to other operators and record it in the audit log
    #[arg(long, value_name = "TEXT")]
    pub reason: String,
}

#[derive(Debug, Args)]
pub struct AlertUpdate {
    /// Set how long a finding must last before an alert is sent (default 30s)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub delay: Option<Duration>,
    /// Warn about user activity outside these hours, e.g. 'mon-fri 07:00-19:00 Europe/Berlin'; 'any' disables this
    #[arg(long, value_name = "HOURS")]
    pub hours: Option<String>,
    /// Warn about user activity from outside these networks, e.g. 10.0.0.0/8,192.168.1.0/24; 'any' disables this
    #[arg(long, value_name = "NETWORKS")]
    pub networks: Option<String>,
    /// Stop monitoring this audit forwarder (repeatable)
    #[arg(long = "forwarder-gone", value_name = "NAME")]
    pub forwarders_gone: Vec<String>,
}

/// How this feature is named in the error that says a cluster doesn't support it.
const FEATURE: &str = "alerts";
/// The size limit of a file with a URL or a signing key.
const LINE_BYTES_MAX: usize = 4 * 1024;

/// `alert add`: adds or replaces a receiver. The managers save it only after it has accepted a test message.
pub async fn add(add: &AlertAdd, session: &mut Session) -> Result<(), Report> {
    let receivers = session.monitoring(FEATURE).await?.receivers;
    let existing = receivers.iter().find(|receiver| receiver.name == add.name);
    if existing.is_some() && !add.replace {
        let text = format!("receiver {} already exists", add.name);
        return Err(Report::new(Exit::Conflict, text).hint("add --replace to change it, or choose another name"));
    }
    if add.key_file.is_some() && add.kind != ReceiverKind::Webhook {
        return Err(Report::usage("only webhook messages can be signed").hint("omit --key-file"));
    }

    let request = add_request(add, existing, session)?;
    if !session.approve(Ask::Never, Calls::of(&request), async { Ok(add_plan(add, existing)) }).await? {
        return Ok(());
    }

    // A request without an address keeps the one that the receiver has.
    let same_address = if request.address.is_none() { " at the same address" } else { "" };
    let index = session.call(request).await?.index;
    let text = format!("{} accepted a test message{same_address} and now receives alerts", add.name);
    session.output.created(CreatedKind::Receiver, &add.name, &text);
    session.output.line_or_json(&text, &json!({ "name": add.name, "index": index }))
}

fn add_plan(add: &AlertAdd, existing: Option<&v1::Receiver>) -> Plan {
    let name = &add.name;
    let kind = add.kind.label();
    if existing.is_some() {
        Plan::new(format!("Edit receiver {name}"), "test and save it", name).with_step(
            PlanAction::Swap,
            name,
            format!("{kind}; changed only if a test message is delivered"),
        )
    } else {
        Plan::new(format!("New receiver {name}"), "test and save it", name).with_step(
            PlanAction::Create,
            name,
            format!("{kind}; saved only if a test message is delivered"),
        )
    }
}

/// Builds the request for `alert add`. This reads the files named in the options, and may prompt for the URL. If the
/// command is only making a plan, any input that the user would have to type is skipped.
fn add_request(
    add: &AlertAdd,
    existing: Option<&v1::Receiver>,
    session: &Session,
) -> Result<v1::AddReceiverRequest, Report> {
    let input = &session.input;
    let address = if keeps_address(add, existing) {
        None
    } else if address_file(add).is_some_and(|file| session.is_typed_later(file)) {
        // A placeholder is enough, because a plan sends no test message.
        Some(v1::Confidential::new(b"https://example.invalid".to_vec()))
    } else {
        Some(read_address(add, input)?)
    };
    let ca_pem = match &add.ca_file {
        Some(file) if !session.is_typed_later(file) => text_file::read(file, input)?.to_string(),
        _ => String::new(),
    };
    let key = match &add.key_file {
        Some(file) if !session.is_typed_later(file) => Some(read_line_from_file(file, input)?),
        _ => None,
    };
    Ok(v1::AddReceiverRequest {
        name: add.name.clone(),
        kind: add.kind.into(),
        address,
        key,
        ca_pem,
        heartbeat_ms: add.heartbeat.map(duration::millis),
        replace: add.replace,
    })
}

/// Whether an existing receiver should keep its address, because the user only gave options for its other settings. If
/// the user gave no options at all, this is false, and we prompt for a new address.
fn keeps_address(add: &AlertAdd, existing: Option<&v1::Receiver>) -> bool {
    let has_address = add.url.is_some() || add.url_file.is_some() || add.program.is_some();
    let has_setting = add.heartbeat.is_some() || add.key_file.is_some() || add.ca_file.is_some();
    existing.is_some_and(|receiver| receiver.kind() == add.kind) && has_setting && !has_address
}

/// Returns the file to read an alert receiver's URL from, or `-` for the prompt. Returns `None` if `--url` or
/// `--program` was given, or if the receiver is a hook, which has a program instead of a URL.
fn address_file(add: &AlertAdd) -> Option<&Path> {
    if add.url.is_some() || add.program.is_some() || add.kind == ReceiverKind::Hook {
        return None;
    }
    Some(add.url_file.as_deref().unwrap_or(Path::new("-")))
}

/// Returns the receiver's address: the program name of a hook, or else a URL from an option, a file or the prompt.
fn read_address(add: &AlertAdd, input: &Input) -> Result<v1::Confidential, Report> {
    if add.kind == ReceiverKind::Hook {
        let Some(program) = &add.program else {
            return Err(Report::usage("a hook receiver requires a program name").hint("add --program NAME"));
        };
        return Ok(v1::Confidential::new(program.trim().as_bytes().to_vec()));
    }
    if add.program.is_some() {
        return Err(Report::usage("--program applies only to hook receivers").hint("use --url-file FILE instead"));
    }

    if let Some(url) = &add.url {
        return Ok(v1::Confidential::new(url.trim().as_bytes().to_vec()));
    }
    if let Some(file) = &add.url_file {
        return read_line_from_file(file, input);
    }
    let url = password_prompt::ask("URL (hidden): ", "specify --url-file FILE|- or --url URL", input)?;
    Ok(unquote(&url))
}

fn read_line_from_file(file: &Path, input: &Input) -> Result<v1::Confidential, Report> {
    Ok(unquote(&password_prompt::from_file(file, LINE_BYTES_MAX, input)?))
}

/// Removes the whitespace and one pair of quotes around a line.
fn unquote(line: &SecretBytes) -> v1::Confidential {
    let line = match line.expose().trim_ascii() {
        [b'"', inner @ .., b'"'] | [b'\'', inner @ .., b'\''] => inner,
        line => line,
    };
    v1::Confidential::new(line.to_vec())
}

/// `alert test`: sends a test message to each named receiver, or to all of them if none is named.
pub async fn test(names: &[String], session: &mut Session) -> Result<(), Report> {
    let receivers = session.monitoring(FEATURE).await?.receivers;
    let names =
        if names.is_empty() { receivers.into_iter().map(|receiver| receiver.name).collect() } else { names.to_vec() };
    if names.is_empty() {
        return Err(Report::failure("no alert receiver is configured").hint("add one with `wardroom alert add`"));
    }
    batch::for_each(&names, session, async |session, name| {
        session.call(v1::TestReceiverRequest { name: name.to_owned() }).await?;
        session.output.line_or_json(&format!("{name} accepted a test message"), &json!({ "name": name }))
    })
    .await
}

pub async fn remove(names: &[String], session: &mut Session) -> Result<(), Report> {
    let receivers = session.monitoring(FEATURE).await?.receivers;
    batch::change(names, session, async |session, name| {
        let request = v1::RemoveReceiverRequest { name: name.to_owned() };
        if !session.approve(Ask::Never, Calls::of(&request), async { removal_plan(name, names, &receivers) }).await? {
            return Ok(None);
        }
        session.call(request).await?;
        session.output.done(format!("removed receiver {name}"));
        Ok(Some(name.to_owned()))
    })
    .await
}

/// Plans the removal of the receiver `name`. `all_removed` lists every receiver that the command removes, so that we
/// can warn if none will be left.
fn removal_plan(name: &str, all_removed: &[String], receivers: &[v1::Receiver]) -> Result<Plan, Report> {
    let Some(receiver) = receivers.iter().find(|receiver| receiver.name == name) else {
        let report = Report::new(Exit::NotFound, format!("receiver {name} not found"));
        return Err(report.hint("`wardroom alert ls` lists all receivers"));
    };
    let mut plan = Plan::new(format!("Remove receiver {name}"), "remove it", name);
    plan.step(PlanAction::Cut, name, format!("messages are no longer sent to {}", receiver.target));
    plan.step(PlanAction::Destroy, "its address", "you will need it to add the receiver again");
    if receivers.iter().all(|receiver| all_removed.contains(&receiver.name)) {
        plan.warn("this is the last receiver: nobody will be notified of problems");
    }
    Ok(plan)
}

/// `alert mute`: hides a finding (a problem that `status` reports), or all findings of one kind, until a date.
pub async fn mute(mute: &AlertMute, session: &mut Session) -> Result<(), Report> {
    // We don't need the result. The call is here because it fails if the cluster doesn't support alerts.
    session.monitoring(FEATURE).await?;
    if mute.until == Expiry::Never {
        return Err(Report::usage("a mute must have an expiry date, so that it is not forgotten")
            .hint("specify one, for example --until 90d"));
    }

    let name = &mute.name;
    let until_ms = mute.until.at_ms();
    let date = wardroom_view::time::date_and_time(until_ms);
    let effect = format!("is hidden from the overview, the metrics and the alerts until {date} UTC");
    let plan = Plan::new(format!("Mute {name}"), "mute it", name).with_step(PlanAction::Swap, name, effect);
    let request = v1::MuteFindingRequest { name: name.clone(), reason: mute.reason.clone(), until_ms };
    if !session.approve(Ask::Never, Calls::of(&request), async { Ok(plan) }).await? {
        return Ok(());
    }

    let index = session.call(request).await?.index;
    let findings = status::read(session).await?.findings;
    let mut mutes_in_effect = findings.iter().filter_map(|finding| finding.mute.as_ref());
    let mutes_any_finding = mutes_in_effect.any(|in_effect| in_effect.name == *name);
    if !mutes_any_finding {
        session.output.note(&format!("no current finding is named {name}; `wardroom status --all` lists all findings"));
    }
    let until = time::rfc3339(until_ms);
    let text = format!("{name} is muted until {date} UTC");
    session.output.done(&text);
    session.output.line_or_json(&text, &json!({ "name": name, "until": until, "index": index }))
}

pub async fn unmute(name: &str, session: &mut Session) -> Result<(), Report> {
    let mutes = session.monitoring(FEATURE).await?.mutes;
    let plan = async {
        if !mutes.iter().any(|mute| mute.name == name) {
            let report = Report::new(Exit::NotFound, format!("{name} is not muted"));
            return Err(report.hint("`wardroom status --all` lists the muted findings"));
        }
        let plan = Plan::new(format!("Unmute {name}"), "unmute it", name);
        Ok(plan.with_step(PlanAction::Swap, name, "is reported again"))
    };
    // A mute request without an expiry date removes the mute.
    let request = v1::MuteFindingRequest { name: name.to_owned(), ..Default::default() };
    if !session.approve(Ask::Never, Calls::of(&request), plan).await? {
        return Ok(());
    }
    let index = session.call(request).await?.index;
    let text = format!("{name} is no longer muted");
    session.output.done(&text);
    session.output.line_or_json(&text, &json!({ "name": name, "index": index }))
}

/// `alert update`: changes the settings that apply to all receivers.
pub async fn update(update: &AlertUpdate, session: &mut Session) -> Result<(), Report> {
    let request = v1::UpdateMonitoringRequest {
        delay_ms: update.delay.map(duration::millis),
        hours: update.hours.as_deref().map(restriction_for_api),
        networks: update.networks.as_deref().map(restriction_for_api),
        forwarders_gone: update.forwarders_gone.clone(),
    };
    if request == v1::UpdateMonitoringRequest::default() {
        return Err(Report::usage("nothing to change").hint("specify --delay, --hours, --networks or --forwarder-gone"));
    }
    let before = session.monitoring(FEATURE).await?;
    if !session.approve(Ask::Never, Calls::of(&request), async { Ok(update_plan(&before, &request)) }).await? {
        return Ok(());
    }
    let index = session.call(request).await?.index;
    let text = "updated the alert settings";
    session.output.done(text);
    session.output.line_or_json(text, &json!({ "index": index }))
}

/// Converts the value of `--hours` or `--networks` for the API. Users type `any` for "no restriction", but the API
/// expects an empty string.
fn restriction_for_api(text: &str) -> String {
    if text == alerts::ANY { String::new() } else { text.to_owned() }
}

/// Adds a step for a setting to the plan, unless the setting keeps its value.
fn plan_setting(plan: &mut Plan, setting: &str, before: &str, after: &str) {
    if after != before {
        plan.step(
            PlanAction::Swap,
            setting,
            format!("{} (was {})", alerts::setting_or_any(after), alerts::setting_or_any(before)),
        );
    }
}

fn update_plan(before: &v1::Monitoring, request: &v1::UpdateMonitoringRequest) -> Plan {
    let mut plan = Plan::new("Alert settings", "change them", "");
    if let Some(delay_ms) = request.delay_ms {
        plan_setting(&mut plan, "delay", &duration::format(before.delay_ms), &duration::format(delay_ms));
    }
    if let Some(hours) = &request.hours {
        plan_setting(&mut plan, "hours", &before.hours, hours);
    }
    if let Some(networks) = &request.networks {
        plan_setting(&mut plan, "networks", &before.networks.join(","), networks);
    }
    for name in &request.forwarders_gone {
        plan.step(PlanAction::Cut, name, "no alert is sent if this audit forwarder stops reporting");
    }
    plan
}

pub async fn list(session: &mut Session) -> Result<(), Report> {
    let mut monitoring = session.monitoring(FEATURE).await?;
    let now_ms = time::now_ms();
    monitoring.mutes.retain(|mute| mute.until_ms > now_ms);
    monitoring.receivers.sort_by(|a, b| natural_order(&a.name, &b.name));
    if session.output.is_json() {
        return session.output.json(&monitoring_json(&monitoring));
    }
    let table = Table::of(&[NAME, KIND, TO, HEARTBEAT, STATE, LAST_MESSAGE], &monitoring.receivers, &now_ms);
    session.output.table(&table)?;
    for line in footer_lines(&session.view(&[Kind::Cluster]).await?, &monitoring) {
        session.output.info(&sanitize(&line));
    }
    Ok(())
}

/// Returns the lines below the table of `alert ls`: the errors of receivers, then the settings, forwarders and mutes.
fn footer_lines(view: &ClusterView, monitoring: &v1::Monitoring) -> Vec<String> {
    let mut lines = Vec::new();
    for receiver in monitoring.receivers.iter().filter(|receiver| !receiver.error.is_empty()) {
        lines.push(format!("warning: {}: {}", receiver.name, receiver.error));
    }
    for receiver in monitoring.receivers.iter().filter(|receiver| receiver.dropped > 0) {
        lines.push(format!(
            "warning: {} messages for {} were dropped, because the receiver refused them or the queue was full",
            receiver.dropped, receiver.name
        ));
    }
    lines.push(format!(
        "delay: {}; hours: {}; networks: {}",
        duration::format(monitoring.delay_ms),
        alerts::setting_or_any(&monitoring.hours),
        alerts::setting_or_any(&monitoring.networks.join(","))
    ));
    for forwarder in &monitoring.forwarders {
        lines.push(format!("audit forwarder: {} {}", forwarder.name, alerts::forwarder_status(view, forwarder)));
    }
    for mute in &monitoring.mutes {
        lines.push(format!("muted: {} {}", mute.name, alerts::describe_mute(view, mute)));
    }
    lines
}

fn monitoring_json(monitoring: &v1::Monitoring) -> Value {
    object!(monitoring =>
        receivers: monitoring.receivers.iter().map(receiver_json).collect::<Value>(),
        delay_ms, hours, networks,
        forwarders: monitoring.forwarders.iter().map(forwarder_json).collect::<Value>(),
        mutes: monitoring.mutes.iter().map(status::findings::mute_json).collect::<Value>(),
    )
}

fn receiver_json(receiver: &v1::Receiver) -> Value {
    object!(receiver =>
        name, kind: receiver.kind().label(), target, signs, heartbeat_ms, waiting, dropped, delivered, error,
        delivered_at: time::rfc3339(receiver.delivered_at_ms),
        failing_since: time::rfc3339(receiver.failing_since_ms),
    )
}

fn forwarder_json(forwarder: &v1::Forwarder) -> Value {
    object!(forwarder => name, sequence, reported: time::rfc3339(forwarder.at_ms))
}
