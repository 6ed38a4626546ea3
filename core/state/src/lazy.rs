//! Holds a part of the state that is read from a snapshot when it is first needed.

use std::fmt;
use std::sync::OnceLock;

use parking_lot::Mutex;

use crate::encoding::DecodeError;

/// Is called again only after an error.
type Read<T> = Box<dyn Fn() -> Result<T, DecodeError> + Send>;

pub struct Lazy<T> {
    value: OnceLock<T>,
    /// `None` once the value is read, so that the snapshot's file and its key are released with the last one.
    unread: Mutex<Option<Read<T>>>,
}

impl<T> Lazy<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value: OnceLock::from(value), unread: Mutex::new(None) }
    }

    pub(crate) fn unread(read: impl Fn() -> Result<T, DecodeError> + Send + 'static) -> Self {
        Self { value: OnceLock::new(), unread: Mutex::new(Some(Box::new(read))) }
    }

    pub(crate) fn read(&self) -> Result<&T, DecodeError> {
        if let Some(value) = self.value.get() {
            return Ok(value);
        }
        let mut unread = self.unread.lock();
        if let Some(read) = &*unread {
            let value = read()?;
            *unread = None;
            return Ok(self.value.get_or_init(|| value));
        }
        Ok(self.value.get().expect("another thread has read the value"))
    }

    /// Panics if the snapshot is damaged. The manager reads everything after its start, and stops with the same error.
    pub(crate) fn get(&self) -> &T {
        self.read().unwrap_or_else(|error| panic!("{error}"))
    }

    pub(crate) fn get_mut(&mut self) -> &mut T {
        self.get();
        self.value.get_mut().expect("read in the line before")
    }

    pub(crate) fn into_inner(self) -> T {
        self.get();
        self.value.into_inner().expect("read in the line before")
    }
}

/// Reads the value first. So whatever a state has not read yet is shared with all its copies, and reading one copy reads it
/// for all.
impl<T: Clone> Clone for Lazy<T> {
    fn clone(&self) -> Self {
        Self::new(self.get().clone())
    }
}

impl<T: PartialEq> PartialEq for Lazy<T> {
    fn eq(&self, other: &Self) -> bool {
        self.get() == other.get()
    }
}

impl<T: Eq> Eq for Lazy<T> {}

impl<T: fmt::Debug> fmt::Debug for Lazy<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(f)
    }
}
