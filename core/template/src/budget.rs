//! Counts the steps and bytes that templates may still use.

use std::sync::Arc;

use gotmpl::{TemplateError, Value};
use parking_lot::Mutex;

const STEPS_MAX: usize = 1_000_000;
/// The sum of the source, of all arguments and results of functions, and of the result.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// The limits while a worker's reserve is empty.
const SMALL_STEPS: usize = 10_000;
const SMALL_BYTES: usize = 4 * 1024 * 1024;
/// What a value costs beside its text, for example as an element of a list.
pub const VALUE_BYTES: usize = 32;
/// The bytes that each byte of a row adds to the budget: enough to pass the whole row through several functions.
const BYTES_PER_ROW_BYTE: usize = 16;

const TOO_MANY_STEPS: &str = "it takes more than 1,000,000 steps; use fewer loops and template calls";
const TOO_MANY_BYTES: &str = "it processes more than 64 MiB of text in total; build shorter strings";
const RESERVE_IS_EMPTY: &str = "it needs more than 10,000 steps or 4 MiB, and this worker has temporarily used up its \
                                budget for such templates; simplify the template";

/// Clones share what is left, so that all templates of one task or command together stay within the limits.
#[derive(Clone)]
pub struct Budget(Arc<Mutex<Left>>);

struct Left {
    steps: usize,
    bytes: usize,
    is_small: bool,
}

impl Default for Budget {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Left { steps: STEPS_MAX, bytes: BYTES_MAX, is_small: false })))
    }
}

impl Budget {
    /// A budget that is enough for usual templates only.
    pub fn small() -> Self {
        Self(Arc::new(Mutex::new(Left { steps: SMALL_STEPS, bytes: SMALL_BYTES, is_small: true })))
    }

    /// How much of a whole budget was used. `None` if a small one was enough.
    pub fn percent_used_beyond_small(&self) -> Option<u32> {
        let left = self.0.lock();
        let steps = STEPS_MAX.saturating_sub(left.steps);
        let bytes = BYTES_MAX.saturating_sub(left.bytes);
        if left.is_small || steps <= SMALL_STEPS && bytes <= SMALL_BYTES {
            return None;
        }
        u32::try_from((steps / (STEPS_MAX / 100)).max(bytes / (BYTES_MAX / 100))).ok()
    }

    /// Allows more work in proportion to a row of a list, so that a list of any length can be formatted.
    pub fn add_for_row(&self, row: &Value) {
        let size = size(row);
        let mut left = self.0.lock();
        left.steps = (left.steps + size).min(STEPS_MAX);
        left.bytes = (left.bytes + size * BYTES_PER_ROW_BYTE).min(BYTES_MAX.max(size * BYTES_PER_ROW_BYTE));
    }

    /// Refuses a result of `count` times `each` bytes that would not fit, before it is computed.
    pub fn check_room(&self, count: usize, each: usize) -> Result<(), TemplateError> {
        let left = self.0.lock();
        if count.saturating_mul(each) > left.bytes { Err(left.refusal(TOO_MANY_BYTES)) } else { Ok(()) }
    }

    pub fn charge_bytes(&self, bytes: usize) -> Result<(), TemplateError> {
        let mut left = self.0.lock();
        let fits = bytes <= left.bytes;
        left.bytes = left.bytes.saturating_sub(bytes);
        if fits { Ok(()) } else { Err(left.refusal(TOO_MANY_BYTES)) }
    }

    pub fn charge_steps(&self, steps: usize) -> Result<(), TemplateError> {
        let mut left = self.0.lock();
        let fits = steps <= left.steps;
        left.steps = left.steps.saturating_sub(steps);
        if fits { Ok(()) } else { Err(left.refusal(TOO_MANY_STEPS)) }
    }
}

impl Left {
    fn refusal(&self, limit: &str) -> TemplateError {
        TemplateError::Exec(if self.is_small { RESERVE_IS_EMPTY } else { limit }.to_owned())
    }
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
