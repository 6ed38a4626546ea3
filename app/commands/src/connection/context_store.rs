//! Stores contexts in `contexts.json`. As in Docker, a context is a named connection to a cluster.
//!
//! The file has mode 0600. It lives in the configuration directory (mode 0700), next to the bundles, which are the
//! files that hold the user's client certificates and keys. The file determines which certificates are trusted, so we
//! refuse it if other users can write to it. Each change replaces the whole file, and preserves fields that this
//! version of wardroom doesn't know.

use std::ffi::OsString;
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use wardroom_api::{Condition, Host, ObjectKind, Obstacle};
use wardroom_ca::ExistingFile;
use wardroom_ca::{Bundle, durable_file};
use wardroom_report::private_file::{self, cannot_write};
use wardroom_report::{Exit, Report, sanitize};

use crate::obstacle::{HintContext, next_step};

/// The reserved context name that selects the cluster of this machine.
pub const DEFAULT: &str = "default";
const FILE: &str = "contexts.json";
/// The format of the file that this version writes. A file with a newer format is refused.
const FORMAT: u64 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Context {
    pub name: String,
    pub host: Host,
    /// The absolute path of the bundle, the file with the user's client certificate and key. A bundle is only needed to
    /// reach managers on other machines.
    pub bundle: Option<PathBuf>,
}

/// The contents of `contexts.json`. Fields that this version does not know are preserved in `others`.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Document {
    format: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    current: Option<String>,
    contexts: Map<String, Value>,
    #[serde(flatten)]
    others: Map<String, Value>,
}

/// The saved contexts of this user.
#[derive(Debug)]
pub struct Contexts {
    dir: PathBuf,
    document: Document,
    /// The bundle files of contexts that have been removed. These files are deleted once `contexts.json` has been
    /// saved.
    bundles_to_delete: Vec<PathBuf>,
}

/// Returns the configuration directory, `$XDG_CONFIG_HOME/wardroom` or `~/.config/wardroom`, or `None` if neither
/// variable is set. `env` reads an environment variable.
pub fn config_dir(env: &dyn Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let config_home = match absolute_path(env("XDG_CONFIG_HOME")) {
        Some(config_home) => config_home,
        None => absolute_path(env("HOME"))?.join(".config"),
    };
    Some(config_home.join("wardroom"))
}

/// Converts the value of an environment variable to a path. Returns `None` for a relative path, which the XDG
/// specification says to ignore.
pub(super) fn absolute_path(value: Option<OsString>) -> Option<PathBuf> {
    let path = PathBuf::from(value?);
    path.is_absolute().then_some(path)
}

/// Checks the name of a new context. It is also used as a file name, so it may contain only letters, digits and `._+-`,
/// and must start with a letter or digit.
pub fn check_name(name: &str) -> Result<(), Report> {
    if name == DEFAULT {
        return Err(Report::usage("\"default\" is reserved for this machine's cluster").hint("choose another name"));
    }
    let has_valid_start = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    let has_valid_characters = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._+-".contains(&byte));
    if has_valid_start && has_valid_characters && name.len() <= 64 {
        return Ok(());
    }
    Err(Report::usage(format!("context name {:?} is invalid", sanitize(name)))
        .hint("use up to 64 letters, digits and . _ + -, and start with a letter or digit"))
}

impl Contexts {
    /// Reads the contexts. A missing file means that there are none.
    pub fn load(dir: &Path) -> Result<Self, Report> {
        let path = dir.join(FILE);
        let document = match private_file::read(&path)? {
            Some(bytes) => {
                private_file::check_directory(dir)?;
                parse(&path, &bytes)?
            }
            None => Document::default(),
        };
        Ok(Self { dir: dir.to_owned(), document, bundles_to_delete: Vec::new() })
    }

    /// Returns the name of the current context, or `None` if the cluster of this machine is selected.
    pub fn current(&self) -> Option<&str> {
        match self.document.current.as_deref()? {
            DEFAULT | "" => None,
            name => Some(name),
        }
    }

    /// The names in the order in which the contexts were created.
    pub fn names(&self) -> Vec<&str> {
        self.document.contexts.keys().map(String::as_str).collect()
    }

    /// Returns the context with this name. Fails if there is none, or if its entry in the file is invalid.
    pub fn get(&self, name: &str) -> Result<Context, Report> {
        let entry = self.document.contexts.get(name).ok_or_else(|| self.not_found_error(name))?;
        let Some(host) = entry.get("host").and_then(Value::as_str) else {
            return Err(self.invalid_entry_error(name, "no host"));
        };
        let host = Host::parse(host).map_err(|error| self.invalid_entry_error(name, &error.to_string()))?;
        let bundle = match entry.get("bundle").and_then(Value::as_str) {
            // The bundle must be in the configuration directory, so that an entry cannot refer to any other file.
            Some(file) if file.contains('/') || file.starts_with('.') => {
                return Err(self.invalid_entry_error(name, "the bundle is in another directory"));
            }
            Some(file) => Some(self.dir.join(file)),
            None if matches!(host, Host::Managers(_)) => return Err(self.invalid_entry_error(name, "no bundle")),
            None => None,
        };
        Ok(Context { name: name.to_owned(), host, bundle })
    }

