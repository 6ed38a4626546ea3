//! Defines an entry in the table of commands: a command's help text, its alias, its key in the console, and how the
//! user confirms its change.

/// Describes one command. As in Docker, a command is named by a noun and a verb, such as `secret create`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command {
    /// Empty for commands without a noun (`demo`, `status`).
    pub noun: &'static str,
    pub verb: &'static str,
    /// Another name for the verb, such as `list` for `ls`, or empty for none.
    pub alias: &'static str,
    /// The command's summary in the help. It is one sentence of at most 72 characters that starts with a verb and has
    /// no full stop.
    pub help: &'static str,
    /// The keys that open the command in the console. If empty, the command must be typed after `:`.
    pub key: &'static str,
    pub changes: Changes,
    pub review: Review,
    /// Whether the command destroys something permanently. If so, the console makes the user confirm by typing the
    /// object's name.
    pub destroys: bool,
}

/// How the user can review a change before the command makes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Review {
    None,
    /// The command accepts `--plan`.
    Plan,
    /// The command accepts `--plan`, and may ask for confirmation unless `--yes` is given.
    PlanAndPrompt,
}

/// Whether a command changes the cluster. With `--plan` no command does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changes {
    Never,
    Always,
    /// The command changes the cluster only if the flag with this id is set.
    With(&'static str),
}

impl Command {
    /// Returns the command as the user types it, such as `secret create` or `status`.
    pub fn path(&self) -> String {
        format!("{} {}", self.noun, self.verb).trim().to_owned()
    }

    #[must_use]
    pub const fn alias(mut self, alias: &'static str) -> Self {
        self.alias = alias;
        self
    }

    #[must_use]
    pub const fn key(mut self, key: &'static str) -> Self {
        self.key = key;
        self
    }

    /// Marks the command as one that changes the cluster, which also gives it `--plan`.
    #[must_use]
    pub const fn changing(mut self) -> Self {
        self.changes = Changes::Always;
        self.review(Review::Plan)
    }

    #[must_use]
    pub const fn review(mut self, review: Review) -> Self {
        self.review = review;
        self
    }

    /// Marks the command as one that may ask for confirmation, which gives it `--plan` and `--yes`.
    #[must_use]
    pub const fn asking(self) -> Self {
        self.review(Review::PlanAndPrompt)
    }

    /// Marks the command as one that destroys something permanently.
    #[must_use]
    pub const fn destroying(mut self) -> Self {
        self.destroys = true;
        self
    }

    /// Marks the command as one that changes the cluster only if the flag `option` is set.
    #[must_use]
    pub const fn changing_with(mut self, option: &'static str) -> Self {
        self.changes = Changes::With(option);
        self.review(Review::Plan)
    }
}

/// The help of a noun, such as `secret`.
#[derive(Clone, Copy, Debug)]
pub struct NounHelp {
    pub noun: &'static str,
    pub about: &'static str,
    /// The manual page that explains the noun.
    pub page: &'static str,
}

/// Describes a read-only command that has no alias and no console key. Chain the builder methods of [`Command`] to
/// change these defaults.
#[must_use]
pub const fn command(noun: &'static str, verb: &'static str, help: &'static str) -> Command {
    Command { noun, verb, alias: "", help, key: "", changes: Changes::Never, review: Review::None, destroys: false }
}
