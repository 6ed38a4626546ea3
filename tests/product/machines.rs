//! Reads what is really on the machines of a lab: faults, programs and files. Nothing here asks wardroom.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::inspector::Inspector;
use crate::lab::Lab;

pub(crate) const NODES: [&str; 4] = ["n1", "n2", "n3", "n4"];
/// The machine on which the jobs of runners run.
pub(crate) const CI: &str = "ci";
/// The subdirectory of a task's directory for files that its container sees at absolute paths, such as configs.
pub(crate) const ABSOLUTE: &str = "..absolute";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Stopped,
    Crashed,
    Cut,
    Locked,
}

/// The directory with the files of a task.
pub(crate) struct TaskDirectory {
    pub machine: &'static str,
    pub path: PathBuf,
}

/// A running `$PROGRAM` of `lab.sh`.
#[derive(Debug)]
pub(crate) struct Program {
    pub pid: u32,
    pub task: String,
    pub machine: &'static str,
    /// The contents of its files when it last read them, by target.
    pub contents: BTreeMap<String, String>,
}

pub(crate) struct File {
    pub machine: &'static str,
    pub path: PathBuf,
    pub text: String,
}

pub(crate) struct Machines {
    pub faults: BTreeMap<&'static str, Fault>,
    /// The machine that was removed from the cluster by force. It still has all its files.
    pub removed: Option<&'static str>,
    /// The directory of each task, by the task's id.
    pub tasks: BTreeMap<String, TaskDirectory>,
    disks: PathBuf,
    memory: PathBuf,
    inspector: Rc<Inspector>,
    programs: OnceCell<Vec<Program>>,
    files: OnceCell<Vec<File>>,
}

impl Machines {
    pub(crate) fn read(lab: &Lab) -> Self {
        let mut tasks = BTreeMap::new();
        for machine in NODES.into_iter().chain([CI]) {
            for task in entries(&lab.memory.join(machine).join("wardroom")).flat_map(|root| entries(&root)) {
                let path = task.join("secrets");
                if path.is_dir() {
                    tasks.insert(file_name(&task), TaskDirectory { machine, path });
                }
            }
        }
        Self {
            faults: faults(lab),
            removed: NODES.into_iter().find(|node| lab.disks.join(node).join("removed").exists()),
            tasks,
            disks: lab.disks.clone(),
            memory: lab.memory.clone(),
            inspector: Rc::clone(&lab.inspector),
            programs: OnceCell::new(),
            files: OnceCell::new(),
        }
    }

    /// Whether a machine has no fault. The machine of the jobs depends on `n1`, the manager that they connect to.
    pub(crate) fn works(&self, machine: &str) -> bool {
        !self.faults.contains_key(if machine == CI { "n1" } else { machine })
    }

    pub(crate) fn programs(&self) -> &[Program] {
        self.programs
            .get_or_init(|| entries(Path::new("/proc")).filter_map(|process| read_program(&process, self)).collect())
    }

    /// Every file in the memory of a machine. They are read only when a check asks for them: a worker without root
    /// mistakes every reader for the program, and would then not restart a program that still has the old value.
    pub(crate) fn files(&self) -> &[File] {
        self.files.get_or_init(|| {
            let mut files = Vec::new();
            for machine in NODES.into_iter().chain([CI]) {
                for path in files_below(&self.memory.join(machine)) {
                    if let Some(text) = self.read_file(&path) {
                        files.push(File { machine, path, text });
                    }
                }
            }
            files
        })
    }

    pub(crate) fn read_file(&self, path: &Path) -> Option<String> {
        // Workers watch only the files that they deliver.
        let is_watched = path.iter().any(|component| component == "secrets");
        if is_watched { self.inspector.read(path) } else { fs::read_to_string(path).ok() }
    }

    pub(crate) fn files_with<'a>(&'a self, marker: &'a str) -> impl Iterator<Item = &'a File> {
        self.files().iter().filter(move |file| file.text.contains(marker))
    }
}

