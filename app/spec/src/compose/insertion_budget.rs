//! Limits how much text variables and env files may insert into a file. Without a limit, a short file could exhaust the
//! memory by referring to a long value many times.

use std::cell::Cell;

const BYTES_MAX: usize = 16 * 1024 * 1024;

/// Counts how many bytes variables and env files have expanded to in one file, so that the total can be limited.
#[derive(Default)]
pub struct InsertionBudget {
    used_bytes: Cell<usize>,
}

impl InsertionBudget {
    pub const EXCEEDED_MESSAGE: &str =
        "variables and env_file insert more than 16 MiB in total; use long values less often";

    /// Adds the size of a variable's value or of an env file to the total that one file has expanded to.
    pub fn charge(&self, bytes: usize) {
        self.used_bytes.set(self.used_bytes.get().saturating_add(bytes));
    }

    pub fn is_exceeded(&self) -> bool {
        self.used_bytes.get() > BYTES_MAX
    }

    /// Looks up a variable, and adds the length of its value to the total that one file has expanded to.
    ///
    /// Once that total exceeds the limit, every variable is returned as empty. So the caller must check
    /// [`Self::is_exceeded`] and refuse the file.
    pub fn lookup_and_charge(&self, name: &str, lookup: &dyn Fn(&str) -> Option<String>) -> Option<String> {
        if self.is_exceeded() {
            return Some(String::new());
        }
        let value = lookup(name)?;
        self.charge(value.len());
        Some(value)
    }
}
