//! Reads files, directories, archives, git objects and image layers, and passes their contents to a visitor in chunks.
//! Consecutive chunks overlap, so that a value is found even if it crosses the boundary between them.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Cursor, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use flate2::read::MultiGzDecoder;
use tar::Archive;

use crate::expansion::{ExpansionBudget, HeaderRecorder};
use crate::git;
use crate::program::{spawn_piped, wait_for_success};
use crate::staged::StagedFile;

const CHUNK_BYTES: usize = 1024 * 1024;
/// How many bytes consecutive chunks overlap. A match and its surrounding text must fit into this even when encoded, or
/// a secret at a chunk boundary could be missed.
const OVERLAP_BYTES: usize = 1024;
/// The maximum nesting depth of archives.
const DEPTH_MAX: usize = 8;
/// The name of a file inside an archive is cut to this many bytes when the scan reports where it found something.
const NAME_BYTES_MAX: usize = 512;
/// How many files that could not be searched are listed individually.
const FAILURES_MAX: usize = 10_000;

/// How many bytes at the start of a stream are read to detect its format.
const HEAD_BYTES: usize = 512;
/// A tar file is recognized by this text at [`TAR_MAGIC_OFFSET`].
const TAR_MAGIC: &[u8] = b"ustar";
const TAR_MAGIC_OFFSET: usize = 257;
/// The first bytes of a gzip file.
const GZIP_MAGIC: &[u8] = b"\x1f\x8b\x08";
/// The first bytes and the name of each archive format that the search cannot unpack.
const UNSUPPORTED_FORMATS: &[(&[u8], &str)] = &[
    (b"PK\x03\x04", "zip"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\xfd7zXZ\0", "xz"),
    (b"BZh", "bzip2"),
    (b"7z\xbc\xaf", "7z"),
    (b"\x04\x22\x4d\x18", "lz4"),
    (b"Rar!\x1a\x07", "rar"),
    (b"!<arch>\ndebian-binary", "deb"),
    (b"\xed\xab\xee\xdb", "rpm"),
    (b"# v2 git bundle", "git bundle"),
    (b"# v3 git bundle", "git bundle"),
    (b"PGDMP", "pg_dump"),
];

/// The file system types that `statfs` reports for procfs and sysfs.
const KERNEL_FILE_SYSTEMS: [u64; 2] = [0x9fa0, 0x6265_6572];

/// A callback that gets a chunk of data, and the name of the place that it comes from, such as a file's path. Returning
/// an error of the kind `Interrupted` ends the whole search.
pub(crate) type VisitChunk<'a> = dyn FnMut(&str, &[u8]) -> io::Result<()> + 'a;

/// Reads inputs, unpacks the archives in them, and passes all contents to a visitor that looks for values.
pub struct Search<'a> {
    visit_chunk: &'a mut VisitChunk<'a>,
    pub(crate) bytes_searched: u64,
    /// One line for each location that could not be searched completely, with the reason.
    pub failures: Vec<String>,
    /// The git repositories that were searched so far. Several submodules and worktrees may point to the same one,
    /// which should be searched only once.
    searched_repositories: BTreeSet<PathBuf>,
    /// The symbolic links in the searched directories. They are not followed, because a link to the secret file of a
    /// running program is not a leak.
    skipped_links: Vec<PathBuf>,
}

impl<'a> Search<'a> {
    pub fn new(visit_chunk: &'a mut VisitChunk<'a>) -> Self {
        Self {
            visit_chunk,
            bytes_searched: 0,
            failures: Vec::new(),
            searched_repositories: BTreeSet::new(),
            skipped_links: Vec::new(),
        }
    }

    /// Returns notes about what was not searched although no error occurred: git history that was never fetched, and
    /// symbolic links that point outside of the searched paths.
    pub(crate) fn omissions(&self, searched_paths: &[String]) -> Vec<String> {
        let roots: Vec<PathBuf> = searched_paths.iter().filter_map(|path| fs::canonicalize(path).ok()).collect();
        let mut notes = Vec::new();
        for repository in &self.searched_repositories {
            if let Some(note) = git::incomplete_history_note(repository) {
                notes.push(format!("{}: {note}", repository.display()));
            }
        }
        for link in &self.skipped_links {
            let Ok(target) = fs::canonicalize(link) else { continue };
            let is_searchable = target.is_file() || target.is_dir();
            let was_searched = roots.iter().any(|root| target.starts_with(root));
            if is_searchable && !was_searched {
                notes.push(format!(
                    "{}: this is a symbolic link; to search it, specify {}",
                    link.display(),
                    target.display()
                ));
            }
        }
        notes
    }

