//! Limits how much work templates may do, so that a bad template cannot use up CPU or memory.
//!
//! Work is counted in two units: steps, such as executing a node or calling a function, and bytes of text that are
//! processed. A budget holds an amount of each, and a template fails when either runs out.

use std::sync::Arc;

use gotmpl::{TemplateError, Value};
use parking_lot::Mutex;

/// How many steps, such as executed nodes and function calls, the templates that share a default budget may take.
const STEPS_MAX: usize = 1_000_000;
/// How many bytes the templates that share a default budget may process. This counts their source, all arguments and
/// results of their functions, and their output.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// How many steps a small budget allows. A worker gives templates a small budget for a while after expensive templates
/// have cost it too much work.
const SMALL_STEPS: usize = 10_000;
/// How many bytes a small budget allows.
const SMALL_BYTES: usize = 4 * 1024 * 1024;
/// The fixed number of bytes that is charged for every value, on top of its content. Without it, a huge list of empty
/// strings would cost nothing.
pub const VALUE_OVERHEAD_BYTES: usize = 32;
/// `--format` runs a template once for each row of a list, and the budget is topped up for each row. This is how many
/// bytes are added per byte of the row, which is enough to pass the whole row through several functions.
const BYTES_PER_ROW_BYTE: usize = 16;

const TOO_MANY_STEPS: &str = "it takes more than 1,000,000 steps; use fewer loops and template calls";
const TOO_MANY_BYTES: &str = "it processes more than 64 MiB of text in total; build shorter strings";
const SMALL_BUDGET_USED_UP: &str = "it needs more than 10,000 steps or 4 MiB, and this worker has temporarily used up \
                                    its budget for such templates; simplify the template";

/// The steps and bytes that templates may still use. Clones share one balance, so that the limits apply to all
/// templates of a task or a command together.
#[derive(Clone)]
pub struct Budget(Arc<Mutex<Balance>>);

struct Balance {
    steps: usize,
    bytes: usize,
    /// Whether the budget was created by [`Budget::small`].
    is_small: bool,
}

impl Default for Budget {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Balance { steps: STEPS_MAX, bytes: BYTES_MAX, is_small: false })))
    }
}

impl Budget {
    /// Creates a budget that is enough for ordinary templates, but not for expensive ones.
    pub fn small() -> Self {
        Self(Arc::new(Mutex::new(Balance { steps: SMALL_STEPS, bytes: SMALL_BYTES, is_small: true })))
    }

    /// Returns how much of a default budget has been used, in percent of its steps or of its bytes, whichever is
    /// higher.
    ///
    /// Returns `None` if the templates would also have fit into [`Budget::small`], the reduced budget that a worker
    /// hands out after expensive templates. Also returns `None` if this budget is such a reduced one.
    pub fn percent_used_beyond_small(&self) -> Option<u32> {
        let balance = self.0.lock();
        let used_steps = STEPS_MAX.saturating_sub(balance.steps);
        let used_bytes = BYTES_MAX.saturating_sub(balance.bytes);
        let fits_small_budget = used_steps <= SMALL_STEPS && used_bytes <= SMALL_BYTES;
        if balance.is_small || fits_small_budget {
            return None;
        }

        let percent_of_steps = used_steps / (STEPS_MAX / 100);
        let percent_of_bytes = used_bytes / (BYTES_MAX / 100);
        u32::try_from(percent_of_steps.max(percent_of_bytes)).ok()
    }

    /// Tops up the budget before `--format` expands a template for one row of a list, so that a list of any length can
    /// be formatted.
    ///
    /// Each byte of the row adds one step and `BYTES_PER_ROW_BYTE` bytes. The budget does not grow beyond the default
    /// size, unless this single row needs more bytes than that.
    pub fn add_for_row(&self, row: &Value) {
        let row_size = value_size(row);
        let added_bytes = row_size * BYTES_PER_ROW_BYTE;
        let bytes_limit = BYTES_MAX.max(added_bytes);

        let mut balance = self.0.lock();
        balance.steps = (balance.steps + row_size).min(STEPS_MAX);
        balance.bytes = (balance.bytes + added_bytes).min(bytes_limit);
    }

    /// Fails if fewer than `count` times `bytes_each` bytes are left in the budget, but takes nothing from it. A
    /// template function calls this before it allocates a result that may be huge.
    pub fn check_can_afford(&self, count: usize, bytes_each: usize) -> Result<(), TemplateError> {
        let balance = self.0.lock();
        if count.saturating_mul(bytes_each) > balance.bytes {
            return Err(balance.exhausted_error(TOO_MANY_BYTES));
        }
        Ok(())
    }

    /// Takes bytes from the budget. If it has too few, takes all of them and fails.
    pub fn charge_bytes(&self, bytes: usize) -> Result<(), TemplateError> {
        let mut balance = self.0.lock();
        if bytes > balance.bytes {
            balance.bytes = 0;
            return Err(balance.exhausted_error(TOO_MANY_BYTES));
        }
        balance.bytes -= bytes;
        Ok(())
    }

    /// Takes steps from the budget. If it has too few, takes all of them and fails.
    pub fn charge_steps(&self, steps: usize) -> Result<(), TemplateError> {
        let mut balance = self.0.lock();
        if steps > balance.steps {
            balance.steps = 0;
            return Err(balance.exhausted_error(TOO_MANY_STEPS));
        }
        balance.steps -= steps;
        Ok(())
    }
}

impl Balance {
    /// The error for an exhausted budget. A small budget has its own message, because its limits are only temporary.
    fn exhausted_error(&self, full_budget_message: &str) -> TemplateError {
        let message = if self.is_small { SMALL_BUDGET_USED_UP } else { full_budget_message };
        TemplateError::Exec(message.to_owned())
    }
}

/// Returns how many bytes are charged to the budget for a value, including all values inside it.
pub(super) fn value_size(value: &Value) -> usize {
    let content = match value {
        Value::String(text) => text.len(),
        Value::List(elements) => elements.iter().map(value_size).sum(),
        Value::Map(fields) => fields.iter().map(|(name, field)| name.len() + value_size(field)).sum(),
        _ => 0,
    };
    VALUE_OVERHEAD_BYTES + content
}
