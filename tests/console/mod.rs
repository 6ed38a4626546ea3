//! Runs the console in a real terminal: the lists, all lessons, signals, resizes and the restored terminal (I12).

mod change_recorder;
mod counts;
mod demo;
mod lessons;
mod lists;
mod plans;
mod same_requests;
mod same_warnings;
mod terminal;
