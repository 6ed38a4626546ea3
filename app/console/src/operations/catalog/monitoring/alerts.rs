//! Adds and removes receivers, mutes findings, and changes the settings of alerts.

use wardroom_api::v1::{Receiver, ReceiverKind};
use wardroom_api::{ClusterView, Word, receiver};
use wardroom_commands::time::{End, now_ms};
use wardroom_spec::duration;
use wardroom_view::alerts::or_any;
use wardroom_view::attention::Attention;

use crate::operations::form::{Form, Hidden, NewField, choice, hidden, line, path, proposal};
use crate::operations::page::{option, words};
use crate::operations::{Page, PageError, Selected};

fn is_web_address(text: &str) -> Result<(), String> {
    receiver::host(text).map(drop).map_err(|cause| format!("{cause}; ctrl-u erases it"))
}

fn address_field(known: Option<&Receiver>) -> NewField<Hidden> {
    let field = hidden("Address").checked(is_web_address);
    let field = field.showing(|address| Some(format!("to {}", receiver::host(address).ok()?)));
    match known.filter(|known| known.kind() != ReceiverKind::Hook) {
        Some(known) => field.hint(format!("empty: as before, to {}", known.target)),
        None => field.required().hint("https://...; stored as a secret"),
    }
}

/// With `known`, the page edits that receiver.
pub fn add_page(known: Option<&Receiver>) -> Page {
    let mut form = Form::default();
    let new_name = known.is_none().then(|| form.add(line("Name", "").required().hint("such as on-call")));
    let kinds = [
        (ReceiverKind::Slack, "Slack or Mattermost"),
        (ReceiverKind::Webhook, "webhook"),
        (ReceiverKind::Alertmanager, "Alertmanager"),
        (ReceiverKind::Hook, "hook"),
    ];
    let kind = form.add(choice("Kind", kinds).choose(&known.map_or(ReceiverKind::Slack, Receiver::kind)));
    let address = form.add(address_field(known).only_without(&kind, &ReceiverKind::Hook));
    let known_program = known.filter(|known| known.kind() == ReceiverKind::Hook).map_or("", |hook| &hook.target);
    let program = line("Program", known_program).required().hint("its name in the managers' hooks folder");
    let program = form.add(program.only_with(&kind, &ReceiverKind::Hook));
    let hint =
        |text: &str, default: &str| format!("{text}; empty: {}", if known.is_some() { "as before" } else { default });
    let key = form
        .add(path("Key file", "").hint(hint("signs the messages", "none")).only_with(&kind, &ReceiverKind::Webhook));
    let ca = form
        .add(path("CA file", "").hint(hint("in PEM", "the managers' roots")).only_without(&kind, &ReceiverKind::Hook));
    let heartbeat = form.add(line("Heartbeat", "").hint(hint("such as 5m, or 0 for none", "by kind")));
    let known_name = known.map(|known| known.name.clone()).unwrap_or_default();
    let page = Page::new(form, move |form| {
        let (name, replace) = new_name.map_or((known_name.as_str(), "--replace"), |name| (name.text(form), ""));
        let mut line = words(["alert", "add", name, kind.chosen(form).word(), replace]);
        let keeps_address = new_name.is_none() && address.secret(form).is_empty();
        line.extend(option("--url-file", if address.is_visible(form) && !keeps_address { "-" } else { "" }));
        let options = [("--program", program), ("--key-file", key), ("--ca-file", ca), ("--heartbeat", heartbeat)];
        line.extend(options.into_iter().flat_map(|(name, field)| option(name, field.text(form))));
        line
    });
    let page = page.with_value(Some(address));
    match known {
        Some(known) => page.titled(format!("Edit receiver {}", known.name)).editing(),
        None => page.titled("New receiver of alerts"),
    }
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
        Ok(end) if end.at_ms() <= now_ms() => Err("a mute must end, and in the future".to_owned()),
        // The parser of the command line explains the other mistakes.
        _ => Ok(()),
    }
}

pub fn mute_page(name: &str) -> Page {
    let mut form = Form::default();
    let reason = form.add(line("Reason", "").required().hint("others see it, and the audit chain keeps it"));
    let until =
        form.add(proposal("Until", "7d").required().checked(is_end_of_mute).hint("a time such as 7d, or a date"));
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
    let delay = form.add(delay.hint("how long a finding lasts before it is sent"));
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
    page.titled("Settings of alerts").editing()
}
