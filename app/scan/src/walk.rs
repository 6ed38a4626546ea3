//! Reads files, folders, archives, git objects and image layers in overlapping pieces. Because of the overlap, a value
//! across two pieces is found, too.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Cursor, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use flate2::read::MultiGzDecoder;
use tar::Archive;

use crate::expansion::{Expansion, Headers};
use crate::git;
use crate::program::{ended, started};
use crate::staged::StagedFile;

const PIECE: usize = 1024 * 1024;
/// Longer than the longest encoded passage.
const OVERLAP: usize = 1024;
/// The limit for nested archives.
const DEEPEST: usize = 8;
/// The longest name of an entry in a place.
const NAME_BYTES_MAX: usize = 512;
/// The most places that are named as not searched.
const MISSED_MAX: usize = 10_000;
/// The position and text that identify a tar file.
const TAR: (usize, &[u8]) = (257, b"ustar");
/// The first bytes of file formats that are not searched.
const CLOSED: &[(&[u8], &str)] = &[
    (b"PK\x03\x04", "zip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ\0", "xz"),
    (b"BZh", "bzip2"),
    (b"7z\xbc\xaf", "7z"),
    (b"\x04\x22\x4d\x18", "lz4"),
    (b"Rar!\x1a\x07", "rar"),
    (b"!<arch>\ndebian-binary", "deb"),
    (b"\xed\xab\xee\xdb", "rpm"),
];

/// The `statfs` types of procfs and sysfs.
const KERNEL: [u64; 2] = [0x9fa0, 0x6265_6572];

/// Receives a place and a piece of its text. An error ends the search.
pub(crate) type Look<'a> = dyn FnMut(&str, &[u8]) -> io::Result<()> + 'a;

pub struct Search<'a> {
    look: &'a mut Look<'a>,
    pub(crate) bytes: u64,
    /// The places that were not searched completely, each with the reason.
    pub missed: Vec<String>,
    /// The repositories that were searched. Submodules and worktrees lead to the same one in several ways.
    repositories: BTreeSet<PathBuf>,
    /// The links in folders, which are not followed: one to a program's secrets is no leak.
    links: Vec<PathBuf>,
}

impl<'a> Search<'a> {
    pub fn new(look: &'a mut Look<'a>) -> Self {
        Self { look, bytes: 0, missed: Vec::new(), repositories: BTreeSet::new(), links: Vec::new() }
    }

    /// What belongs to these places and was not searched, though nothing has failed.
    pub(crate) fn left_out(&self, places: &[String]) -> Vec<String> {
        let searched: Vec<PathBuf> = places.iter().filter_map(|place| fs::canonicalize(place).ok()).collect();
        let links = self.links.iter().filter_map(|link| {
            let target = fs::canonicalize(link).ok().filter(|target| target.is_file() || target.is_dir())?;
            let is_outside = !searched.iter().any(|place| target.starts_with(place));
            is_outside.then(|| {
                format!("{}: this is a symbolic link; to search it, specify {}", link.display(), target.display())
            })
        });
        let lacking = |path: &PathBuf| Some(format!("{}: {}", path.display(), git::not_fetched(path)?));
        self.repositories.iter().filter_map(lacking).chain(links).collect()
    }

