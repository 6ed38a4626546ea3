//! Loads compose files from disk or standard input, and merges them. Variables come from the environment of the caller.

use std::path::{Path, PathBuf};

use wardroom_api::v1;
use wardroom_report::Report;
use wardroom_spec::compose::{
    DeployContext, EnvFileError, Node, Origin, Problems, Stack, StackSecret, convert_to_stack, interpolate, merge,
    parse_file, read_compose,
};
use wardroom_spec::config_name::CONFIG_PREFIX;
use zeroize::Zeroizing;

use super::compare;
use crate::connection::endpoint::environment_text;
use crate::input::Input;
use crate::input::{config_data, secret_value};
use crate::limited_read;
use crate::output::Output;
use crate::secret_value::placeholder_note;

/// The size of the largest compose file or `env_file` that is accepted.
const FILE_BYTES_MAX: usize = 1024 * 1024;

pub struct LoadedFiles {
    /// The merged files. `None` if one of them could not be parsed.
    pub tree: Option<Node>,
    /// The absolute path of the first file's directory. Paths in all files are relative to it.
    pub directory: PathBuf,
}

impl LoadedFiles {
    /// Converts the merged files into a stack with this name.
    pub fn to_stack(&self, name: &str, problems: &mut Problems) -> Result<Stack, Report> {
        let Some(tree) = &self.tree else {
            // Either a file could not be parsed, in which case `problems` says why, or no file was given.
            problems.check()?;
            return Err(Report::usage("a compose file is required").hint("add -c FILE"));
        };
        let context = DeployContext {
            stack: name,
            directory: &self.directory.to_string_lossy(),
            lookup_variable: &environment_text,
            read_env_file: &|path| read_env_file(&self.directory, path),
        };
        Ok(convert_to_stack(&read_compose(tree, problems), &context, problems))
    }
}

/// What to do with references such as `${PORT}` in a stack file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Variables {
    Interpolate,
    Keep,
}

/// Reads and merges the compose files. A file that can't be read is an immediate error. Mistakes inside the files are
/// collected in the returned `Problems`, so that they can all be reported at once.
pub fn load(paths: &[PathBuf], variables: Variables, input: &Input) -> Result<(LoadedFiles, Problems), Report> {
    let mut problems = Problems::default();
    let mut trees = Vec::new();
    if paths.iter().filter(|path| is_stdin(path)).count() > 1 {
        return Err(Report::usage("standard input can be read only once")
            .hint("use -c - only once, and specify the other compose files by name"));
    }
    for path in paths {
        let (name, bytes) = read_compose_file(path, input)?;
        let Some(tree) = parse_file(&name, &bytes, &mut problems) else {
            continue;
        };
        trees.push(if variables == Variables::Keep {
            tree
        } else {
            interpolate(tree, &environment_text, &mut problems)
        });
    }

    let all_parsed = trees.len() == paths.len();
    // Even if one file couldn't be parsed, we merge the others in order to report their problems too.
    let merged = merge(trees, &mut problems);
    let tree = if all_parsed { merged } else { None };
    Ok((LoadedFiles { tree, directory: base_directory(paths.first())? }, problems))
}

fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns the file's name for error messages, and its contents.
fn read_compose_file(path: &Path, input: &Input) -> Result<(String, Zeroizing<Vec<u8>>), Report> {
    let name = if is_stdin(path) { "stdin".to_owned() } else { path.display().to_string() };
    let bytes = input.read(path, FILE_BYTES_MAX).map_err(|error| {
        Report::failure(format!("cannot read the compose file {name}: {error}"))
            .hint("check the path after -c, or pipe the file in with -c -")
    })?;
    Ok((name, bytes))
}

/// Returns the absolute path of the first file's directory, or the current directory for standard input and `<(...)`.
fn base_directory(first_file: Option<&PathBuf>) -> Result<PathBuf, Report> {
    let mut directory = Path::new(".");
    if let Some(path) = first_file
        && !is_file_descriptor(path)
        && let Some(parent) = path.parent()
        && !parent.as_os_str().is_empty()
    {
        directory = parent;
    }
    std::path::absolute(directory).map_err(|error| {
        Report::failure(format!("cannot determine the current directory: {error}"))
            .hint("change to an existing directory")
    })
}

fn is_file_descriptor(path: &Path) -> bool {
    ["-", "/dev/stdin", "/dev/fd", "/proc/self/fd"].iter().any(|prefix| path.starts_with(prefix))
}

