//! Implements the front end of commands in a shell: answers on standard output, notes and questions on standard error.

use std::cell::Cell;
use std::io::{self, BufRead, IsTerminal, Write};
use std::rc::Rc;

use wardroom_commands::advice::Advice;
use wardroom_commands::nouns::grammar::Arguments;
use wardroom_commands::nouns::grammar::COMMANDS;
use wardroom_commands::output::{Ask, Frontend, Note, Outcome, Output, Plan, ReviewedCluster, check_runnable};
use wardroom_commands::time;
use wardroom_report::{Report, sanitize};

use crate::plan;

/// The output of a command with these arguments.
pub fn standard_output(arguments: &Arguments) -> Output {
    let terminal = Terminal { only_plans: arguments.plan, is_confirmed: arguments.yes, has_progress: Cell::new(false) };
    Output {
        format: arguments.format.clone(),
        advice: Advice::new(&arguments.selection, &COMMANDS),
        frontend: Rc::new(terminal),
    }
}

/// Locks no stream, because the output of an attached container is written by another thread. Errors on standard error
/// are ignored: there is no other place to report them.
struct Terminal {
    only_plans: bool,
    is_confirmed: bool,
    /// Whether the terminal shows a progress line that has no line end yet.
    has_progress: Cell<bool>,
}

impl Frontend for Terminal {
    fn print(&self, bytes: &[u8]) -> io::Result<()> {
        io::stdout().write_all(bytes)
    }

    fn flush(&self) -> io::Result<()> {
        io::stdout().flush()
    }

    fn has_streams(&self) -> bool {
        true
    }

    fn note(&self, note: Note) {
        self.progress(None);
        let _ = writeln!(io::stderr(), "{}", note.line());
    }

    fn is_live(&self) -> bool {
        io::stderr().is_terminal()
    }

    fn progress(&self, text: Option<&str>) {
        let had_progress = self.has_progress.replace(text.is_some());
        let _ = match text {
            Some(text) => write!(io::stderr(), "\r\u{1b}[K{text}"),
            None if had_progress => write!(io::stderr(), "\r\u{1b}[K"),
            None => Ok(()),
        };
    }

    fn only_plans(&self) -> bool {
        self.only_plans
    }

    fn needs_plan(&self, ask: Ask) -> Result<bool, Report> {
        if self.only_plans {
            return Ok(true);
        }
        if self.is_confirmed || ask == Ask::Never {
            return Ok(false);
        }
        let has_person = io::stdin().is_terminal() && io::stderr().is_terminal();
        if !has_person && ask == Ask::Always {
            return Err(Report::usage("cannot ask for confirmation: standard input is not a terminal")
                .hint("check the plan with --plan, then run the command with --yes"));
        }
        Ok(has_person)
    }

    fn review(&self, plan: Plan, cluster: &ReviewedCluster<'_>, output: &Output) -> Result<bool, Report> {
        let text = plan.text(cluster.view, time::now_ms());
        match (&plan.listing, self.only_plans && output.is_json()) {
            (Some(listing), true) => output.json(&listing.document)?,
            (Some(listing), false) => output.table(&listing.table)?,
            (None, true) => output.json(&plan::json(&plan, &text))?,
            (None, false) if self.only_plans => {
                output.text(&plan::page(&plan.effects, &text))?;
                if !plan.is_checked && plan.effects.runnable && text.verdict != Plan::UNCHECKED {
                    output.note(&format!("this plan is {}", Plan::UNCHECKED));
                }
            }
            (None, false) => {
                output.flush()?;
                if !cluster.name.is_empty() {
                    output.info(&format!("Cluster: {}", cluster.name));
                }
                io::stderr().write_all(plan::page(&plan.effects, &text).as_bytes())?;
            }
        }
        // A refused plan fails, as its change would.
        check_runnable(&plan.effects)?;
        if let Some(caution) = &plan.caution {
            output.note(caution);
        }
        if self.only_plans {
            return plan.failure.map_or(Ok(false), Err);
        }
        confirm(&plan).map(|()| true)
    }

    /// The command prints its result, and waits for the rest.
    fn report(&self, _: Outcome) {}

    fn follows_changes(&self) -> bool {
        false
    }
}

/// Asks the user to type the object's name. Any other input cancels.
fn confirm(plan: &Plan) -> Result<(), Report> {
    write!(io::stderr(), "Type {} to {}: ", sanitize(&plan.name), plan.verb)?;
    let mut answer = String::new();
    let read = io::stdin().lock().read_line(&mut answer);
    read.map_err(|error| {
        Report::failure(format!("cannot read the answer: {error}")).hint("run the command with --yes")
    })?;
    if answer.trim() == plan.name {
        return Ok(());
    }
    Err(Report::failure("cancelled, nothing was changed").hint("type the full name, then press Enter"))
}
