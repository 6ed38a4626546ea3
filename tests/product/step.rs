//! One line that the test types, and what the checks need to know about it.

/// What the value of a secret's next version is.
#[derive(Clone, Debug)]
pub(crate) enum Offer {
    Text(String),
    SameAsVersion(u32),
    /// The managers create a login of the database.
    Login,
}

/// What a step asks for. Objects and properties are named as in the [`crate::model`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// The secret gets the value of its [`Offer`].
    Value(String),
    /// Like `Value`, but nothing changes if the file has not changed since its last import.
    ValueFromFile(String),
    /// The secret keeps its value, unless the cancellation comes too late.
    CancelledValue(String),
    /// Sets a property of an object to a value, or unsets it with `None`.
    Set(String, &'static str, Option<String>),
    Remove(String),
    /// No command decides the next state of this object.
    Unknown(String),
    Grant(String, Granted),
    /// A service loses its grant of a secret. The service comes first.
    Ungrant(String, String),
    RollBack(String),
    Restart(String),
    /// Revokes a whole secret, or only the version with this number.
    Revoke(String, Option<u32>),
    WriteOff(String),
    Backup,
    Restore,
    /// The accounts of this secret return to their state in a dump of the database.
    RestoreDatabase(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Granted {
    pub secret: String,
    pub target: String,
    /// The number of the pinned version, or 0 if the grant follows the current version.
    pub pinned: u32,
    pub on_change: &'static str,
    /// Whether its mode is 0440.
    pub is_for_group: bool,
}

/// The versions of which a command says, by exiting with 0, that they are erased.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Erases {
    All,
    Version(u32),
    /// The version that was current before the command.
    Current,
}

/// The nodes whose programs a step may restart, in addition to the programs that depend on the objects that it names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Disturbs {
    #[default]
    Nobody,
    Node(&'static str),
    /// The daemon of this node is restarted, which only some of its tasks survive.
    Daemon {
        node: &'static str,
        /// Whether the daemon is killed, so that it cannot stop any task before it ends.
        crashes: bool,
    },
    Everybody,
}

#[derive(Clone, Debug, Default)]
enum Line {
    /// Functions of `lab.sh`.
    Shell(String),
    Wardroom(String),
    /// The executor and the options of `service create`.
    NewService(&'static str, String),
    #[default]
    Empty,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Step {
    line: Line,
    /// What the line begins with, such as a pipe.
    input: String,
    /// The team member who runs the command, or `None` for the admin.
    pub member: Option<&'static str>,
    /// The secrets, configs and services that the line is about. A name that ends with `*` is a pattern.
    pub names: Vec<String>,
    pub offers: Vec<(String, Offer)>,
    /// The versions of the secret `names[0]` that the command erases.
    pub erases: Option<Erases>,
    pub disturbs: Disturbs,
    pub effects: Vec<Effect>,
    /// Whether only the admin may run the command.
    pub needs_admin: bool,
    has_plan: bool,
    needs_yes: bool,
}

impl Step {
    pub(crate) fn shell(line: impl Into<String>) -> Self {
        Self { line: Line::Shell(line.into()), ..Self::default() }
    }

    pub(crate) fn wardroom(arguments: impl Into<String>) -> Self {
        Self { line: Line::Wardroom(arguments.into()), ..Self::default() }
    }

    pub(crate) fn new_service(executor: &'static str, options: String) -> Self {
        Self { line: Line::NewService(executor, options), ..Self::default() }
    }

    pub(crate) fn about(mut self, name: &str) -> Self {
        self.names.push(name.to_owned());
        self
    }

    pub(crate) fn with_effect(mut self, effect: Effect) -> Self {
        self.effects.push(effect);
        self
    }

    pub(crate) fn offering(mut self, name: &str, offer: Offer) -> Self {
        self.offers.push((name.to_owned(), offer));
        self.about(name).with_effect(Effect::Value(name.to_owned()))
    }

    /// The command takes the secret's value from a stack file or a `.env` file.
    pub(crate) fn importing(mut self, name: &str, text: String) -> Self {
        self.offers.push((name.to_owned(), Offer::Text(text)));
        self.about(name).with_effect(Effect::ValueFromFile(name.to_owned()))
    }

    /// Like [`Self::with_value`], but with a newline at its end, which the command keeps unless it `trims`.
    pub(crate) fn with_line(self, name: &str, text: &str, trims: bool) -> Self {
        let stored = if trims { text.to_owned() } else { format!("{text}\n") };
        Self { input: format!("echo '{text}' | "), ..self.offering(name, Offer::Text(stored)) }
    }

    pub(crate) fn by_admin(self) -> Self {
        Self { needs_admin: true, ..self }
    }

    /// Gives the secret's next value to the command on standard input.
    pub(crate) fn with_value(self, name: &str, text: &str) -> Self {
        Self { input: format!("printf %s '{text}' | "), ..self.offering(name, Offer::Text(text.to_owned())) }
    }

    /// Runs a line first that writes the files which the command needs.
    pub(crate) fn after(self, line: &str) -> Self {
        Self { input: format!("{line}; "), ..self }
    }

    /// Marks the command as one that supports `--plan`, so that its plan is checked first.
    pub(crate) fn planned(self) -> Self {
        Self { has_plan: true, ..self }
    }

    /// Like [`Self::planned`], for a command that also needs `--yes`.
    pub(crate) fn confirmed(self) -> Self {
        Self { needs_yes: true, ..self.planned() }
    }

    pub(crate) fn erasing(self, erases: Erases) -> Self {
        Self { erases: Some(erases), ..self }
    }

    pub(crate) fn disturbing(self, disturbs: Disturbs) -> Self {
        Self { disturbs, ..self }
    }

    /// Whether the line is one command of wardroom, whose exit code is the line's.
    pub(crate) fn is_command(&self) -> bool {
        !matches!(self.line, Line::Shell(_))
    }

    pub(crate) fn is_restore(&self) -> bool {
        self.effects.contains(&Effect::Restore)
    }

    /// The secret whose accounts the step restores from a dump.
    pub(crate) fn restored_login(&self) -> Option<&str> {
        if let [Effect::RestoreDatabase(name)] = &self.effects[..] { Some(name) } else { None }
    }

    pub(crate) fn offer(&self, name: &str) -> &Offer {
        let (_, offer) = self.offers.iter().find(|(secret, _)| secret == name).unwrap();
        offer
    }

    pub(crate) fn is_about(&self, name: &str) -> bool {
        self.names.iter().any(|pattern| matches(pattern, name))
    }

    pub(crate) fn line(&self) -> String {
        self.line_with(if self.needs_yes { " --yes" } else { "" })
    }

    pub(crate) fn plan_line(&self) -> Option<String> {
        self.has_plan.then(|| self.line_with(" --plan"))
    }

    fn line_with(&self, flag: &str) -> String {
        let command = match (&self.line, self.member) {
            (Line::Shell(line), _) => line.clone(),
            (Line::Wardroom(arguments), None) => format!("w {arguments}"),
            (Line::Wardroom(arguments), Some(member)) => format!("by {member} {arguments}"),
            (Line::NewService(executor, options), member) => {
                format!("service_of {executor} {} {options}", member.unwrap_or("admin"))
            }
            (Line::Empty, _) => ":".to_owned(),
        };
        format!("{}{command}{flag}", self.input)
    }
}

/// Whether a name matches a pattern. All patterns of this test have their `*` at the end.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == pattern,
    }
}
