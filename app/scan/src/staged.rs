//! Lists the files that are staged for the next commit.
//!
//! Git inherits our environment. In a pre-commit hook, it therefore uses the temporary index that `git commit --all`
//! names in `GIT_INDEX_FILE`.

use std::io;
use std::process::{Command, Stdio};

use crate::program::{spawn_piped, wait_for_success};

/// The file mode with which git marks a submodule. Such an entry refers to another repository and has no contents.
const SUBMODULE_MODE: &str = "160000";
/// The status letter with which git marks a file that has a merge conflict.
const UNMERGED_STATUS: &str = "U";

pub struct StagedFile {
    /// The path of the file, relative to the top of the work tree.
    pub(crate) name: String,
    /// The object id of the staged contents, or `None` if the file has a merge conflict.
    pub(crate) blob_id: Option<String>,
}

/// Returns the staged files of the repository that contains the current directory, except for deleted files and
/// submodules.
pub fn staged_files() -> io::Result<Vec<StagedFile>> {
    let mut base_tree = run_git(&["rev-parse", "--revs-only", "HEAD^{tree}"])?;
    if base_tree.is_empty() {
        // The repository has no commit yet, so the index is compared with the empty tree.
        base_tree = run_git(&["hash-object", "-t", "tree", "--stdin"])?;
    }
    // Unlike `git diff`, `diff-index` ignores the user's settings. It lists a renamed file as a new file.
    let changes = run_git(&["diff-index", "--cached", "--raw", "-z", "--diff-filter=d", base_tree.trim(), "--"])?;

    // The output alternates between the description of a change and the name of its file.
    let mut fields = changes.split_terminator('\0');
    let mut files = Vec::new();
    while let (Some(change), Some(name)) = (fields.next(), fields.next()) {
        // Git describes each change as `:OLD_MODE NEW_MODE OLD_ID NEW_ID STATUS`.
        let columns: Vec<&str> = change.split(' ').collect();
        let blob_id = match columns[..] {
            [_, SUBMODULE_MODE, ..] => continue,
            // A file with a merge conflict has no single staged version.
            [_, _, _, _, UNMERGED_STATUS] => None,
            [_, _, _, new_id, _] => Some(new_id.to_owned()),
            _ => return Err(io::Error::other("unexpected output from git")),
        };
        files.push(StagedFile { name: name.to_owned(), blob_id });
    }
    Ok(files)
}

/// Runs git and returns its standard output.
fn run_git(arguments: &[&str]) -> io::Result<String> {
    let git = spawn_piped(Command::new("git").args(arguments), Stdio::null())?;
    let output = wait_for_success(git, "git")?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}
