//! Records who may have the value of one file, and reports that to the managers.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use serde::{Deserialize, Serialize};
use wardroom_api::host_files::{IN_VARIABLES, RELOADED};
use wardroom_api::v1::MemoryReceipt;

use super::Opener;
use super::container_settings::ContainerSearch;
use super::holders::{Holder, Scope, Sighting};
use super::processes::{ProcFs, Process, ProcessTable, Ticks};
use super::watched_files::FileId;
use crate::ids::ReceiptKey;

const NAMED_PROGRAMS_MAX: usize = 5;

pub(crate) type MemoryCallback = Arc<dyn Fn(MemoryReceipt) + Send + Sync>;

/// Who reads the files of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Audience {
    #[default]
    Task,
    /// Like [`Self::Task`], but its processes, which have started since this time, can leave it.
    Processes(u64),
    /// A program that outlives its task, by process id and start time: `wardroom run`, or a daemon that a task left.
    Run(u32, u64),
    Host {
        service: String,
        restarts_units: bool,
    },
}

impl Audience {
    pub(super) fn outlives_task(&self) -> bool {
        matches!(self, Self::Run(..) | Self::Host { .. })
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) key: ReceiptKey,
    pub(super) audience: Audience,
    pub(super) written_at: Ticks,
    pub(super) holders: BTreeSet<Holder>,
    /// Whether any program was seen reading this file, or one that it has replaced.
    pub(super) was_read: bool,
    /// Whether systemd has read it for the variables of a unit.
    #[serde(default)]
    pub(super) has_variables: bool,
    /// The holders that were seen reading the newest file of this place.
    #[serde(default)]
    pub(super) reloaded: BTreeSet<Scope>,
    pub(super) is_erased: bool,
    /// When this run of the worker last wrote the file. The news of an earlier erasure may arrive after that.
    #[serde(skip)]
    pub(super) order: Option<Instant>,
    #[serde(skip)]
    pub(super) reported: Option<MemoryReceipt>,
    /// Never saved, because it would let a reader of the disk test guesses.
    #[serde(skip)]
    pub(super) search: Option<ContainerSearch>,
}

/// Where programs find a file and its successors: a service or a task, and a target.
pub(super) type Place = (String, String);

impl Entry {
    pub(super) fn place(&self) -> Place {
        let owner = if let Audience::Host { service, .. } = &self.audience { service } else { &self.key.task };
        (owner.clone(), self.key.target.clone())
    }

    /// Who may have the value after a read by an unknown process.
    pub(super) fn widest_scope(&self) -> Scope {
        match self.audience {
            Audience::Task | Audience::Processes(_) => Scope::Task(self.key.task.clone()),
            Audience::Run(pid, started) => Scope::Program(Process { pid, started }, self.key.task.clone()),
            Audience::Host { .. } => Scope::Machine,
        }
    }

    pub(super) fn holders_after_read(
        &self,
        file: FileId,
        opener: Opener,
        sighting: &Sighting,
        processes: &ProcFs,
    ) -> Vec<Holder> {
        match (&self.audience, opener) {
            (Audience::Host { service, .. }, _) => sighting.holders_on_host(file, service, self.written_at),
            // A health check or an `exec` passes nothing to the task's program, but may itself run for long.
            (_, Opener::Other) => {
                let in_task = sighting.process.filter(|process| processes.sees_files_of(process.pid, &self.key.task));
                in_task.map(|process| Scope::Process(process).into()).into_iter().collect()
            }
            _ => vec![Holder { scope: self.widest_scope(), reader: sighting.process, reread_at: None }],
        }
    }

    /// Makes a process that has outlived the task, and its descendants, the only holders.
    pub(super) fn follow(&mut self, survivor: Process) {
        self.audience = Audience::Run(survivor.pid, survivor.started);
        self.holders = [self.widest_scope().into()].into();
    }

    pub(super) fn drop_released_holders(&mut self, processes: &ProcFs) {
        self.holders =
            std::mem::take(&mut self.holders).into_iter().filter_map(Holder::without_exited_processes).collect();
        self.holders.retain(|holder| !holder.is_released(self.written_at, processes));
        if self.is_released() {
            self.add_containers();
        }
    }

    pub(super) fn add_containers(&mut self) {
        let found = self.search.iter().flat_map(ContainerSearch::find);
        self.holders.extend(found.map(|directory| Scope::ContainerSettings(directory).into()));
    }

    pub(super) fn is_released(&self) -> bool {
        self.is_erased && self.holders.is_empty()
    }

    /// Tells the managers about a change. They assume by themselves that a task has the values of its files.
    pub(super) fn report(&mut self, callback: &MemoryCallback) {
        let outlives_task = self.audience.outlives_task();
        let survives_hook = self.has_variables && matches!(self.audience, Audience::Host { restarts_units: false, .. });
        let name = |holder: &Holder| match &holder.scope {
            Scope::Unit(unit) if survives_hook && unit.is_service() => holder.name() + IN_VARIABLES,
            Scope::Unit(_) if self.reloaded.contains(&holder.scope) => holder.name() + RELOADED,
            _ => holder.name(),
        };
        let names: BTreeSet<String> =
            self.holders.iter().filter(|_| self.is_erased && outlives_task).map(name).collect();
        let mut programs = Vec::from_iter(names);
        if programs.len() > NAMED_PROGRAMS_MAX {
            let others = programs.split_off(NAMED_PROGRAMS_MAX - 1).len();
            programs.push(format!("and {others} more"));
        }
        let receipt = MemoryReceipt {
            released: self.is_released(),
            outlives_task,
            outlives_boot: self.holders.iter().any(Holder::outlives_boot),
            programs,
            ..self.key.memory_receipt()
        };
        if (outlives_task || self.is_erased) && self.reported.as_ref() != Some(&receipt) {
            self.reported = Some(receipt.clone());
            callback(receipt);
        }
    }
}
