//! Names the object that a change creates, so that the console can say so and select its row.

use wardroom_api::{ClusterView, SOURCE};
use wardroom_commands::arguments::{Alert, Config, Noun, Operator, Sources, Stack, Team};
use wardroom_spec::config_name::CONFIG;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    pub kind: CreatedKind,
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CreatedKind {
    Secret,
    Config,
    Source,
    Operator,
    Team,
    Stack,
    Receiver,
}

impl Created {
    pub fn by(command: &Noun) -> Option<Self> {
        let (kind, name) = match command {
            Noun::Config(Config::Create(it)) => (CreatedKind::Config, &it.name),
            Noun::Source(Sources::Add(it)) => (CreatedKind::Source, &it.name),
            Noun::Operator(Operator::Add(it)) => (CreatedKind::Operator, &it.name),
            Noun::Team(Team::Create { name, .. }) => (CreatedKind::Team, name),
            Noun::Stack(Stack::Deploy(it)) => (CreatedKind::Stack, &it.name),
            Noun::Alert(Alert::Add(it)) => (CreatedKind::Receiver, &it.name),
            _ => return None,
        };
        Some(Self { kind, name: name.clone() })
    }

    /// The name that the command cannot give, because another object has it.
    pub fn taken_name(command: &Noun, view: &ClusterView) -> Option<String> {
        let needs_free_name = match command {
            Noun::Config(_) | Noun::Team(_) => true,
            Noun::Source(Sources::Add(it)) => !it.replace,
            Noun::Alert(Alert::Add(it)) => !it.replace,
            // A stack is deployed again under its name, and the name of an operator who has ended is free.
            _ => false,
        };
        let created = Self::by(command).filter(|_| needs_free_name)?;
        created.row_key(view).map(|_| created.name)
    }

    /// The key of its row, once the console knows the object.
    pub fn row_key(&self, view: &ClusterView) -> Option<String> {
        let name = &self.name;
        let key = match self.kind {
            CreatedKind::Secret => &view.secret_named(name)?.id,
            CreatedKind::Config => &view.secret_named(&format!("{CONFIG}{name}"))?.id,
            CreatedKind::Source => &view.sources.values().find(|it| it.name.strip_prefix(SOURCE) == Some(name))?.id,
            CreatedKind::Operator => &view.operators.values().find(|it| it.name == *name)?.id,
            CreatedKind::Team => &wardroom_view::access::teams(view).iter().find(|it| it.name == *name)?.name,
            CreatedKind::Stack => name,
            CreatedKind::Receiver => &view.monitoring.as_ref()?.receivers.iter().find(|it| it.name == *name)?.name,
        };
        Some(key.clone())
    }
}
