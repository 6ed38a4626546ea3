//! Schedules backups, verifies one, and exports its values.

use wardroom_api::ClusterView;
use wardroom_api::v1::BackupRecord;
use wardroom_commands::nouns::backup::schedule::BACKUP_FOLDER;
use wardroom_spec::duration;
use wardroom_view::members;

use crate::operations::Page;
use crate::operations::form::{
    Choice, FieldRef, Form, Hidden, Line, choice, hidden, line, number, path, proposal, word_list,
};
use crate::operations::page::{option, words};

const RECIPIENT_LENGTH: usize = 62;

/// The managers check each key in full.
pub fn are_recipients(text: &str) -> Result<(), String> {
    let is_recipient = |word: &str| word.starts_with("age1") && word.len() == RECIPIENT_LENGTH;
    if text.split_whitespace().all(is_recipient) {
        return Ok(());
    }
    Err(format!(
        "each recipient is a public key of {RECIPIENT_LENGTH} characters, age1...; `age-keygen -o backup.key` \
         creates one"
    ))
}

pub fn schedule_page(view: &ClusterView) -> Page {
    let known = view.monitoring.as_ref().and_then(|monitoring| monitoring.backup_schedule.as_ref());
    let mut form = Form::default();
    let recipients = word_list("Recipients", &known.map(|it| it.recipients.join(" ")).unwrap_or_default());
    let recipients = form.add(recipients.required().checked(are_recipients).hint("age1..., from age-keygen"));
    let every = proposal("Every", &known.map_or_else(|| "24h".to_owned(), |it| duration::short(it.every_ms)));
    let every = form.add(every.required().hint("the first backup is written immediately"));
    let folder = form
        .add(proposal("Directory", known.map_or(BACKUP_FOLDER, |it| &it.folder)).required().hint("on every manager"));
    let keep = form.add(number("Keep", known.map_or(7, |it| it.keep)).hint("number of backups to keep"));
    let page = Page::new(form, move |form| {
        let mut line = words(["backup", "schedule", "--every", every.text(form), "--folder", folder.text(form)]);
        line.extend(option("--keep", keep.text(form)));
        line.extend(recipients.words(form).iter().flat_map(|recipient| option("--recipient", recipient)));
        line
    });
    page.titled("Backup schedule")
}

/// The fields that name a backup and what opens it.
struct Opening {
    file: FieldRef<Line>,
    has_identity: FieldRef<Choice<bool>>,
    passphrase: FieldRef<Hidden>,
    identity: FieldRef<Line>,
}

impl Opening {
    fn add(form: &mut Form, view: &ClusterView, backup: Option<&BackupRecord>) -> Self {
        let default_file = format!("{}.age", members::cluster_name(view));
        let file = form.add(path("File", backup.map_or(&default_file, |backup| &backup.file)).required());
        let keys = choice("Decrypt with", [(false, "a passphrase"), (true, "an age identity")]);
        let has_identity = form.add(keys.choose(&backup.is_some_and(|backup| backup.scheduled)));
        let passphrase = form.add(hidden("Passphrase").only_with(&has_identity, &false));
        let identity = form.add(path("Identity file", "").required().only_with(&has_identity, &true));
        // The file of a selected backup is known, and a passphrase that is typed at once must not land in its field.
        if backup.is_some() {
            form.focus = 2;
        }
        Self { file, has_identity, passphrase, identity }
    }

    fn words(&self, form: &Form) -> Vec<String> {
        let has_identity = *self.has_identity.chosen(form);
        let (name, value) =
            if has_identity { ("--identity-file", self.identity.text(form)) } else { ("--passphrase-file", "-") };
        // Without a placeholder, the backup would read as the value of the option.
        words([name, if value.is_empty() { "FILE" } else { value }, self.file.text(form)])
    }
}

/// Marks the backup as verified, unless the session may change nothing.
pub fn verify_page(view: &ClusterView, backup: Option<&BackupRecord>, is_read_only: bool) -> Page {
    let mut form = Form::default();
    let opening = Opening::add(&mut form, view, backup);
    let passphrase = opening.passphrase;
    let record = if backup.is_some() && !is_read_only { "--record" } else { "" };
    let page = Page::new(form, move |form| [words(["backup", "verify", record]), opening.words(form)].concat());
    page.titled("Verify a backup").with_verb("verify it").with_unchecked_value(passphrase)
}

pub fn export_page(view: &ClusterView, backup: Option<&BackupRecord>) -> Page {
    let mut form = Form::default();
    let opening = Opening::add(&mut form, view, backup);
    let passphrase = opening.passphrase;
    let folder = form.add(line("Directory", "").required().hint("a new directory, preferably in /dev/shm"));
    let page = Page::new(form, move |form| {
        [words(["backup", "export"]), opening.words(form), words([folder.text(form)])].concat()
    });
    page.titled("Export the values of a backup").with_unchecked_value(passphrase)
}
