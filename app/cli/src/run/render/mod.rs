//! `wardroom render`: writes configuration files from templates and secrets, by default only to a tmpfs or ramfs. Each
//! file is replaced atomically. If a template fails, the previous file remains.

pub(super) mod copies;
mod destination;
pub(super) mod reload_pipe;
mod watch;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fs::{DirEntry, File, Permissions};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::SystemTime;

use rustix::fs::{AtFlags, CWD, MemfdFlags, Timespec, Timestamps, UTIME_NOW, memfd_create, utimensat};
use tokio::sync::Notify;
use wardroom_commands::arguments::{Render, RenderedFile, Run};
use wardroom_commands::{batch, limited_read};
use wardroom_keys::normalize_to_utf8;
use wardroom_report::{Report, sanitize};
use wardroom_spec::grant;
use wardroom_template::SOURCE_BYTES_MAX;
use zeroize::Zeroizing;

use self::destination::{check_file_system, check_file_type, parent_dir};
use super::descendants::RunningCommand;
use super::provider::SecretProvider;
use super::signals::Signals;
use super::template::expand;
use super::template_text::{printed_variables, secret_names};
use super::user::{self, User};
use super::watch_secrets::SecretWatcher;

/// The name prefix of the temporary file that is written first, and then renamed to the output file.
const TEMPORARY_PREFIX: &str = ".wardroom-render-";

/// What `wardroom run` needs to know if its program is `wardroom render`.
#[derive(Default)]
pub(super) struct Rendering {
    /// Whether `render` runs with `--watch`.
    pub(super) has_watch_option: bool,
    /// The output files that have a command to run after each change.
    pub(super) files_with_command: Vec<PathBuf>,
}

/// A file that could not be written, or whose command has failed.
struct Failure<'a> {
    job: &'a Job,
    report: Report,
}

/// One `TEMPLATE:FILE[:COMMAND]` argument: a template, its output file, and a command to run when that file changes.
struct Job {
    template: PathBuf,
    file: PathBuf,
    command: Option<String>,
    /// An in-memory copy of a template that can be read only once, such as a pipe. `template` is then the copy's path.
    _template_copy: Option<File>,
}

impl Job {
    /// Parses `TEMPLATE:FILE[:COMMAND]`. `on_disk` allows an output file that is not stored in memory.
    fn parse(argument: &str, on_disk: bool) -> Result<Self, Report> {
        let mut parts = argument.splitn(3, ':');
        let template = parts.next().unwrap_or_default();
        let file = parts.next().unwrap_or_default();
        let command = parts.next();
        if template.is_empty() || file.is_empty() {
            return Err(Report::usage(format!("'{}' has no output file", sanitize(argument)))
                .hint("write TEMPLATE:FILE, e.g. app.conf.tmpl:/run/app/app.conf"));
        }
        Self::new(Path::new(template), Path::new(file), command, on_disk)
    }

    /// Checks the location of the output file, and copies the template if it can be read only once.
    fn new(template: &Path, file: &Path, command: Option<&str>, on_disk: bool) -> Result<Self, Report> {
        let is_stdin = template == Path::new("-");
        check_file_type(file)?;
        if let Err(report) = check_file_system(file, on_disk) {
            if is_stdin || template.exists() {
                return Err(report);
            }
            // The first path does not exist, so the user has probably swapped the template and the output file. Say
            // that, because the original error would misleadingly suggest `--on-disk`.
            return Err(Report::usage(format!("there is no template {}", template.display()))
                .hint("the template comes first: write TEMPLATE:FILE, e.g. app.conf.tmpl:/run/app/app.conf"));
        }

        let is_stream = is_stdin || std::fs::metadata(template).is_ok_and(|metadata| !metadata.is_file());
        let template_copy = is_stream.then(|| copy_to_memory(template)).transpose()?;
        let template = match &template_copy {
            Some(copy) => format!("/proc/self/fd/{}", copy.as_raw_fd()).into(),
            None => template.to_owned(),
        };
        Ok(Self { template, file: file.to_owned(), command: command.map(str::to_owned), _template_copy: template_copy })
    }

    /// Returns the paths of the template and the output file. The output's directory is made canonical, so that the
    /// managers record the same path no matter how the user has typed it.
    fn rendered_file(&self) -> RenderedFile {
        let dir = parent_dir(&self.file);
        let canonical_dir = std::fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
        let file = canonical_dir.join(self.file.file_name().unwrap_or_default());
        RenderedFile { template: self.template.clone(), file }
    }

