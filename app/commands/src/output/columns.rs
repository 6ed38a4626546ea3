//! Defines the columns that both a command's table and a list in the console show. The console may give a column
//! another title, and adds colours and symbols.

/// A column of a table of `T`. `C` is any further context that the cells depend on, such as the current time.
pub struct Column<T, C> {
    /// The heading, which must stay stable: scripts read it, and `--format` derives a field name from it.
    pub heading: &'static str,
    pub text: fn(&T, &C) -> String,
    /// Returns the count or time by which the column is sorted. Without it, the column is sorted by its text.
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

/// Converts a count to a sort value, saturating if it is too large.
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
    pub const MEMBERS: Column = Column::new("MEMBERS", |team, view| access::team_members(view, team).join(", "));
    pub const SERVICES: Column =
        Column::new("SERVICES", |team, view| access::team_services(view, team).len().to_string())
            .sorted_by(|team, view| super::number(access::team_services(view, team).len()));
    pub const NODES: Column = Column::new("NODES", |team, view| access::team_hostnames(view, team).join(", "));
}

/// The columns of alert receivers. Their context is the current time in milliseconds.
pub mod receiver {
    use wardroom_api::Labeled;
    use wardroom_api::v1::Receiver;
    use wardroom_view::alerts;

    type Column = super::Column<Receiver, i64>;

    pub const NAME: Column = Column::new("NAME", |receiver, _| receiver.name.clone());
    pub const KIND: Column = Column::new("KIND", |receiver, _| receiver.kind().label().to_owned());
    pub const TO: Column = Column::new("TO", |receiver, _| receiver.target.clone());
    pub const HEARTBEAT: Column = Column::new("HEARTBEAT", |receiver, _| alerts::describe_heartbeat(receiver))
        .sorted_by(|receiver, _| super::number(receiver.heartbeat_ms));
    pub const STATE: Column = Column::new("STATE", |receiver, now_ms| alerts::delivery_status(receiver, *now_ms));
    pub const LAST_MESSAGE: Column = Column::new("LAST MESSAGE", |receiver, _| receiver.delivered.clone());
}

/// The columns of the table that shows who has had a leaked value.
pub mod holder {
    use wardroom_view::exposure::Holder;

    type Column = super::Column<Holder, ()>;

    pub const WHO: Column = Column::new("WHO", |holder, ()| holder.title());
    pub const WHERE: Column = Column::new("WHERE", |holder, ()| holder.describe_machines());
    pub const WHEN: Column =
        Column::new("WHEN", |holder, ()| holder.describe_period()).sorted_by(|holder, ()| holder.from_ms);
    pub const NOW: Column = Column::new("NOW", |holder, ()| holder.describe_state())
        .sorted_by(|holder, ()| super::number(holder.remaining_file_hosts.len()));
}
