//! Searches the memory of a process for a planted value. Reports the mapping, the offset, the surrounding bytes, and
//! whether the kernel could have written the page to swap. Needs root.

use std::fmt;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use crate::canary::Canary;

const PAGE: u64 = 4096;
/// Bytes per read.
const STRIDE: usize = 1 << 20;
/// Bytes shown on either side of a hit.
const AROUND: usize = 24;
/// Bits of an entry in `/proc/PID/pagemap`: the page is in memory, or in swap.
const IN_MEMORY: u64 = 1 << 63;
const IN_SWAP: u64 = 1 << 62;

/// A piece of the value that was found.
pub struct Hit {
    pub form: &'static str,
    /// The name in `/proc/PID/maps`. Empty for anonymous memory.
    pub mapping: String,
    pub offset: u64,
    /// The page is not locked, so the kernel may write it to swap.
    pub can_be_swapped: bool,
    around: String,
}

impl fmt::Debug for Hit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let swap = if self.can_be_swapped { ", can be swapped" } else { "" };
        let mapping = if self.mapping.is_empty() { "anonymous" } else { &self.mapping };
        write!(f, "{} in {mapping} + {:#x}{swap}: {}", self.form, self.offset, self.around)
    }
}

/// The result of a search.
#[derive(Default)]
pub struct Scan {
    pub hits: Vec<Hit>,
    pub bytes: u64,
    /// Pages that even root cannot read, such as those of `memfd_secret`.
    pub hidden: u64,
}

impl Scan {
    pub fn can_be_swapped(&self) -> impl Iterator<Item = &Hit> {
        self.hits.iter().filter(|hit| hit.can_be_swapped)
    }
}

/// Searches all memory of a process. The process keeps running, so data that moves may be missed or found twice.
pub fn scan(pid: u32, canary: &Canary) -> io::Result<Scan> {
    let memory = File::open(format!("/proc/{pid}/mem"))?;
    let pages = File::open(format!("/proc/{pid}/pagemap"))?;
    let mappings = mappings(&std::fs::read_to_string(format!("/proc/{pid}/smaps"))?);
    let mut scan = Scan::default();
    for mapping in &mappings {
        for run in written_ranges(&pages, &mapping.range)? {
            search(&memory, mapping, run, canary, &mut scan);
        }
    }
    Ok(scan)
}

struct Mapping {
    range: Range<u64>,
    name: String,
    locked: bool,
}

/// Parses `/proc/PID/smaps`: for each mapping a line as in `maps`, then its counters, and its flags last.
fn mappings(smaps: &str) -> Vec<Mapping> {
    let mut mappings: Vec<Mapping> = Vec::new();
    for line in smaps.lines() {
        let mut fields = line.split_ascii_whitespace();
        let first = fields.next().unwrap_or_default();
        if first == "VmFlags:" {
            let mapping = mappings.last_mut().expect("flags follow their mapping");
            mapping.locked = fields.any(|flag| flag == "lo");
        } else if let Some((start, end)) = first.split_once('-') {
            mappings.push(Mapping {
                range: u64::from_str_radix(start, 16).unwrap()..u64::from_str_radix(end, 16).unwrap(),
                name: fields.skip(4).collect::<Vec<_>>().join(" "),
                locked: false,
            });
        }
    }
    // The kernel's own mappings ([vdso], [vvar], [vsyscall]) are the same in every process, and partly unreadable.
    mappings.retain(|mapping| !mapping.name.starts_with("[v"));
    mappings
}

