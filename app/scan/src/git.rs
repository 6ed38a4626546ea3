//! Finds git repositories, what they lack, the commit of an object, and whether a file can get into a commit.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::Command;

/// More than the longest path.
const POINTER_BYTES_MAX: u64 = 8 * 1024;

pub(crate) fn is_repository(path: &Path) -> bool {
    path.join("objects").is_dir() && path.join("HEAD").is_file()
}

/// The repository that the file `.git` of a submodule or worktree names. `None` for any other file.
pub(crate) fn named_repository(file: &Path) -> Option<io::Result<PathBuf>> {
    if file.file_name()? != ".git" {
        return None;
    }
    let own = file.parent()?.join(first_line(file)?.strip_prefix("gitdir: ")?);
    // The objects of a worktree are in the repository that it was made from.
    let common = own.join(first_line(&own.join("commondir")).unwrap_or_default());
    Some(match fs::canonicalize(&common) {
        Ok(repository) if is_repository(&repository) => Ok(repository),
        _ => Err(io::Error::other(format!("its history should be in {}, which is not a repository", own.display()))),
    })
}

fn first_line(path: &Path) -> Option<String> {
    let file = path.is_file().then(|| File::open(path))?.ok()?;
    let text = io::read_to_string(file.take(POINTER_BYTES_MAX)).ok()?;
    text.lines().next().map(str::to_owned)
}

/// Which part of its history a repository has not fetched.
pub(crate) fn not_fetched(repository: &Path) -> Option<&'static str> {
    if repository.join("shallow").is_file() {
        return Some("a shallow clone does not contain the older commits; `git fetch --unshallow` fetches them");
    }
    let mut packs = fs::read_dir(repository.join("objects/pack")).ok()?.flatten();
    let is_partial = packs.any(|pack| pack.path().extension().is_some_and(|ending| ending == "promisor"));
    is_partial.then_some("a partial clone does not contain the files of other commits; clone it without --filter")
}

/// Finds the commit and file of a git object: `commit 1a2b3c4, app.env`.
pub fn in_history(place: &str) -> Option<String> {
    let (path, rest) = place.split_once(" blob ")?;
    let end = rest.find(|letter: char| !letter.is_ascii_hexdigit());
    // The name of an entry follows, if the object is an archive.
    let (id, entry) = rest.split_at(end.unwrap_or(rest.len()));
    if id.len() < 40 {
        return None;
    }
    let object = format!("--find-object={id}");
    let search = "log --all --reflog -m --no-show-signature --reverse --format=commit%x20%h --name-only".split(' ');
    let output = Command::new("git").arg("--git-dir").arg(path).args(search).arg(object).output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let mut lines = text.lines().filter(|line| !line.is_empty());
    Some(match (lines.next(), lines.next()) {
        (Some(commit), Some(file)) => format!("{path} {commit}, {file}{entry}"),
        _ => format!(
            "{path} blob {id}{entry}, which is not in any commit; `git gc --prune=now` removes it unless it is staged"
        ),
    })
}

/// What git does with a file of a work tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GitStatus {
    Tracked,
    Untracked,
    Ignored,
}

/// `None` if the file is in no work tree, or if git cannot tell. For a link, this is the status of its target.
pub fn git_status(file: &Path) -> Option<GitStatus> {
    let file = fs::canonicalize(file).ok()?;
    // A name that begins with a colon would be a pattern.
    let name = Path::new(".").join(file.file_name()?);
    let exit_code = |arguments: &[&str]| {
        let mut git = Command::new("git");
        // The place of the file selects the repository, whose settings must not start a program.
        git.current_dir(file.parent()?).env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
        git.args(["-c", "core.fsmonitor="]).args(arguments).arg(&name).output().ok()?.status.code()
    };
    if exit_code(&["--literal-pathspecs", "ls-files", "--error-unmatch"])? == 0 {
        return Some(GitStatus::Tracked);
    }
    match exit_code(&["check-ignore", "--no-index"])? {
        0 => Some(GitStatus::Ignored),
        1 => Some(GitStatus::Untracked),
        _ => None,
    }
}
