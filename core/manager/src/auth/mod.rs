//! Defines the identities of callers, and checks what each of them may call.

pub(crate) mod authorize;
pub(crate) mod caller;
pub(crate) mod denial;
pub(crate) mod member;
pub(crate) mod team_rules;
