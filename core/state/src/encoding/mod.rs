//! Defines what log entries and snapshots have in common: both are encoded as a format byte followed by postcard data.
//!
//! The encoding is compact, and equal values always give equal bytes. Data in a format that is newer than this build is
//! refused.
//!
//! Data that uses nothing of a newer format is still written in the older one, byte for byte, so that old and new
//! managers can share a log during an upgrade. [`Feature`] lists what each format has added.

pub(crate) mod bytes;
mod feature;
pub(crate) mod text;

use serde::Serialize;

pub use self::feature::{Feature, newest_format};

/// The newest format of proposals and states that this program reads and writes.
pub const FORMAT: u8 = 9;
/// The oldest format that this program reads. Managers that do not report a format use it.
pub const OLDEST_FORMAT: u8 = 3;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the {what} is empty; it was truncated before its first byte")]
    Empty { what: &'static str },
    #[error("the {what} has format {found} but this binary supports formats up to {FORMAT}; install a newer wardroom")]
    Newer { what: &'static str, found: u8 },
    #[error("the {what} is damaged: {detail}; restore it from another manager")]
    Damaged { what: &'static str, detail: Damage },
}

/// What is wrong with damaged data.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    #[error(transparent)]
    Malformed(postcard::Error),
    #[error("no release of wardroom has written format {0}")]
    UnreleasedFormat(u8),
    #[error("its format does not support that command")]
    CommandOfNewerFormat,
    #[error("{0} unexpected trailing bytes")]
    TrailingBytes(usize),
}

/// The initial capacity of an encoding buffer. Most objects and proposals fit, so the buffer rarely has to grow.
pub(crate) const TYPICAL_ENCODED_SIZE: usize = 1 << 10;

/// Appends the encoding to `bytes`.
pub(crate) fn encode(value: &impl Serialize, bytes: Vec<u8>) -> Vec<u8> {
    postcard::to_extend(value, bytes).expect("our types have no unsized sequences and a Vec takes every byte")
}

/// Checks that this program supports the format. `what` names the data for the error, such as `log entry`.
pub(crate) fn check_format(what: &'static str, format: u8) -> Result<(), DecodeError> {
    match format {
        OLDEST_FORMAT..=FORMAT => Ok(()),
        0..OLDEST_FORMAT => Err(damaged(what, Damage::UnreleasedFormat(format))),
        found => Err(DecodeError::Newer { what, found }),
    }
}

pub(crate) fn check_no_trailing_bytes(what: &'static str, trailing_bytes: usize) -> Result<(), DecodeError> {
    if trailing_bytes == 0 { Ok(()) } else { Err(damaged(what, Damage::TrailingBytes(trailing_bytes))) }
}

pub(crate) fn malformed(what: &'static str, error: postcard::Error) -> DecodeError {
    damaged(what, Damage::Malformed(error))
}

pub(crate) fn damaged(what: &'static str, detail: Damage) -> DecodeError {
    DecodeError::Damaged { what, detail }
}
