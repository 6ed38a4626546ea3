//! Tracks which objects a loop of the leader has to examine: those that a change may affect, and those that are due.

mod scope;
mod timetable;

pub(crate) use self::scope::Scope;
pub(crate) use self::timetable::{Timetable, earliest, time_until};