/// Resolves a path from a compose file. As in Compose, `~/` is the home directory, and other relative paths start at
/// `directory`.
fn resolve_path(directory: &Path, path: &str) -> PathBuf {
    if let Some(path_in_home) = path.strip_prefix("~/")
        && let Some(home) = environment_text("HOME")
    {
        return Path::new(&home).join(path_in_home);
    }
    directory.join(path)
}

fn read_env_file(directory: &Path, path: &str) -> Result<Vec<u8>, EnvFileError> {
    let read = limited_read::read(&resolve_path(directory, path), FILE_BYTES_MAX);
    let mut bytes = read.map_err(|source| EnvFileError::Read { path: path.to_owned(), source })?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(EnvFileError::TooLarge { path: path.to_owned() });
    }
    // Move the content out of the buffer, which is wiped when it is dropped.
    Ok(std::mem::take(&mut *bytes))
}

pub fn note_warnings(problems: &Problems, output: &Output) {
    for warning in problems.warnings() {
        output.note(&warning);
    }
}

/// Reads the value of each secret, and returns the values in the same order. The value is `None` for an external
/// secret. It is also `None` if it can't be read, in which case the error is added to `problems`.
pub fn read_values(
    secrets: &[StackSecret],
    directory: &Path,
    problems: &mut Problems,
    input: &Input,
    output: &Output,
) -> Vec<Option<v1::Value>> {
    secrets.iter().map(|secret| read_value(secret, directory, problems, input, output)).collect()
}

/// Reads the value of one secret or config from its file, variable or inline text. Returns `None` for an external
/// secret, or after adding a read error to `problems`.
fn read_value(
    secret: &StackSecret,
    directory: &Path,
    problems: &mut Problems,
    input: &Input,
    output: &Output,
) -> Option<v1::Value> {
    let is_config = secret.name.starts_with(CONFIG_PREFIX);
    let (location, result) = match &secret.origin {
        Origin::External => return None,
        Origin::Inline(text) => return Some(v1::Value::from_bytes(text.value.clone().into_bytes())),
        Origin::File(path) if is_config => {
            let data = config_data::read(&resolve_path(directory, &path.value), input, output);
            (&path.location, data.map(|value| (value, Vec::new())))
        }
        Origin::File(path) => (&path.location, secret_value::from_file(&resolve_path(directory, &path.value), input)),
        Origin::Environment(name) => (&name.location, secret_value::from_variable(&name.value)),
    };
    let (value, additions) = match result {
        Ok(value_and_additions) => value_and_additions,
        Err(report) => {
            problems.refuse(location, format!("secret {}: {}", secret.name, report.message));
            return None;
        }
    };

    // An addition is something that an editor may have added to the value, such as a final newline.
    for addition in additions {
        problems.warn(location, format!("secret {}: {addition}, which was kept", secret.name));
    }
    // For a config, `config_data::read` has already printed its own note.
    if !is_config
        && let Some(bytes) = compare::value_bytes(Some(&value))
        && let Some(note) = placeholder_note(bytes)
    {
        problems.warn(location, format!("secret {}: {note}", secret.name));
    }
    Some(value)
}

#[cfg(test)]
mod tests {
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
            let (loaded, mut problems) =
                load(std::slice::from_ref(&file), Variables::Interpolate, &Input::Standard).unwrap();
            let stack = loaded.to_stack("s", &mut problems).unwrap();
            read_values(
                &stack.secrets,
                &loaded.directory,
                &mut problems,
                &Input::Standard,
                &crate::fixture::output().0,
            );
            let printed: String = problems.warnings().chain(problems.all_error_lines()).collect();
            assert!(printed.contains(expected), "{printed}");
        }
    }

    #[test]
    fn paths_are_found_as_compose_finds_them() {
        let here = std::env::current_dir().unwrap();
        for (first, expected) in [("/dev/fd/63", &*here), ("-", &here), ("/dev/shm/c.yml", Path::new("/dev/shm"))] {
            assert_eq!(base_directory(Some(&first.into())).unwrap(), expected, "{first}");
        }
        assert_eq!(resolve_path(Path::new("/srv"), "~pw"), Path::new("/srv/~pw"));
        if let Some(home) = environment_text("HOME") {
            assert_eq!(resolve_path(Path::new("/srv"), "~/pw"), Path::new(&home).join("pw"));
        }
    }
}
