//! Takes the value of a secret from a file, and warns of what an editor or a paste has added to a value.

use wardroom_api::v1::Confidential;
use wardroom_commands::secret_value::{self, Addition};
use wardroom_report::Report;
use zeroize::Zeroizing;

use super::{refuse, run};
use crate::effect::{ReadFileError, Ticket};
use crate::input::secret::SecretInputError;
use crate::model::{Dirty, Model, OperationPage};
use crate::operations::catalog::secrets::TRIM_LABEL;
use crate::operations::{Operation, TrackedChange, ValueFrom};

pub fn typed_value_warnings(page: &OperationPage, now_ms: i64) -> Vec<String> {
    // A command decides by itself what it keeps of its input.
    let is_command = matches!(&page.operation, Ok(Operation { tracked: TrackedChange::Command(_), .. }));
    let typed = page.page.typed_value().filter(|_| !is_command);
    let value = Zeroizing::new(typed.map(|value| value.copy(false)).unwrap_or_default());
    // A text of several lines, such as a key, usually ends with a newline.
    let is_one_line = !value.trim_ascii_end().contains(&b'\n');
    let warning = |addition| match addition {
        Addition::Newline => is_one_line.then(|| format!("{addition}, which is kept; backspace removes it")),
        _ => Some(format!("{addition}, which is kept")),
    };
    let additions = secret_value::additions(&value).into_iter().filter_map(warning);
    additions.chain(secret_value::certificate_warnings(&value, now_ms)).collect()
}

/// Shows the plan with these warnings. Returns whether they are new.
pub fn warn_about_value(model: &mut Model, warnings: Vec<String>) -> bool {
    let Some(page) = model.operation.as_mut().filter(|page| page.value_warnings != warnings) else { return false };
    page.value_warnings = warnings;
    if let Some(plan) = page.plan.take() {
        page.set_plan(plan, &model.cluster, model.now_ms);
    }
    true
}

/// Why the content of a file does not become the value of a secret.
#[derive(Debug, thiserror::Error)]
enum ValueFileError {
    #[error(transparent)]
    Read(#[from] ReadFileError),
    #[error("the file is empty")]
    Empty,
    #[error("{}", .0.message)]
    Invalid(#[from] Report),
    #[error(transparent)]
    TooLong(#[from] SecretInputError),
}

/// Keeps the content of the file as the page's value. Returns what an editor or a shell may have added to it.
fn keep_value(
    page: &mut OperationPage,
    read: Result<Confidential, ReadFileError>,
) -> Result<Vec<Addition>, ValueFileError> {
    let bytes = Zeroizing::new(read?.take());
    if bytes.is_empty() {
        return Err(ValueFileError::Empty);
    }
    let value = secret_value::checked(bytes, "the file")?;
    page.file.replace(value.expose().to_vec())?;
    Ok(secret_value::additions(value.expose()))
}

pub fn file_read(model: &mut Model, ticket: Ticket, read: Result<Confidential, ReadFileError>) {
    let Some(page) = model.operation.as_mut().filter(|page| page.sent == Some(ticket)) else { return };
    page.sent = None;
    page.reads_file = false;
    let taken = keep_value(page, read);
    let is_trimmed = matches!(&page.operation, Ok(Operation { value: Some(ValueFrom::File { trim: true, .. }), .. }));
    let of_certificate = secret_value::certificate_warnings(&Zeroizing::new(page.file.copy(false)), model.now_ms);
    model.wants_frame(Dirty::Now);
    let additions = match taken {
        Ok(additions) => additions,
        Err(error) => return refuse(model, error.to_string()),
    };
    // The page has asked about the last line end already.
    let unexpected = additions.into_iter().filter(|addition| !is_trimmed && *addition != Addition::Newline);
    let mut warnings: Vec<String> =
        unexpected.map(|addition| format!("{addition}; \"{TRIM_LABEL}\" also converts it to plain UTF-8")).collect();
    warnings.extend(of_certificate);
    if !warnings.is_empty() && warn_about_value(model, warnings) {
        return refuse(model, "read the warning about the file, then press the key again");
    }
    run(model);
}
