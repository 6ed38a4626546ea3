//! Makes an earlier value of a secret or config current again, through an ordinary rotation.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Secret, Version};
use wardroom_spec::config_name::display_name;
use wardroom_view::{Capabilities, secrets, time};

use super::edit_config::is_config;
use crate::operations::form::{Form, choice};
use crate::operations::page::args;
use crate::operations::{Page, PageError};

/// Returns the versions that the secret can be rolled back to, newest first. These are the versions whose value is
/// still stored and differs from the current one. Fails if there are none.
pub fn candidates<'a>(view: &ClusterView, secret: &'a Secret) -> Result<Vec<&'a Version>, PageError> {
    // A Docker Swarm returns the text of a config, but never the value of a secret.
    if !Capabilities::of(view).reads_stored_values && !is_config(secret) {
        return Err(PageError::ValueNotReadable);
    }

    // Two versions have the same value if `first_with_value` gives the same version number for both.
    let current_value = secret.current_version().map(Version::first_with_value);
    let newest_first = secret.versions.iter().rev();
    let candidates: Vec<&Version> = newest_first
        .filter(|version| version.has_value() && Some(version.first_with_value()) != current_value)
        .collect();
    if candidates.is_empty() {
        return Err(PageError::NoEarlierValue(display_name(&secret.name).to_owned()));
    }
    Ok(candidates)
}

/// Builds the page that restores an earlier value. `selected` is the version of the selected row, if any.
pub fn page(view: &ClusterView, secret: &Secret, selected: Option<u32>) -> Result<Page, PageError> {
    let noun = if is_config(secret) { "config" } else { "secret" };
    let name = display_name(&secret.name).to_owned();

    // If the selected version's value is gone, do not silently preselect a different version. Skip the form and use the
    // command as it is, so that the user sees the leader's explanation of why it cannot be restored.
    if let Some(number) = selected
        && let Some(version) = secret.version(number)
        && !version.has_value()
    {
        return Ok(Page::from_line(rollback_line(noun, &name, version.number)));
    }

    let options = candidates(view, secret)?.into_iter().map(|version| {
        (version.number, format!("v{} of {}", version.number, time::day_and_minute(version.created_at_ms)))
    });
    let mut field = choice("Value of", options);
    if let Some(default_version) = secrets::rollback_target(secret) {
        field = field.choose(&default_version.number);
    }
    // The selected version takes precedence over the default, provided that it is among the options.
    if let Some(number) = selected {
        field = field.choose(&number);
    }
    let mut form = Form::default();
    let version = form.add(field);
    Ok(Page::new(form, move |form| rollback_line(noun, &name, *version.chosen(form))))
}

fn rollback_line(noun: &str, name: &str, version: u32) -> Vec<String> {
    args([noun, "rollback", "--to", &version.to_string(), name])
}
