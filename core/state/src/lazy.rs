//! Holds a part of the state that is read from a snapshot when it is first needed.

use std::fmt;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::encoding::DecodeError;

/// Reads the part with that number. It is called again for a part only after an error. With the box, each part stores one
/// word for it instead of two.
type Read<T> = Arc<Box<dyn Fn(usize) -> Result<T, DecodeError> + Send + Sync>>;

pub struct Lazy<T> {
    value: OnceLock<T>,
    /// `None` once the value is read, so that the snapshot's file and its key are released with the last one.
    unread: Mutex<Option<(Read<T>, usize)>>,
}

impl<T> Lazy<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value: OnceLock::from(value), unread: Mutex::new(None) }
    }

    /// Parts that are numbered from 0. They share `read`, because a start would otherwise allocate memory for each of
    /// thousands.
    pub(crate) fn unread(
        parts: usize,
        read: impl Fn(usize) -> Result<T, DecodeError> + Send + Sync + 'static,
    ) -> impl Iterator<Item = Self> {
        let read: Read<T> = Arc::new(Box::new(read));
        let part = move |number| Mutex::new(Some((Arc::clone(&read), number)));
        (0..parts).map(move |number| Self { value: OnceLock::new(), unread: part(number) })
    }

    pub(crate) fn read(&self) -> Result<&T, DecodeError> {
        if let Some(value) = self.value.get() {
            return Ok(value);
        }
        let mut unread = self.unread.lock();
        if let Some((read, number)) = &*unread {
            let value = read(*number)?;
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
