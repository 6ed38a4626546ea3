//! Loads compose files from disk or standard input, and merges them. Variables come from the environment of the caller.

use std::path::{Path, PathBuf};

use wardroom_api::v1;
use wardroom_report::Report;
use wardroom_spec::compose::{
    DeployContext, EnvFileError, Node, Origin, Problems, Stack, StackSecret, convert, interpolate, merge, read, shape,
};
use wardroom_spec::config_name::CONFIG;
use zeroize::Zeroizing;

use super::compare;
use crate::input::Input;
use crate::input::{config_data, secret_value};
use crate::limited_read;
use crate::output::Output;
use crate::secret_value::placeholder_note;

/// The size of the largest compose file or `env_file` that is accepted.
const FILE_BYTES_MAX: usize = 1024 * 1024;

pub struct LoadedFiles {
    pub tree: Option<Node>,
    /// The absolute folder of the first file. Paths in all files are relative to it.
    pub folder: PathBuf,
}

impl LoadedFiles {
    /// What the files describe, as the stack with this name.
    pub fn stack(&self, name: &str, problems: &mut Problems) -> Result<Stack, Report> {
        let Some(tree) = &self.tree else {
            problems.check()?;
            return Err(Report::usage("a compose file is required").hint("add -c FILE"));
        };
        let context = DeployContext {
            stack: name,
            folder: &self.folder.to_string_lossy(),
            lookup: &variable,
            file: &|path| read_env_file(&self.folder, path),
        };
        Ok(convert(&shape(tree, problems), &context, problems))
    }
}

