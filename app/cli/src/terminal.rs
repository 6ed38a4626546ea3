//! Implements `Frontend` for the command line. Results go to standard output, and notes and prompts to standard error.

use std::cell::Cell;
use std::io::{self, BufRead, IsTerminal, Write};
use std::rc::Rc;

use wardroom_commands::advice::Advice;
use wardroom_commands::nouns::grammar::{Arguments, COMMANDS};
use wardroom_commands::output::{Ask, Frontend, Note, Outcome, Output, Plan, ReviewedCluster, check_runnable};
use wardroom_commands::time;
use wardroom_report::{Report, sanitize};

use crate::plan;
use crate::progress_log::ProgressLog;

/// Creates the `Output` through which a command prints to the standard streams, in the format that `arguments` select.
pub fn standard_output(arguments: &Arguments) -> Output {
    let terminal = Terminal { only_plans: arguments.plan, is_confirmed: arguments.yes, ..Terminal::default() };
    Output {
        format: arguments.format.clone(),
        advice: Advice::new(&arguments.selection, &COMMANDS),
        frontend: Rc::new(terminal),
    }
}

/// Prints to the standard streams. It never keeps a stream locked, because another thread writes the output of an
/// attached container. Failures to print a note or progress are ignored, because they cannot be reported anywhere.
#[derive(Default)]
struct Terminal {
    /// Whether `--plan` was specified, so that a change is only shown and not made.
    only_plans: bool,
    /// Whether `--yes` was specified, so that a change needs no confirmation.
    is_confirmed: bool,
    /// Whether the cursor is on a progress line, which must be cleared before a note is printed.
    has_progress: Cell<bool>,
    progress_log: ProgressLog,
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
        self.draw_progress(None);
        let _ = writeln!(io::stderr(), "{}", note.line());
    }

    fn is_live(&self) -> bool {
        io::stderr().is_terminal()
    }

    fn progress(&self, text: Option<&str>) {
        if self.is_live() { self.draw_progress(text) } else { self.progress_log.set(text) }
    }

    fn only_plans(&self) -> bool {
        self.only_plans
    }

    /// Returns whether the command must compute its plan, either for `--plan` or for a confirmation prompt. Fails if
    /// the command requires a confirmation and there is no terminal to ask on.
    fn needs_plan(&self, ask: Ask) -> Result<bool, Report> {
        if self.only_plans {
            return Ok(true);
        }
        if self.is_confirmed || ask == Ask::Never {
            return Ok(false);
        }
        let is_interactive = io::stdin().is_terminal() && io::stderr().is_terminal();
        if !is_interactive && ask == Ask::Always {
            return Err(Report::usage("cannot ask for confirmation: standard input is not a terminal")
                .hint("check the plan with --plan, then run the command with --yes"));
        }
        Ok(is_interactive)
    }

    /// Prints the plan, and returns whether to make the change: never with `--plan`, otherwise after a confirmation.
    fn review(&self, plan: Plan, cluster: &ReviewedCluster<'_>, output: &Output) -> Result<bool, Report> {
        self.print_plan(&plan, cluster, output)?;
        // If the change would be refused, the command fails even with `--plan`.
        check_runnable(&plan.effects)?;
        if let Some(caution) = &plan.caution {
            output.note(caution);
        }

        if self.only_plans {
            // If the command is known to fail after making its change, `--plan` fails with the same error.
            return match plan.failure {
                Some(failure) => Err(failure),
                None => Ok(false),
            };
        }
        confirm(&plan)?;
        Ok(true)
    }

    /// Does nothing, because on the command line each command prints its own result and waits for its change.
    fn report(&self, _: Outcome) {}

    fn follows_changes(&self) -> bool {
        false
    }
}

impl Terminal {
    /// Replaces the progress line with `text`, or clears it if `text` is `None`.
    fn draw_progress(&self, text: Option<&str>) {
        // `\r` moves to the start of the line, and `ESC [ K` erases the line from there.
        let had_progress = self.has_progress.replace(text.is_some());
        let _ = match text {
            Some(text) => write!(io::stderr(), "\r\u{1b}[K{text}"),
            None if had_progress => write!(io::stderr(), "\r\u{1b}[K"),
            None => Ok(()),
        };
    }

    /// Prints what a change would do. With `--plan`, that is the command's result. Otherwise it precedes the
    /// confirmation prompt. If the plan has a `listing`, that table is printed instead of its steps.
    fn print_plan(&self, plan: &Plan, cluster: &ReviewedCluster<'_>, output: &Output) -> Result<(), Report> {
        let text = plan.text(cluster.view, time::now_ms());
        if self.only_plans && output.is_json() {
            match &plan.listing {
                Some(listing) => output.json(&listing.document)?,
                None => output.json(&plan::to_json(plan, &text))?,
            }
        } else if let Some(listing) = &plan.listing {
            output.table(&listing.table)?;
        } else if self.only_plans {
            output.text(&plan::to_text(&plan.effects, &text))?;
            if let Some(note) = plan.unchecked_note(&text) {
                output.note(&note);
            }
        } else {
            output.flush()?;
            if !cluster.name.is_empty() {
                output.info(&format!("Cluster: {}", cluster.name));
            }
            io::stderr().write_all(plan::to_text(&plan.effects, &text).as_bytes())?;
        }
        Ok(())
    }
}

/// Asks the user to confirm a change by typing the name of what it affects, such as a secret. Any other input returns
/// an error, which cancels the command.
fn confirm(plan: &Plan) -> Result<(), Report> {
    write!(io::stderr(), "Type {} to {}: ", sanitize(&plan.name), plan.verb)?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer).map_err(|error| {
        Report::failure(format!("cannot read the answer: {error}")).hint("run the command with --yes")
    })?;
    if answer.trim() == plan.name {
        return Ok(());
    }
    Err(Report::failure("cancelled, nothing was changed").hint("type the full name, then press Enter"))
}
