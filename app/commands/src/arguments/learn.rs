//! Defines the arguments of `wardroom learn`.

use std::path::PathBuf;

use clap::Args;

use super::Sharing;

#[derive(Debug, Args)]
pub struct Learn {
    /// Lesson number or lesson file (default: the next lesson)
    #[arg(value_name = "LESSON|FILE", conflicts_with_all = ["list", "check"])]
    pub lesson: Option<String>,
    /// List the lessons and show which ones are finished
    #[arg(long, conflicts_with = "check")]
    pub list: bool,
    /// Check a lesson file for errors
    #[arg(long, value_name = "FILE")]
    pub check: Option<PathBuf>,
    #[command(flatten)]
    pub sharing: Sharing,
}
