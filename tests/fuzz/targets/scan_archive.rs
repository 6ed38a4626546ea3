//! Fuzzes the archives and encodings that `scan` opens. A value after the fuzzer's bytes has to be found, or the search
//! has to say that it was not complete.
//!
//! Each two bits of the first byte pack the other bytes once more, so that the fuzzer reaches nested archives.
#![no_main]

use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use tar::{Builder, Header};
use wardroom_fuzz::run_limited;
use wardroom_scan::{Search, for_each_decoding};

const VALUE: &[u8] = b"Zq8-vT2mB_x4Kd";
const BLOCK: usize = 512;
/// The search is ended after so many bytes. Its own limit is higher, and takes an instrumented build too long.
const SEARCHED_BYTES_MAX: usize = 256 * 1024;

libfuzzer_sys::fuzz_target!(|input: &[u8]| run_limited(input, run));

fn run(input: &[u8]) {
    let Some((layers, content)) = input.split_first() else { return };
    // The distance keeps the value out of a header and out of the padding of an entry.
    let mut file = [&with_checksums(content)[..], &[b' '; BLOCK], VALUE].concat();
    for shift in [0, 2, 4, 6] {
        match layers >> shift & 3 {
            1 => file = gzip(&file),
            2 => file = tar(&file),
            _ => {}
        }
    }
    let mut is_found = false;
    let mut searched_bytes = 0;
    let mut look = |_: &str, piece: &[u8]| {
        searched_bytes += piece.len();
        if searched_bytes > SEARCHED_BYTES_MAX {
            return Err(io::ErrorKind::Interrupted.into());
        }
        for_each_decoding(piece, &mut |_, text| assert!(text.len() <= piece.len()));
        is_found |= piece.ends_with(VALUE);
        Ok(())
    };
    let mut search = Search::new(&mut look);
    let is_complete = search.search_input("file", &mut file.as_slice()).is_ok() && search.failures.is_empty();
    assert!(is_found || !is_complete, "the value was missed without a word");
}

/// Gives every block that looks like a tar header its right checksum.
fn with_checksums(content: &[u8]) -> Vec<u8> {
    let mut content = content.to_vec();
    for block in content.as_chunks_mut::<BLOCK>().0.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        let mut header = Header::from_byte_slice(block).clone();
        header.set_cksum();
        *block = *header.as_bytes();
    }
    content
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

fn tar(content: &[u8]) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.set_size(content.len() as u64);
    let mut builder = Builder::new(Vec::new());
    builder.append_data(&mut header, "entry", content).unwrap();
    builder.into_inner().unwrap()
}