    /// Searches a file, or a folder with everything in it. Links are not followed.
    pub(crate) fn path(&mut self, path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return self.folder(path);
        }
        self.input(&path.display().to_string(), &mut File::open(path)?)?;
        git::named_repository(path).map_or(Ok(()), |repository| self.folder(&repository?))
    }

    fn folder(&mut self, path: &Path) -> io::Result<()> {
        let is_kernels =
            |about: rustix::fs::StatFs| u64::try_from(about.f_type).is_ok_and(|kind| KERNEL.contains(&kind));
        if rustix::fs::statfs(path).is_ok_and(is_kernels) {
            return Err(io::Error::other("this is a kernel file system, and some of its files never end"));
        }
        let mut entries: Vec<_> = fs::read_dir(path)?.collect::<Result<_, _>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);
        let is_repository = git::is_repository(path);
        if is_repository && !self.repositories.insert(fs::canonicalize(path)?) {
            return Ok(());
        }
        for entry in entries {
            let kind = entry.file_type()?;
            let inner = entry.path();
            if is_repository && entry.file_name() == "objects" {
                let found = self.history(path);
                self.skip_on_error(&inner.display().to_string(), found)?;
            } else if kind.is_dir() || kind.is_file() {
                let found = self.path(&inner);
                self.skip_on_error(&inner.display().to_string(), found)?;
            } else if kind.is_symlink() {
                self.links.push(inner);
            }
        }
        Ok(())
    }

    /// Searches all objects of a repository, including those that no branch contains any more.
    fn history(&mut self, path: &Path) -> io::Result<()> {
        let objects = ["cat-file", "--batch-all-objects", "--unordered", "--buffer", "--batch"];
        let mut git = started(Command::new("git").arg("--git-dir").arg(path).args(objects), Stdio::null())?;
        let mut out = BufReader::new(git.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
        while !out.fill_buf()?.is_empty() {
            self.object(&mut out, |kind, id| format!("{} {kind} {id}", path.display()))?;
        }
        ended(git, "git").map(drop)
    }

    /// Searches the contents that these files have in the index.
    pub(crate) fn staged(&mut self, files: &[StagedFile]) -> io::Result<()> {
        let mut git = started(Command::new("git").args(["cat-file", "--batch"]), Stdio::piped())?;
        let mut ids = git.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let mut out = BufReader::new(git.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
        for StagedFile { name, blob } in files {
            let Some(blob) = blob else {
                self.skip_on_error(name, Err(io::Error::other("it has a merge conflict")))?;
                continue;
            };
            writeln!(ids, "{blob}")?;
            self.object(&mut out, |_, _| name.clone())?;
        }
        drop(ids);
        ended(git, "git").map(drop)
    }

    /// Searches the next object in the output of `git cat-file --batch`. `place` names it, given its type and id.
    fn object(&mut self, out: &mut impl BufRead, place: impl Fn(&str, &str) -> String) -> io::Result<()> {
        let mut line = String::new();
        out.read_line(&mut line)?;
        let mut words = line.split_whitespace();
        let (Some(id), Some(kind), Some(size)) = (words.next(), words.next(), words.next()) else {
            return Err(io::Error::other("git cannot read an object; `git fsck` shows why"));
        };
        let size: u64 = size.parse().map_err(io::Error::other)?;
        let mut object = out.by_ref().take(size);
        if kind != "tree" {
            let place = place(kind, id);
            let found = self.input(&place, &mut object);
            self.skip_on_error(&place, found)?;
        }
        io::copy(&mut object, &mut io::sink())?;
        // Git writes a newline after each object.
        out.read_exact(&mut [0])
    }

    /// Searches an image as the engine exports it: its history and every layer, including files that a later layer has
    /// deleted.
    pub(crate) fn image(&mut self, engine: &[String], image: &str) -> io::Result<()> {
        let (docker, options) = engine.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let mut saving = started(Command::new(docker).args(options).args(["save", image]), Stdio::null())?;
        let mut out = saving.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let found = self.input(image, &mut out);
        // Closes the pipe, because the program would otherwise wait for a reader.
        drop(out);
        found.and_then(|()| ended(saving, docker).map(drop))
    }

    /// Searches a stream. Fails if the text has a format that cannot be opened.
    pub fn input(&mut self, place: &str, reader: &mut dyn Read) -> io::Result<()> {
        let expansion = Expansion::new();
        self.stream(place, &mut expansion.input(reader), 0, &expansion)
    }

    fn stream(&mut self, place: &str, reader: &mut dyn Read, depth: usize, expansion: &Expansion) -> io::Result<()> {
        let mut head = Vec::with_capacity(512);
        if let Err(error) = reader.take(512).read_to_end(&mut head) {
            self.pieces(place, &mut Cursor::new(head))?;
            return Err(error);
        }
        let is_tar = head.get(TAR.0..).is_some_and(|rest| rest.starts_with(TAR.1));
        let is_gzip = head.starts_with(b"\x1f\x8b\x08");
        let closed = CLOSED.iter().find(|(begins, _)| head.starts_with(begins));
        let mut closed = closed.map(|(_, kind)| format!("{kind} files are not searched"));
        let mut whole = Cursor::new(head).chain(reader);
        if depth >= DEEPEST && (is_tar || is_gzip) {
            closed = Some("too many nested archives".to_owned());
        } else if is_gzip {
            return self.stream(place, &mut expansion.unpacked(MultiGzDecoder::new(whole)), depth + 1, expansion);
        } else if is_tar {
            self.entries(place, &mut whole, depth + 1, expansion)?;
            // More can follow the last entry: text, or another archive.
            let mut rest = BufReader::new(whole);
            skip_zeros(&mut rest)?;
            return self.stream(place, &mut rest, depth + 1, expansion);
        }
        self.pieces(place, &mut whole)?;
        closed.map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    fn entries(&mut self, place: &str, tar: &mut dyn Read, depth: usize, expansion: &Expansion) -> io::Result<()> {
        let headers = Headers::default();
        let mut archive = Archive::new(headers.reader(tar));
        let mut entries = archive.entries()?;
        // This place does not name the entry, because the name may be the value.
        let header_place = format!("{place}: the name or header of an entry");
        loop {
            let (entry, header) = headers.collect(|| entries.next());
            self.pieces(&header_place, &mut header.as_slice())?;
            let Some(entry) = entry.transpose()? else { return Ok(()) };
            let name = entry.path_bytes();
            let inner = format!("{place}: {}", String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES_MAX)]));
            let mut content = expansion.unpacked(entry);
            let found = self.stream(&inner, &mut content, depth, expansion);
            expansion.check()?;
            self.skip_on_error(&inner, found)?;
            // What an error has left unread must not count as the next header.
            io::copy(&mut content, &mut io::sink())?;
        }
    }

    fn pieces(&mut self, place: &str, reader: &mut dyn Read) -> io::Result<()> {
        let mut piece = Vec::new();
        loop {
            let kept = piece.len();
            let outcome = reader.take((PIECE - kept) as u64).read_to_end(&mut piece);
            let read = piece.len() - kept;
            if read > 0 {
                self.bytes += read as u64;
                // Also after an error, because a value can be in what was read before it.
                (self.look)(place, &piece)?;
            }
            if outcome? == 0 {
                return Ok(());
            }
            piece.drain(..piece.len().saturating_sub(OVERLAP));
        }
    }

    /// Records a place that cannot be read, and continues with the others.
    pub(crate) fn skip_on_error(&mut self, place: &str, found: io::Result<()>) -> io::Result<()> {
        match found {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                match self.missed.len() {
                    ..MISSED_MAX => self.missed.push(format!("{place}: {error}")),
                    MISSED_MAX => self.missed.push("more locations, too many to list".to_owned()),
                    _ => {}
                }
                Ok(())
            }
            found => found,
        }
    }
}

