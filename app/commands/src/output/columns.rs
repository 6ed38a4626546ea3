//! Defines the columns that a command prints and that a list of the console shows, too. The console may give one
//! another title, and adds colours and symbols.

/// A column of objects `T`. `C` is what else their cells depend on.
pub struct Column<T, C> {
    /// Scripts read it, also as the name of a field in `--format`.
    pub heading: &'static str,
    pub text: fn(&T, &C) -> String,
    /// The count or time by which the column sorts. Without one, its text is a name.
    pub sort_value: Option<fn(&T, &C) -> i64>,
}

impl<T, C> Column<T, C> {
    const fn new(heading: &'static str, text: fn(&T, &C) -> String) -> Self {
        Self { heading, text, sort_value: None }
    }

    const fn sorted_by(self, value: fn(&T, &C) -> i64) -> Self {
        Self { sort_value: Some(value), ..self }
    }
}

fn number(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

pub mod team {
    use wardroom_api::ClusterView;
    use wardroom_api::v1::Team;
    use wardroom_view::access;

    type Column = super::Column<Team, ClusterView>;

    pub const NAME: Column = Column::new("NAME", |team, _| team.name.clone());
    pub const PATTERNS: Column = Column::new("PATTERNS", |team, _| team.patterns.join(" "));
    pub const MEMBERS: Column = Column::new("MEMBERS", |team, view| access::members(view, team).join(", "));
    pub const SERVICES: Column = Column::new("SERVICES", |team, view| access::services(view, team).len().to_string())
        .sorted_by(|team, view| super::number(access::services(view, team).len()));
    pub const NODES: Column = Column::new("NODES", |team, view| access::nodes(view, team).join(", "));
}

/// The receivers of alerts. Their cells depend on the current time.
pub mod receiver {
    use wardroom_api::Word;
    use wardroom_api::v1::Receiver;
    use wardroom_view::alerts;

    type Column = super::Column<Receiver, i64>;

    pub const NAME: Column = Column::new("NAME", |it, _| it.name.clone());
    pub const KIND: Column = Column::new("KIND", |it, _| it.kind().word().to_owned());
    pub const TO: Column = Column::new("TO", |it, _| it.target.clone());
    pub const HEARTBEAT: Column =
        Column::new("HEARTBEAT", |it, _| alerts::heartbeat(it)).sorted_by(|it, _| super::number(it.heartbeat_ms));
    pub const STATE: Column = Column::new("STATE", |it, now_ms| alerts::delivery(it, *now_ms));
    pub const LAST_MESSAGE: Column = Column::new("LAST MESSAGE", |it, _| it.delivered.clone());
}

/// Who had a value that has leaked.
pub mod holder {
    use wardroom_view::exposure::Holder;

    type Column = super::Column<Holder, ()>;

    pub const WHO: Column = Column::new("WHO", |it, ()| it.who());
    pub const WHERE: Column = Column::new("WHERE", |it, ()| it.machines());
    pub const WHEN: Column = Column::new("WHEN", |it, ()| it.period()).sorted_by(|it, ()| it.from_ms);
    pub const NOW: Column =
        Column::new("NOW", |it, ()| it.state()).sorted_by(|it, ()| super::number(it.remaining.len()));
}
