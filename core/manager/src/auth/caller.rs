//! Defines the identity of a caller. The identity comes from the caller's connection or, if another manager has
//! forwarded the call, from the headers that this other manager added.
//!
//! The audit log and forwarded calls write an identity as a kind and a name:
//!
//! ```text
//! admin:root         an admin at a manager's local socket
//! admin:root (ada)   an admin at the local socket who logged in as another user, for example before `sudo`
//! user:ada           a user in the socket's group at a locked manager, which cannot look up roles
//! viewer:ada         an operator's certificate or Unix user, with the name from the state
//! operator:ada
//! remote-admin:ada   an admin's certificate; `admin:ada` is a local user
//! runner:ci          a worker that joined with a runner's token, when it asks for secrets
//! unlisted:<id>      an operator's certificate that the state does not list, or a Unix user without a role
//! manager:<node id>  a node's certificate
//! worker:<node id>
//! nobody             no certificate
//! ```

use http::HeaderMap;
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};
use wardroom_state::State;
use wardroom_state::command::Actor;
use wardroom_state::model::ids::OperatorId;
use wardroom_state::model::operator::OperatorRole;
use wardroom_state::model::team::GROUP_ADMIN_PREFIX;

/// The header of a forwarded call that names the original caller. It is accepted only from managers.
pub(crate) const ACTOR_HEADER: &str = "wardroom-actor";
/// The header of a forwarded call that has the original caller's address. It is accepted only from managers.
pub(crate) const FROM_HEADER: &str = "wardroom-from";
/// The header of a forwarded call that has the original caller's id (`Caller::subject`). It is accepted only from
/// managers.
pub(crate) const SUBJECT_HEADER: &str = "wardroom-subject";
/// The header that says how many identical denied calls a forwarded call stands for. A follower sets it when it repeats
/// a denied call on the leader, so that the leader can write the number to the audit log. It is accepted only from
/// managers.
pub(crate) const COUNT_HEADER: &str = "wardroom-count";

/// Who a caller is, according to its certificate or its Unix user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Identity {
    /// An admin at the local socket, identified by the kernel.
    Local(String),
    /// An operator's certificate or Unix user, with the operator's name from the state.
    Operator(OperatorRole, String),
    /// An operator's certificate whose id the state does not list, for example after a restore from an older backup, or
    /// a Unix user without a role.
    Unlisted(String),
    Manager(String),
    Worker(String),
    /// A caller without a certificate.
    Nobody,
}

impl Identity {
    /// The identity of a Unix user who has been given `role`. An admin gets the full rights of the local socket.
    pub(crate) fn for_unix_user(role: OperatorRole, name: String) -> Self {
        if role == OperatorRole::Admin { Self::Local(name) } else { Self::Operator(role, name) }
    }

    /// The identity as it is written in the audit log and in forwarded calls, for example `viewer:ada`.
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
        let Some((prefix, name)) = text.split_once(':') else { return Self::Nobody };
        if name.is_empty() {
            return Self::Nobody;
        }