    fn invalid_entry_error(&self, name: &str, problem: &str) -> Report {
        let name = sanitize(name);
        Report::failure(format!("context {name}: {problem} in {}", self.dir.join(FILE).display()))
            .hint(format!("create it again: `wardroom context rm --force {name}`, then `wardroom context create`"))
    }

    fn not_found_error(&self, name: &str) -> Report {
        let report = Report::new(Exit::NotFound, format!("context \"{}\" does not exist", sanitize(name)));
        report.hint(self.next_step(name, Condition::Missing))
    }

    /// Returns the hint for an error about a context that is missing or exists already.
    fn next_step(&self, name: &str, condition: Condition) -> String {
        let names = self.names().into_iter().map(str::to_owned).collect();
        let obstacle = Obstacle { kind: ObjectKind::Context, name: sanitize(name).into_owned(), condition };
        next_step(&obstacle, &HintContext { names, ..HintContext::default() })
    }

    /// Adds a context, which [`change`] saves later. The bundle is copied at once, to a file that only its owner can
    /// read.
    pub fn add(&mut self, name: &str, host: &Host, bundle: Option<&Bundle>) -> Result<(), Report> {
        check_name(name)?;
        if self.names().contains(&name) {
            let next_step = self.next_step(name, Condition::Exists);
            return Err(Report::new(Exit::Conflict, format!("context \"{name}\" already exists"))
                .hint(format!("{next_step}; to replace it, first run `wardroom context rm {name}`")));
        }
        let mut entry = json!({ "host": host.to_string() });
        if let Some(bundle) = bundle {
            let file = bundle_name(name);
            bundle
                .write(&self.dir.join(&file), ExistingFile::Replace)
                .map_err(|error| Report::failure(error.to_string()).hint("check the directory, then try again"))?;
            entry["bundle"] = file.into();
        }
        self.document.contexts.insert(name.to_owned(), entry);
        Ok(())
    }

    /// Makes a context the current one. The name [`DEFAULT`] selects the cluster of this machine.
    pub fn select(&mut self, name: &str) -> Result<(), Report> {
        if name == DEFAULT {
            self.document.current = None;
            return Ok(());
        }
        self.get(name)?; // fails if the context is missing or invalid
        self.document.current = Some(name.to_owned());
        Ok(())
    }

    /// Removes a context, and deselects it if it is the current one. Its bundle is deleted when the change is saved.
    pub fn remove(&mut self, name: &str) -> Result<(), Report> {
        self.document.contexts.shift_remove(name).ok_or_else(|| self.not_found_error(name))?;
        self.document.current.take_if(|current| current == name);
        self.bundles_to_delete.push(self.dir.join(bundle_name(name)));
        Ok(())
    }
}

/// Loads the contexts, applies `change`, saves the result and deletes the bundles of removed contexts, all under a lock
/// on the directory. The directory is created if it is missing. Nothing is saved if `change` fails.
pub fn change<T>(dir: &Path, change: impl FnOnce(&mut Contexts) -> Result<T, Report>) -> Result<T, Report> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|error| cannot_write(dir, &error))?;
    private_file::make_private_if_empty(dir).map_err(|error| cannot_write(dir, &error))?;
    private_file::check_directory(dir)?;

    let lock = File::open(dir).map_err(|error| cannot_write(dir, &error))?;
    flock(&lock, FlockOperation::LockExclusive).map_err(|error| cannot_write(dir, &error.into()))?;
    let mut contexts = Contexts::load(dir)?;
    let result = change(&mut contexts)?;

    contexts.document.format = FORMAT;
    let mut text = serde_json::to_vec_pretty(&contexts.document)
        .map_err(|error| Report::failure(format!("cannot encode the contexts: {error}")))?;
    text.push(b'\n');
    let path = dir.join(FILE);
    durable_file::replace(&path, &text, 0o600).map_err(|error| cannot_write(&path, &error))?;
    for bundle in contexts.bundles_to_delete {
        durable_file::remove(&bundle).map_err(|error| cannot_write(&bundle, &error))?;
    }
    Ok(result)
}

fn bundle_name(context: &str) -> String {
    format!("{context}.bundle")
}

fn parse(path: &Path, bytes: &[u8]) -> Result<Document, Report> {
    let document: Document = serde_json::from_slice(bytes).map_err(|error| {
        unusable_file_error(path, &format!("it is not valid JSON for this version of wardroom: {error}"))
    })?;
    if document.format > FORMAT {
        let format = document.format;
        let problem = format!("it has format {format}, but this version of wardroom supports only format {FORMAT}");
        return Err(unusable_file_error(path, &problem));
    }
    Ok(document)
}

fn unusable_file_error(path: &Path, problem: &str) -> Report {
    Report::failure(format!("{} cannot be used: {problem}", path.display()))
        .hint("correct the file, or move it away and create the contexts again")
}

#[cfg(test)]
#[path = "context_store_tests.rs"]
mod tests;
