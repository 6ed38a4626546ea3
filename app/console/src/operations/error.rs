//! Defines the errors of operation pages: why a page cannot be opened, and why its input is not a valid operation.

use clap::error::ContextKind;
use wardroom_api::ClusterView;
use wardroom_commands::output::config_names::with_config_names;
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::Problems;
use wardroom_view::managers;

use super::form::{Form, FormError};

/// A name in a command line matches no object, or more than one.
#[derive(Debug, thiserror::Error)]
pub enum LookupError {
    #[error("there is no secret {0}")]
    NoSecret(String),
    #[error("secret {0} has not been loaded yet, or does not exist; try again")]
    SecretNotLoaded(String),
    #[error("there is no service {0}")]
    NoService(String),
    #[error("there is no node {0}")]
    NoNode(String),
    #[error("several nodes are or were called {name}: specify the id, {}", ids.join(" or "))]
    AmbiguousNode { name: String, ids: Vec<String> },
    #[error("there is no operator {0}")]
    NoOperator(String),
}

/// Why the page of an operation cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error("faults can be simulated only in `wardroom demo`")]
    NotADemo,
    #[error("{}", wardroom_api::not_on_docker_swarm("such feature"))]
    NotOnDockerSwarm,
    #[error("no secret is selected")]
    NoSecretSelected,
    #[error("no service is selected")]
    NoServiceSelected,
    #[error("no node is selected")]
    NoNodeSelected,
    #[error("select an operator; to remove a node, go to screen 6")]
    NoOperatorSelected,
    #[error("select a team first")]
    NoTeamSelected,
    #[error("{0} is a Unix user, and has no certificate to renew")]
    NothingToRenew(String),
    #[error("no unassigned worker is available")]
    NoFreeWorker,
    #[error("no source is selected")]
    NoSourceSelected,
    #[error("no stack is selected")]
    NoStackSelected,
    #[error("no finding is selected")]
    NoFindingSelected,
    #[error("no receiver is selected")]
    NoReceiverSelected,
    #[error("no earlier value of {0} is still stored")]
    NoEarlierValue(String),
    #[error(
        "Docker never returns a value, so rotate with a file that contains the earlier value: {}",
        wardroom_api::not_on_docker_swarm("secret rollback")
    )]
    ValueNotReadable,
    #[error("this action works on only one row: press esc to remove the marks")]
    RowsAreMarked,
    #[error("no marked row is shown: clear the filter, or press esc to remove the marks")]
    NoMarkedRowShown,
    #[error("{secret} is not being rotated")]
    NotRotating { secret: String },
    #[error("{secret} has no unconfirmed copy to write off")]
    NoUnconfirmedCopy { secret: String },
    #[error("there is no secret to grant yet: press 4, then n, to create one")]
    NoSecretYet,
    #[error("there is no service yet: press 5 to create one")]
    NoServiceYet,
}

