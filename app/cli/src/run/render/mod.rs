//! `wardroom render`: writes configuration files from templates and secrets, in memory by default. Each file is
//! replaced as a whole. If a template fails, the previous file remains.

pub(super) mod copies;
pub(super) mod outcome_pipe;
mod watch;

use std::cell::Cell;
use std::fmt::Display;
use std::fs::{File, Metadata, Permissions};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::SystemTime;

use rustix::fs::{AtFlags, CWD, MemfdFlags, Timespec, Timestamps, UTIME_NOW, memfd_create, utimensat};
use wardroom_commands::arguments::{Render, RenderedFile, Run};
use wardroom_commands::limited_read;
use wardroom_keys::saved_text;
use wardroom_report::{Report, sanitize};
use wardroom_template::SOURCE_BYTES_MAX;
use zeroize::Zeroizing;

use super::descendants::RunningCommand;
use super::provider::SecretProvider;
use super::signals::Signals;
use super::template::{expanded, names};
use super::user::{self, User};
use super::watch_secrets::SecretWatcher;
use wardroom_commands::batch;

/// The `statfs` types of file systems in memory: tmpfs and ramfs.
const IN_MEMORY: [u64; 2] = [0x0102_1994, 0x8584_58f6];
/// The name prefix of temporary files.
const TEMPORARY_PREFIX: &str = ".wardroom-render-";

/// What `wardroom run` needs to know if its program is `render`.
#[derive(Default)]
pub(super) struct Rendering {
    pub(super) watches: bool,
    /// The rendered files that have a command.
    pub(super) files_with_command: Vec<PathBuf>,
}

/// A file that was not written, or whose command has not succeeded.
struct Failure<'a> {
    job: &'a Job,
    report: Report,
}

/// `TEMPLATE:FILE[:COMMAND]`.
struct Job {
    template: PathBuf,
    file: PathBuf,
    command: Option<String>,
    /// The copy of a template that can be read only once. `template` is then the path of this copy.
    _copy: Option<File>,
}

impl Job {
    fn new(template: &Path, file: &Path, command: Option<&str>, on_disk: bool) -> Result<Self, Report> {
        check_kind(file)?;
        // With the two paths swapped, --on-disk would be the wrong advice.
        check_place(file, on_disk).map_err(|report| {
            if template == Path::new("-") || template.exists() {
                return report;
            }
            Report::usage(format!("there is no template {}", template.display()))
                .hint("the template comes first: write TEMPLATE:FILE, e.g. app.conf.tmpl:/run/app/app.conf")
        })?;
        let is_stream = template == Path::new("-") || std::fs::metadata(template).is_ok_and(|found| !found.is_file());
        let copy = is_stream.then(|| copy_to_memory(template)).transpose()?;
        let template = match &copy {
            Some(copy) => format!("/proc/self/fd/{}", copy.as_raw_fd()).into(),
            None => template.to_owned(),
        };
        Ok(Self { template, file: file.to_owned(), command: command.map(str::to_owned), _copy: copy })
    }

    fn rendered_file(&self) -> RenderedFile {
        // One file has one name on record, however it was typed.
        let folder = std::fs::canonicalize(folder(&self.file)).unwrap_or_else(|_| folder(&self.file).to_owned());
        RenderedFile { template: self.template.clone(), file: folder.join(self.file.file_name().unwrap_or_default()) }
    }

    /// The paths in `dir` of the secrets that the template names.
    fn secrets(&self, dir: &Path) -> Vec<PathBuf> {
        let names = text(&self.template).map(|text| names(&text)).unwrap_or_default();
        names.iter().map(|name| dir.join(name)).collect()
    }

    fn argument(&self) -> String {
        let command = self.command.as_ref().map(|command| format!(":{command}")).unwrap_or_default();
        format!("{}:{}{command}", self.template.display(), self.file.display())
    }
}

/// Copies a template from a pipe into a file in memory, which child processes inherit.
fn copy_to_memory(template: &Path) -> Result<File, Report> {
    let text = text(template)?;
    let copy = || {
        let mut file = File::from(memfd_create("template", MemfdFlags::empty())?);
        file.write_all(text.as_bytes()).map(|()| file)
    };
    copy().map_err(|error| Report::failure(format!("cannot keep the template {}: {error}", template.display())))
}

