//! Schedules backups, verifies one, and exports its values.

use wardroom_api::ClusterView;
use wardroom_api::v1::BackupRecord;
use wardroom_commands::nouns::backup::schedule::BACKUP_DIR;
use wardroom_spec::duration;
use wardroom_view::members;

use crate::operations::Page;
use crate::operations::form::{
    Choice, FieldRef, Form, Hidden, Line, choice, hidden, line, number, path, proposed_line, word_list,
};
use crate::operations::page::{args, option_args};

const RECIPIENT_LENGTH: usize = 62;

/// Checks that each word looks like an age public key. The managers validate the keys fully.
pub fn check_recipients(text: &str) -> Result<(), String> {
    if text.split_whitespace().all(|key| key.starts_with("age1") && key.len() == RECIPIENT_LENGTH) {
        return Ok(());
    }
    Err(format!(
        "each recipient is a public key of {RECIPIENT_LENGTH} characters, age1...; `age-keygen -o backup.key` \
         creates one"
    ))
}

pub fn schedule_page(view: &ClusterView) -> Page {
    let schedule = view.monitoring.as_ref().and_then(|monitoring| monitoring.backup_schedule.as_ref());
    let mut recipients = String::new();
    let mut every = "24h".to_owned();
    let mut dir = BACKUP_DIR;
    let mut keep = 7;
    if let Some(schedule) = schedule {
        recipients = schedule.recipients.join(" ");
        every = duration::format_short(schedule.every_ms);
        dir = &schedule.folder;
        keep = schedule.keep;
    }

    let mut form = Form::default();
    let recipients = word_list("Recipients", &recipients).required().with_rule(check_recipients);
    let recipients = form.add(recipients.hint("age1..., from age-keygen"));
    let every = form.add(proposed_line("Every", &every).required().hint("the first backup is written immediately"));
    let dir = form.add(proposed_line("Directory", dir).required().hint("on every manager"));
    let keep = form.add(number("Keep", keep).hint("number of backups to keep"));

    let page = Page::new(form, move |form| {
        let mut line = args(["backup", "schedule", "--every", every.text(form), "--folder", dir.text(form)]);
        line.extend(option_args("--keep", keep.text(form)));
        line.extend(recipients.words(form).iter().flat_map(|recipient| option_args("--recipient", recipient)));
        line
    });
    page.titled("Backup schedule")
}

/// The form fields for the path of a backup, and for the passphrase or age identity file that decrypts it.
struct BackupFields {
    file: FieldRef<Line>,
    uses_identity_file: FieldRef<Choice<bool>>,
    passphrase: FieldRef<Hidden>,
    identity: FieldRef<Line>,
}

impl BackupFields {
    fn add(form: &mut Form, view: &ClusterView, backup: Option<&BackupRecord>) -> Self {
        let default_file = match backup {
            Some(backup) => backup.file.clone(),
            None => format!("{}.age", members::cluster_name(view)),
        };
        let file = form.add(path("File", &default_file).required());
        let keys = choice("Decrypt with", [(false, "a passphrase"), (true, "an age identity")]);
        // A scheduled backup is always encrypted to age recipients, so it needs an identity.
        let uses_identity_file = form.add(keys.choose(&backup.is_some_and(|backup| backup.scheduled)));
        let passphrase = form.add(hidden("Passphrase").only_with(&uses_identity_file, &false));
        let identity = form.add(path("Identity file", "").required().only_with(&uses_identity_file, &true));
        // If a backup is selected, its path is already filled in, so start on the third field: the passphrase or
        // identity. Otherwise a user who starts typing at once would put the passphrase, visibly, into the path.
        if backup.is_some() {
            form.focus = 2;
        }
        Self { file, uses_identity_file, passphrase, identity }
    }

    /// Returns the arguments that name the backup and its key: an age identity file, or a passphrase on standard input.
    fn to_args(&self, form: &Form) -> Vec<String> {
        let uses_identity_file = *self.uses_identity_file.chosen(form);
        let (name, value) =
            if uses_identity_file { ("--identity-file", self.identity.text(form)) } else { ("--passphrase-file", "-") };
        // `args` drops empty strings. If the identity file is still empty, the backup's path would then be taken for
        // the option's value, so use a placeholder.
        args([name, if value.is_empty() { "FILE" } else { value }, self.file.text(form)])
    }
}

/// Builds the page that verifies a backup. For a selected backup, the result is recorded in the cluster unless the
/// session is read-only.
pub fn verify_page(view: &ClusterView, backup: Option<&BackupRecord>, is_read_only: bool) -> Page {
    let mut form = Form::default();
    let fields = BackupFields::add(&mut form, view, backup);
    let passphrase = fields.passphrase;
    let record_flag = if backup.is_some() && !is_read_only { "--record" } else { "" };
    let page = Page::new(form, move |form| [args(["backup", "verify", record_flag]), fields.to_args(form)].concat());
    page.titled("Verify a backup").with_verb("verify it").with_existing_passphrase(passphrase)
}

pub fn export_page(view: &ClusterView, backup: Option<&BackupRecord>) -> Page {
    let mut form = Form::default();
    let fields = BackupFields::add(&mut form, view, backup);
    let passphrase = fields.passphrase;
    let dir = form.add(line("Directory", "").required().hint("a new directory, preferably in /dev/shm"));
    let page = Page::new(form, move |form| {
        [args(["backup", "export"]), fields.to_args(form), args([dir.text(form)])].concat()
    });
    page.titled("Export the values of a backup").with_existing_passphrase(passphrase)
}
