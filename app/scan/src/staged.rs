//! Lists the files that the next commit adds or changes. Git inherits the environment, so it reads the temporary index
//! that `git commit --all` names in `GIT_INDEX_FILE`.

use std::io;
use std::process::{Command, Stdio};

use crate::program::{ended, started};

/// The mode of a submodule's entry, which is a commit of another repository.
const SUBMODULE: &str = "160000";

pub struct StagedFile {
    /// The path from the top of the work tree.
    pub(crate) name: String,
    /// The id of the staged contents. `None` while the file has a merge conflict.
    pub(crate) blob: Option<String>,
}

/// The staged files of the repository that contains the current directory.
pub fn staged_files() -> io::Result<Vec<StagedFile>> {
    let mut base = git(&["rev-parse", "--revs-only", "HEAD^{tree}"])?;
    if base.is_empty() {
        // Before the first commit, the index is compared with the empty tree.
        base = git(&["hash-object", "-t", "tree", "--stdin"])?;
    }
    // Unlike `git diff`, this ignores the user's settings. A rename is a deletion and a new file.
    let changes = git(&["diff-index", "--cached", "--raw", "-z", "--diff-filter=d", base.trim(), "--"])?;
    let mut fields = changes.split_terminator('\0');
    let mut files = Vec::new();
    while let (Some(change), Some(name)) = (fields.next(), fields.next()) {
        let blob = match change.split(' ').collect::<Vec<_>>()[..] {
            [_, SUBMODULE, ..] => continue,
            [_, _, _, _, "U"] => None,
            [_, _, _, blob, _] => Some(blob.to_owned()),
            _ => return Err(io::Error::other("unexpected output from git")),
        };
        files.push(StagedFile { name: name.to_owned(), blob });
    }
    Ok(files)
}

fn git(arguments: &[&str]) -> io::Result<String> {
    let output = ended(started(Command::new("git").args(arguments), Stdio::null())?, "git")?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}