    /// Returns the paths of the secret files that the template uses, or nothing if the template cannot be read.
    fn secret_paths(&self, secrets_dir: &Path) -> Vec<PathBuf> {
        let Ok(source) = read_template(&self.template) else { return Vec::new() };
        secret_names(&source).iter().map(|name| secrets_dir.join(name)).collect()
    }

    /// Formats the job as `TEMPLATE:FILE[:COMMAND]`.
    fn to_argument(&self) -> String {
        let paths = format!("{}:{}", self.template.display(), self.file.display());
        match &self.command {
            Some(command) => format!("{paths}:{command}"),
            None => paths,
        }
    }
}

/// Copies a template that can be read only once, such as a pipe, into a memfd. Child processes inherit the memfd, and
/// can read it any number of times.
fn copy_to_memory(template: &Path) -> Result<File, Report> {
    let source = read_template(template)?;
    create_memory_file(&source)
        .map_err(|error| Report::failure(format!("cannot keep the template {}: {error}", template.display())))
}

fn create_memory_file(contents: &str) -> std::io::Result<File> {
    let mut file = File::from(memfd_create("template", MemfdFlags::empty())?);
    file.write_all(contents.as_bytes())?;
    Ok(file)
}

fn parse_jobs(render: &Render) -> Result<Vec<Job>, Report> {
    let jobs = render.files.iter().map(|argument| Job::parse(argument, render.on_disk));
    let jobs: Vec<Job> = jobs.collect::<Result<_, _>>()?;
    let mut files: BTreeSet<PathBuf> = jobs.iter().flat_map(|job| job.template.canonicalize()).collect();
    if let Some(job) = jobs.iter().find(|job| !files.insert(job.rendered_file().file)) {
        return Err(Report::usage(format!("{} is a template, or another template's output", job.file.display()))
            .hint("give each template an output file of its own"));
    }
    Ok(jobs)
}

/// The owner and the permissions of the output files.
struct Access {
    /// `None` unless `--owner` was specified.
    owner: Option<User>,
    mode: u32,
}

/// Parses `--mode` and `--owner`.
fn parse_access(render: &Render) -> Result<Access, Report> {
    let Ok(mode @ 0..=0o777) = u32::from_str_radix(&render.mode, 8) else {
        return Err(Report::usage(format!("'{}' is not a valid mode", sanitize(&render.mode)))
            .hint("write an octal mode, such as 0400"));
    };
    let owner = render.owner.as_ref().map(|owner| user::resolve(Some(owner))).transpose()?;
    Ok(Access { owner, mode })
}

/// Renders the templates with secrets from the cluster. To get them, this process acts as `wardroom run`, and starts a
/// second `wardroom render` as its program. That process reads the secret files with [`render_from_dir`].
pub async fn render_from_cluster(render: &Render, provider: SecretProvider<'_>) -> Result<u8, Report> {
    let jobs = parse_jobs(render)?;
    let secrets = collect_secrets(render, &jobs)?;
    let command = child_command(render, &jobs)?;
    let renders = jobs.iter().map(Job::rendered_file).collect();
    let run = Run { secrets, renders, command, ..Run::default() };

    let jobs_with_command = jobs.iter().filter(|job| job.command.is_some());
    let files_with_command = jobs_with_command.map(|job| job.rendered_file().file).collect();
    let rendering = Rendering { has_watch_option: render.watch, files_with_command };
    Box::pin(super::run_with_rendering(&run, &rendering, provider)).await
}

