//! Tracks which objects a loop of the leader has to look at: those that a change concerns, and those that are due.

mod scope;
mod timetable;

pub(crate) use self::scope::Scope;
pub(crate) use self::timetable::Timetable;
