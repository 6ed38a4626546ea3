//! Defines every reason for which the state refuses a command. A refusal is the same on every manager and changes
//! nothing. Its text says what to do next.

use std::fmt;

use wardroom_text::plural::plural;

use crate::model::node::Role;

/// The kind of a refusal, from which callers derive a status code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    Invalid,
    NotFound,
    AlreadyExists,
    /// The current state does not allow the command, for example because a secret is still in use.
    Precondition,
    /// The object has changed since the caller read it.
    Conflict,
}

/// Defines [`Refusal`] and its `kind` method from a list of variants that is grouped by kind.
macro_rules! refusals {
    ($($kind:ident {$($(#[$meta:meta])* $name:ident $(($($tuple:tt)*))? $({$($fields:tt)*})?,)*})*) => {
        /// The reason of a refusal. `Display` writes Docker's text, if Docker has one.
        #[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
        pub enum Refusal {
            $($($(#[$meta])* $name $(($($tuple)*))? $({$($fields)*})?,)*)*
        }

        impl Refusal {
            pub fn kind(&self) -> RefusalKind {
                match self {
                    $($(Self::$name { .. })|* => RefusalKind::$kind,)*
                }
            }
        }
    };
}

refusals! {
    Invalid {
        #[error("name must be provided")]
        NameMissing,
        #[error(
            "invalid name, only 64 [a-zA-Z0-9-_.] characters allowed, and the start and end character must be \
             [a-zA-Z0-9]"
        )]
        NameInvalid,
        #[error("secret data must be larger than 0 and less than 512000 bytes")]
        SizeInvalid,
        #[error("meta: name must be provided")]
        ServiceNameMissing,
        #[error("name must be valid as a DNS name component")]
        ServiceNameInvalid,
        #[error("name must be 63 characters or fewer")]
        ServiceNameTooLong,
        #[error(
            "the name of version {version}, '{name}', would be longer than 64 characters; create the secret again \
             under a shorter name"
        )]
        VersionNameTooLong { version: u32, name: String },
        #[error("{noun} ID must be provided")]
        ReferenceMissing { noun: Noun },
        #[error("{noun} {reference} is ambiguous ({matches} matches found)")]
        Ambiguous { noun: Noun, reference: String, matches: usize },
        #[error("a schedule, a hook, a database or a CA renews the value at its maximum age; set one with --max-age")]
        ScheduleWithoutAge,
        #[error("{} not found: {}", plural(.names.len(), "secret"), .names.join(", "))]
        SecretsNotFound { names: Vec<String> },
        #[error("malformed file secret reference, invalid target file name provided")]
        TargetMissing,
        #[error("secret target '{target}' {problem}; specify a path inside the secrets directory, such as db_password")]
        TargetUnsafe { target: String, problem: &'static str },
        #[error("secret references '{first}' and '{second}' have a conflicting target: '{target}'")]
        TargetConflict { first: String, second: String, target: String },
        #[error("invalid mode specified: {mode:o} contains bits other than permission bits; use 0000 to 0777, such as \
                 0444")]
        ModeInvalid { mode: u32 },
        #[error("unknown signal '{signal}'; use one of {}", crate::model::service::SIGNALS.join(", "))]
        SignalUnknown { signal: String },
        #[error("a service that runs a {executor} needs a command")]
        CommandMissing { executor: String },
        #[error("a service that only holds files cannot run a command; omit the command or choose another executor")]
        CommandUnwanted,
        #[error("command arguments cannot contain a NUL byte")]
        CommandNul,
        #[error("invalid {part}: {problem}")]
        SpecInvalid { part: String, problem: String },
        #[error("too many replicas ({replicas}); a service can have at most {most}")]
        ReplicasTooMany { replicas: u32, most: u32 },
        #[error("renaming services is not supported; create a new service and remove this one")]
        RenameUnsupported,
        #[error("service mode change is not allowed; create a new service and remove this one")]
        ModeChangeUnsupported,
        #[error("service {service} is listed twice in one change; list it only once")]
        ServiceNamedTwice { service: String },
        #[error("node {node} cannot be part of a new cluster: {problem}")]
        MemberInvalid { node: String, problem: String },
        #[error("a task of a replicated service needs a slot of 1 or higher; a task of a global service needs slot 0 \
                 and a node")]
        SlotInvalid,
        #[error("A valid join token is necessary to join this cluster")]
        TokenUnknown,
        #[error(
            "{} would join as a {node}, but this join token is for a {token}; use the {node} token",
            describe_node(.hostname)
        )]
        TokenOfOtherRole { hostname: String, node: Role, token: Role },
        #[error("a node cannot join: {problem}")]
        NodeInvalid { problem: String },
        #[error("a manager needs a Raft id; propose again with one")]
        RaftIdMissing,
        #[error("a join token needs a unique secret; propose again with a new one")]
        TokenInvalid,
        #[error("'{address}' is not a valid node address; specify host:port, such as 10.0.0.5:2377")]
        AddressInvalid { address: String },
        #[error("minimum certificate expiry time is: 1h0m0s")]
        CertificateLifetimeTooShort,
        #[error("{setting} must be {limits}")]
        SettingInvalid { setting: String, limits: String },
        #[error("an admin can access everything and cannot be in a team; choose the operator role, or omit the team")]
        AdminInTeam,
        #[error(
            "only the role of a Unix user can be changed directly; an operator with a certificate needs a new \
             certificate: `wardroom operator renew {name} --role ROLE`"
        )]
        RoleIsFixed { name: String },
        #[error("Cannot update to a cert with an identical key")]
        RootKeyReused,
        #[error("operator name '{name}' is not valid; use up to 64 characters from [a-zA-Z0-9-_.@], starting with a \
                 letter or digit")]
        OperatorNameInvalid { name: String },
        #[error("a lease must be 0 (never expires) or between 10 seconds and 365 days")]
        LeaseInvalid,
        #[error(
            "invalid placement constraint '{text}': {problem}; write KEY==VALUE or KEY!=VALUE with node.id, \
             node.hostname, node.role or node.labels.NAME"
        )]
        ConstraintInvalid { text: String, problem: String },
        #[error("autolock needs a new sealed unlock key; initialize the cluster, then turn on autolock with a new key")]
        UnlockKeyMissing,
    }
    NotFound {
        #[error("{noun} {reference} not found")]
        NotFound { noun: Noun, reference: String },
        #[error("secret {secret} has no version {version}; list its versions and choose one of them")]
        VersionNotFound { secret: String, version: u32 },
        #[error("no older root has the fingerprint {fingerprint}; check the cluster's current roots")]
        RootNotRetiring { fingerprint: String },
    }
    AlreadyExists {
        #[error("Unix user {user} is already operator {operator}; change that operator with `wardroom operator update \
                 {operator}`")]
        UnixUserTaken { user: String, operator: String },
        #[error("{noun} {name} already exists")]
        NameTaken { noun: Noun, name: String },
        #[error("{noun} id {id} already exists; propose again with a new id")]
        IdTaken { noun: Noun, id: String },
        #[error(
            "secret {name} already exists, and version {version} of '{secret}' needs that name; remove it, or create \
             '{secret}' again under another name"
        )]
        VersionNameTaken { secret: String, version: u32, name: String },
        #[error("node {hostname} already has this key; propose again with its id, {id}")]
        KeyTaken { hostname: String, id: String },
        #[error("{noun} id {id} was removed and cannot be reused; propose again with a new id")]
        IdRetired { noun: Noun, id: String },
        #[error("Raft id {raft_id} has been used by another manager; propose again with a new one")]
        RaftIdTaken { raft_id: u64 },
    }
    Precondition {
        #[error(
            "pattern {pattern} overlaps {other} of team {team}; no name may match the patterns of two teams, so choose \
             another pattern"
        )]
        PatternsOverlap { pattern: String, other: String, team: String },
        #[error(
            "team {team} still has members: {}; remove them, or move them to another team",
            abbreviate_list(.members)
        )]
        TeamHasMembers { team: String, members: Vec<String> },
        #[error(
            "secret '{secret}' is in use by the following {}: {}{}",
            plural(.services.len(), "service"), .services.join(", "), rollback_note(*.only_previous)
        )]
        SecretInUse {
            secret: String,
            /// The names of the services that use the secret, sorted.
            services: Vec<String>,
            /// No service uses the secret now, but a rollback could restore a spec that does.
            only_previous: bool,
        },
        #[error("secret '{secret}' is already revoked; rotate it to give it a new value, or remove it")]
        AlreadyRevoked { secret: String },
        #[error("version {version} of secret '{secret}' is already revoked")]
        VersionAlreadyRevoked { secret: String, version: u32 },
        #[error("secret '{secret}' has no current version; rotate it first")]
        NoCurrentVersion { secret: String },
        #[error(
            "the value of version {version} of secret '{secret}' is no longer stored; specify another version or use \
             the current version"
        )]
        VersionGone { secret: String, version: u32 },
        #[error("version {version} of secret '{secret}' cannot be destroyed: {need}")]
        VersionNeeded { secret: String, version: u32, need: String },
        #[error(
            "the retire hook of secret '{secret}' is revoking the value of version {version}; wait until the hook \
             finishes"
        )]
        BeingRetired { secret: String, version: u32 },
        #[error(
            "version {version} of secret '{secret}' is not retired yet; wait for its retire hook, or have an admin \
             remove it with `wardroom secret update --retire-off {secret}`"
        )]
        NotRetired { secret: String, version: u32 },
        #[error(
            "the key in version {version} of secret '{secret}' is not retired, and may still work at its provider; to \
             retire it, run `wardroom secret revoke {secret}`, or to keep it working, an admin runs `wardroom secret \
             update --retire-off {secret}`"
        )]
        KeyStillWorks { secret: String, version: u32 },
        #[error(
            "this is the key of version {version} of secret '{secret}', which was revoked or retired at its provider; \
             use a new key"
        )]
        Retired { secret: String, version: u32 },
        #[error(
            "the database account in version {version} of secret '{secret}' was disabled; get new credentials from \
             the secret's source"
        )]
        AccountDisabled { secret: String, version: u32 },
        #[error(
            "Docker Swarm service {service} was last reported to use secret '{secret}'; to remove the secret anyway, \
             an admin first runs `wardroom secret write-off {secret}`"
        )]
        SecretInSwarm { secret: String, service: String },
        #[error("service {service} does not have a previous spec")]
        NoPreviousSpec { service: String },
        #[error(
            "service {service} cannot be rolled back: its previous spec uses version {version} of secret '{secret}', \
             which has no value any more; update the service instead"
        )]
        WayBackGone { service: String, secret: String, version: u32 },
        #[error("this cluster is not initialized yet; initialize it first")]
        NotBootstrapped,
        #[error("this cluster is already initialized")]
        AlreadyBootstrapped,
        #[error("task {task} has not stopped; shut it down first")]
        TaskNotFinished { task: String },
        #[error("the erasure of task {task}'s files is not confirmed yet; wait for its node to respond")]
        TaskOwesReceipt { task: String },
        #[error("the rotation of '{secret}' is already being rolled back; wait until the rollback has finished")]
        RotationReturning { secret: String },
        #[error("secret '{secret}' cannot be rolled back: the value of its previous version is no longer stored; \
                 rotate it again")]
        NothingToReturnTo { secret: String },
        #[error("the rotation of '{secret}' is verified for only {verified} of {tasks} tasks; wait for the remaining \
                 receipts")]
        RotationUnproven { secret: String, verified: u32, tasks: u32 },
        #[error(
            "this {role} join token has expired; an admin gets a new one with `wardroom swarm join-token --rotate \
             --ttl 1h {role}`"
        )]
        TokenExpired { role: Role },
        #[error(
            "this {role} join token allowed {max_uses} {} and is used up; an admin gets a new one with \
             `wardroom swarm join-token --rotate --max-uses {max_uses} {role}`",
            plural(*.max_uses, "join")
        )]
        TokenUsedUp { role: Role, max_uses: u32 },
        #[error(
            "this cluster does not allow runners; an administrator allows them with `wardroom swarm update --runners`"
        )]
        RunnersRefused,
        #[error(
            "the token of runner {name} has expired; ask an administrator for a new one: \
             `wardroom operator renew {name}`"
        )]
        RunnerExpired { name: String },
        #[error(
            "runner {name} has started {most} programs within an hour, which is the most; wait, or add another runner"
        )]
        RunnersTooMany { name: String, most: usize },
        #[error("node {node} is a runner and cannot be promoted; join the machine with a join token instead")]
        NodeIsRunner { node: String },
        #[error("attempting to demote the last manager of the swarm; first join or promote another manager")]
        LastManager,
        #[error("node {node} is still being demoted; promote it once it is a worker")]
        StillDemoting { node: String },
        #[error("node {node} is not down and can't be removed")]
        NodeNotDown { node: String },
        #[error(
            "node {node} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before \
             removal"
        )]
        NodeIsManager { node: String },
        #[error(
            "{retiring} older roots are still in use; wait until they are retired, or remove the nodes that still use \
             them"
        )]
        RootsTooMany { retiring: usize },
        #[error(
            "{} certificate{} still signed by that root: {}; wait until they are renewed",
            .names.len(), plural_suffix_and_verb(.names.len()), abbreviate_list(.names)
        )]
        RootInUse { names: Vec<String> },
        #[error("cannot rotate because autolock is not turned on")]
        AutolockOff,
        #[error(
            "{orders} DEK rotations are waiting for {}; start these managers, or demote and remove them",
            abbreviate_list(.pending_managers)
        )]
        OrdersTooMany { orders: usize, pending_managers: Vec<String> },
        #[error("network {network} is in use by service {service}")]
        NetworkInUse { network: String, service: String },
        #[error("a cluster can have at most {most} {noun}s; remove one first")]
        TooMany { noun: Noun, most: usize },
    }
    Conflict {
        #[error("update out of sequence")]
        OutOfSequence,
        #[error("the update of service {service} cannot change to that state now; plan again")]
        UpdateStep { service: String },
        #[error("service {service} has no grant for '{target}' with that version; plan again")]
        NotGranted { service: String, target: String },
        #[error("service {service} has a new spec; plan again")]
        GenerationGone { service: String },
        #[error("task {task} is already assigned to a node; plan again")]
        TaskPlaced { task: String },
        #[error("rotation {rotation} has finished; check the secret's current state")]
        RotationOver { rotation: String },
        #[error("rotation {rotation} cannot change to that phase now; plan again")]
        RotationStep { rotation: String },
        #[error("node {node} should be a {desired}; plan again")]
        RoleNotDesired { node: String, desired: Role },
        #[error("unlock key epoch {epoch} does not follow the current one, {current}; read the cluster's state again")]
        UnlockKeyEpoch { epoch: u32, current: u32 },
        #[error("unlock key epoch {epoch} is not the current one, {current}; read and confirm the current key")]
        UnlockKeyGone { epoch: u32, current: u32 },
        #[error("node {node} is not a manager and has no keys; plan again")]
        NotAManager { node: String },
        #[error("node {node} reports that it has {what}, which does not exist in this cluster; check that node")]
        KeysUnknown { node: String, what: String },
        #[error("a group of changes cannot contain another group; propose one flat list")]
        Nested,
    }
}

/// The kinds of objects in the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Noun {
    Secret,
    Service,
    Node,
    Task,
    Rotation,
    Operator,
    Network,
    FileRecord,
    Receiver,
    Mute,
    Forwarder,
    Backup,
    Team,
    Pattern,
}

impl fmt::Display for Noun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// Returns what to append to a singular noun so that it agrees with `count`. For example, `certificate` becomes
/// `certificate is` or `certificates are`.
fn plural_suffix_and_verb(count: usize) -> &'static str {
    if count == 1 { " is" } else { "s are" }
}

/// Returns the explanation to append to the "secret is in use" error if only a rollback could bring the secret back
/// into use. Otherwise returns an empty string.
fn rollback_note(only_previous: bool) -> &'static str {
    if only_previous { " (its update is still running and may be rolled back to it; wait for the update)" } else { "" }
}

/// Lists the first five names, and counts the others.
fn abbreviate_list(names: &[String]) -> String {
    let (listed_names, omitted_names) = names.split_at(names.len().min(5));
    let suffix = if omitted_names.is_empty() { String::new() } else { format!(" and {} more", omitted_names.len()) };
    listed_names.join(", ") + &suffix
}

fn describe_node(hostname: &str) -> String {
    if hostname.is_empty() { "this node".to_owned() } else { format!("node {hostname}") }
}

#[cfg(test)]
mod tests;
