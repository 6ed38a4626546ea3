//! Builds the pages that add, edit and remove alert receivers, mute detected problems, and change the alert settings.

use wardroom_api::v1::{Receiver, ReceiverKind};
use wardroom_api::{ClusterView, Labeled, receiver};
use wardroom_commands::time::{Expiry, now_ms};
use wardroom_spec::duration;
use wardroom_view::alerts::{self, setting_or_any};
use wardroom_view::attention::ClusterFinding;

use crate::operations::form::{Form, Hidden, Line, NewField, choice, hidden, line, path, proposed_line};
use crate::operations::page::{args, option_args};
use crate::operations::{Page, PageError, Selected};

const KINDS: [(ReceiverKind, &str); 4] = [
    (ReceiverKind::Slack, "Slack or Mattermost"),
    (ReceiverKind::Webhook, "webhook"),
    (ReceiverKind::Alertmanager, "Alertmanager"),
    (ReceiverKind::Hook, "hook"),
];

/// Returns the host of a receiver's address. Quotes around the address are ignored, as the command ignores them too.
fn host(address: &str) -> Result<String, receiver::AddressError> {
    receiver::host(address.trim_matches(['"', '\'']))
}

fn check_address(address: &str) -> Result<(), String> {
    match host(address) {
        Ok(_) => Ok(()),
        Err(cause) => Err(format!("{cause}; ctrl-u clears the field")),
    }
}

/// A hidden field for a receiver's address, which may contain a token. Only the host is displayed.
fn address_field() -> NewField<Hidden> {
    hidden("Address").with_rule(check_address).with_public_part(|address| Some(format!("to {}", host(address).ok()?)))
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
        let mut line = args(["alert", "add", name.text(form), kind.chosen(form).label()]);
        if address.is_visible(form) {
            line.extend(option_args("--url-file", "-"));
        }
        // The text of an invisible field is empty, so its option is left out.
        line.extend(option_args("--program", program.text(form)));
        line.extend(option_args("--key-file", key.text(form)));
        line.extend(option_args("--ca-file", ca.text(form)));
        line.extend(option_args("--heartbeat", heartbeat.text(form)));
        line
    });
    page.titled("New alert receiver").with_secret_field(Some(address))
}

/// Builds the page that edits an alert receiver. Its kind (Slack, webhook and so on) cannot be changed here, because
/// each kind has different settings and the old ones would be lost.
pub fn edit_page(receiver: &Receiver) -> Page {
    let kind = receiver.kind();
    let is_hook = kind == ReceiverKind::Hook;

    let mut form = Form::default();
    let address_hint = format!("empty: unchanged ({})", receiver.target);
    let address = (!is_hook).then(|| form.add(address_field().hint(address_hint)));
    let program = is_hook.then(|| form.add(program_field(&receiver.target)));
    let heartbeat_hint =
        format!("such as 5m, or 0 for none; empty: unchanged ({})", alerts::describe_heartbeat(receiver));
    let heartbeat = form.add(line("Heartbeat", "").hint(heartbeat_hint));
    let key = path("Key file", "").hint("signs the messages; empty: unchanged");
    let key = (kind == ReceiverKind::Webhook).then(|| form.add(key));
    let ca = (!is_hook).then(|| form.add(path("CA file", "").hint("PEM; empty: unchanged")));

    let name = receiver.name.clone();
    let page = Page::new(form, move |form| {
        let mut line = args(["alert", "add", &name, kind.label(), "--replace"]);
        if address.is_some_and(|address| !address.secret(form).is_empty()) {
            line.extend(option_args("--url-file", "-"));
        }
        for (option_name, field) in [("--program", program), ("--key-file", key), ("--ca-file", ca)] {
            if let Some(field) = field {
                line.extend(option_args(option_name, field.text(form)));
            }
        }
        line.extend(option_args("--heartbeat", heartbeat.text(form)));
        line
    });
    page.titled(format!("Edit receiver {}", receiver.name)).with_secret_field(address).requiring_change()
}

/// Builds the page that removes the selected alert receiver, or the selected forwarder of the audit log.
pub fn remove_page(selected: &Selected<'_>) -> Result<Page, PageError> {
    if let Some(Receiver { name, .. }) = selected.receiver {
        return Ok(Page::from_line(args(["alert", "rm", name])).titled(format!("Remove receiver {name}")));
    }
    let forwarder = selected.forwarder.ok_or(PageError::NoReceiverSelected)?;
    Ok(Page::from_line(args(["alert", "update", "--forwarder-gone", &forwarder.name])))
}

/// Builds the page that mutes the finding, or unmutes it if it is already muted.
pub fn mute_or_unmute_page(finding: &ClusterFinding) -> Page {
    match &finding.mute {
        Some(mute) => Page::from_line(args(["alert", "unmute", &mute.name])),
        // A summary stands for several findings of one check, so the whole check is muted.
        None if finding.is_summary() => mute_page(finding.check.name()),
        None => mute_page(&finding.name),
    }
}

fn check_mute_expiry(text: &str) -> Result<(), String> {
    match Expiry::parse(text) {
        Ok(end) if end.at_ms() <= now_ms() => Err("a mute needs an expiry date in the future".to_owned()),
        // Text that cannot be parsed is reported later by the command-line parser.
        _ => Ok(()),
    }
}

pub fn mute_page(name: &str) -> Page {
    let mut form = Form::default();
    let reason = form.add(line("Reason", "").required().hint("shown to others and kept in the audit log"));
    let until = proposed_line("Until", "7d").required().with_rule(check_mute_expiry);
    let until = form.add(until.hint("a duration such as 7d, or a date"));
    let owned_name = name.to_owned();
    let page = Page::new(form, move |form| {
        args(["alert", "mute", &owned_name, "--until", until.text(form), "--reason", reason.text(form)])
    });
    page.titled(format!("Mute {name}"))
}

/// Builds the page for the alert settings. Operator activity outside `Hours` or `Networks` is reported as a problem.
pub fn settings_page(view: &ClusterView) -> Page {
    let settings = view.monitoring.clone().unwrap_or_default();
    let mut form = Form::default();
    let delay = proposed_line("Delay", &duration::format_short(settings.delay_ms)).required();
    let delay = form.add(delay.hint("how long a finding must last before an alert"));
    let hours = form.add(line("Hours", &settings.hours).hint("mon-fri 07:00-19:00 Europe/Berlin; empty: any"));
    let networks = form.add(line("Networks", &settings.networks.join(",")).hint("such as 10.0.0.0/8; empty: any"));

    let page = Page::new(form, move |form| {
        let hours = setting_or_any(hours.text(form));
        let networks = setting_or_any(networks.text(form));
        args(["alert", "update", "--delay", delay.text(form), "--hours", hours, "--networks", networks])
    });
    page.titled("Alert settings").requiring_change()
}
