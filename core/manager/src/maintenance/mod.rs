//! Small loops that look after the managers themselves: their clocks, their disk space and the format of their state.

pub(crate) mod clock_check;
pub(crate) mod disk_space;
pub(crate) mod upgrade;
