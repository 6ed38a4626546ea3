//! Finds the processes that a task's program has left behind, such as daemons.
//!
//! They have a new parent, so they are recognized by what they have inherited: the task's mount, its variable, or its
//! mark. Each can be missing. Only root has mounts, servers such as nginx overwrite their variables, those of another
//! user cannot be read, and `su` may reset limits.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use wardroom_keys::SecretBytes;

use super::processes::{ProcFs, Process, Ticks, list_pids};

const PROC_FILE_BYTES_MAX: usize = 128 * 1024;
/// A busy machine always has new processes, but no daemon forks this often in a row.
const ROUNDS_MAX: usize = 10;

/// Marks this process and its descendants as those of the task with this directory.
///
/// The mark is the soft limit on file locks. Linux has ignored that since 2.4.25, but shows it to every user.
pub(crate) fn mark_as_program_of(secrets_dir: &Path) {
    let task = secrets_dir.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy();
    let _ = setrlimit(Resource::Locks, Rlimit { current: Some(mark(&task)), ..getrlimit(Resource::Locks) });
}

/// A large number for each task. Later releases must compute the same, so this is not the standard library's hash.
fn mark(task: &str) -> u64 {
    let hash = task.bytes().fold(0u64, |hash, byte| hash.wrapping_mul(131).wrapping_add(byte.into()));
    (1 << 30) + hash % (1 << 30)
}

pub(super) fn descends_from_task(pid: u32, task: &str) -> bool {
    let directory = format!("/{task}/secrets");
    let limit = format!("{:26}{} ", "Max file locks", mark(task));
    [("limits", &limit), ("mountinfo", &directory), ("environ", &directory)].iter().any(|(name, text)| {
        // Variables may contain secrets, so the buffer must not grow and leave copies behind.
        let mut bytes = Vec::with_capacity(PROC_FILE_BYTES_MAX + 1);
        let file = std::fs::File::open(format!("/proc/{pid}/{name}"));
        let _ = file.and_then(|file| file.take(PROC_FILE_BYTES_MAX as u64).read_to_end(&mut bytes));
        SecretBytes::new(bytes).expose().windows(text.len()).any(|part| part == text.as_bytes())
    })
}

/// Finds a running process of the task's program that has started at `since` or later.
pub(super) fn oldest_survivor(task: &str, since: Ticks) -> Option<Process> {
    // A daemon may fork and exit during the search, so also search the processes that have appeared meanwhile.
    let mut searched = BTreeSet::new();
    let rounds = (0..ROUNDS_MAX).map(|_| list_pids().filter(|pid| searched.insert(*pid)).collect::<Vec<u32>>());
    rounds.take_while(|pids| !pids.is_empty()).find_map(|pids| {
        pids.into_iter()
            .filter_map(ProcFs::find)
            .filter(|process| process.started >= since && descends_from_task(process.pid, task) && process.has_memory())
            .min_by_key(|process| process.started)
    })
}