fn jobs(render: &Render) -> Result<Vec<Job>, Report> {
    let job = |text: &String| {
        let mut parts = text.splitn(3, ':');
        match (parts.next(), parts.next()) {
            (Some(template), Some(file)) if !template.is_empty() && !file.is_empty() => {
                Job::new(template.as_ref(), file.as_ref(), parts.next(), render.on_disk)
            }
            _ => Err(Report::usage(format!("'{}' has no output file", sanitize(text)))
                .hint("write TEMPLATE:FILE, e.g. app.conf.tmpl:/run/app/app.conf")),
        }
    };
    render.files.iter().map(job).collect()
}

struct Access {
    owner: Option<User>,
    mode: u32,
}

fn access(render: &Render) -> Result<Access, Report> {
    let mode = u32::from_str_radix(&render.mode, 8).ok().filter(|mode| *mode <= 0o777);
    let mode = mode.ok_or_else(|| {
        Report::usage(format!("'{}' is not a valid mode", sanitize(&render.mode)))
            .hint("write an octal mode, such as 0400")
    })?;
    Ok(Access { owner: render.owner.as_deref().map(|owner| user::find(Some(owner))).transpose()?, mode })
}

/// Runs this command again below `wardroom run`, with the secrets that the templates name.
pub async fn lent(render: &Render, provider: SecretProvider<'_>) -> Result<u8, Report> {
    let mut secrets = render.secrets.clone();
    let is_given =
        |name: &str| render.secrets.iter().any(|given| given == name || given.ends_with(&format!("target={name}")));
    let jobs = jobs(render)?;
    for job in &jobs {
        let text = text(&job.template)?;
        for name in names(&text).into_iter().filter(|name| !is_given(name)) {
            if name.contains('/') {
                return Err(Report::usage(format!("the template uses {name}, which is not a valid secret name"))
                    .hint(format!("choose the secret with --secret source=NAME,target={name}")));
            }
            secrets.push(name);
        }
    }
    secrets.sort_unstable();
    secrets.dedup();
    if secrets.is_empty() {
        return Err(Report::usage("the templates do not use any secret")
            .hint("write {{ secret \"NAME\" }}, with the name in double quotes"));
    }
    let own = std::env::current_exe()
        .map_err(|error| Report::failure(format!("cannot find the wardroom binary: {error}")))?;
    let mut command = vec![own.display().to_string(), "render".to_owned()];
    command.extend(["--mode".to_owned(), render.mode.clone()]);
    command.extend(render.owner.iter().flat_map(|owner| ["--owner".to_owned(), owner.clone()]));
    command.extend(render.watch.then(|| "--watch".to_owned()));
    command.extend(render.on_disk.then(|| "--on-disk".to_owned()));
    command.push("--".to_owned());
    command.extend(jobs.iter().map(Job::argument));
    let renders = jobs.iter().map(Job::rendered_file).collect();
    let run = Run { secrets, renders, command, ..Run::default() };
    let files_with_command = jobs.iter().filter(|job| job.command.is_some()).map(|job| job.rendered_file().file).collect();
    Box::pin(super::run_for(&run, &Rendering { watches: render.watch, files_with_command }, provider)).await
}

/// Renders the templates with the files in a directory, without a cluster.
pub async fn from_files(render: &Render, dir: &Path) -> Result<(), Report> {
    let jobs = jobs(render)?;
    let access = access(render)?;
    if !render.watch {
        let mut failures = write_all(&jobs, &access, dir);
        failures.extend(run_commands(&jobs, &Cell::new(false)).await);
        return batch::combine_errors(failures.into_iter().map(|failure| failure.report).collect());
    }
    // Signals are handled explicitly, because the first process of a container receives only those.
    let mut signals = Signals::catch()?;
    let changes = SecretWatcher::watch(dir)?;
    tokio::select! {
        () = watch::keep_up_to_date(&jobs, &access, dir, changes) => {}
        _ = signals.next_fatal() => {}
    }
    Ok(())
}

