//! Searches files, folders, archives, git histories and images for secret values, in plain text and encoded. This is a
//! crate of its own because it computes for every byte, so it is fully optimised in every release.

mod digits;
mod encodings;
mod escapes;
mod expansion;
mod git;
mod passages;
mod program;
mod staged;
mod walk;

use std::io;

use aho_corasick::AhoCorasick;

pub use encodings::each as each_encoding;
pub use git::{GitStatus, git_status, in_history};
pub use passages::{Marks, PassagePlaces, Place, find_passages};
pub use staged::{StagedFile, staged_files};
pub use walk::Search;

pub struct ImageSearch {
    /// The number of the first text that was found. The search ends there.
    pub leaked: Option<usize>,
    pub bytes: u64,
    /// The places that were not searched completely, each with the reason.
    pub missed: Vec<String>,
}

/// Searches an image of an engine for these texts. `engine` is the command that reaches the engine.
pub fn find_in_image(engine: &[String], image: &str, texts: &[&[u8]]) -> io::Result<ImageSearch> {
    let patterns = AhoCorasick::new(texts).map_err(io::Error::other)?;
    let mut leaked = None;
    let mut look = |_: &str, text: &[u8]| {
        encodings::each(text, &mut |_, text| {
            leaked = leaked.or(patterns.find(text).map(|found| found.pattern().as_usize()));
        });
        match leaked {
            None => Ok(()),
            Some(_) => Err(io::ErrorKind::Interrupted.into()),
        }
    };
    let mut search = walk::Search::new(&mut look);
    let searched = search.image(engine, image);
    let bytes = search.bytes;
    let missed = search.missed;
    if leaked.is_none() {
        searched?;
    }
    Ok(ImageSearch { leaked, bytes, missed })
}
