//! Binds the keys of findings, alerts and backups.

use super::{ENTER, NO_KEY};
use crate::input::{char_key, ctrl};
use crate::keymap::{Action, Binding, BindingScope};
use crate::model::ListId;
use crate::operations::OperationId;

const OVERVIEW: BindingScope = BindingScope::Lists(&[ListId::Attention, ListId::Memory]);
const CHECKS: BindingScope = BindingScope::Lists(&[ListId::Checks]);
const WITH_REMEDY: BindingScope = BindingScope::Lists(&[ListId::Checks, ListId::People]);
const FINDINGS: BindingScope = BindingScope::Lists(&[ListId::Attention, ListId::Checks, ListId::Due, ListId::People]);
const DUE: BindingScope = BindingScope::Lists(&[ListId::Due]);
const ALERTS: BindingScope = BindingScope::Lists(&[ListId::Alerts]);
const BACKUPS: BindingScope = BindingScope::Lists(&[ListId::Backups]);

pub static BINDINGS: &[Binding] = &[
    Binding::new("open", ENTER, Action::Open, CHECKS).bar("open").help("the screen of the selected row"),
    Binding::new("remedy", &[char_key('f')], Action::Remedy, WITH_REMEDY)
        .writing()
        .bar("remedy")
        .help("the page or screen of the command that helps"),
    Binding::new("edit", &[char_key('e')], Action::EditSecret, DUE)
        .writing()
        .bar("edit")
        .help("its end, maximum age and labels"),
    Binding::change("mute", &[char_key('z')], OperationId::MuteOrUnmute, FINDINGS)
        .bar("mute")
        .help("hide the finding for some time, or show it again"),
    Binding::new("checks", NO_KEY, Action::Checks, OVERVIEW).menu("all checks").help("also what is met, or muted"),
    // alerts
    Binding::change("new", &[char_key('n')], OperationId::AddReceiver, ALERTS)
        .bar("new")
        .help("a chat, a webhook, Alertmanager or a hook"),
    Binding::new("test", &[char_key('t')], Action::Test, ALERTS).bar("test").help("have the leader send a message now"),
    Binding::change("edit", &[char_key('e')], OperationId::ReplaceReceiver, ALERTS)
        .bar("edit")
        .help("a new address or heartbeat"),
    Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveReceiver, ALERTS)
        .bar("remove")
        .help("send it nothing more"),
    Binding::change("alert-settings", NO_KEY, OperationId::EditAlertSettings, ALERTS)
        .menu("settings")
        .help("the delay, and when and where people work"),
    // backups
    Binding::change("backup", &[char_key('n')], OperationId::BackUp, BACKUPS)
        .bar("new")
        .help("save the cluster in an encrypted file"),
    Binding::new("verify", &[char_key('v')], Action::Change(OperationId::VerifyBackup), BACKUPS)
        .bar("verify")
        .help("check that a file opens, and what it contains"),
    Binding::change("edit", &[char_key('e')], OperationId::ScheduleBackups, BACKUPS)
        .bar("edit the schedule")
        .help("let the leader write backups"),
    Binding::change("schedule-off", NO_KEY, OperationId::EndBackupSchedule, BACKUPS)
        .menu("end the schedule")
        .help("the files stay"),
    Binding::change("export", NO_KEY, OperationId::ExportBackup, BACKUPS)
        .menu("export")
        .help("write its values as plain files"),
];