fn skip_zeros(reader: &mut impl BufRead) -> io::Result<()> {
    loop {
        let zeros = reader.fill_buf()?.iter().take_while(|byte| **byte == 0).count();
        if zeros == 0 {
            return Ok(());
        }
        reader.consume(zeros);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    const VALUE: &[u8] = b"Zq8-vT2mB_x4Kd";

    /// Searches a folder. Returns whether the value was found, and the places that were missed.
    fn searched(folder: &Path) -> (bool, Vec<String>) {
        let mut is_found = false;
        let mut look = |_: &str, text: &[u8]| {
            is_found |= text.windows(VALUE.len()).any(|window| window == VALUE);
            Ok(())
        };
        let mut search = Search::new(&mut look);
        search.path(folder).unwrap();
        let missed = search.missed;
        (is_found, missed)
    }

    fn gzipped(text: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    }

    fn has_git(test: &str) -> bool {
        wardroom_workbench::skip::installed_or_skip(test, "tools", &["git"])
    }

    fn git(folder: &Path, arguments: &[&str]) {
        let identity = ["-c", "user.name=t", "-c", "user.email=t@example.org", "-c", "commit.gpgsign=false"];
        let done = Command::new("git").args(identity).args(arguments).current_dir(folder).output().unwrap();
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    }

    #[test]
    fn a_value_in_a_compressed_file_of_a_history_is_found() {
        if !has_git("a_value_in_a_compressed_file_of_a_history_is_found") {
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        git(folder.path(), &["init", "-q"]);
        for (name, bytes) in [("dump.gz", gzipped(VALUE)), ("other.gz", gzipped(b"nothing")), ("empty", Vec::new())] {
            std::fs::write(folder.path().join(name), bytes).unwrap();
        }
        git(folder.path(), &["add", "."]);
        git(folder.path(), &["commit", "-qm", "Add"]);
        git(folder.path(), &["rm", "-rq", "."]);
        git(folder.path(), &["commit", "-qm", "Remove"]);
        assert_eq!(searched(folder.path()), (true, Vec::new()));
    }

    #[test]
    fn the_text_before_an_error_is_searched_and_the_file_is_reported() {
        let whole = gzipped(&[VALUE, &[b'x'; 2000]].concat());
        for (what, bytes) in [
            ("cut off", whole[..whole.len() - 9].to_vec()),
            ("cut off early", whole[..100].to_vec()),
            ("with something behind it", [whole.as_slice(), b"other text"].concat()),
        ] {
            let folder = tempfile::tempdir().unwrap();
            std::fs::write(folder.path().join("dump.gz"), bytes).unwrap();
            let (is_found, missed) = searched(folder.path());
            assert!(is_found && missed.len() == 1 && missed[0].contains("dump.gz"), "{what}: {missed:?}");
        }
    }

    fn tar_of(name: &str, content: &[u8]) -> Vec<u8> {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        let mut builder = tar::Builder::new(Vec::new());
        builder.append_data(&mut header, name, content).unwrap();
        builder.into_inner().unwrap()
    }

    fn searched_file(bytes: &[u8]) -> (bool, Vec<String>) {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("file"), bytes).unwrap();
        searched(folder.path())
    }

    #[test]
    fn long_names_large_entries_and_what_follows_an_archive_are_searched() {
        let large = [&vec![0; 3 * PIECE], VALUE].concat();
        let clean = tar_of("a", b"nothing");
        for archive in [
            tar_of(&"a".repeat(5_000), VALUE),
            tar_of("a", &large),
            [&clean, VALUE].concat(),
            [clean.clone(), tar_of("b", &gzipped(VALUE))].concat(),
        ] {
            assert_eq!(searched_file(&archive), (true, Vec::new()));
        }
    }

    #[test]
    fn the_names_of_entries_are_searched() {
        let value = String::from_utf8_lossy(VALUE);
        for name in [format!("token={value}"), format!("{}/{value}", "long".repeat(50))] {
            assert_eq!(searched_file(&tar_of(&name, b"nothing")), (true, Vec::new()), "{name}");
        }
    }

    #[test]
    fn an_archive_that_would_fill_the_memory_or_never_end_is_refused() {
        let (_, missed) = searched_file(&tar_of(&"a".repeat(2 * PIECE), VALUE));
        assert!(missed.len() == 1 && missed[0].ends_with("larger than 1 MiB"), "{missed:?}");
        // A sparse file that is one hole of a petabyte.
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::GNUSparse);
        header.set_size(0);
        let gnu = header.as_gnu_mut().unwrap();
        gnu.set_real_size(1 << 50);
        gnu.sparse[0].set_offset(1 << 50);
        gnu.sparse[0].set_length(0);
        header.set_cksum();
        let mut look = |_: &str, _: &[u8]| Ok(());
        let error = Search::new(&mut look).input("sparse", &mut &header.as_bytes()[..]).unwrap_err();
        assert_eq!(error.to_string(), "it expands to more than 1,000 times its size");
    }

    #[test]
    fn the_history_of_a_submodule_or_worktree_is_searched_where_it_is() {
        if !has_git("the_history_of_a_submodule_or_worktree_is_searched_where_it_is") {
            return;
        }
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        git(folder.path(), &["init", "-q", "lib"]);
        git(folder.path(), &["init", "-q", "app"]);
        git(&at("lib"), &["commit", "-q", "--allow-empty", "-m", "First"]);
        git(&at("lib"), &["worktree", "add", "-q", "../tree"]);
        git(&at("app"), &["-c", "protocol.file.allow=always", "submodule", "-q", "add", "../lib"]);
        let places = ["app", "app/lib", "tree"];
        assert_eq!(places.map(|place| searched(&at(place))), [const { (false, Vec::new()) }; 3]);
        for repository in ["lib", "app/lib"] {
            let message = String::from_utf8_lossy(VALUE);
            git(&at(repository), &["commit", "-q", "--allow-empty", "-m", &message]);
            git(&at(repository), &["commit", "-q", "--allow-empty", "-m", "Later"]);
        }
        assert_eq!(places.map(|place| searched(&at(place))), [const { (true, Vec::new()) }; 3]);
        std::fs::remove_dir_all(at("lib")).unwrap();
        assert!(searched(&at("tree")).1.concat().ends_with("which is not a repository"));
    }

    #[test]
    fn files_of_unknown_formats_are_reported() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("a.xz"), b"\xfd7zXZ\0...").unwrap();
        std::fs::write(folder.path().join("b.zip"), b"PK\x03\x04...").unwrap();
        let (_, missed) = searched(folder.path());
        assert!(missed.len() == 2 && missed[1].ends_with("b.zip: zip files are not searched"), "{missed:?}");
    }
}
