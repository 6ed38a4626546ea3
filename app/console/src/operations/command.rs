//! Decides how the console runs a command line that has no operation of its own: at once, after its plan, or not at
//! all. The runtime starts this program with the line.

use wardroom_api::v1::{Confidential, OperatorRole, PlanAction};
use wardroom_api::{ClusterView, Word};
use wardroom_commands::arguments::{self, Alert, Audit, Backup, Context, Env, Noun, Operator, Service, Swarm, Team};

use super::page::title_of;
use super::plan::{blocked, plan, plan_without_quorum, step};
use super::{Call, Created, Operation, OperationError, TrackedChange, ValueFrom};

/// A command line for the runtime.
#[derive(Debug, PartialEq)]
pub struct CommandJob {
    words: Vec<String>,
    /// `--yes` or `--plan`, if the command has that option.
    option: Option<&'static str>,
    has_plan: bool,
    /// What the command reads for the file name `-`.
    pub input: Option<Confidential>,
}

impl CommandJob {
    pub fn arguments(&self) -> impl Iterator<Item = &str> {
        let is_new = |option: &&str| !self.words.iter().any(|word| word == option || (word == "-y" && *option == YES));
        self.words.iter().map(String::as_str).chain(self.option.filter(is_new))
    }

    /// Makes the command print its plan. Returns false if it has none.
    pub fn only_plan(&mut self) -> bool {
        if self.has_plan {
            self.option = Some(PLAN);
        }
        self.has_plan
    }
}

const YES: &str = "--yes";
const PLAN: &str = "--plan";

#[derive(Debug, PartialEq)]
pub struct CommandOutput {
    pub is_success: bool,
    /// Standard output. That of a new runner is its token.
    pub printed: Confidential,
    /// Standard error.
    pub notes: String,
}

impl CommandOutput {
    /// The notes and warnings, which a command prints whether it succeeds or not.
    pub fn remarks(&self) -> impl Iterator<Item = &str> {
        self.notes.lines().map(str::trim).filter(|line| is_remark(line))
    }

    /// The notes, except that on how a shell can follow a change. The console shows the change itself.
    pub fn notes_for_console(&self) -> Vec<&str> {
        self.notes.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("accepted;")).collect()
    }

    /// Each cause of a failure, then the next step. There is at least one line.
    pub fn error_lines(&self) -> Vec<&str> {
        let lines = self.notes.lines().map(|line| line.trim().trim_start_matches("Error: "));
        let lines: Vec<&str> = lines.filter(|line| !line.is_empty() && !is_remark(line)).collect();
        if lines.is_empty() { vec!["the command has failed without a message"] } else { lines }
    }

    /// The same on one line.
    pub fn error(&self) -> String {
        self.error_lines().join("; ").replace(":; ", ": ")
    }
}

fn is_remark(line: &str) -> bool {
    line.split_once(':').is_some_and(|(word, _)| ["note", "warning"].contains(&word.to_lowercase().as_str()))
}

/// A command that has been started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartedCommand {
    /// The command line, without the program's name.
    pub line: String,
    pub changes: bool,
    pub prints: Prints,
    pub creates: Option<Created>,
}

/// What the output of a command is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Prints {
    Text,
    /// Ids and steps. After a success with at most one note, this sentence is shown in their place.
    Steps(String),
    /// An id, and advice for a shell. After a success, this sentence is shown in place of both.
    ShellAdvice(String),
    /// A verdict, and facts that the list shows too. After a success without a note, only the verdict is shown.
    Verdict,
    RunnerToken,
    /// The JSON of `scan`.
    Leaks,
}

/// Why a command cannot run in the console. `None` if it can.
fn needs_shell(command: &Noun) -> Option<&'static str> {
    Some(match command {
        Noun::Run(_) | Noun::Build(_) | Noun::Render(_) => "it starts a program, which needs a terminal of its own",
        Noun::Demo(_) | Noun::Learn(_) | Noun::Daemon(_) => "it starts a cluster or a node of its own",
        Noun::Metrics { listen: Some(_) } | Noun::Audit(Audit::Forward(_)) => "it runs until it is stopped",
        Noun::Audit(Audit::Ls(it)) if it.follow => "it runs until it is stopped; screen 7 follows the records",
        Noun::Service(Service::Logs(it)) if it.follow => {
            "it runs until it is stopped; l on a service follows its output"
        }
        Noun::Swarm(Swarm::Init(_) | Swarm::Join(_) | Swarm::Leave { .. }) | Noun::Backup(Backup::Restore(_)) => {
            "it changes which cluster this machine belongs to"
        }
        Noun::Swarm(Swarm::Unlock(_) | Swarm::UnlockKey(_) | Swarm::JoinToken(_)) => {
            "with these options it reads or prints a key, which the console only does on its own pages"
        }
        _ => return None,
    })
}