/// Returns the grants to request: those from `--secret`, and one for each other secret that a template uses.
fn collect_secrets(render: &Render, jobs: &[Job]) -> Result<Vec<String>, Report> {
    let mut explicit_targets = Vec::new();
    for text in &render.secrets {
        explicit_targets.push(grant::normalize_target(&grant::parse(text)?.target));
    }

    let mut secrets = render.secrets.clone();
    for job in jobs {
        let source = read_template(&job.template)?;
        for name in printed_variables(&source).filter(|name| std::env::var_os(name).is_none()) {
            super::note(&format!("the variable {} is not set, so the template gets an empty text", sanitize(name)));
        }
        for name in secret_names(&source) {
            if explicit_targets.contains(&grant::normalize_target(&name)) {
                continue;
            }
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
    Ok(secrets)
}

/// Returns the command line for a `wardroom render` child process, with the same templates and output options as ours.
fn child_command(render: &Render, jobs: &[Job]) -> Result<Vec<String>, Report> {
    let executable = std::env::current_exe()
        .map_err(|error| Report::failure(format!("cannot find the wardroom binary: {error}")))?;
    let mut command = vec![executable.display().to_string(), "render".to_owned()];
    command.extend(["--mode".to_owned(), render.mode.clone()]);
    if let Some(owner) = &render.owner {
        command.extend(["--owner".to_owned(), owner.clone()]);
    }
    if render.watch {
        command.push("--watch".to_owned());
    }
    if render.on_disk {
        command.push("--on-disk".to_owned());
    }
    command.push("--".to_owned());
    command.extend(jobs.iter().map(Job::to_argument));
    Ok(command)
}

/// Renders the templates with the secret files in `secrets_dir`, without a cluster.
pub async fn render_from_dir(render: &Render, secrets_dir: &Path) -> Result<(), Report> {
    let jobs = parse_jobs(render)?;
    let access = parse_access(render)?;
    if !render.watch {
        let mut failures = write_changed_files(&jobs, &access, secrets_dir);
        // Without `--watch`, nothing rewrites the files while the commands run.
        let has_newer_files = Cell::new(false);
        failures.extend(run_pending_commands(&jobs, &has_newer_files).await);
        return batch::combine_errors(failures.into_iter().map(|failure| failure.report).collect());
    }

    // Catch signals explicitly, because PID 1 of a container receives only the signals for which it has a handler.
    let mut signals = Signals::catch()?;
    let changes = SecretWatcher::watch(secrets_dir)?;
    let requests = Notify::new();
    tokio::select! {
        () = watch::keep_up_to_date(&jobs, &access, secrets_dir, changes, &requests) => {}
        () = signals.until_fatal(|| requests.notify_one()) => {}
    }
    Ok(())
}

/// Renders each template whose output file is out of date, and returns the failures. One failure does not stop the
/// rest.
fn write_changed_files<'a>(jobs: &'a [Job], access: &Access, secrets_dir: &Path) -> Vec<Failure<'a>> {
    let mut failures = Vec::new();
    for job in jobs {
        if let Err(report) = write_if_changed(job, access, secrets_dir) {
            let report = report.with_context(format!("{} was not changed", job.file.display()));
            failures.push(Failure { job, report });
        }
    }
    failures
}

/// Reads a template, and expands it with the secret files in `secrets_dir`.
fn expand_template_file(template: &Path, secrets_dir: &Path) -> Result<Zeroizing<Vec<u8>>, Report> {
    let source = read_template(template)?;
    if source.is_empty() {
        return Err(unreadable_template(template, "it is empty").hint("check that it was saved"));
    }
    expand(&source, secrets_dir).map_err(|error| {
        let report = Report::failure(format!("cannot expand {}: {error}", template.display()));
        if error.is_syntax() {
            report.hint("correct the template at that line and column; a value is written as {{ secret \"NAME\" }}")
        } else {
            report
        }
    })
}

/// Renders one template to its output file, unless that file already has the right contents, owner and mode.
fn write_if_changed(job: &Job, access: &Access, secrets_dir: &Path) -> Result<(), Report> {
    // `Job::new` has checked the type, too, but the file can be replaced while `--watch` is running.
    check_file_type(&job.file)?;
    remove_stale_temporary_files(parent_dir(&job.file));
    let contents = expand_template_file(&job.template, secrets_dir)?;
    if is_up_to_date(&job.file, &contents, access) {
        return Ok(());
    }

    warn_of_lost_access(&job.file, access);
    replace_file(job, &contents, access).map_err(|error| {
        let hint = match error.kind() {
            std::io::ErrorKind::ResourceBusy => "the file itself is a mount point; mount its directory instead",
            _ => "check that the directory exists and belongs to this user",
        };
        Report::failure(format!("cannot write {}: {error}", job.file.display())).hint(hint)
    })
}

/// Warns if a user or group can read the existing file, but not the one that replaces it. Their access is not kept,
/// because anybody could have created the file in a shared directory.
fn warn_of_lost_access(file: &Path, access: &Access) {
    let Ok(old) = std::fs::metadata(file) else { return };
    let new_uid = access.owner.as_ref().map_or(rustix::process::geteuid().as_raw(), |owner| owner.uid);
    let (uid, gid, mode) = (old.uid(), old.gid(), old.mode() & 0o777);
    if (uid != new_uid && uid != 0) || mode & !access.mode & 0o044 != 0 {
        let file = file.display();
        super::note(&format!(
            "{file} loses its owner {uid}:{gid} or mode {mode:04o}; to let a program read it, add --owner USER"
        ));
    }
}

