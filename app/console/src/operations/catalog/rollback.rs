//! Makes a kept value of a secret or config current again, through an ordinary rotation.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Secret, Version};
use wardroom_spec::config_name::shown;
use wardroom_view::{Capabilities, secrets, time};

use super::edit_config::is_config;
use crate::operations::form::{Form, choice};
use crate::operations::page::words;
use crate::operations::{Page, PageError};

/// The versions that may become current again, newest first.
pub fn candidates<'a>(view: &ClusterView, secret: &'a Secret) -> Result<Vec<&'a Version>, PageError> {
    if !Capabilities::of(view).reads_stored_values && !is_config(secret) {
        return Err(PageError::ValueNotReadable);
    }
    let current = secret.current_version().map(Version::first_with_value);
    let is_other = |version: &&Version| version.has_value() && Some(version.first_with_value()) != current;
    let kept: Vec<&Version> = secret.versions.iter().rev().filter(is_other).collect();
    if kept.is_empty() { Err(PageError::NothingKept(shown(&secret.name).to_owned())) } else { Ok(kept) }
}

/// `selected` is the version of the selected row.
pub fn page(view: &ClusterView, secret: &Secret, selected: Option<u32>) -> Result<Page, PageError> {
    let noun = if is_config(secret) { "config" } else { "secret" };
    let name = shown(&secret.name).to_owned();
    let line = move |number: u32| words([noun, "rollback", "--to", &number.to_string(), &name]);
    // No other version is offered in place of the selected one. The leader says why that cannot come back.
    if let Some(gone) = selected.and_then(|number| secret.version(number)).filter(|version| !version.has_value()) {
        return Ok(Page::of_line(line(gone.number)));
    }
    let option = |version: &Version| {
        (version.number, format!("v{} of {}", version.number, time::day_and_minute(version.created_at_ms)))
    };
    let previous = secrets::rollback_target(secret).map_or(0, |version| version.number);
    let versions = choice("Value of", candidates(view, secret)?.into_iter().map(option));
    let mut form = Form::default();
    let version = form.add(versions.choose(&previous).choose(&selected.unwrap_or(0)));
    Ok(Page::new(form, move |form| line(*version.chosen(form))))
}