/// Why the input of a page is not a valid operation. The page shows this error instead of a plan.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    #[error(transparent)]
    Form(#[from] FormError),
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error(transparent)]
    Edit(#[from] EditError),
    /// The command-line parser has rejected the arguments.
    #[error("{}", usage_line(.0))]
    Usage(#[from] clap::Error),
    #[error("{}", format_error_line(.0))]
    Request(#[from] Report),
    #[error("run this command in a shell: {0}")]
    NeedsShell(&'static str),
    #[error("commands apply only to the current cluster; `:ctx NAME` switches to another cluster")]
    OtherCluster,
    #[error("--read-only works only in a shell; use `:ro` in the console")]
    ReadOnlyOption,
    #[error("all marked secrets would get the same value: choose random values, or rotate them one at a time")]
    OneValueForSeveral,
    #[error("omit --plan: this page already shows the plan")]
    PlanOption,
    #[error("{0} was changed or removed while this page was open: press esc")]
    Outdated(String),
    #[error("type a command")]
    NoCommand,
    #[error(
        "the marked objects need different changes, {}: mark only objects that need the same change",
        verbs.join(" and ")
    )]
    MixedChanges { verbs: Vec<String> },
}

impl OperationError {
    /// Rewords an error of the command-line parser for a user who has filled in a form. If the rejected value came from
    /// a field, the error names that field instead of the option. Any other error is returned unchanged.
    pub fn with_field_label(self, form: &Form) -> Self {
        if let Self::Usage(error) = &self
            && let Some(invalid_value) = error.get(ContextKind::InvalidValue)
            && let Some(label) = form.label_of(&invalid_value.to_string())
            && let Some(cause) = std::error::Error::source(error)
        {
            return FormError::Invalid { label, cause: cause.to_string() }.into();
        }
        self
    }
}

/// Why a service or config cannot be edited as text, or why the edited text is refused.
#[derive(Debug, thiserror::Error)]
pub enum EditError {
    #[error("{service} has settings that a stack file cannot contain: use `wardroom service update`")]
    NoStackFile { service: String },
    #[error("the service has been removed")]
    ServiceRemoved,
    #[error("the config has been removed")]
    ConfigRemoved,
    #[error("{0} changed while you were editing it: close this page and edit the service again")]
    ServiceChanged(String),
    #[error("{0} changed while you were editing it: close this page and edit the config again")]
    ConfigChanged(String),
    #[error("the text is empty")]
    Empty,
    #[error("the text has no changes")]
    Unchanged,
    #[error("{}", .0.error_lines().join("\n"))]
    InvalidStackFile(Problems),
    #[error("secret {0} does not exist yet: create it first, and write `external: true`")]
    NewSecret(String),
    #[error("the text must define exactly one service, named {service}")]
    OtherServices { service: String },
}

/// Rewords advice about options for a user who has filled in a form, which has fields for them.
pub fn in_form_words(text: &str) -> String {
    const WORDS: [(&str, &str); 4] = [
        ("also give --secret-rm with its name", "edit it in Grants (5, then ])"),
        ("omit --erase-old", "set Old value to \"keep it\""),
        ("use --generate N for a random value", "choose \"random\" as the value"),
        ("what --trim removes", "whitespace or encoding"),
    ];
    WORDS.into_iter().fold(text.to_owned(), |text, (option, field)| text.replace(option, field))
}

/// The first paragraph of the parser's error as one line, without the word `error`.
pub fn usage_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let lines: Vec<&str> = text.lines().map(str::trim).take_while(|line| !line.is_empty()).collect();
    lines.join(" ").trim_start_matches("error: ").to_owned()
}

/// Formats the message and the hint of an error as a single line.
pub fn format_error_line(report: &Report) -> String {
    let lines = report.message.lines().chain(report.hint.as_deref());
    let sentences: Vec<&str> = lines.map(|line| line.trim().trim_end_matches('.')).collect();
    // A line that ends with a colon introduces the next one, so it gets no semicolon.
    with_config_names(&sentences.join("; ").replace(":; ", ": "))
}

/// Formats an error from the cluster as a single line. If the cluster has no quorum, the line says which managers to
/// start, because the console knows which ones are unreachable.
pub fn format_cluster_error(report: &Report, view: &ClusterView) -> String {
    if report.exit == Exit::NoQuorum { describe_missing_leader(view) } else { format_error_line(report) }
}

/// Says which managers the quorum needs, and what to do if that is impossible.
pub fn quorum_recovery(view: &ClusterView) -> [String; 2] {
    let advice = "Nothing can be changed until then. If the managers are lost for good, force a new cluster from a \
                  remaining one, as `:manual recovery` describes.";
    [describe_missing_leader(view), advice.to_owned()]
}

fn describe_missing_leader(view: &ClusterView) -> String {
    let managers = managers::managers(view);
    let unreachable: Vec<&str> = managers
        .iter()
        .filter(|manager| !manager.is_reachable())
        .map(|manager| manager.node.hostname.as_str())
        .collect();
    let quorum = managers.len() / 2 + 1;
    let reachable_count = managers.len() - unreachable.len();
    match quorum.saturating_sub(reachable_count) {
        0 => "the cluster has no leader: try again after the election".to_owned(),
        1 => format!("no quorum: bring back {}", unreachable.join(" or ")),
        missing => format!("no quorum: bring back {missing} of {}", unreachable.join(", ")),
    }
}
