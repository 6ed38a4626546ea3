//! Defines the identity of a caller: proven by its connection, or vouched for by a manager.
//!
//! The audit chain and forwarded calls write an identity as a kind and a name:
//!
//! ```text
//! admin:root         an admin at a manager's local socket
//! admin:root (ada)   the same, who has logged in as another user, as before `sudo`
//! user:ada           a user of the socket's group at a locked manager, which knows no roles
//! viewer:ada         an operator's certificate or Unix user, with the name from the state
//! operator:ada
//! remote-admin:ada   an admin's certificate; `admin:ada` is a local user
//! runner:ci          a worker that a runner's token has admitted, when it asks for secrets
//! unlisted:<id>      an operator's certificate that the state does not list, or a Unix user without a role
//! manager:<node id>  a node's certificate
//! worker:<node id>
//! nobody             no certificate
//! ```

use http::HeaderMap;
use tonic::Request;
use tonic::metadata::MetadataValue;
use wardroom_state::State;
use wardroom_state::command::Actor;
use wardroom_state::model::ids::OperatorId;
use wardroom_state::model::operator::OperatorRole;
use wardroom_state::model::team::GROUP_ADMIN;

/// Metadata of a forwarded call: the original caller and its address. Accepted only from managers.
pub(crate) const ACTOR: &str = "wardroom-actor";
pub(crate) const FROM: &str = "wardroom-from";
/// Metadata of a forwarded call: the id in the caller's certificate. Accepted only from managers.
pub(crate) const SUBJECT: &str = "wardroom-subject";
/// Metadata of a denied call that is forwarded to be recorded: the number of calls it represents. Accepted only from
/// managers.
pub(crate) const COUNT: &str = "wardroom-count";

/// The identity that a connection has proven.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Identity {
    /// An admin at the local socket, identified by the kernel.
    Local(String),
    /// An operator's certificate or Unix user, with the operator's name from the state.
    Operator(OperatorRole, String),
    /// The id in an operator's certificate that the state does not list, for example after a restore from an older
    /// backup.
    Unlisted(String),
    Manager(String),
    Worker(String),
    Nobody,
}

impl Identity {
    /// The identity of an operator that names a Unix user.
    pub(crate) fn of_unix_user(role: OperatorRole, name: String) -> Self {
        if role == OperatorRole::Admin { Self::Local(name) } else { Self::Operator(role, name) }
    }

    /// The name for the audit chain, as listed above.
    pub(crate) fn actor_name(&self) -> String {
        match self {
            Self::Local(user) => format!("admin:{user}"),
            Self::Operator(role, name) => format!("{}:{name}", operator_prefix(*role)),
            Self::Unlisted(id) => format!("unlisted:{id}"),
            Self::Manager(id) => format!("manager:{id}"),
            Self::Worker(id) => format!("worker:{id}"),
            Self::Nobody => "nobody".to_owned(),
        }
    }

    /// Parses the result of [`Self::actor_name`]. Any other text gives `Nobody`.
    fn from_actor_name(text: &str) -> Self {
        let Some((prefix, name)) = text.split_once(':').filter(|(_, name)| !name.is_empty()) else {
            return Self::Nobody;
        };
        let name = name.to_owned();
        match prefix {
            "admin" => Self::Local(name),
            "unlisted" => Self::Unlisted(name),
            "manager" => Self::Manager(name),
            "worker" => Self::Worker(name),
            _ => {
                let roles = [OperatorRole::Viewer, OperatorRole::Operator, OperatorRole::Admin, OperatorRole::Runner];
                let role = roles.into_iter().find(|role| operator_prefix(*role) == prefix);
                role.map_or(Self::Nobody, |role| Self::Operator(role, name))
            }
        }
    }

    pub(crate) fn node_id(&self) -> Option<&str> {
        match self {
            Self::Manager(id) | Self::Worker(id) => Some(id),
            Self::Local(_) | Self::Operator(..) | Self::Unlisted(_) | Self::Nobody => None,
        }
    }
}