/// Writes the files that have changed. A failure does not stop the others.
fn write_all<'a>(jobs: &'a [Job], access: &Access, dir: &Path) -> Vec<Failure<'a>> {
    let failures = jobs.iter().filter_map(|job| {
        let report = write(job, access, dir).err()?.after(format!("{} was not changed", job.file.display()));
        Some(Failure { job, report })
    });
    failures.collect()
}

/// Expands the template with the secrets in the folder.
fn contents(template: &Path, dir: &Path) -> Result<Zeroizing<Vec<u8>>, Report> {
    expanded(&text(template)?, dir).map_err(|reason| {
        let report = Report::failure(format!("cannot expand {}: {reason}", template.display()));
        if reason.is_syntax() {
            report.hint("correct the template at that line and column; a value is written as {{ secret \"NAME\" }}")
        } else {
            report
        }
    })
}

/// Writes the file if its contents, owner or mode differ. Its modification time is 1970 until its command has
/// succeeded, so that the command is also run after a crash.
fn write(job: &Job, access: &Access, dir: &Path) -> Result<(), Report> {
    // Again, because the path can change during a watch.
    check_kind(&job.file)?;
    remove_leftovers(folder(&job.file));
    let file = job.file.display();
    let text = contents(&job.template, dir)?;
    let Access { owner, mode } = access;
    let is_right = |existing: &Metadata| {
        let is_theirs = owner.as_ref().is_none_or(|owner| (owner.uid, owner.gid) == (existing.uid(), existing.gid()));
        is_theirs && existing.mode() & 0o777 == *mode
    };
    let is_same = || std::fs::read(&job.file).map(Zeroizing::new).is_ok_and(|existing| existing == text);
    if std::fs::metadata(&job.file).is_ok_and(|existing| is_right(&existing) && existing.len() == text.len() as u64)
        && is_same()
    {
        return Ok(());
    }
    let replace = || {
        let mut new = tempfile::Builder::new().prefix(TEMPORARY_PREFIX).tempfile_in(folder(&job.file))?;
        new.as_file().lock()?;
        new.write_all(&text)?;
        if let Some(owner) = owner {
            std::os::unix::fs::chown(new.path(), Some(owner.uid), Some(owner.gid))?;
        }
        new.as_file().set_permissions(Permissions::from_mode(*mode))?;
        if job.command.is_some() {
            new.as_file().set_modified(SystemTime::UNIX_EPOCH)?;
        }
        new.persist(&job.file).map(drop).map_err(|error| error.error)
    };
    replace().map_err(|error: std::io::Error| {
        let report = Report::failure(format!("cannot write {file}: {error}"));
        match error.kind() {
            std::io::ErrorKind::ResourceBusy => {
                report.hint("the file itself is a mount point; mount its directory instead")
            }
            _ => report.hint("check that the directory exists and belongs to this user"),
        }
    })
}

/// Removes temporary files of processes that were killed, and so no longer hold the lock of their file.
fn remove_leftovers(folder: &Path) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let is_unfinished = entry.file_name().as_encoded_bytes().starts_with(TEMPORARY_PREFIX.as_bytes());
        let is_file = || entry.file_type().is_ok_and(|kind| kind.is_file());
        if is_unfinished && is_file() && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok()) {
            // Ignore errors: another process may have removed the file.
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

/// Runs the commands of the files that have changed. Returns the failures. Once `has_newer_files` is set, the files
/// have changed again, and the command that runs has not seen that.
async fn run_commands<'a>(jobs: &'a [Job], has_newer_files: &Cell<bool>) -> Vec<Failure<'a>> {
    let mut failed = Vec::new();
    for job in jobs {
        let Some(command) = &job.command else { continue };
        if !is_pending(&job.file) {
            continue;
        }
        let ended = run_command(command).await;
        if has_newer_files.get() {
            break;
        }
        let reason = match ended {
            Ok(status) if status.success() => match touch(&job.file) {
                Ok(()) => continue,
                Err(error) => format!("was written, but its modification time cannot be set: {error}"),
            },
            Ok(status) => format!("was written, but `{}` failed with {status}", sanitize(command)),
            Err(error) => format!("was written, but its command cannot be run: {error}"),
        };
        failed.push(Failure { job, report: Report::failure(format!("{} {reason}", job.file.display())) });
    }
    failed
}

