//! Tells the user which object an id prefix has selected, and refuses a prefix that is too short for a change.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use wardroom_api::reference::{ID_PREFIX_MIN, is_id_prefix, is_short_prefix};
use wardroom_report::{Exit, Report};

use crate::output::Output;

/// The length of a whole id.
const ID_LENGTH: usize = 25;

/// An object that was looked up, together with the `reference` (name, id or id prefix) that the user typed for it.
pub struct SelectedObject<'a> {
    pub noun: &'a str,
    pub reference: &'a str,
    pub id: &'a str,
    pub name: &'a str,
}

impl<'a> SelectedObject<'a> {
    /// Fails if the object was selected by an id prefix that is too short to be safe for a change.
    pub fn check_for_change(&self) -> Result<(), Report> {
        let Self { noun, reference, id, name } = self;
        if !is_short_prefix(reference, id, name) {
            return Ok(());
        }
        Err(Report::new(Exit::NotFound, format!("{noun} {reference} not found")).hint(format!(
            "to change an object, specify its name or at least {ID_PREFIX_MIN} characters of its id; `wardroom {noun} \
             ls` lists them"
        )))
    }

    /// Returns the name for the output: the reference as the user typed it, or the object's name for an id prefix.
    pub fn display_name(&self) -> &'a str {
        if is_id_prefix(self.reference, self.id, self.name) { self.name } else { self.reference }
    }
}

/// Whether the reference has the form of an id prefix that is long enough for a change.
pub fn could_be_prefix(reference: &str) -> bool {
    (ID_PREFIX_MIN..ID_LENGTH).contains(&reference.len())
        && reference.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}

/// The objects that a command has already looked up, as pairs of noun and reference. We track them so that the note "X
/// is an id prefix of secret Y" is printed only once for each prefix.
#[derive(Default)]
pub struct ExplainedPrefixes(Mutex<BTreeSet<(String, String)>>);

impl ExplainedPrefixes {
    pub fn has(&self, noun: &str, reference: &str) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains(&(noun.to_owned(), reference.to_owned()))
    }

    /// If the user selected the object by an id prefix, prints a note with its name, but only once for each prefix.
    pub fn note(&self, selected: &SelectedObject<'_>, output: &Output) {
        let SelectedObject { noun, reference, id, name } = *selected;
        let key = (noun.to_owned(), reference.to_owned());
        let is_new = self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(key);
        if is_new && is_id_prefix(reference, id, name) {
            output.note(&format!("{reference} is an id prefix of {noun} {name}"));
        }
    }
}
