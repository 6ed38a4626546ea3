//! Adds, edits and removes receivers, mutes findings, and changes the settings of alerts.

use wardroom_api::v1::{Receiver, ReceiverKind};
use wardroom_api::{ClusterView, Word, receiver};
use wardroom_commands::time::{End, now_ms};
use wardroom_spec::duration;
use wardroom_view::alerts::{self, or_any};
use wardroom_view::attention::Attention;

use crate::operations::form::{Form, Hidden, Line, NewField, choice, hidden, line, path, proposal};
use crate::operations::page::{option, words};
use crate::operations::{Page, PageError, Selected};

const KINDS: [(ReceiverKind, &str); 4] = [
    (ReceiverKind::Slack, "Slack or Mattermost"),
    (ReceiverKind::Webhook, "webhook"),
    (ReceiverKind::Alertmanager, "Alertmanager"),
    (ReceiverKind::Hook, "hook"),
];

/// The command removes the quotes around an address.
fn host(address: &str) -> Result<String, receiver::AddressError> {
    receiver::host(address.trim_matches(['"', '\'']))
}

fn address_field() -> NewField<Hidden> {
    let is_address = |text: &str| host(text).map(drop).map_err(|cause| format!("{cause}; ctrl-u clears the field"));
    hidden("Address").checked(is_address).showing(|address| Some(format!("to {}", host(address).ok()?)))
}

fn program_field(program: &str) -> NewField<Line> {
    line("Program", program).required().hint("its name in the managers' hooks directory")
}

pub fn add_page() -> Page {
    let mut form = Form::default();
    let name = form.add(line("Name", "").required().hint("such as on-call"));
    let kind = form.add(choice("Kind", KINDS));
    let address = address_field().required().hint("https://...; stored as a secret");
    let address = form.add(address.only_without(&kind, &ReceiverKind::Hook));
    let program = form.add(program_field("").only_with(&kind, &ReceiverKind::Hook));
    let key = path("Key file", "").hint("signs the messages; empty: none");
    let key = form.add(key.only_with(&kind, &ReceiverKind::Webhook));
    let ca = path("CA file", "").hint("PEM; empty: the managers' system CAs");
    let ca = form.add(ca.only_without(&kind, &ReceiverKind::Hook));
    let heartbeat = form.add(line("Heartbeat", "").hint("such as 5m, or 0 for none; empty: the default"));
    let page = Page::new(form, move |form| {
        let mut line = words(["alert", "add", name.text(form), kind.chosen(form).word()]);
        line.extend(option("--url-file", if address.is_visible(form) { "-" } else { "" }));
        let options = [("--program", program), ("--key-file", key), ("--ca-file", ca), ("--heartbeat", heartbeat)];
        line.extend(options.into_iter().flat_map(|(name, field)| option(name, field.text(form))));
        line
    });
    page.titled("New alert receiver").with_value(Some(address))
}

/// The kind is not offered, because a receiver of another kind keeps no setting.
pub fn edit_page(known: &Receiver) -> Page {
    let kind = known.kind();
    let is_hook = kind == ReceiverKind::Hook;
    let mut form = Form::default();
    let address = (!is_hook).then(|| form.add(address_field().hint(format!("empty: unchanged ({})", known.target))));
    let program = is_hook.then(|| form.add(program_field(&known.target)));
    let heartbeat = format!("such as 5m, or 0 for none; empty: unchanged ({})", alerts::heartbeat(known));
    let heartbeat = form.add(line("Heartbeat", "").hint(heartbeat));
    let key = path("Key file", "").hint("signs the messages; empty: unchanged");
    let key = (kind == ReceiverKind::Webhook).then(|| form.add(key));
    let ca = (!is_hook).then(|| form.add(path("CA file", "").hint("PEM; empty: unchanged")));
    let name = known.name.clone();
    let page = Page::new(form, move |form| {
        let mut line = words(["alert", "add", &name, kind.word(), "--replace"]);
        let has_address = address.is_some_and(|address| !address.secret(form).is_empty());
        line.extend(option("--url-file", if has_address { "-" } else { "" }));
        let options =
            [("--program", program), ("--key-file", key), ("--ca-file", ca), ("--heartbeat", Some(heartbeat))];
        line.extend(options.into_iter().flat_map(|(name, field)| option(name, field.map_or("", |it| it.text(form)))));
        line
    });
    page.titled(format!("Edit receiver {}", known.name)).with_value(address).editing()
}

pub fn remove_page(selected: &Selected<'_>) -> Result<Page, PageError> {
    match (selected.receiver, selected.forwarder) {
        (Some(Receiver { name, .. }), _) => {
            Ok(Page::of_line(words(["alert", "rm", name])).titled(format!("Remove receiver {name}")))
        }
        (None, Some(forwarder)) => Ok(Page::of_line(words(["alert", "update", "--forwarder-gone", &forwarder.name]))),
        (None, None) => Err(PageError::NoReceiverSelected),
    }
}

/// For a finding that is muted already, the page ends that.
pub fn mute_or_unmute_page(finding: &Attention) -> Page {
    match &finding.mute {
        Some(mute) => Page::of_line(words(["alert", "unmute", &mute.name])),
        None => mute_page(if finding.is_sum() { finding.check.name() } else { &finding.name }),
    }
}

fn is_end_of_mute(text: &str) -> Result<(), String> {
    match End::parse(text) {
        Ok(end) if end.at_ms() <= now_ms() => Err("a mute needs an expiry date in the future".to_owned()),
        // The parser of the command line explains the other mistakes.
        _ => Ok(()),
    }
}

pub fn mute_page(name: &str) -> Page {
    let mut form = Form::default();
    let reason = form.add(line("Reason", "").required().hint("shown to others and kept in the audit log"));
    let until =
        form.add(proposal("Until", "7d").required().checked(is_end_of_mute).hint("a duration such as 7d, or a date"));
    let title = format!("Mute {name}");
    let name = name.to_owned();
    let line =
        move |form: &Form| words(["alert", "mute", &name, "--until", until.text(form), "--reason", reason.text(form)]);
    Page::new(form, line).titled(title)
}

pub fn settings_page(view: &ClusterView) -> Page {
    let known = view.monitoring.clone().unwrap_or_default();
    let mut form = Form::default();
    let delay = proposal("Delay", &duration::short(known.delay_ms)).required();
    let delay = form.add(delay.hint("how long a finding must last before an alert"));
    let hours = form.add(line("Hours", &known.hours).hint("mon-fri 07:00-19:00 Europe/Berlin; empty: any"));
    let networks = form.add(line("Networks", &known.networks.join(",")).hint("such as 10.0.0.0/8; empty: any"));
    let page = Page::new(form, move |form| {
        let hours = or_any(hours.text(form));
        words([
            "alert",
            "update",
            "--delay",
            delay.text(form),
            "--hours",
            hours,
            "--networks",
            or_any(networks.text(form)),
        ])
    });
    page.titled("Alert settings").editing()
}
