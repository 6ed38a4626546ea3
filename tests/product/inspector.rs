//! Reads the files of tasks for the checks.
//!
//! wardroom rightly counts every reader of a files service as a user of the value. If the test opened the files itself,
//! no credential would ever be withdrawn. So a shell in a cgroup of its own reads each file once, and then ends, like
//! the login session of an admin.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant, SystemTime};

/// For each path on its input, prints `+` and the file's text if it can be opened, and then a null byte.
const SCRIPT: &str = r#"while read -r path; do
  { printf +; while IFS= read -r line; do printf '%s\n' "$line"; done; printf %s "$line"; } <"$path"
  printf '\0'
done"#;
/// A worker can identify a reader only while it runs. The test goes on meanwhile.
const IDLE_TIMEOUT: Duration = Duration::from_millis(400);

#[derive(Default)]
pub(crate) struct Inspector {
    /// `None` if the lab has no cgroups. The test then reads the files itself.
    cgroup: Option<PathBuf>,
    shell: RefCell<Option<Shell>>,
    /// By inode, size and time of modification.
    texts: RefCell<BTreeMap<(u64, u64, SystemTime), String>>,
}

impl Inspector {
    pub(crate) fn new(cgroups: &str) -> Self {
        Self { cgroup: (!cgroups.is_empty()).then(|| Path::new(cgroups).join("inspector.scope")), ..Self::default() }
    }

    /// Whether wardroom can tell the lab's readers apart.
    pub(crate) fn has_cgroup(&self) -> bool {
        self.cgroup.is_some()
    }

    pub(crate) fn read(&self, path: &Path) -> Option<String> {
        let Some(cgroup) = &self.cgroup else { return fs::read_to_string(path).ok() };
        // A link may be switched to another version at any time.
        let path = path.canonicalize().ok()?;
        let metadata = path.metadata().ok()?;
        let key = (metadata.ino(), metadata.len(), metadata.modified().ok()?);
        if let Some(text) = self.texts.borrow().get(&key) {
            return Some(text.clone());
        }
        let text = self.shell.borrow_mut().get_or_insert_with(|| Shell::start(cgroup)).read(&path)?;
        self.texts.borrow_mut().insert(key, text.clone());
        Some(text)
    }

    pub(crate) fn log_out_if_idle(&self) {
        self.shell.borrow_mut().take_if(|shell| shell.last_read.elapsed() > IDLE_TIMEOUT);
    }

    pub(crate) fn log_out(&self) {
        self.shell.take();
    }
}

struct Shell {
    process: Child,
    cgroup: PathBuf,
    last_read: Instant,
}

impl Shell {
    fn start(cgroup: &Path) -> Self {
        let mut command = Command::new("sh");
        command.args(["-c", SCRIPT]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let shell = Self { process: command.spawn().unwrap(), cgroup: cgroup.to_owned(), last_read: Instant::now() };
        fs::create_dir(cgroup).unwrap();
        fs::write(cgroup.join("cgroup.procs"), shell.process.id().to_string()).unwrap();
        shell
    }

    fn read(&mut self, path: &Path) -> Option<String> {
        writeln!(self.process.stdin.as_ref().unwrap(), "{}", path.display()).unwrap();
        let mut answer = Vec::new();
        BufReader::new(self.process.stdout.as_mut().unwrap()).read_until(0, &mut answer).unwrap();
        self.last_read = Instant::now();
        Some(String::from_utf8(answer).ok()?.strip_prefix('+')?.trim_end_matches('\0').to_owned())
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        // This closes the shell's input, which ends it.
        let _ = self.process.wait();
        let _ = fs::remove_dir(&self.cgroup);
    }
}
