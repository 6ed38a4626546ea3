//! Stores contexts in `contexts.json`; refuses a file that other users can write.
//!
//! The file is in the configuration folder, with mode 0600 in a folder of mode 0700, and the bundles are next to it. It
//! determines which certificates are trusted, so other users must not be able to write it. Each change replaces the
//! whole file, and keeps fields that this version does not know.

use std::ffi::OsString;
use std::fs::{DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use wardroom_api::{Condition, Host, ObjectKind, Obstacle};
use wardroom_ca::{Bundle, durable_file};
use wardroom_report::private_file::{self, cannot_write};
use wardroom_report::{Exit, Report, sanitize};

use crate::obstacle::{Surroundings, next_step};

/// The name that stands for the cluster of this machine instead of a context.
pub const DEFAULT: &str = "default";
const FILE: &str = "contexts.json";
/// A file with a newer format is not changed.
const FORMAT: u64 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Context {
    pub name: String,
    pub host: Host,
    /// Absolute path of the bundle. Only set for managers on other machines.
    pub bundle: Option<PathBuf>,
}

/// The contents of the file, with fields that this version does not know.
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

#[derive(Debug)]
pub struct Contexts {
    folder: PathBuf,
    document: Document,
    /// Bundles of removed contexts. They are deleted after the file is written.
    orphans: Vec<PathBuf>,
}

/// `$XDG_CONFIG_HOME/wardroom`, or `~/.config/wardroom`; `None` if neither variable is set.
pub fn folder(variable: &dyn Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let absolute = |name: &str| variable(name).map(PathBuf::from).filter(|path| path.is_absolute());
    absolute("XDG_CONFIG_HOME")
        .or_else(|| absolute("HOME").map(|home| home.join(".config")))
        .map(|config| config.join("wardroom"))
}

/// Accepts letters, digits and `._+-`, beginning with a letter or digit, because the name is also used as a file name.
pub fn check_name(name: &str) -> Result<(), Report> {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || b"._+-".contains(&byte);
    let begins = name.bytes().next().is_some_and(|byte| byte.is_ascii_alphanumeric());
    if name == DEFAULT {
        return Err(Report::usage("\"default\" is reserved for this machine's cluster").hint("choose another name"));
    }
    if begins && name.len() <= 64 && name.bytes().all(inner) {
        return Ok(());
    }
    Err(Report::usage(format!("context name {:?} is invalid", sanitize(name)))
        .hint("use up to 64 letters, digits and . _ + -, and start with a letter or digit"))
}

impl Contexts {
    /// Reads the contexts. A missing file means that there are none.
    pub fn load(folder: &Path) -> Result<Self, Report> {
        let path = folder.join(FILE);
        let document = match private_file::read(&path)? {
            Some(bytes) => {
                private_file::check_folder(folder)?;
                parse(&path, &bytes)?
            }
            None => Document::default(),
        };
        Ok(Self { folder: folder.to_owned(), document, orphans: Vec::new() })
    }

    /// The current context, unless the cluster of this machine is selected.
    pub fn current(&self) -> Option<&str> {
        self.document.current.as_deref().filter(|name| *name != DEFAULT && !name.is_empty())
    }

    /// The names in the order in which the contexts were created.
    pub fn names(&self) -> Vec<&str> {
        self.document.contexts.keys().map(String::as_str).collect()
    }

    pub fn get(&self, name: &str) -> Result<Context, Report> {
        let entry = self.document.contexts.get(name).ok_or_else(|| self.missing(name))?;
        let damaged = |what: &str| {
            Report::failure(format!("context {}: {what} in {}", sanitize(name), self.folder.join(FILE).display())).hint(
                format!(
                    "create it again: `wardroom context rm --force {}`, then `wardroom context create`",
                    sanitize(name)
                ),
            )
        };
        let text = entry.get("host").and_then(Value::as_str).ok_or_else(|| damaged("no host"))?;
        let host = Host::parse(text).map_err(|error| damaged(&error.to_string()))?;
        let bundle = match entry.get("bundle").and_then(Value::as_str) {
            // Accepts only a file in the same folder, so that the entry cannot refer to any other file.
            Some(file) if file.contains('/') || file.starts_with('.') => {
                return Err(damaged("the bundle is in another directory"));
            }
            Some(file) => Some(self.folder.join(file)),
            None if matches!(host, Host::Managers(_)) => return Err(damaged("no bundle")),
            None => None,
        };
        Ok(Context { name: name.to_owned(), host, bundle })
    }

    fn missing(&self, name: &str) -> Report {
        let report = Report::new(Exit::NotFound, format!("context \"{}\" does not exist", sanitize(name)));
        report.hint(self.next_step(name, Condition::Missing))
    }

    fn next_step(&self, name: &str, condition: Condition) -> String {
        let names = self.names().into_iter().map(str::to_owned).collect();
        let obstacle = Obstacle { kind: ObjectKind::Context, name: sanitize(name).into_owned(), condition };
        next_step(&obstacle, &Surroundings { names, ..Surroundings::default() })
    }

    /// Adds a context. The bundle is copied to a file that only its owner can read.
    pub fn add(&mut self, name: &str, host: &Host, bundle: Option<&Bundle>) -> Result<(), Report> {
        check_name(name)?;
        if self.names().contains(&name) {
            return Err(Report::new(Exit::Conflict, format!("context \"{name}\" already exists"))
                .hint(self.next_step(name, Condition::Exists)));
        }
        let mut entry = json!({ "host": host.to_string() });
        if let Some(bundle) = bundle {
            let file = bundle_name(name);
            let kept = bundle.write(&self.folder.join(&file), true);
            kept.map_err(|error| Report::failure(error.to_string()).hint("check the directory, then try again"))?;
            entry["bundle"] = file.into();
        }
        self.document.contexts.insert(name.to_owned(), entry);
        Ok(())
    }

    pub fn select(&mut self, name: &str) -> Result<(), Report> {
        if name != DEFAULT {
            self.get(name)?;
        }
        self.document.current = Some(name.to_owned()).filter(|name| name != DEFAULT);
        Ok(())
    }

    pub fn remove(&mut self, name: &str) -> Result<(), Report> {
        self.document.contexts.shift_remove(name).ok_or_else(|| self.missing(name))?;
        self.document.current.take_if(|current| current == name);
        self.orphans.push(self.folder.join(bundle_name(name)));
        Ok(())
    }
}

/// Reads, changes and writes the contexts, while other programs wait. Nothing is written if `change` fails.
pub fn change<T>(folder: &Path, change: impl FnOnce(&mut Contexts) -> Result<T, Report>) -> Result<T, Report> {
    let create = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    create.map_err(|error| cannot_write(folder, &error))?;
    private_file::close_if_empty(folder).map_err(|error| cannot_write(folder, &error))?;
    private_file::check_folder(folder)?;
    let lock = File::open(folder).map_err(|error| cannot_write(folder, &error))?;
    flock(&lock, FlockOperation::LockExclusive).map_err(|error| cannot_write(folder, &error.into()))?;
    let mut contexts = Contexts::load(folder)?;
    let result = change(&mut contexts)?;
    contexts.document.format = FORMAT;
    let mut text = serde_json::to_vec_pretty(&contexts.document)
        .map_err(|error| Report::failure(format!("cannot encode the contexts: {error}")))?;
    text.push(b'\n');
    let path = folder.join(FILE);
    durable_file::replace(&path, &text, 0o600).map_err(|error| cannot_write(&path, &error))?;
    for bundle in contexts.orphans {
        durable_file::remove(&bundle).map_err(|error| cannot_write(&bundle, &error))?;
    }
    Ok(result)
}

fn bundle_name(context: &str) -> String {
    format!("{context}.bundle")
}

fn parse(path: &Path, bytes: &[u8]) -> Result<Document, Report> {
    let damaged = |what: String| {
        Report::failure(format!("{} cannot be used: {what}", path.display()))
            .hint("correct the file, or move it away and create the contexts again")
    };
    let document: Document = serde_json::from_slice(bytes)
        .map_err(|error| damaged(format!("it is not valid JSON for this version of wardroom: {error}")))?;
    match document.format {
        ..=FORMAT => Ok(document),
        newer => {
            Err(damaged(format!("it has format {newer}, but this version of wardroom supports only format {FORMAT}")))
        }
    }
}

#[cfg(test)]
#[path = "context_store_tests.rs"]
mod tests;