/// Whether the file exists with these contents, and with the owner and mode of `access`.
fn is_up_to_date(file: &Path, contents: &[u8], access: &Access) -> bool {
    let Ok(metadata) = std::fs::metadata(file) else { return false };
    if let Some(owner) = &access.owner
        && (owner.uid, owner.gid) != (metadata.uid(), metadata.gid())
    {
        return false;
    }
    if metadata.mode() & 0o777 != access.mode || metadata.len() != contents.len() as u64 {
        return false;
    }
    let Ok(existing_contents) = std::fs::read(file).map(Zeroizing::new) else { return false };
    existing_contents.as_slice() == contents
}

/// Replaces the job's output file atomically, by writing a temporary file and renaming it.
fn replace_file(job: &Job, contents: &[u8], access: &Access) -> std::io::Result<()> {
    let mut temporary = tempfile::Builder::new().prefix(TEMPORARY_PREFIX).tempfile_in(parent_dir(&job.file))?;
    // The lock keeps other `render` processes from removing this file as stale.
    temporary.as_file().lock()?;
    temporary.write_all(contents)?;
    if let Some(owner) = &access.owner {
        std::os::unix::fs::chown(temporary.path(), Some(owner.uid), Some(owner.gid))?;
    }
    temporary.as_file().set_permissions(Permissions::from_mode(access.mode))?;
    if job.command.is_some() {
        // This modification time marks the command as pending: see `has_pending_command`.
        temporary.as_file().set_modified(SystemTime::UNIX_EPOCH)?;
    }
    temporary.persist(&job.file).map_err(|failure| failure.error)?;
    Ok(())
}

/// Removes the temporary files that killed `render` processes have left in `dir`.
fn remove_stale_temporary_files(dir: &Path) {
    let Ok(entries) = std::fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        // A running process holds the lock of its temporary file, so a file that can be locked is stale.
        if is_temporary_file(&entry) && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok()) {
            // Ignore errors: another process may have removed the file.
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

fn is_temporary_file(entry: &DirEntry) -> bool {
    let has_prefix = entry.file_name().as_encoded_bytes().starts_with(TEMPORARY_PREFIX.as_bytes());
    has_prefix && entry.file_type().is_ok_and(|file_type| file_type.is_file())
}

/// Runs the commands of the files that have changed, and returns the failures.
///
/// The caller sets `has_newer_files` if it rewrites the output files while a command is running. That command may have
/// read the older contents, so it is not marked as done. This function then returns early, and the next call runs that
/// command again, along with the remaining ones.
async fn run_pending_commands<'a>(jobs: &'a [Job], has_newer_files: &Cell<bool>) -> Vec<Failure<'a>> {
    let mut failures = Vec::new();
    for job in jobs {
        let Some(command) = &job.command else { continue };
        if !has_pending_command(&job.file) {
            continue;
        }
        let result = run_shell_command(command).await;
        if has_newer_files.get() {
            break;
        }

        let reason = match result {
            Ok(status) if status.success() => match clear_pending_command(&job.file) {
                Ok(()) => continue,
                Err(error) => format!("was written, but its modification time cannot be set: {error}"),
            },
            Ok(status) => format!("was written, but `{}` failed with {status}", sanitize(command)),
            Err(error) => format!("was written, but its command cannot be run: {error}"),
        };
        failures.push(Failure { job, report: Report::failure(format!("{} {reason}", job.file.display())) });
    }
    failures
}

/// Runs the command with `sh`. If the future is dropped, the command is terminated.
async fn run_shell_command(command: &str) -> std::io::Result<ExitStatus> {
    let shell =
        tokio::process::Command::new("sh").args(["-c", command]).env_remove(reload_pipe::PIPE_VARIABLE).spawn()?;
    RunningCommand(shell).wait().await
}

/// Whether the file has been rewritten, and its command has not succeeded since.
///
/// We mark such a file by setting its modification time to the Unix epoch. The mark survives a crash, so the next
/// `render` still runs the command.
fn has_pending_command(file: &Path) -> bool {
    let Ok(metadata) = std::fs::metadata(file) else { return false };
    metadata.modified().is_ok_and(|time| time == SystemTime::UNIX_EPOCH)
}