async fn run_command(command: &str) -> std::io::Result<ExitStatus> {
    let shell = tokio::process::Command::new("sh").args(["-c", command]).env_remove(outcome_pipe::PIPE_VARIABLE).spawn()?;
    RunningCommand(shell).0.wait().await
}

/// Whether the command of the file has not succeeded since the file was written.
fn is_pending(file: &Path) -> bool {
    std::fs::metadata(file).and_then(|file| file.modified()).is_ok_and(|at| at == SystemTime::UNIX_EPOCH)
}

fn touch(file: &Path) -> rustix::io::Result<()> {
    let now = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
    let times = Timestamps { last_access: now, last_modification: now };
    utimensat(CWD, file, &times, AtFlags::empty())
}

fn folder(file: &Path) -> &Path {
    match file.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        _ => Path::new("."),
    }
}

/// Refuses a path at which there is something else than a file, because the new file would replace it. A link is not
/// followed, because another user can put one into a folder such as `/dev/shm`.
fn check_kind(file: &Path) -> Result<(), Report> {
    let kind = match std::fs::symlink_metadata(file).map(|found| found.file_type()) {
        Ok(kind) if kind.is_symlink() => "a link",
        Ok(kind) if kind.is_dir() => "a directory",
        Ok(kind) if kind.is_fifo() => "a pipe",
        Ok(kind) if kind.is_socket() => "a socket",
        Ok(kind) if !kind.is_file() => "a device",
        _ => return Ok(()),
    };
    let report = Report::usage(format!("{} is {kind}, and render writes only regular files", file.display()));
    match std::fs::canonicalize(file) {
        Ok(target) if target.is_file() && !file.starts_with("/dev/stdout") => {
            Err(report.hint(format!("specify the file that it points to: {}", target.display())))
        }
        _ => Err(report.hint("specify a file in memory, e.g. /dev/shm/app.conf")),
    }
}

/// Refuses files on a disk unless `--on-disk` is set, because deleted values can remain on a disk.
fn check_place(file: &Path, on_disk: bool) -> Result<(), Report> {
    let found = rustix::fs::statfs(folder(file));
    let found = found.map_err(|error| {
        Report::failure(format!("cannot write {}: {error}", file.display())).hint("create its directory first")
    })?;
    if on_disk || u64::try_from(found.f_type).is_ok_and(|kind| IN_MEMORY.contains(&kind)) {
        return Ok(());
    }
    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Err(Report::usage(format!("{} is on a disk, where deleted values can remain", file.display()))
        .hint(format!("write to memory, e.g. /dev/shm/{name}, or add --on-disk")))
}

