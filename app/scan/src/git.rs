//! Answers questions about git: where a repository is, whether its history is complete, which commit added an object,
//! and whether a file is tracked or ignored.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The most that is read from a `.git` or `commondir` file. Each holds one path, and no path is this long.
const PATH_FILE_BYTES_MAX: u64 = 8 * 1024;
/// The number of hex digits in a SHA-1 object id. SHA-256 ids are longer.
const OBJECT_ID_LENGTH_MIN: usize = 40;

/// Whether the path is a `.git` directory or a bare repository.
pub(crate) fn is_repository(path: &Path) -> bool {
    path.join("objects").is_dir() && path.join("HEAD").is_file()
}

/// In a submodule or worktree, `.git` is a file that points to the real repository. Returns that repository if `file`
/// is such a file, and `None` otherwise. Fails if the file points to something that is not a repository.
pub(crate) fn linked_repository(file: &Path) -> io::Result<Option<PathBuf>> {
    let Some(git_dir) = read_git_dir_link(file) else { return Ok(None) };
    // A worktree shares the objects of its main repository, whose path is in the file `commondir`. A submodule has no
    // such file, so the path is empty and `git_dir` is the repository.
    let path_to_main_repository = read_first_line(&git_dir.join("commondir")).unwrap_or_default();
    if let Ok(repository) = fs::canonicalize(git_dir.join(path_to_main_repository))
        && is_repository(&repository)
    {
        return Ok(Some(repository));
    }
    Err(io::Error::other(format!("its history should be in {}, which is not a repository", git_dir.display())))
}

/// If the file is named `.git` and starts with the line `gitdir: PATH`, returns that path.
fn read_git_dir_link(file: &Path) -> Option<PathBuf> {
    if file.file_name()? != ".git" {
        return None;
    }
    let work_tree = file.parent()?;
    let line = read_first_line(file)?;
    let git_dir = line.strip_prefix("gitdir: ")?;
    Some(work_tree.join(git_dir))
}

/// Returns the first line of a regular file, or `None` if it cannot be read.
fn read_first_line(path: &Path) -> Option<String> {
    if !path.is_file() {
        return None;
    }
    let file = File::open(path).ok()?;
    let text = io::read_to_string(file.take(PATH_FILE_BYTES_MAX)).ok()?;
    text.lines().next().map(str::to_owned)
}

/// If the repository is a shallow or partial clone, returns a note that says what is missing and how to fetch it.
pub(crate) fn incomplete_history_note(repository: &Path) -> Option<&'static str> {
    if repository.join("shallow").is_file() {
        Some("a shallow clone does not contain the older commits; `git fetch --unshallow` fetches them")
    } else if is_partial_clone(repository) {
        Some("a partial clone does not contain the files of other commits; clone it without --filter")
    } else {
        None
    }
}

/// Whether the repository was cloned with `--filter`. Git puts a `.promisor` file next to each pack of such a clone.
fn is_partial_clone(repository: &Path) -> bool {
    let Ok(pack_files) = fs::read_dir(repository.join("objects/pack")) else { return false };
    pack_files.flatten().any(|file| file.path().extension().is_some_and(|extension| extension == "promisor"))
}

/// Rewrites the location of a match in a git blob so that a person can find it: `REPOSITORY blob ID` becomes, for
/// example, `REPOSITORY commit 1a2b3c4, app.env`.
///
/// Returns `None` if `location` is not a git blob, or if git cannot be run.
pub fn describe_blob_location(location: &str) -> Option<String> {
    let (repository, after_type) = location.split_once(" blob ")?;
    // If the blob is an archive, its id is followed by the name of an entry in it.
    let id_length = after_type.find(|c: char| !c.is_ascii_hexdigit()).unwrap_or(after_type.len());
    let (id, archive_entry) = after_type.split_at(id_length);
    if id.len() < OBJECT_ID_LENGTH_MIN {
        return None;
    }

    let log = log_commits_of_object(repository, id)?;
    let mut lines = log.lines().filter(|line| !line.is_empty());
    match (lines.next(), lines.next()) {
        (Some(commit), Some(file)) => Some(format!("{repository} {commit}, {file}{archive_entry}")),
        _ => Some(format!(
            "{repository} blob {id}{archive_entry}, which is not in any commit; `git gc --prune=now` removes it unless \
             it is staged"
        )),
    }
}

/// Asks git for the commits that add or remove an object, oldest first. For each commit, the output has the line
/// `commit HASH`, followed by the names of the affected files.
fn log_commits_of_object(repository: &str, id: &str) -> Option<String> {
    // `-m` includes the changes of merge commits.
    let output = Command::new("git")
        .arg("--git-dir")
        .arg(repository)
        .args("log --all --reflog -m --no-show-signature --reverse --format=commit%x20%h --name-only".split(' '))
        .arg(format!("--find-object={id}"))
        .output()
        .ok()?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// How git treats a file in a work tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GitStatus {
    Tracked,
    Untracked,
    Ignored,
}

/// Returns the git status of a file, following symbolic links. Returns `None` if the file is not in a work tree, or if
/// git fails.
pub fn git_status(file: &Path) -> Option<GitStatus> {
    let file = fs::canonicalize(file).ok()?;
    // `ls-files --error-unmatch` exits with 0 for a tracked file. `check-ignore` exits with 0 for an ignored file, with
    // 1 for any other file, and with another code after an error.
    if git_exit_code(&["--literal-pathspecs", "ls-files", "--error-unmatch"], &file)? == 0 {
        return Some(GitStatus::Tracked);
    }
    match git_exit_code(&["check-ignore", "--no-index"], &file)? {
        0 => Some(GitStatus::Ignored),
        1 => Some(GitStatus::Untracked),
        _ => None,
    }
}

/// Runs git in the file's directory, with the file's name as the last argument, and returns git's exit code.
fn git_exit_code(arguments: &[&str], file: &Path) -> Option<i32> {
    // Without `./`, git would read a name that starts with a colon as a pattern.
    let file_name = Path::new(".").join(file.file_name()?);
    let mut git = Command::new("git");
    // Git should use the repository that contains the file. Remove the variables that would point it at another one,
    // which are set in a git hook, for example.
    git.current_dir(file.parent()?).env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    // Turn off `core.fsmonitor`. An untrusted repository could set it to make git run any program.
    git.args(["-c", "core.fsmonitor="]);
    let output = git.args(arguments).arg(&file_name).output().ok()?;
    output.status.code()
}
