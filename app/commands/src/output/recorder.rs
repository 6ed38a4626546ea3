//! Records what a command reports, for the console to draw.

use std::cell::RefCell;
use std::io;

use wardroom_api::v1::Confidential;
use wardroom_report::Report;

use super::{Ask, Basis, Frontend, Note, Outcome, Output, Plan, ReviewedCluster, check_runnable};
use crate::files_read;

/// The rest of a longer answer is dropped.
const PRINTED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The console runs a command twice: for its plan, and again after the user has confirmed that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    Plan,
    /// With the basis of the confirmed plan, unless the command has no plan.
    Run(Option<Basis>),
    /// For any other number of plans than one. All are made and compared before the first change, because each change
    /// alters the objects of the next one's plan.
    RunAll(Vec<Basis>),
}

/// All that one run of a command has reported.
#[derive(Debug, Default)]
pub struct Transcript {
    /// One for each object of the command.
    pub plans: Vec<Plan>,
    pub outcomes: Vec<Outcome>,
    pub notes: Vec<Note>,
    /// The answer as a shell would print it. It may contain a token.
    pub printed: Confidential,
    /// Whether the answer was longer than what is kept.
    pub is_cut: bool,
    pub error: Option<Report>,
    /// Whether the cluster has accepted a change, which it may have before an error.
    pub has_changed: bool,
    /// Whether nothing was changed because the plan is no longer the confirmed one.
    pub is_outdated: bool,
}

pub struct Recorder {
    stage: Stage,
    transcript: RefCell<Transcript>,
    on_progress: Box<dyn Fn(&str)>,
}

impl Recorder {
    pub fn new(stage: Stage, on_progress: impl Fn(&str) + 'static) -> Self {
        Self { stage, transcript: RefCell::default(), on_progress: Box::new(on_progress) }
    }

    /// Returns what was recorded since the last call.
    pub fn take(&self) -> Transcript {
        self.transcript.take()
    }
}

impl Frontend for Recorder {
    fn print(&self, bytes: &[u8]) -> io::Result<()> {
        let mut transcript = self.transcript.borrow_mut();
        let room = PRINTED_BYTES_MAX - transcript.printed.bytes.len();
        transcript.is_cut |= bytes.len() > room;
        transcript.printed.bytes.extend_from_slice(&bytes[..bytes.len().min(room)]);
        Ok(())
    }

    fn flush(&self) -> io::Result<()> {
        Ok(())
    }

    fn has_streams(&self) -> bool {
        false
    }

    fn note(&self, note: Note) {
        self.transcript.borrow_mut().notes.push(note);
    }

    fn is_live(&self) -> bool {
        true
    }

    fn progress(&self, text: Option<&str>) {
        if let Some(text) = text {
            (self.on_progress)(text);
        }
    }

    fn only_plans(&self) -> bool {
        self.stage == Stage::Plan
    }

    fn needs_plan(&self, _: Ask) -> Result<bool, Report> {
        Ok(matches!(self.stage, Stage::Plan | Stage::Run(Some(_))))
    }

    fn review(&self, mut plan: Plan, _: &ReviewedCluster<'_>, _: &Output) -> Result<bool, Report> {
        let mut transcript = self.transcript.borrow_mut();
        plan.files = files_read::so_far();
        match &self.stage {
            Stage::Plan => {
                transcript.plans.push(plan);
                Ok(false)
            }
            Stage::Run(Some(confirmed)) => {
                confirmed.check(&plan).inspect_err(|_| transcript.is_outdated = true)?;
                check_runnable(&plan.effects).map(|()| true)
            }
            Stage::Run(None) | Stage::RunAll(_) => check_runnable(&plan.effects).map(|()| true),
        }
    }

    fn report(&self, outcome: Outcome) {
        self.transcript.borrow_mut().outcomes.push(outcome);
    }

    fn follows_changes(&self) -> bool {
        true
    }
}
