//! Defines the identities of callers, and checks what each of them may call.
//!
//! A call is checked in two steps. Before its body is read, `authorize` compares the caller's role with the method's
//! row in `wardroom_api::rights`. Then, if the caller is a member of a team, `team_rules` checks the objects that the
//! request names.
//!
//! # Guarantees
//!
//! - Access is denied by default, so that a forgotten rule cannot open anything. Nobody may call a method that has no
//!   row. A member may make a request only if its row allows any request, or if `team_rules` has a check for it.
//! - Only a manager can make a call on behalf of someone else. The headers that name the original caller are ignored on
//!   every other connection (`caller`).
//! - A member's request fails if a reference to a secret or a service matches nothing, because another team could
//!   create a matching object between the check and the change.
//! - Every check depends only on the caller, the request and one state, so managers with the same state decide alike.
//!
//! # Assumptions
//!
//! - The identity of a connection is authentic. The `net` module takes it from a verified certificate or from the
//!   kernel.
//! - Managers are trusted to name the original caller truthfully. They hold the cluster's keys, so a lie would gain
//!   them nothing.
//! - Other modules run these checks. `manager/access_check.rs` runs `authorize` for every call, and refuses removed
//!   callers. `Call::new` in `control/call.rs` runs `team_rules`.
//! - Whatever depends on more than the names in a request is checked by its handler. For example,
//!   `control/teams/service_limits.rs` checks the secrets that a service refers to.

pub(crate) mod authorize;
pub(crate) mod caller;
pub(crate) mod denial;
pub(crate) mod member;
pub(crate) mod own_node;
pub(crate) mod team_rules;
