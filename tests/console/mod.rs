//! Runs the console in a real terminal: the life of a secret by keys, the lists, all lessons, signals, resizes and the
//! restored terminal (I12).

mod lessons;
mod life;
mod lists;
mod plans;
mod same_requests;
mod terminal;
