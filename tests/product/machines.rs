//! Reads what is really on the machines of a lab: faults, programs and files. Nothing here asks wardroom.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::lab::{Lab, Misread};

pub(crate) const NODES: [&str; 4] = ["n1", "n2", "n3", "n4"];
/// Where the jobs of runners run.
pub(crate) const CI: &str = "ci";
/// Where the directory of a task has the files that its container sees elsewhere, such as configs.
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
    pub has: BTreeMap<String, String>,
}

pub(crate) struct File {
    pub machine: &'static str,
    pub path: PathBuf,
    pub text: String,
}

pub(crate) struct Machines {
    pub faults: BTreeMap<&'static str, Fault>,
    /// The machine that was removed by force, and still has all that it had.
    pub removed: Option<&'static str>,
    /// By the id of the task.
    pub tasks: BTreeMap<String, TaskDirectory>,
    disks: PathBuf,
    memory: PathBuf,
    misread: Misread,
    programs: OnceCell<Vec<Program>>,
    files: OnceCell<Vec<File>>,
}

impl Machines {
    pub(crate) fn of(lab: &Lab) -> Self {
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
            misread: lab.misread.clone(),
            programs: OnceCell::new(),
            files: OnceCell::new(),
        }
    }

    /// Whether a machine is in order. Jobs depend on the manager at which they were started.
    pub(crate) fn works(&self, machine: &str) -> bool {
        !self.faults.contains_key(if machine == CI { "n1" } else { machine })
    }

    pub(crate) fn programs(&self) -> &[Program] {
        self.programs.get_or_init(|| entries(Path::new("/proc")).filter_map(|it| program(&it, self)).collect())
    }

    /// Every file in the memory of a machine. They are read only when a check asks for them: a worker without root
    /// takes every reader for the program, and would not restart one that still has the old value.
    pub(crate) fn files(&self) -> &[File] {
        self.files.get_or_init(|| {
            let of = |machine| files_below(&self.memory.join(machine)).into_iter().map(move |path| (machine, path));
            let read = |(machine, path)| Some(File { machine, text: fs::read_to_string(&path).ok()?, path });
            let files = NODES.into_iter().chain([CI]).flat_map(of).filter_map(read).collect();
            if !rustix::process::geteuid().is_root() {
                self.note_misread();
            }
            files
        })
    }

    /// Notes the programs for which the test has just read a new value. A rotation need not have ended by then, if a
    /// machine has a fault.
    fn note_misread(&self) {
        for program in self.programs() {
            for (target, text) in &program.has {
                let file = fs::read_to_string(self.tasks[&program.task].path.join(target));
                if file.is_ok_and(|content| !content.contains(text)) {
                    self.misread.borrow_mut().insert((program.pid, text.clone()));
                }
            }
        }
    }

    pub(crate) fn files_with<'a>(&'a self, marker: &'a str) -> impl Iterator<Item = &'a File> {
        self.files().iter().filter(move |file| file.text.contains(marker))
    }
}

impl TaskDirectory {
    pub(crate) fn targets(&self) -> Vec<String> {
        let is_target = |path: &PathBuf| path.is_file() && !file_name(path).starts_with("..");
        let absolute = entries(&self.path.join(ABSOLUTE)).map(|path| format!("{ABSOLUTE}/{}", file_name(&path)));
        entries(&self.path).filter(is_target).map(|path| file_name(&path)).chain(absolute).collect()
    }
}

impl File {
    /// Whether `wardroom render` has written it.
    pub(crate) fn is_rendered(&self) -> bool {
        self.path.parent().is_some_and(|directory| directory.ends_with("rendered"))
    }
}

pub(crate) fn faults(lab: &Lab) -> BTreeMap<&'static str, Fault> {
    let fault = |node| match fs::read_to_string(lab.disks.join(node).join("fault")).ok()?.trim() {
        "stopped" => Some((node, Fault::Stopped)),
        "crashed" => Some((node, Fault::Crashed)),
        "locked" => Some((node, Fault::Locked)),
        _ => Some((node, Fault::Cut)),
    };
    NODES.into_iter().filter_map(fault).collect()
}

/// The program whose child is this process.
fn program(process: &Path, machines: &Machines) -> Option<Program> {
    if fs::read(process.join("cmdline")).ok()? != b"sleep\09999\0" {
        return None;
    }
    let environment = fs::read_to_string(process.join("environ")).ok()?;
    let variable = |name: &str| environment.split('\0').find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
    if Path::new(variable("LAB")?) != machines.disks {
        return None;
    }
    let status = fs::read_to_string(process.join("status")).ok()?;
    let pid = status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()?;
    let has = variable("HAS")?.lines().filter_map(|line| line.split_once(':'));
    let has = has.map(|(target, text)| (target.to_owned(), text.to_owned())).collect();
    // It works in the directory of its task, which may have another path there.
    let inode = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
    let directory = inode(&process.join("cwd"))?;
    let (id, task) = machines.tasks.iter().find(|(_, task)| inode(&task.path) == Some(directory))?;
    is_running(pid).then(|| Program { pid, task: id.clone(), machine: task.machine, has })
}

/// Whether this process is still a `$PROGRAM`.
pub(crate) fn is_running(pid: u32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|arguments| arguments.contains("sleep 9999"))
}

/// Links are not followed.
pub(crate) fn files_below(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for path in entries(directory) {
        match path.symlink_metadata() {
            Ok(found) if found.is_dir() => files.extend(files_below(&path)),
            Ok(found) if found.is_file() => files.push(path),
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