        let name = name.to_owned();
        match prefix {
            "admin" => Self::Local(name),
            "unlisted" => Self::Unlisted(name),
            "manager" => Self::Manager(name),
            "worker" => Self::Worker(name),
            _ => {
                let roles = [OperatorRole::Viewer, OperatorRole::Operator, OperatorRole::Admin, OperatorRole::Runner];
                match roles.into_iter().find(|role| operator_prefix(*role) == prefix) {
                    Some(role) => Self::Operator(role, name),
                    None => Self::Nobody,
                }
            }
        }
    }

    /// The caller's name or id, up to its first space or colon: `root` for the local admin `root (ada)`. It is empty
    /// for `Nobody`.
    pub(crate) fn short_name(&self) -> &str {
        match self {
            Self::Local(name)
            | Self::Operator(_, name)
            | Self::Unlisted(name)
            | Self::Manager(name)
            | Self::Worker(name) => name.split([':', ' ']).next().unwrap_or_default(),
            Self::Nobody => "",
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

/// The caller of one request. The server stores a caller with each connection, and copies it into the extensions of
/// each request on that connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) identity: Identity,
    /// The id that is used to look up the caller's team, and whether the caller has been removed from the cluster.
    ///
    /// This is the id of a node or an operator. For a Unix user in the group that owns the local socket, it is
    /// [`GROUP_ADMIN_PREFIX`] followed by the user name. It is `None` for root.
    pub(crate) subject: Option<String>,
    /// The caller's network address, or `local` for the local socket.
    pub(crate) from: String,
    /// Whether another manager forwarded the call. Such a call is not forwarded again.
    pub(crate) forwarded: bool,
    /// Whether the caller has connected with a manager's certificate, even if it counts as a worker.
    pub(crate) has_manager_certificate: bool,
}

impl Caller {
    /// Returns the caller that the access check has attached to the request, or [`Identity::Nobody`] if there is none.
    pub(crate) fn from_request<T>(request: &Request<T>) -> Self {
        match request.extensions().get::<Self>() {
            Some(caller) => caller.clone(),
            None => Self::new(Identity::Nobody, "unknown"),
        }
    }

    pub(crate) fn new(identity: Identity, from: impl Into<String>) -> Self {
        let subject = identity.node_id().map(str::to_owned);
        Self { subject, identity, from: from.into(), forwarded: false, has_manager_certificate: false }
    }

    /// A caller whose certificate contains the id `subject`.
    pub(crate) fn certified(identity: Identity, subject: impl Into<String>, from: impl Into<String>) -> Self {
        Self { subject: Some(subject.into()), ..Self::new(identity, from) }
    }

    /// The name of the Unix user, if the caller has access only through the Unix group that owns the local socket.
    pub(crate) fn group_user(&self) -> Option<&str> {
        self.subject.as_deref()?.strip_prefix(GROUP_ADMIN_PREFIX)
    }

    /// Looks up the role of a Unix user who has access through the group that owns the local socket.
    ///
    /// If membership of the group is enough to make the user an admin, the caller is returned unchanged, as is every
    /// other kind of caller. Otherwise the user gets the role from the cluster state, or becomes [`Identity::Unlisted`]
    /// if there is none.
    pub(crate) fn with_unix_user_role(self, state: &State) -> Self {
        let Some(user) = self.group_user() else { return self };
        if state.teams().is_group_admin(user) {
            return self;
        }

        let operator = state.teams().unix_users.get(user).and_then(|id| state.operators().get(id));
        let Some(operator) = operator else {
            return Self { identity: Identity::Unlisted(user.to_owned()), ..self };
        };
        let identity = Identity::for_unix_user(operator.role, operator.name.clone());
        Self { identity, subject: Some(operator.id.to_string()), ..self }
    }

    /// Looks up an operator's role again, because it can change while a stream is open. Other callers are unchanged.
    pub(crate) fn with_current_role(self, state: &State) -> Self {
        let Some(subject) = self.subject.as_deref() else { return self };
        let Some(operator) = state.operators().get(&OperatorId::new(subject)) else { return self };
        Self { identity: Identity::Operator(operator.role, operator.name.clone()), ..self }
    }

    /// Returns the caller on whose behalf this call is made.
    ///
    /// If `self` is a manager that forwards a call, that is the caller named in the forwarding headers. Otherwise it is
    /// `self`, because only managers may act for another caller.
    pub(crate) fn original_caller(&self, headers: &HeaderMap) -> Self {
        let (Identity::Manager(_), Some(actor)) = (&self.identity, header_text(headers, ACTOR_HEADER)) else {
            return self.clone();
        };
        Self {
            identity: Identity::from_actor_name(actor),
            subject: header_text(headers, SUBJECT_HEADER).map(str::to_owned),
            from: header_text(headers, FROM_HEADER).unwrap_or(&self.from).to_owned(),
            forwarded: true,
            has_manager_certificate: false,
        }
    }

    /// Adds the headers that name this caller to a request that a manager forwards on its behalf.
    pub(crate) fn add_forwarding_headers<M>(&self, mut request: Request<M>) -> Request<M> {
        request.metadata_mut().insert(ACTOR_HEADER, header_value(&self.identity.actor_name()));
        request.metadata_mut().insert(FROM_HEADER, header_value(&self.from));
        if let Some(subject) = &self.subject {
            request.metadata_mut().insert(SUBJECT_HEADER, header_value(subject));
        }
        request
    }

    /// How many denied calls the audit log should count if this call is denied. This is 1, unless another manager
    /// forwards the call in place of several identical ones, and gives their number in a header.
    pub(crate) fn denied_call_count(&self, headers: &HeaderMap) -> u32 {
        let is_forwarded = matches!(self.identity, Identity::Manager(_)) && headers.contains_key(ACTOR_HEADER);
        match header_text(headers, COUNT_HEADER) {
            Some(count) if is_forwarded => count.parse().unwrap_or(1),
            _ => 1,
        }
    }

    /// The host that the caller connects from, without the port, or `local` for the local socket.
    pub(crate) fn host(&self) -> &str {
        let host = match self.from.rsplit_once(':') {
            Some((host, _port)) => host,
            None => &self.from,
        };
        host.trim_start_matches('[').trim_end_matches(']')
    }

    /// The caller as it is recorded in proposals and in the audit log.
    pub(crate) fn actor(&self) -> Actor {
        Actor { name: self.identity.actor_name(), from: self.from.clone() }
    }
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Converts text to a header value, with `?` in place of each character that is not printable ASCII.
fn header_value(text: &str) -> MetadataValue<Ascii> {
    let printable: String = text.chars().map(|c| if c.is_ascii_graphic() || c == ' ' { c } else { '?' }).collect();
    MetadataValue::try_from(printable).expect("printable ASCII is valid metadata")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(actor: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(ACTOR_HEADER, actor.parse().unwrap());
        headers.insert(FROM_HEADER, "local".parse().unwrap());
        headers
    }

    #[test]
    fn a_manager_can_forward_calls_for_other_callers() {
        let manager = Caller::new(Identity::Manager("m1".into()), "10.0.0.1:9");
        let resolved = manager.original_caller(&headers("admin:root"));
        assert_eq!(resolved.identity, Identity::Local("root".into()));
        assert_eq!(resolved.from, "local");
        assert_eq!(resolved.subject, None);
        assert!(resolved.forwarded);
        let mut named = headers("viewer:ada");
        named.insert(SUBJECT_HEADER, "o1".parse().unwrap());
        assert_eq!(manager.original_caller(&named).subject.as_deref(), Some("o1"));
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
            assert_eq!(caller.original_caller(&headers("admin:root")), caller);
        }
    }

    #[test]
    fn only_a_manager_can_send_a_count_of_denied_calls() {
        let mut headers = headers("worker:w1");
        headers.insert(COUNT_HEADER, "40".parse().unwrap());
        let counts = |identity| Caller::new(identity, "10.0.0.2:9").denied_call_count(&headers);
        assert_eq!(counts(Identity::Manager("m1".into())), 40);
        assert_eq!(counts(Identity::Worker("w1".into())), 1);
        assert_eq!(counts(Identity::Local("me".into())), 1);
        headers.insert(COUNT_HEADER, "many".parse().unwrap());
        let manager = Caller::new(Identity::Manager("m1".into()), "10.0.0.2:9");
        assert_eq!(manager.denied_call_count(&headers), 1);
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