/// Reads and merges the files. A file that cannot be opened is an immediate error; errors in the files are collected.
pub fn load(paths: &[PathBuf], skip_interpolation: bool, input: &Input) -> Result<(LoadedFiles, Problems), Report> {
    let mut problems = Problems::default();
    let mut trees = Vec::new();
    if paths.iter().filter(|path| is_stdin(path)).count() > 1 {
        return Err(Report::usage("standard input can be read only once")
            .hint("use -c - only once, and specify the other compose files by name"));
    }
    for path in paths {
        let (name, bytes) = bytes(path, input)?;
        let Some(tree) = read(&name, &bytes, &mut problems) else {
            continue;
        };
        trees.push(if skip_interpolation { tree } else { interpolate(tree, &variable, &mut problems) });
    }
    let is_whole = trees.len() == paths.len();
    let tree = merge(trees, &mut problems).filter(|_| is_whole);
    Ok((LoadedFiles { tree, folder: folder(paths.first())? }, problems))
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn bytes(path: &Path, input: &Input) -> Result<(String, Zeroizing<Vec<u8>>), Report> {
    let name = if is_stdin(path) { "stdin".to_owned() } else { path.display().to_string() };
    let bytes = input.read(path, FILE_BYTES_MAX).map_err(|error| {
        Report::failure(format!("cannot read the compose file {name}: {error}"))
            .hint("check the path after -c, or pipe the file in with -c -")
    })?;
    Ok((name, bytes))
}

/// The folder of the first file, or the current directory for standard input and for `<(...)`.
fn folder(first: Option<&PathBuf>) -> Result<PathBuf, Report> {
    let is_descriptor =
        |path: &Path| ["-", "/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|it| path.starts_with(it));
    let parent = first.filter(|path| !is_descriptor(path)).and_then(|path| path.parent());
    let folder = parent.filter(|folder| !folder.as_os_str().is_empty());
    std::path::absolute(folder.unwrap_or(Path::new("."))).map_err(|error| {
        Report::failure(format!("cannot determine the current directory: {error}"))
            .hint("change to an existing directory")
    })
}

/// The path of a file that a compose file names: relative to its folder, or below `~` as in Compose.
fn located(folder: &Path, path: &str) -> PathBuf {
    match path.strip_prefix("~/").zip(variable("HOME")) {
        Some((below, home)) => Path::new(&home).join(below),
        None => folder.join(path),
    }
}

/// Reads an `env_file`.
fn read_env_file(folder: &Path, path: &str) -> Result<Vec<u8>, EnvFileError> {
    let read = limited_read::read(&located(folder, path), FILE_BYTES_MAX);
    let mut bytes = read.map_err(|source| EnvFileError::Read { path: path.to_owned(), source })?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(EnvFileError::TooLarge { path: path.to_owned() });
    }
    Ok(std::mem::take(&mut *bytes))
}

/// An environment variable of the caller. One that is not valid text counts as not set.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

pub fn note_warnings(problems: &Problems, output: &Output) {
    for warning in problems.warnings() {
        output.note(&warning);
    }
}

/// Reads a value for each secret that the stack defines, in the order of `wanted`.
pub fn values(
    wanted: &[StackSecret],
    folder: &Path,
    problems: &mut Problems,
    input: &Input,
    output: &Output,
) -> Vec<Option<v1::Value>> {
    wanted.iter().map(|secret| value(secret, folder, problems, input, output)).collect()
}

fn value(
    wanted: &StackSecret,
    folder: &Path,
    problems: &mut Problems,
    input: &Input,
    output: &Output,
) -> Option<v1::Value> {
    let (place, read) = match &wanted.origin {
        Origin::External => return None,
        Origin::Written(text) => return Some(v1::Value::from_bytes(text.value.clone().into_bytes())),
        Origin::File(path) if wanted.name.starts_with(CONFIG) => (
            &path.place,
            config_data::read(&located(folder, &path.value), input, output).map(|value| (value, Vec::new())),
        ),
        Origin::File(path) => (&path.place, secret_value::of_file(&located(folder, &path.value), input)),
        Origin::Environment(name) => (&name.place, secret_value::of_variable(&name.value)),
    };
    match read {
        Ok((value, additions)) => {
            for addition in additions {
                problems.warn(place, format!("secret {}: {addition}, which was kept", wanted.name));
            }
            // A config has had its note.
            let bytes = compare::bytes(Some(&value)).filter(|_| !wanted.name.starts_with(CONFIG));
            if let Some(note) = bytes.and_then(placeholder_note) {
                problems.warn(place, format!("secret {}: {note}", wanted.name));
            }
            Some(value)
        }
        Err(report) => {
            problems.refuse(place, format!("secret {}: {}", wanted.name, report.message));
            None
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn the_file_of_a_secret_has_the_guards_of_secret_create() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("c.yml");
        std::fs::write(&file, "services: {a: {image: x}}\nsecrets: {p: {file: p.txt}}\n").unwrap();
        for (saved, expected) in [
            (&b"\xff\xfep\0w\0"[..], "secret s_p: the value is encoded as UTF-16"),
            (b"\xef\xbb\xbfpw", "secret s_p: the value starts with a byte order mark"),
            (b"pw\n", "secret s_p: the value ends with a newline"),
            (b"\n", "contains only whitespace"),
        ] {
            std::fs::write(dir.path().join("p.txt"), saved).unwrap();
            let (loaded, mut problems) = load(std::slice::from_ref(&file), false, &Input::Standard).unwrap();
            let stack = loaded.stack("s", &mut problems).unwrap();
            values(&stack.secrets, &loaded.folder, &mut problems, &Input::Standard, &crate::fixture::output().0);
            let printed: String = problems.warnings().chain(problems.lines()).collect();
            assert!(printed.contains(expected), "{printed}");
        }
    }

    #[test]
    fn paths_are_found_as_compose_finds_them() {
        let here = std::env::current_dir().unwrap();
        for (first, expected) in [("/dev/fd/63", &*here), ("-", &here), ("/dev/shm/c.yml", Path::new("/dev/shm"))] {
            assert_eq!(folder(Some(&first.into())).unwrap(), expected, "{first}");
        }
        assert_eq!(located(Path::new("/srv"), "~pw"), Path::new("/srv/~pw"));
        if let Some(home) = variable("HOME") {
            assert_eq!(located(Path::new("/srv"), "~/pw"), Path::new(&home).join("pw"));
        }
    }
}