/// Records that the file's command has succeeded. A pending command is marked by a modification time at the Unix epoch,
/// so this sets the file's timestamps to the current time.
fn clear_pending_command(file: &Path) -> rustix::io::Result<()> {
    let now = Timespec { tv_sec: 0, tv_nsec: UTIME_NOW };
    let times = Timestamps { last_access: now, last_modification: now };
    utimensat(CWD, file, &times, AtFlags::empty())
}

/// Reads the source of a template. Fails if it is too large, is not text, or has a mistyped call of `secret`.
fn read_template(path: &Path) -> Result<String, Report> {
    let bytes =
        limited_read::read(path, SOURCE_BYTES_MAX).map_err(|error| unreadable_template(path, &error.to_string()))?;
    if bytes.len() > SOURCE_BYTES_MAX {
        return Err(unreadable_template(path, "it is larger than 1 MiB").hint("check that it is the right file"));
    }
    let Some(source) = decode_text(&bytes) else {
        return Err(unreadable_template(path, "it is not UTF-8 text").hint("save the file as UTF-8"));
    };
    if let Some(character) = super::template_text::find_mistyped_call(&source) {
        return Err(Report::usage(format!("in the template {}, `secret` is followed by {character}", path.display())));
    }
    Ok(source)
}

/// Decodes the contents of a text file, which may start with a byte order mark.
fn decode_text(bytes: &[u8]) -> Option<String> {
    let text = normalize_to_utf8(bytes)?;
    String::from_utf8(text.expose().to_vec()).ok()
}

fn unreadable_template(path: &Path, reason: &str) -> Report {
    Report::failure(format!("cannot read the template {}: {reason}", path.display()))
}

#[cfg(test)]
mod tests {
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
        let report = render_from_dir(&once, dir.path()).await.unwrap_err();
        assert!(report.message.contains("/b was not changed") && at("a").exists() && at("c").exists(), "{report:?}");

        std::fs::remove_file(at("c")).unwrap();
        let watching = Render { watch: true, ..once };
        let written = async |name: &str| {
            while !at(name).exists() {
                tokio::time::sleep(watch::BACKOFF.next_pause()).await;
            }
        };
        let corrected = async {
            written("c").await;
            std::fs::write(at("b.tmpl"), "{{ secret \"db\" }}").unwrap();
            written("b").await;
        };
        tokio::select! {
            ended = render_from_dir(&watching, dir.path()) => panic!("the watch ended: {ended:?}"),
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
            let report = render_from_dir(&render(files.to_vec(), "0400"), dir.path()).await.unwrap_err();
            assert!(report.message.contains(&format!("is a {}", name.replace("dangling ", ""))), "{report:?}");
            assert!(!at(name).symlink_metadata().unwrap().is_file() && !at("first").exists(), "{name}");
        }
        assert!(check_file_type(Path::new("/dev/null")).unwrap_err().message.contains("is a device"));
    }

    #[test]
    fn a_name_that_an_option_provides_gets_no_second_grant() {
        let dir = tempfile::tempdir().unwrap();
        let template = dir.path().join("app.tmpl");
        std::fs::write(&template, "{{ secret \"db\" }}").unwrap();
        let files = vec![format!("{}:{}", template.display(), dir.path().join("app.conf").display())];
        for option in
            ["db", "source=pg,target=db", "target=db,source=pg", "source=db@2", "src=pg,target=/run/secrets/db"]
        {
            let arguments = Render { secrets: vec![option.to_owned()], ..render(files.clone(), "0400") };
            let jobs = parse_jobs(&arguments).unwrap();
            assert_eq!(collect_secrets(&arguments, &jobs).unwrap(), [option]);
        }
    }

    #[test]
    fn an_endless_template_is_refused() {
        assert!(read_template(Path::new("/dev/zero")).unwrap_err().message.ends_with("it is larger than 1 MiB"));
    }

    #[test]
    fn the_byte_order_mark_of_a_template_is_left_out() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "\u{feff}[client]\r\n").unwrap();
        assert_eq!(read_template(file.path()).unwrap(), "[client]\r\n");
        std::fs::write(file.path(), b"\xff\xfea\0b\0").unwrap();
        assert_eq!(read_template(file.path()).unwrap(), "ab");
        std::fs::write(file.path(), b"a\xe4").unwrap();
        assert!(read_template(file.path()).unwrap_err().message.ends_with("it is not UTF-8 text"));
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
            render_from_dir(&render(files, mode), dir.path()).await.is_ok()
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
