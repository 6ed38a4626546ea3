//! Counts the steps and bytes that templates may still use.

use std::sync::Arc;

use gotmpl::{TemplateError, Value};
use parking_lot::Mutex;

const STEPS_MAX: usize = 1_000_000;
/// The sum of the source, of all arguments and results of functions, and of the result.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// What a value costs beside its text, for example as an element of a list.
pub const VALUE_BYTES: usize = 32;
/// The bytes that each byte of a row adds to the budget: enough to pass the whole row through several functions.
const BYTES_PER_ROW_BYTE: usize = 16;

/// Clones share what is left, so that all templates of one task or command together stay within the limits.
#[derive(Clone)]
pub struct Budget(Arc<Mutex<Left>>);

struct Left {
    steps: usize,
    bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Left { steps: STEPS_MAX, bytes: BYTES_MAX })))
    }
}

impl Budget {
    /// Allows more work in proportion to a row of a list, so that a list of any length can be formatted.
    pub fn add_for_row(&self, row: &Value) {
        let size = size(row);
        let mut left = self.0.lock();
        left.steps = (left.steps + size).min(STEPS_MAX);
        left.bytes = (left.bytes + size * BYTES_PER_ROW_BYTE).min(BYTES_MAX.max(size * BYTES_PER_ROW_BYTE));
    }

    /// Refuses a result of `count` times `each` bytes that would not fit, before it is computed.
    pub fn check_room(&self, count: usize, each: usize) -> Result<(), TemplateError> {
        if count.saturating_mul(each) > self.0.lock().bytes { Err(too_many_bytes()) } else { Ok(()) }
    }

    pub fn charge_bytes(&self, bytes: usize) -> Result<(), TemplateError> {
        let mut left = self.0.lock();
        left.bytes = left.bytes.checked_sub(bytes).ok_or_else(too_many_bytes)?;
        Ok(())
    }

    pub(super) fn charge_steps(&self, steps: usize) -> Result<(), TemplateError> {
        let mut left = self.0.lock();
        left.steps = left.steps.checked_sub(steps).ok_or_else(too_many_steps)?;
        Ok(())
    }
}

fn too_many_steps() -> TemplateError {
    TemplateError::Exec("it takes more than 1,000,000 steps; use fewer loops and calls of templates".to_owned())
}

fn too_many_bytes() -> TemplateError {
    TemplateError::Exec("it handles more than 64 MiB of text in all; build shorter texts".to_owned())
}

/// The bytes of a value, with everything in it.
pub(super) fn size(value: &Value) -> usize {
    let content = match value {
        Value::String(text) => text.len(),
        Value::List(elements) => elements.iter().map(size).sum(),
        Value::Map(fields) => fields.iter().map(|(name, field)| name.len() + size(field)).sum(),
        _ => 0,
    };
    VALUE_BYTES + content
}