    /// Searches a file or a directory. For the `.git` file of a submodule or worktree, also searches its repository.
    pub(crate) fn search_path(&mut self, path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return self.search_directory(path);
        }
        self.search_input(&path.display().to_string(), &mut File::open(path)?)?;
        if let Some(repository) = git::linked_repository(path)? {
            self.search_directory(&repository)?;
        }
        Ok(())
    }

    /// Searches a directory recursively, without following symbolic links. If it is a git repository, its compressed
    /// objects are read through git.
    fn search_directory(&mut self, directory: &Path) -> io::Result<()> {
        if is_on_kernel_file_system(directory) {
            return Err(io::Error::other("this is a kernel file system, and some of its files never end"));
        }
        let mut entries: Vec<_> = fs::read_dir(directory)?.collect::<Result<_, _>>()?;
        entries.sort_by_key(fs::DirEntry::file_name);

        let is_repository = git::is_repository(directory);
        if is_repository {
            let is_first_visit = self.searched_repositories.insert(fs::canonicalize(directory)?);
            if !is_first_visit {
                return Ok(());
            }
        }

        for entry in entries {
            let file_type = entry.file_type()?;
            let path = entry.path();
            if is_repository && entry.file_name() == "objects" {
                let result = self.search_git_history(directory);
                self.record_failure(&path.display().to_string(), result)?;
            } else if file_type.is_dir() || file_type.is_file() {
                let result = self.search_path(&path);
                self.record_failure(&path.display().to_string(), result)?;
            } else if file_type.is_symlink() {
                self.skipped_links.push(path);
            }
        }
        Ok(())
    }

    /// Searches all objects of a repository, including those that no branch contains any more.
    fn search_git_history(&mut self, repository: &Path) -> io::Result<()> {
        let arguments = ["cat-file", "--batch-all-objects", "--unordered", "--buffer", "--batch"];
        let mut git = spawn_piped(Command::new("git").arg("--git-dir").arg(repository).args(arguments), Stdio::null())?;
        let mut git_output = BufReader::new(git.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
        while !git_output.fill_buf()?.is_empty() {
            self.search_git_object(&mut git_output, |kind, id| format!("{} {kind} {id}", repository.display()))?;
        }
        wait_for_success(git, "git")?;
        Ok(())
    }

    /// Searches the contents that these files have in git's index, which may differ from those in the work tree.
    pub(crate) fn search_staged_files(&mut self, files: &[StagedFile]) -> io::Result<()> {
        let mut git = spawn_piped(Command::new("git").args(["cat-file", "--batch"]), Stdio::piped())?;
        let mut git_input = git.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let mut git_output = BufReader::new(git.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
        for StagedFile { name, blob_id } in files {
            let Some(blob_id) = blob_id else {
                self.record_failure(name, Err(io::Error::other("it has a merge conflict")))?;
                continue;
            };
            writeln!(git_input, "{blob_id}")?;
            // Report a match under the file's name, not under the type and id of its object.
            self.search_git_object(&mut git_output, |_kind, _id| name.clone())?;
        }
        // Git exits when its input is closed.
        drop(git_input);
        wait_for_success(git, "git")?;
        Ok(())
    }

    /// Searches the next object in the output of `git cat-file --batch`, unless it is a tree. `format_location`
    /// receives the type and the id of the object, and returns the location under which it is reported.
    fn search_git_object(
        &mut self,
        git_output: &mut impl BufRead,
        format_location: impl Fn(&str, &str) -> String,
    ) -> io::Result<()> {
        let mut header = String::new();
        git_output.read_line(&mut header)?;
        let mut fields = header.split_whitespace();
        let (Some(id), Some(kind), Some(size)) = (fields.next(), fields.next(), fields.next()) else {
            return Err(io::Error::other("git cannot read an object; `git fsck` shows why"));
        };
        let size: u64 = size.parse().map_err(io::Error::other)?;

        let mut contents = git_output.by_ref().take(size);
        if kind != "tree" {
            let location = format_location(kind, id);
            let result = self.search_input(&location, &mut contents);
            self.record_failure(&location, result)?;
        }

        // Skip any unread contents, and then the newline that git writes after each object.
        io::copy(&mut contents, &mut io::sink())?;
        git_output.read_exact(&mut [0])
    }

    /// Searches an image as `docker save` exports it: its history and every layer, including files that a later layer
    /// has deleted. `engine` is the command line of the engine's client.
    pub(crate) fn search_image(&mut self, engine: &[String], image: &str) -> io::Result<()> {
        let (program, options) = engine.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        let mut client = spawn_piped(Command::new(program).args(options).args(["save", image]), Stdio::null())?;
        let mut archive = client.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let result = self.search_input(image, &mut archive);
        // Close the pipe. Otherwise the client would block forever on output that the search has not read.
        drop(archive);
        result?;
        wait_for_success(client, program)?;
        Ok(())
    }

    /// Searches everything that `reader` provides, and unpacks gzip and tar data. Fails for other archive formats.
    pub fn search_input(&mut self, location: &str, reader: &mut dyn Read) -> io::Result<()> {
        let budget = ExpansionBudget::new();
        self.search_stream(location, &mut budget.wrap_input(reader), 0, &budget)
    }

    /// Detects the format of a stream from its first bytes, and searches it. `depth` is the number of archives around
    /// the stream, and `budget` limits how many bytes may be unpacked. An archive that is nested too deeply or has an
    /// unsupported format is searched as raw bytes, and then reported as an error.
    fn search_stream(
        &mut self,
        location: &str,
        reader: &mut dyn Read,
        depth: usize,
        budget: &ExpansionBudget,
    ) -> io::Result<()> {
        let mut head = Vec::with_capacity(HEAD_BYTES);
        if let Err(error) = reader.take(HEAD_BYTES as u64).read_to_end(&mut head) {
            // The bytes before the error may contain a value.
            self.search_raw_bytes(location, &mut Cursor::new(head))?;
            return Err(error);
        }
        let is_tar = head.get(TAR_MAGIC_OFFSET..).is_some_and(|bytes| bytes.starts_with(TAR_MAGIC));
        let is_gzip = head.starts_with(GZIP_MAGIC);
        let unsupported_format = UNSUPPORTED_FORMATS.iter().find(|(magic, _)| head.starts_with(magic));
        let mut stream = Cursor::new(head).chain(reader);

        if depth >= DEPTH_MAX && (is_tar || is_gzip) {
            self.search_raw_bytes(location, &mut stream)?;
            return Err(io::Error::other("too many nested archives"));
        }
        if is_gzip {
            let mut decompressed = budget.wrap_unpacked(MultiGzDecoder::new(stream));
            return self.search_stream(location, &mut decompressed, depth + 1, budget);
        }
        if is_tar {
            self.search_tar_entries(location, &mut stream, depth + 1, budget)?;
            // Text or another archive may follow the zeros that end a tar file.
            let mut trailing_data = BufReader::new(stream);
            skip_zeros(&mut trailing_data)?;
            return self.search_stream(location, &mut trailing_data, depth + 1, budget);
        }

        self.search_raw_bytes(location, &mut stream)?;
        match unsupported_format {
            Some((_, name)) => Err(io::Error::other(format!("{name} files are not searched"))),
            None => Ok(()),
        }
    }

    /// Searches the header and the contents of each entry in a tar file.
    fn search_tar_entries(
        &mut self,
        location: &str,
        tar: &mut dyn Read,
        depth: usize,
        budget: &ExpansionBudget,
    ) -> io::Result<()> {
        let recorder = HeaderRecorder::default();
        let mut archive = Archive::new(recorder.wrap(tar));
        let mut entries = archive.entries()?;
        // Report a match in a header without the entry's name. The name may be the secret itself, and would then be
        // printed.
        let header_location = format!("{location}: the name or header of an entry");
        loop {
            // Search the raw header even if it is invalid or marks the end of the archive.
            let (entry, header) = recorder.record(|| entries.next());
            self.search_raw_bytes(&header_location, &mut header.as_slice())?;
            let Some(entry) = entry.transpose()? else { return Ok(()) };

            let name = entry.path_bytes();
            let short_name = String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES_MAX)]);
            let entry_location = format!("{location}: {short_name}");
            let mut contents = budget.wrap_unpacked(entry);
            let mut result = self.search_stream(&entry_location, &mut contents, depth, budget);
            // Every repository has this file, and its objects are compressed.
            if entry_location.ends_with(".git/HEAD") {
                result = result.and(Err(io::Error::other("a git history in an archive is not searched; unpack it")));
            }
            // If the archive has expanded too far, give up on all of it. Any other error only affects this entry.
            budget.check()?;
            self.record_failure(&entry_location, result)?;

            // Skip any contents that an error has left unread, so that they are not recorded as the next header.
            io::copy(&mut contents, &mut io::sink())?;
        }
    }

    /// Passes everything that `reader` provides to the visitor, in overlapping chunks and without unpacking it.
    fn search_raw_bytes(&mut self, location: &str, reader: &mut dyn Read) -> io::Result<()> {
        let mut chunk = Vec::new();
        loop {
            // `chunk` still holds the end of the previous chunk.
            let overlap = chunk.len();
            let read_result = reader.take((CHUNK_BYTES - overlap) as u64).read_to_end(&mut chunk);
            let new_bytes = chunk.len() - overlap;
            // Visit the chunk even if the read has failed, because the bytes before the error may contain a value.
            if new_bytes > 0 {
                self.bytes_searched += new_bytes as u64;
                (self.visit_chunk)(location, &chunk)?;
            }
            if read_result? == 0 {
                return Ok(());
            }
            chunk.drain(..chunk.len().saturating_sub(OVERLAP_BYTES));
        }
    }

    /// If the search of a location has failed, records the error so that the caller can continue with other locations.
    /// Only an `Interrupted` error is returned, because it asks to stop the whole search.
    pub(crate) fn record_failure(&mut self, location: &str, result: io::Result<()>) -> io::Result<()> {
        let Err(error) = result else { return Ok(()) };
        if error.kind() == io::ErrorKind::Interrupted {
            return Err(error);
        }
        // When the list is full, add one last line that says so, and drop all later failures.
        match self.failures.len() {
            ..FAILURES_MAX => self.failures.push(format!("{location}: {error}")),
            FAILURES_MAX => self.failures.push("more locations, too many to list".to_owned()),
            _ => {}
        }
        Ok(())
    }
}

