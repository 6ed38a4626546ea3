//! Searches files, directories, archives, git histories and images for secret values, both in plain text and encoded.

mod expansion;
mod git;
mod passages;
mod program;
mod staged;
mod walk;

use std::io;

use aho_corasick::AhoCorasick;
pub use wardroom_api::scan::for_each_decoding;

pub use git::{GitStatus, describe_blob_location, git_status};
pub use passages::{Location, Marks, PassageSearch, find_passages};
pub use staged::{StagedFile, staged_files};
pub use walk::Search;

/// The result of [`find_in_image`].
pub struct ImageSearch {
    /// The index, among the values given to `find_in_image`, of the first one that was found. The search stops there.
    pub leaked_index: Option<usize>,
    pub bytes_searched: u64,
    /// One line for each location that could not be searched completely, with the reason.
    pub failures: Vec<String>,
}

/// Searches a container image for any of the `values`. `engine` is the command line of the engine's client, such as
/// `["docker"]`.
pub fn find_in_image(engine: &[String], image: &str, values: &[&[u8]]) -> io::Result<ImageSearch> {
    let matcher = AhoCorasick::new(values).map_err(io::Error::other)?;
    let mut leaked_index = None;
    // The search calls this for each chunk of the image, and stops when it returns an `Interrupted` error.
    let mut stop_at_first_match = |_location: &str, chunk: &[u8]| {
        for_each_decoding(chunk, &mut |_encodings, decoded| {
            if leaked_index.is_none() {
                leaked_index = matcher.find(decoded).map(|hit| hit.pattern().as_usize());
            }
        });
        match leaked_index {
            None => Ok(()),
            Some(_) => Err(io::ErrorKind::Interrupted.into()),
        }
    };

    let mut search = Search::new(&mut stop_at_first_match);
    let result = search.search_image(engine, image);
    let bytes_searched = search.bytes_searched;
    let failures = search.failures;
    // After a match, the error only means that the search was stopped on purpose.
    if leaked_index.is_none() {
        result?;
    }
    Ok(ImageSearch { leaked_index, bytes_searched, failures })
}