impl TaskDirectory {
    pub(crate) fn targets(&self) -> Vec<String> {
        let files = entries(&self.path).filter(|path| path.is_file()).map(|path| file_name(&path));
        let absolute = entries(&self.path.join(ABSOLUTE)).map(|path| format!("{ABSOLUTE}/{}", file_name(&path)));
        files.filter(|name| !name.starts_with("..")).chain(absolute).collect()
    }
}

impl File {
    /// Whether `wardroom render` has written it.
    pub(crate) fn is_rendered(&self) -> bool {
        self.path.parent().is_some_and(|directory| directory.ends_with("rendered"))
    }
}

pub(crate) fn faults(lab: &Lab) -> BTreeMap<&'static str, Fault> {
    NODES.into_iter().filter_map(|node| Some((node, read_fault(lab, node)?))).collect()
}

fn read_fault(lab: &Lab, node: &str) -> Option<Fault> {
    match fs::read_to_string(lab.disks.join(node).join("fault")).ok()?.trim() {
        "stopped" => Some(Fault::Stopped),
        "crashed" => Some(Fault::Crashed),
        "locked" => Some(Fault::Locked),
        _ => Some(Fault::Cut),
    }
}

/// The value of a variable in the text of `/proc/PID/environ`.
pub(crate) fn variable<'a>(environment: &'a str, name: &str) -> Option<&'a str> {
    environment.split('\0').find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='))
}

/// The device and inode numbers, which identify a file independently of its path.
fn inode(path: &Path) -> Option<(u64, u64)> {
    let metadata = path.metadata().ok()?;
    Some((metadata.dev(), metadata.ino()))
}

/// Returns the program of this lab whose `sleep` child is `process`, a directory in `/proc`. The program passes what it
/// has read to that child, in the variable `HAS`.
fn read_program(process: &Path, machines: &Machines) -> Option<Program> {
    if !is_child_of_program(process) {
        return None;
    }
    let environment = fs::read_to_string(process.join("environ")).ok()?;
    if Path::new(variable(&environment, "LAB")?) != machines.disks {
        return None;
    }

    let pid = parent_of(process)?;
    let pairs = variable(&environment, "HAS")?.lines().filter_map(|line| line.split_once(':'));
    let contents = pairs.map(|(target, text)| (target.to_owned(), text.to_owned())).collect();

    // The program runs in the directory of its task, which has another path inside a container.
    let directory = inode(&process.join("cwd"))?;
    let (id, task) = machines.tasks.iter().find(|(_, task)| inode(&task.path) == Some(directory))?;
    is_running(pid).then(|| Program { pid, task: id.clone(), machine: task.machine, contents })
}

fn is_child_of_program(process: &Path) -> bool {
    fs::read(process.join("cmdline")).is_ok_and(|arguments| arguments == b"sleep\09999\0")
}

fn parent_of(process: &Path) -> Option<u32> {
    let status = fs::read_to_string(process.join("status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()
}

/// The mounts and variables of the children that killed programs have left behind. They contain their tasks' ids.
pub(crate) fn traces_of_orphans() -> String {
    entries(Path::new("/proc"))
        .filter(|process| is_child_of_program(process) && parent_of(process).is_some_and(|pid| !is_running(pid)))
        .flat_map(|process| {
            ["mountinfo", "environ"].map(|name| fs::read_to_string(process.join(name)).unwrap_or_default())
        })
        .collect()
}

/// Whether this process is still a `$PROGRAM`.
pub(crate) fn is_running(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|arguments| arguments.contains("sleep 9999"))
}

/// All regular files below a directory. Symbolic links are not followed.
pub(crate) fn files_below(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in entries(directory) {
        match path.symlink_metadata() {
            Ok(metadata) if metadata.is_dir() => files.extend(files_below(&path)),
            Ok(metadata) if metadata.is_file() => files.push(path),
            _ => {}
        }
    }
    files
}

pub(crate) fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

pub(crate) fn file_name(path: &Path) -> String {
    path.file_name().unwrap().to_string_lossy().into_owned()
}