/// The parts of a mapping that are in memory or in swap. The other pages were never written.
fn written_ranges(pages: &File, range: &Range<u64>) -> io::Result<Vec<Range<u64>>> {
    let mut runs: Vec<Range<u64>> = Vec::new();
    let mut entries = vec![0; STRIDE];
    let mut page = range.start / PAGE;
    while page < range.end / PAGE {
        let remaining = usize::try_from((range.end / PAGE - page) * 8).unwrap_or(usize::MAX);
        let length = pages.read_at(&mut entries[..remaining.min(STRIDE)], page * 8)?;
        if length < 8 {
            break;
        }
        for entry in entries[..length].as_chunks().0 {
            let flags = u64::from_le_bytes(*entry);
            if flags & (IN_MEMORY | IN_SWAP) != 0 {
                match runs.last_mut() {
                    Some(run) if run.end == page * PAGE => run.end += PAGE,
                    _ => runs.push(page * PAGE..(page + 1) * PAGE),
                }
            }
            page += 1;
        }
    }
    Ok(runs)
}

/// Searches the addresses `run` of a mapping, and adds the results to `scan`. The chunks that are read overlap, so that
/// a piece on the border between two of them is found.
fn search(memory: &File, mapping: &Mapping, run: Range<u64>, canary: &Canary, scan: &mut Scan) {
    let overlap = canary.piece_len() as u64 - 1;
    let mut buffer = vec![0; STRIDE];
    let mut address = run.start;
    while address < run.end {
        let limit = usize::try_from(run.end - address).unwrap_or(STRIDE).min(STRIDE);
        let Ok(length @ 1..) = memory.read_at(&mut buffer[..limit], address) else {
            // The page was unmapped meanwhile, or the kernel lets nobody read it.
            scan.hidden += PAGE;
            address += PAGE;
            continue;
        };
        let chunk = &buffer[..length];
        for (form, position) in canary.traces_in(chunk) {
            scan.hits.push(Hit {
                form,
                mapping: mapping.name.clone(),
                offset: address + position as u64 - mapping.range.start,
                can_be_swapped: !mapping.locked,
                around: around(chunk, position),
            });
        }
        scan.bytes += length as u64;
        let next = address + length as u64;
        address = if next < run.end { next - overlap.min(length as u64 / 2) } else { next };
    }
}

/// The bytes before and after the position `at`, as printable text.
fn around(bytes: &[u8], at: usize) -> String {
    let part = &bytes[at.saturating_sub(AROUND)..bytes.len().min(at + 2 * AROUND)];
    part.escape_ascii().to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::holder::Holder;
    use crate::skip::root_or_skip;

    const VALUE: &[u8] = b"memory-canary-3f8Qv2Lw9sTz7YbXc1Rn5Kd0";

    #[test]
    fn every_form_of_a_value_is_found_in_memory() {
        if !root_or_skip("every_form_of_a_value_is_found_in_memory") {
            return;
        }
        let canary = Canary::new(VALUE);
        for (form, bytes) in canary.forms() {
            let holder = Holder::of(bytes);
            let scan = scan(holder.pid(), &canary).unwrap();
            assert!(scan.hits.iter().any(|hit| hit.form == form), "{form}: {:?}", scan.hits);
            assert!(scan.can_be_swapped().count() > 0, "nothing locks the holder's memory");
        }
    }

    #[test]
    fn nothing_is_found_in_a_process_without_the_value() {
        if !root_or_skip("nothing_is_found_in_a_process_without_the_value") {
            return;
        }
        let scan = scan(Holder::of(b"something else").pid(), &Canary::new(VALUE)).unwrap();
        assert!(scan.bytes > 0 && scan.hits.is_empty(), "{:?}", scan.hits);
    }

    #[test]
    fn locked_mappings_are_recognized_by_their_flags() {
        let smaps = "\
5555-6666 rw-p 00001000 00:00 0                  [heap]
Size:                  4 kB
VmFlags: rd wr mr mw me lo ac sd
7777-8888 r--p 00000000 08:01 123                /usr/lib/a file.so (deleted)
VmFlags: rd mr mw me sd
ffffffffff600000-ffffffffff601000 --xp 00000000 00:00 0 [vsyscall]
VmFlags: ex
";
        let found: Vec<_> = mappings(smaps).into_iter().map(|m| (m.name, m.locked)).collect();
        assert_eq!(found, [("[heap]".to_owned(), true), ("/usr/lib/a file.so (deleted)".to_owned(), false)]);
    }
}
