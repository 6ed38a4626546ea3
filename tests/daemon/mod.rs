//! Checks how a daemon starts, joins, stops and shares its machine with other processes.

pub(crate) mod lifecycle;
mod recovery;
mod second_process;