/// The operation that runs the line.
pub fn operation(words: &[String], view: &ClusterView) -> Result<Operation, OperationError> {
    let line = std::iter::once("wardroom").chain(words.iter().map(String::as_str));
    let matches = arguments::parser().try_get_matches_from(line)?;
    let command = arguments::from_matches(&matches)?.command.ok_or(OperationError::ChangesNothing)?;
    if let Some(reason) = needs_shell(&command) {
        return Err(OperationError::NeedsShell(reason));
    }
    let levels = std::iter::successors(matches.subcommand(), |(_, below)| below.subcommand());
    let path: Vec<&str> = levels.map(|(word, _)| word).collect();
    let options = arguments::options(&path);
    let has = |option: &str| options.iter().any(|known| option.strip_prefix("--") == Some(known));
    // The removal of a context deletes its key.
    let changes = arguments::change(&matches).is_some() || matches!(command, Noun::Context(Context::Rm { .. }));
    let reads_input = words.iter().any(|word| word == "-");
    let has_plan = changes && has(PLAN) && !reads_input;
    let prints = match &command {
        Noun::Operator(Operator::Add(it)) if it.role == OperatorRole::Runner => Prints::RunnerToken,
        Noun::Operator(Operator::Add(it)) if it.save_context.is_none() && it.unix_user.is_none() => {
            Prints::ShellAdvice(new_person(it))
        }
        Noun::Operator(Operator::Renew(it)) if is_runner(view, &it.reference) => Prints::RunnerToken,
        Noun::Operator(Operator::Renew(it)) => Prints::ShellAdvice(renewed_person(it)),
        Noun::Backup(Backup::Verify(_)) if words.iter().any(|word| word == "--record") => Prints::Verdict,
        // Their plans have said what their notes repeat.
        Noun::Team(_) | Noun::Backup(Backup::Schedule(_)) => result(&command).map_or(Prints::Text, Prints::ShellAdvice),
        _ => result(&command).map_or(Prints::Text, Prints::Steps),
    };
    let job = CommandJob { words: words.to_vec(), option: (changes && has(YES)).then_some(YES), has_plan, input: None };
    let creates = Created::by(&command);
    let tracked = TrackedChange::Command(StartedCommand { line: words.join(" "), changes, prints, creates });
    let title = title_of(&path.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>());
    let verb = match &command {
        Noun::Alert(Alert::Add(_)) => "test it, and store it",
        Noun::Backup(Backup::Verify(_)) => "verify it",
        _ if path.last() == Some(&"rm") => "remove it",
        _ => "run it",
    };
    let mut operation = Operation::new(title, verb, Call::Command(job), tracked);
    if !has_plan {
        let mut steps =
            vec![step(PlanAction::Create, path.join(" "), what_happens(&command).unwrap_or(title).to_owned())];
        steps.extend(super::catalog::operators::effects(&command, view));
        let mut checks = super::catalog::operators::overlaps(&command, view);
        let taken = Created::taken_name(&command, view);
        checks.extend(taken.map(|name| blocked(format!("the name {name} is taken: choose another one"))));
        if let Some((step, check)) = super::catalog::operators::renewal(&command, view) {
            steps.push(step);
            checks.extend(check);
        }
        let plan = if changes { plan(view, steps, checks) } else { plan_without_quorum(steps, checks) };
        operation = operation.planned(plan);
    }
    if let Noun::Operator(Operator::Renew(it)) = &command {
        operation = operation.warning(if is_runner(view, &it.reference) {
            "the present token stops working at once, and running jobs lose their secrets"
        } else {
            "the present certificate stops working at once"
        });
    }
    if reads_input {
        operation = operation.value(ValueFrom::Typed);
    }
    Ok(match (path.last(), words.last()) {
        (Some(&"rm"), Some(name)) if removes_last_receiver(&command, view) => {
            operation.confirm_name(name).warning("no other receiver is left: nobody will be told of a problem")
        }
        (Some(&"rm"), Some(name)) => operation.confirm_name(name).warning("this cannot be undone"),
        _ => operation,
    })
}

fn removes_last_receiver(command: &Noun, view: &ClusterView) -> bool {
    let Noun::Alert(Alert::Rm { names }) = command else { return false };
    let receivers = view.monitoring.as_ref().map_or(&[][..], |monitoring| &monitoring.receivers);
    !receivers.is_empty() && receivers.iter().all(|receiver| names.contains(&receiver.name))
}

fn is_runner(view: &ClusterView, reference: &str) -> bool {
    super::lookup::operator(view, reference).is_ok_and(|operator| operator.role() == OperatorRole::Runner)
}