fn is_on_kernel_file_system(path: &Path) -> bool {
    let Ok(file_system) = rustix::fs::statfs(path) else { return false };
    u64::try_from(file_system.f_type).is_ok_and(|file_system_type| KERNEL_FILE_SYSTEMS.contains(&file_system_type))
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
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    const VALUE: &[u8] = b"Zq8-vT2mB_x4Kd";

    /// Searches a directory. Returns whether the value was found, and the locations that could not be searched.
    fn search_for_value(directory: &Path) -> (bool, Vec<String>) {
        let mut is_found = false;
        let mut visit_chunk = |_: &str, text: &[u8]| {
            is_found |= text.windows(VALUE.len()).any(|window| window == VALUE);
            Ok(())
        };
        let mut search = Search::new(&mut visit_chunk);
        search.search_path(directory).unwrap();
        let failures = search.failures;
        (is_found, failures)
    }

    fn gzipped(text: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::none());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    }

    fn has_git(test: &str) -> bool {
        wardroom_workbench::skip::installed_or_skip(test, "tools", &["git"])
    }

    fn git(directory: &Path, arguments: &[&str]) {
        let identity = ["-c", "user.name=t", "-c", "user.email=t@example.org", "-c", "commit.gpgsign=false"];
        let output = Command::new("git").args(identity).args(arguments).current_dir(directory).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    #[test]
    fn a_history_that_cannot_be_read_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let mut archive = tar::Builder::new(Vec::new());
        let mut header = tar::Header::new_gnu();
        header.set_size(0);
        archive.append_data(&mut header, "app/.git/HEAD", io::empty()).unwrap();
        std::fs::write(directory.path().join("app.tar"), archive.into_inner().unwrap()).unwrap();
        std::fs::write(directory.path().join("app.bundle"), "# v2 git bundle\n").unwrap();
        let failures = search_for_value(directory.path()).1.join("\n");
        assert!(failures.contains("git history in an archive") && failures.contains("git bundle"), "{failures}");
    }

    #[test]
    fn a_value_in_a_compressed_file_of_a_history_is_found() {
        if !has_git("a_value_in_a_compressed_file_of_a_history_is_found") {
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        git(directory.path(), &["init", "-q"]);
        for (name, bytes) in [("dump.gz", gzipped(VALUE)), ("other.gz", gzipped(b"nothing")), ("empty", Vec::new())] {
            std::fs::write(directory.path().join(name), bytes).unwrap();
        }
        git(directory.path(), &["add", "."]);
        git(directory.path(), &["commit", "-qm", "Add"]);
        git(directory.path(), &["rm", "-rq", "."]);
        git(directory.path(), &["commit", "-qm", "Remove"]);
        assert_eq!(search_for_value(directory.path()), (true, Vec::new()));
    }

    #[test]
    fn the_text_before_an_error_is_searched_and_the_file_is_reported() {
        let whole = gzipped(&[VALUE, &[b'x'; 2000]].concat());
        for (what, bytes) in [
            ("cut off", whole[..whole.len() - 9].to_vec()),
            ("cut off early", whole[..100].to_vec()),
            ("with something behind it", [whole.as_slice(), b"other text"].concat()),
        ] {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join("dump.gz"), bytes).unwrap();
            let (is_found, missed) = search_for_value(directory.path());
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

    fn search_file_for_value(bytes: &[u8]) -> (bool, Vec<String>) {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("file"), bytes).unwrap();
        search_for_value(directory.path())
    }

    #[test]
    fn long_names_large_entries_and_what_follows_an_archive_are_searched() {
        let large = [&vec![0; 3 * CHUNK_BYTES], VALUE].concat();
        let clean = tar_of("a", b"nothing");
        for archive in [
            tar_of(&"a".repeat(5_000), VALUE),
            tar_of("a", &large),
            [&clean, VALUE].concat(),
            [clean.clone(), tar_of("b", &gzipped(VALUE))].concat(),
        ] {
            assert_eq!(search_file_for_value(&archive), (true, Vec::new()));
        }
    }

    #[test]
    fn the_names_of_entries_are_searched() {
        let value = String::from_utf8_lossy(VALUE);
        for name in [format!("token={value}"), format!("{}/{value}", "long".repeat(50))] {
            assert_eq!(search_file_for_value(&tar_of(&name, b"nothing")), (true, Vec::new()), "{name}");
        }
    }

    #[test]
    fn an_archive_that_would_fill_the_memory_or_never_end_is_refused() {
        let (_, missed) = search_file_for_value(&tar_of(&"a".repeat(2 * CHUNK_BYTES), VALUE));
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
        let mut visit_chunk = |_: &str, _: &[u8]| Ok(());
        let error = Search::new(&mut visit_chunk).search_input("sparse", &mut &header.as_bytes()[..]).unwrap_err();
        assert_eq!(error.to_string(), "it expands to more than 1,000 times its size");
    }

    #[test]
    fn the_history_of_a_submodule_or_worktree_is_searched_where_it_is() {
        if !has_git("the_history_of_a_submodule_or_worktree_is_searched_where_it_is") {
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        git(directory.path(), &["init", "-q", "lib"]);
        git(directory.path(), &["init", "-q", "app"]);
        git(&at("lib"), &["commit", "-q", "--allow-empty", "-m", "First"]);
        git(&at("lib"), &["worktree", "add", "-q", "../tree"]);
        git(&at("app"), &["-c", "protocol.file.allow=always", "submodule", "-q", "add", "../lib"]);
        let locations = ["app", "app/lib", "tree"];
        assert_eq!(locations.map(|location| search_for_value(&at(location))), [const { (false, Vec::new()) }; 3]);
        for repository in ["lib", "app/lib"] {
            let message = String::from_utf8_lossy(VALUE);
            git(&at(repository), &["commit", "-q", "--allow-empty", "-m", &message]);
            git(&at(repository), &["commit", "-q", "--allow-empty", "-m", "Later"]);
        }
        assert_eq!(locations.map(|location| search_for_value(&at(location))), [const { (true, Vec::new()) }; 3]);
        std::fs::remove_dir_all(at("lib")).unwrap();
        assert!(search_for_value(&at("tree")).1.concat().ends_with("which is not a repository"));
    }

    #[test]
    fn files_of_unknown_formats_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("a.xz"), b"\xfd7zXZ\0...").unwrap();
        std::fs::write(directory.path().join("b.zip"), b"PK\x03\x04...").unwrap();
        let (_, missed) = search_for_value(directory.path());
        assert!(missed.len() == 2 && missed[1].ends_with("b.zip: zip files are not searched"), "{missed:?}");
    }
}
