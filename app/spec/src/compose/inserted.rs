//! Limits the text that variables and other files insert into a file. A short file can name a long text many times.

use std::cell::Cell;

const BYTES_MAX: usize = 16 * 1024 * 1024;

/// The bytes that were inserted so far.
#[derive(Default)]
pub struct Inserted(Cell<usize>);

impl Inserted {
    pub const TOO_MUCH: &str = "variables and env_file insert more than 16 MiB in total; use long values less often";

    pub fn add(&self, bytes: usize) {
        self.0.set(self.0.get().saturating_add(bytes));
    }

    pub fn is_too_much(&self) -> bool {
        self.0.get() > BYTES_MAX
    }

    /// Looks up a variable and counts its value. Beyond the limit every variable is empty, and the caller must refuse
    /// the file.
    pub fn variable(&self, name: &str, lookup: &dyn Fn(&str) -> Option<String>) -> Option<String> {
        if self.is_too_much() {
            return Some(String::new());
        }
        lookup(name).inspect(|value| self.add(value.len()))
    }
}
