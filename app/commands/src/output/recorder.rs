//! Records what a command reports, for the console to draw.

use std::cell::RefCell;
use std::io;

use wardroom_api::v1::Confidential;
use wardroom_report::Report;

use super::{Ask, Basis, Frontend, Note, Outcome, Output, Plan, ReviewedCluster, check_runnable};
use crate::files_read;

/// The most output that the console keeps from one run of a command. Anything beyond it is dropped.
const PRINTED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Which run of a command this is. The console runs a command twice: once for its plan, and again after the user has
/// confirmed the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    Plan,
    /// Make the change, provided that its plan still matches the one that the user confirmed. The `Basis` is the
    /// confirmed plan's fingerprint. With `None`, the command runs without that comparison.
    Run(Option<Basis>),
    /// Change several objects, as in `secret rm a b`. The list has the fingerprint of the confirmed plan for each
    /// object. It is empty if the first run produced no plan.
    ///
    /// Before the first change, all plans are computed again and must match this list. Comparing each plan just before
    /// its own change wouldn't work, because changing one object can alter the plan for the next.
    RunAll(Vec<Basis>),
}

/// Everything that one run of a command has reported.
#[derive(Debug, Default)]
pub struct Transcript {
    /// One plan for each object that the command changes.
    pub plans: Vec<Plan>,
    pub outcomes: Vec<Outcome>,
    pub notes: Vec<Note>,
    /// The output as a shell would show it. It may contain a token.
    pub printed: Confidential,
    /// Whether the output was truncated because it was too long.
    pub is_truncated: bool,
    pub error: Option<Report>,
    /// Whether the cluster has accepted a change. This can be true even if the command has failed afterwards.
    pub has_changed: bool,
    /// Whether nothing was changed because the plan differs from the one that was confirmed.
    pub is_outdated: bool,
}

/// The front end of the console. It collects what a command reports in a [`Transcript`].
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
        let free_bytes = PRINTED_BYTES_MAX - transcript.printed.bytes.len();
        transcript.is_truncated |= bytes.len() > free_bytes;
        transcript.printed.bytes.extend_from_slice(&bytes[..bytes.len().min(free_bytes)]);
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

    /// The console runs a command twice: first to show its plan, and then to make the change. The second run needs a
    /// plan only if there is a confirmed one to compare it with.
    fn needs_plan(&self, _: Ask) -> Result<bool, Report> {
        Ok(matches!(self.stage, Stage::Plan | Stage::Run(Some(_))))
    }

    /// The console runs a command twice. In the first run, this records the plan and declines the change. In the second
    /// run, it allows the change, but fails if the plan can't run or differs from the one that the user confirmed.
    fn review(&self, mut plan: Plan, _: &ReviewedCluster<'_>, _: &Output) -> Result<bool, Report> {
        let mut transcript = self.transcript.borrow_mut();
        plan.files = files_read::recorded();
        if self.stage == Stage::Plan {
            transcript.plans.push(plan);
            return Ok(false);
        }
        if let Stage::Run(Some(confirmed)) = &self.stage
            && let Err(error) = confirmed.check(&plan)
        {
            transcript.is_outdated = true;
            return Err(error);
        }
        check_runnable(&plan.effects)?;
        Ok(true)
    }

    fn report(&self, outcome: Outcome) {
        self.transcript.borrow_mut().outcomes.push(outcome);
    }

    fn follows_changes(&self) -> bool {
        true
    }
}