fn renewed_person(renew: &arguments::OperatorRenew) -> String {
    let name = &renew.reference;
    let file = renew.out.as_ref().map_or_else(|| format!("{name}.bundle"), |file| file.display().to_string());
    format!("renewed {name}. The new key is in {file}: hand that file over safely, and delete it here")
}

fn new_person(add: &arguments::OperatorAdd) -> String {
    let name = &add.name;
    let file = add.out.as_ref().map_or_else(|| format!("{name}.bundle"), |file| file.display().to_string());
    format!(
        "added {name} as {}. The key is in {file}: hand that file over safely, and delete it here. With it, {name} \
         runs: wardroom context create NAME --bundle FILE",
        add.role.word()
    )
}

/// What a command has done if it succeeds, for the commands that have a form.
fn result(command: &Noun) -> Option<String> {
    Some(match command {
        Noun::Source(arguments::Sources::Add(it)) if it.replace => format!("source {} works with the change", it.name),
        Noun::Source(arguments::Sources::Add(it)) => format!("added source {}; a manager has tested it", it.name),
        Noun::Config(arguments::Config::Create(it)) => format!("created config {}; a lets a service read it", it.name),
        Noun::Stack(arguments::Stack::Deploy(it)) if !it.plan => {
            format!("deployed stack {}; its state shows when every task runs", it.name)
        }
        Noun::Stack(arguments::Stack::Rm { names, .. }) => format!("removed stack {}", names.join(", ")),
        Noun::Alert(Alert::Rm { names }) => format!("removed receiver {}", names.join(", ")),
        Noun::Team(Team::Create { name, .. }) => format!("created team {name}; a adds a member"),
        Noun::Team(Team::Update(it)) => format!("changed team {}", it.name),
        Noun::Team(Team::Rm { names }) => format!("removed team {}", names.join(", ")),
        Noun::Operator(Operator::Update(it)) => {
            let role = it.role.map(|role| format!(" {}", role.word())).unwrap_or_default();
            match &it.team {
                Some(team) => format!("{} is now{role} in team {team}", it.reference),
                None if it.no_team => format!("{} is now{role} in no team", it.reference),
                None => format!("{} is now{role}", it.reference),
            }
        }
        Noun::Operator(Operator::Add(it)) => format!("Unix user {} is {} now", it.unix_user.as_ref()?, it.role.word()),
        Noun::Backup(Backup::Schedule(it)) if it.off => "the schedule is off".to_owned(),
        Noun::Backup(Backup::Schedule(it)) if it.every.is_some() => {
            "the schedule is set, and its first backup is written; copy the files to another machine".to_owned()
        }
        Noun::Env(Env::Import(it)) if !it.confirmation.plan => format!("imported environment {}", it.name),
        _ => return None,
    })
}

/// What a command without a plan does, where its help does not say enough.
fn what_happens(command: &Noun) -> Option<&'static str> {
    Some(match command {
        Noun::Operator(Operator::Add(it)) if it.role == OperatorRole::Runner => {
            "creates a token for CI jobs, which is shown once and stored nowhere"
        }
        Noun::Operator(Operator::Add(it)) if it.unix_user.is_some() => {
            "gives that user this role at the socket of every manager"
        }
        Noun::Operator(Operator::Renew(_)) => "makes a new key or token for you to hand over; name and team stay",
        Noun::Operator(Operator::Update(_)) => "changes what this operator reaches, at once",
        Noun::Team(Team::Create { .. } | Team::Update(_)) => "its members reach the names that match, and no others",
        Noun::Operator(Operator::Add(_)) => "writes a key and its certificate into a new file, for you to hand over",
        Noun::Config(arguments::Config::Create(_)) => "stores the data as version 1; no service has it yet",
        Noun::Source(arguments::Sources::Add(_)) => "a manager tests the login, and stores it only if it works",
        Noun::Secret(arguments::Secret::Exposure(_)) => "writes the report into a new file; it contains no value",
        Noun::Backup(Backup::Verify(_)) => "decrypts the whole file and every secret in it, in memory only",
        Noun::Backup(Backup::Export(_)) => {
            "writes EVERY value in plain text; no audit or revocation reaches those files"
        }
        Noun::Backup(Backup::Schedule(it)) if it.off => "the leader writes no more backups; the files stay",
        Noun::Backup(Backup::Schedule(_)) => "the leader writes a backup now, and then one at each interval",
        Noun::Alert(Alert::Add(_)) => "the leader sends a test message, and stores the receiver only if it arrives",
        Noun::Alert(Alert::Rm { .. }) => "sends it no more messages; to add it again, you need its address",
        Noun::Alert(Alert::Mute(_)) => "hides it from the overview, the metrics and the alerts until then",
        Noun::Stack(arguments::Stack::Rm { .. }) => "ends its services, and destroys its secrets and configs",
        _ => return None,
    })
}