fn operator_prefix(role: OperatorRole) -> &'static str {
    match role {
        OperatorRole::Viewer => "viewer",
        OperatorRole::Operator => "operator",
        OperatorRole::Admin => "remote-admin",
        OperatorRole::Runner => "runner",
    }
}

/// The caller of one request. Each connection has a caller as its connect info, which is copied into the extensions of
/// its requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) identity: Identity,
    /// The id of a node or an operator, or the subject of an admin by the socket's group. `None` for root.
    pub(crate) subject: Option<String>,
    /// `local` or an address.
    pub(crate) from: String,
    /// Whether another manager forwarded the call. Such a call is not forwarded again.
    pub(crate) forwarded: bool,
}

impl Caller {
    /// The caller that the access check has attached to the request. Without one it is nobody.
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        let known = request.extensions().get::<Self>().cloned();
        known.unwrap_or_else(|| Self::new(Identity::Nobody, "unknown"))
    }

    pub(crate) fn new(identity: Identity, from: impl Into<String>) -> Self {
        Self { subject: identity.node_id().map(str::to_owned), identity, from: from.into(), forwarded: false }
    }

    pub(crate) fn certified(identity: Identity, subject: impl Into<String>, from: impl Into<String>) -> Self {
        Self { subject: Some(subject.into()), ..Self::new(identity, from) }
    }

    /// The Unix user of an admin by the socket's group.
    pub(crate) fn group_user(&self) -> Option<&str> {
        self.subject.as_deref()?.strip_prefix(GROUP_ADMIN)
    }

    /// Gives a user of the socket's group the role that the state has for that user.
    pub(crate) fn with_role(self, state: &State) -> Self {
        let Some(user) = self.group_user().filter(|user| !state.teams().is_group_admin(user)) else { return self };
        let Some(operator) = state.teams().unix_users.get(user).and_then(|id| state.operators().get(id)) else {
            return Self { identity: Identity::Unlisted(user.to_owned()), ..self };
        };
        let identity = Identity::of_unix_user(operator.role, operator.name.clone());
        Self { identity, subject: Some(operator.id.to_string()), ..self }
    }

    /// The caller of a stream, with the role that its operator has by now.
    pub(crate) fn with_current_role(self, state: &State) -> Self {
        let operator = self.subject.as_deref().and_then(|id| state.operators().get(&OperatorId::new(id)));
        let Some(operator) = operator else { return self };
        Self { identity: Identity::Operator(operator.role, operator.name.clone()), ..self }
    }

    /// The original caller: the one in the headers if a manager forwards the call, or else the connected caller.
    pub(crate) fn resolve(&self, headers: &HeaderMap) -> Self {
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
        match (&self.identity, text(ACTOR)) {
            (Identity::Manager(_), Some(actor)) => Self {
                identity: Identity::from_actor_name(&actor),
                subject: text(SUBJECT),
                from: text(FROM).unwrap_or_else(|| self.from.clone()),
                forwarded: true,
            },
            _ => self.clone(),
        }
    }

    /// Names this caller in a call that a manager forwards for it; see [`Self::resolve`].
    pub(crate) fn vouch<M>(&self, mut request: Request<M>) -> Request<M> {
        let text = |text: &str| {
            let printable: String =
                text.chars().map(|c| if c.is_ascii_graphic() || c == ' ' { c } else { '?' }).collect();
            MetadataValue::try_from(printable).expect("printable ASCII is valid metadata")
        };
        request.metadata_mut().insert(ACTOR, text(&self.identity.actor_name()));
        request.metadata_mut().insert(FROM, text(&self.from));
        if let Some(subject) = &self.subject {
            request.metadata_mut().insert(SUBJECT, text(subject));
        }
        request
    }

    /// How many denied calls this call represents. More than one only if a manager forwards them with a count.
    pub(crate) fn stands_for(&self, headers: &HeaderMap) -> u32 {
        let counted = headers.get(COUNT).and_then(|count| count.to_str().ok()?.parse().ok());
        match (&self.identity, headers.contains_key(ACTOR), counted) {
            (Identity::Manager(_), true, Some(count)) => count,
            _ => 1,
        }
    }

    /// The host that the caller connects from, without the port. For local callers, `local`.
    pub(crate) fn host(&self) -> &str {
        let host = self.from.rsplit_once(':').map_or(self.from.as_str(), |(host, _)| host);
        host.trim_start_matches('[').trim_end_matches(']')
    }

    pub(crate) fn actor(&self) -> Actor {
        Actor { name: self.identity.actor_name(), from: self.from.clone() }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use super::*;

    fn headers(actor: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(ACTOR, actor.parse().unwrap());
        headers.insert(FROM, "local".parse().unwrap());
        headers
    }

    #[test]
    fn a_manager_can_forward_calls_for_other_callers() {
        let manager = Caller::new(Identity::Manager("m1".into()), "10.0.0.1:9");
        let resolved = manager.resolve(&headers("admin:root"));
        assert_eq!(resolved.identity, Identity::Local("root".into()));
        assert_eq!(resolved.from, "local");
        assert_eq!(resolved.subject, None);
        assert!(resolved.forwarded);
        let mut named = headers("viewer:ada");
        named.insert(SUBJECT, "o1".parse().unwrap());
        assert_eq!(manager.resolve(&named).subject.as_deref(), Some("o1"));
    }

    #[test]
    fn other_callers_cannot_name_an_actor() {
        for identity in [
            Identity::Worker("w1".into()),
            Identity::Nobody,
            Identity::Local("me".into()),
            Identity::Operator(OperatorRole::Admin, "ada".into()),
            Identity::Unlisted("o1".into()),
        ] {
            let caller = Caller::new(identity, "10.0.0.2:9");
            assert_eq!(caller.resolve(&headers("admin:root")), caller);
        }
    }

    #[test]
    fn only_a_manager_can_send_a_count_of_denied_calls() {
        let mut headers = headers("worker:w1");
        headers.insert(COUNT, "40".parse().unwrap());
        let counts = |identity| Caller::new(identity, "10.0.0.2:9").stands_for(&headers);
        assert_eq!(counts(Identity::Manager("m1".into())), 40);
        assert_eq!(counts(Identity::Worker("w1".into())), 1);
        assert_eq!(counts(Identity::Local("me".into())), 1);
        headers.insert(COUNT, "many".parse().unwrap());
        let manager = Caller::new(Identity::Manager("m1".into()), "10.0.0.2:9");
        assert_eq!(manager.stands_for(&headers), 1);
    }

    #[test]
    fn every_identity_can_be_parsed_from_its_name() {
        for identity in [
            Identity::Local("a:b".into()),
            Identity::Local("ada".into()),
            Identity::Operator(OperatorRole::Viewer, "ada".into()),
            Identity::Operator(OperatorRole::Operator, "ada".into()),
            Identity::Operator(OperatorRole::Admin, "ada".into()),
            Identity::Operator(OperatorRole::Runner, "ci".into()),
            Identity::Unlisted("o".into()),
            Identity::Manager("m".into()),
            Identity::Worker("w".into()),
        ] {
            assert_eq!(Identity::from_actor_name(&identity.actor_name()), identity);
        }
        for text in ["", "admin", "admin:", "root", "system", "nobody", "owner:ada"] {
            assert_eq!(Identity::from_actor_name(text), Identity::Nobody, "{text}");
        }
    }

    #[test]
    fn a_caller_s_host_is_its_address_without_the_port() {
        let host = |from: &str| Caller::new(Identity::Nobody, from).host().to_owned();
        assert_eq!(host("10.0.0.7:4711"), "10.0.0.7");
        assert_eq!(host("[fe80::1]:4711"), "fe80::1");
        assert_eq!(host("local"), "local");
    }
}