fn text(path: &Path) -> Result<String, Report> {
    let failed =
        |reason: &dyn Display| Report::failure(format!("cannot read the template {}: {reason}", path.display()));
    let bytes = limited_read::read(path, SOURCE_BYTES_MAX).map_err(|error| failed(&error))?;
    if bytes.len() > SOURCE_BYTES_MAX {
        return Err(failed(&"it is larger than 1 MiB").hint("check that it is the right file"));
    }
    let text = saved_text(&bytes).and_then(|text| String::from_utf8(text.expose().to_vec()).ok());
    let text = text.ok_or_else(|| failed(&"it is not UTF-8 text").hint("save the file as UTF-8"))?;
    match super::template::mistyped_call(&text) {
        Some(found) => {
            Err(Report::usage(format!("in the template {}, `secret` is followed by {found}", path.display())))
        }
        None => Ok(text),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn render(files: Vec<String>, mode: &str) -> Render {
        Render { files, mode: mode.to_owned(), on_disk: true, ..Render::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_template_that_fails_stops_no_other_and_is_retried() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        std::fs::write(at("db"), "s3cret").unwrap();
        for name in ["a", "c"] {
            std::fs::write(at(&format!("{name}.tmpl")), "pw={{ secret \"db\" }}").unwrap();
        }
        std::fs::write(at("b.tmpl"), "{{ secret \"gone\" }}").unwrap();
        let files = ["a", "b", "c"].map(|name| format!("{0}.tmpl:{0}", at(name).display()));
        let once = render(files.to_vec(), "0400");
        let report = from_files(&once, dir.path()).await.unwrap_err();
        assert!(report.message.contains("/b was not changed") && at("a").exists() && at("c").exists(), "{report:?}");

        std::fs::remove_file(at("c")).unwrap();
        let watching = Render { watch: true, ..once };
        let written = async |name: &str| {
            while !at(name).exists() {
                tokio::time::sleep(watch::BACKOFF.pause()).await;
            }
        };
        let corrected = async {
            written("c").await;
            std::fs::write(at("b.tmpl"), "{{ secret \"db\" }}").unwrap();
            written("b").await;
        };
        tokio::select! {
            ended = from_files(&watching, dir.path()) => panic!("the watch ended: {ended:?}"),
            () = corrected => {}
        }
    }

    #[tokio::test]
    async fn only_a_regular_file_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        std::fs::write(at("db"), "s3cret").unwrap();
        std::fs::write(at("app.tmpl"), "{{ secret \"db\" }}").unwrap();
        std::os::unix::fs::symlink("db", at("link")).unwrap();
        std::os::unix::fs::symlink("gone", at("dangling link")).unwrap();
        std::fs::create_dir(at("directory")).unwrap();
        rustix::fs::mkfifoat(CWD, at("pipe"), rustix::fs::Mode::RWXU).unwrap();
        let _listener = std::os::unix::net::UnixListener::bind(at("socket")).unwrap();
        for name in ["link", "dangling link", "directory", "pipe", "socket"] {
            let files = ["first", name].map(|name| format!("{}:{}", at("app.tmpl").display(), at(name).display()));
            let report = from_files(&render(files.to_vec(), "0400"), dir.path()).await.unwrap_err();
            assert!(report.message.contains(&format!("is a {}", name.replace("dangling ", ""))), "{report:?}");
            assert!(!at(name).symlink_metadata().unwrap().is_file() && !at("first").exists(), "{name}");
        }
        assert!(check_kind(Path::new("/dev/null")).unwrap_err().message.contains("is a device"));
    }

    #[test]
    fn an_endless_template_is_refused() {
        assert!(text(Path::new("/dev/zero")).unwrap_err().message.ends_with("it is larger than 1 MiB"));
    }

    #[test]
    fn the_byte_order_mark_of_a_template_is_left_out() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "\u{feff}[client]\r\n").unwrap();
        assert_eq!(text(file.path()).unwrap(), "[client]\r\n");
        std::fs::write(file.path(), b"\xff\xfea\0b\0").unwrap();
        assert_eq!(text(file.path()).unwrap(), "ab");
        std::fs::write(file.path(), b"a\xe4").unwrap();
        assert!(text(file.path()).unwrap_err().message.ends_with("it is not UTF-8 text"));
    }

    #[tokio::test]
    async fn a_command_is_retried_until_it_succeeds() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        std::fs::write(at("db"), "s3cret").unwrap();
        std::fs::write(at("app.tmpl"), "pw={{ secret \"db\" }}").unwrap();
        let unfinished = at(&format!("{TEMPORARY_PREFIX}of-a-killed-run"));
        std::fs::write(&unfinished, "pw=s3").unwrap();
        let template = at("app.tmpl");
        let out = at("app.conf");
        let command_log = at("commands");
        let run = async |mode: &str, command: &str| {
            let files = vec![format!("{}:{}:{command}", template.display(), out.display())];
            from_files(&render(files, mode), dir.path()).await.is_ok()
        };
        let command = format!("echo >> {}", command_log.display());
        assert!(!run("0400", "false").await);
        assert!(out.exists() && !unfinished.exists());
        let command_count = || std::fs::read(&command_log).map_or(0, |lines| lines.len());
        for (mode, times) in [("0400", 1), ("0400", 1), ("0440", 2)] {
            assert!(run(mode, &command).await);
            assert_eq!(command_count(), times, "{mode}");
        }
        assert_eq!(std::fs::metadata(&out).unwrap().mode() & 0o777, 0o440);
    }
}
