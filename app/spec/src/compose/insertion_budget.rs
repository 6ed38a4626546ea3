//! Limits how much text variables and env files may insert into a file. Without a limit, a short file could exhaust the
//! memory by referring to a long value many times.

use std::cell::Cell;

const BYTES_MAX: usize = 16 * 1024 * 1024;

/// Counts the bytes that have been inserted into one file so far.
#[derive(Default)]
pub struct InsertionBudget {
    used_bytes: Cell<usize>,
}

impl InsertionBudget {
    pub const EXCEEDED_MESSAGE: &str =
        "variables and env_file insert more than 16 MiB in total; use long values less often";

    /// Counts this many more bytes as inserted.
    pub fn charge(&self, bytes: usize) {
        self.used_bytes.set(self.used_bytes.get().saturating_add(bytes));
    }

    pub fn is_exceeded(&self) -> bool {
        self.used_bytes.get() > BYTES_MAX
    }

    /// Looks up a variable, and counts the length of its value as inserted bytes.
    ///
    /// Once the limit is exceeded, every variable is returned as empty. So the caller must check [`Self::is_exceeded`]
    /// and refuse the file.
    pub fn lookup_and_charge(&self, name: &str, lookup: &dyn Fn(&str) -> Option<String>) -> Option<String> {
        if self.is_exceeded() {
            return Some(String::new());
        }
        let value = lookup(name)?;
        self.charge(value.len());
        Some(value)
    }
}
