//! Defines what the messages of gRPC methods have in common, so that one function can make any call, ask for the plan
//! of any change, or encrypt the plaintext in any message. `generated/methods.rs` implements the traits from the
//! protos.

use prost::Message;
use tonic::Status;

use crate::v1::{Confidential, Plan, RehearsedCall, Value, value::Source};
use crate::{RequestRef, Rpc};

/// The request of any method, including those with streams.
pub trait RpcRequest: Message {
    const RPC: Rpc;

    fn to_ref(&self) -> RequestRef<'_>;
}

/// The request of a method that returns one answer.
pub trait Method: RpcRequest + Plaintext + Clone + 'static {
    type Answer: Message + Plaintext + Default + 'static;
    /// For example `/wardroom.v1.Control/CreateSecret`.
    const PATH: &'static str = Self::RPC.path();
    /// Whether the request or the answer may contain plaintext.
    const IS_CONFIDENTIAL: bool = Self::HAS_PLAINTEXT || Self::Answer::HAS_PLAINTEXT;

    /// Gives mutable access to the request's `plan_only` and `plan_basis` fields, with which a client previews a change
    /// and then confirms it. Returns `None` if this kind of request has no preview.
    fn plan_fields(&mut self) -> Option<(&mut bool, &mut String)> {
        None
    }

    /// Returns whether the request asks for a change. A request with `plan_only` set does not, because it asks only for
    /// a preview. This modifies nothing, and takes `&mut self` only because [`Self::plan_fields`] does.
    fn is_change(&mut self) -> bool {
        if !Self::RPC.rights().is_change {
            return false;
        }
        match self.plan_fields() {
            Some((plan_only, _plan_basis)) => !*plan_only,
            None => true,
        }
    }
}

impl RehearsedCall {
    /// Encodes a request, so that a manager can check it without making the change.
    pub fn from_request<R: RpcRequest>(request: &R) -> Self {
        Self { method: R::RPC.path().to_owned(), request: Some(Confidential::new(request.encode_to_vec())) }
    }

    /// Returns the method that is called, or `None` if only a later release has that method.
    pub fn rpc(&self) -> Option<Rpc> {
        Rpc::with_path(&self.method)
    }

    /// Decodes the request that a client wants the manager to check without making the change.
    pub fn decode_request<R: RpcRequest + Default>(&self) -> Result<R, Status> {
        let bytes: &[u8] = match &self.request {
            Some(request) => &request.bytes,
            None => &[],
        };
        R::decode(bytes).map_err(|error| Status::invalid_argument(format!("invalid request: {error}")))
    }
}

/// A message that may contain values, tokens, keys or passphrases.
pub trait Plaintext {
    /// Whether this type of message has any field for plaintext.
    const HAS_PLAINTEXT: bool;

    /// Returns all buffers of the message that contain plaintext, so that the caller can encrypt or decrypt them.
    fn plaintext(&mut self) -> Vec<&mut Vec<u8>>;
}

/// The answer to a call that changes something.
pub trait ChangeAnswer: Message {
    /// The Raft index of the change, or 0 if nothing changed.
    fn index(&self) -> u64;

    fn outcome(self) -> Outcome;
}

/// The fields that the answer to any change may contain. Fields that a particular answer lacks are empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// The Raft index of the change, or 0 if nothing changed.
    pub index: u64,
    pub id: String,
    pub rotation_id: String,
    /// The number of the disk key (DEK) rotation that the change started, or 0 if it started none.
    pub order: u64,
    pub epoch: u32,
    pub destroyed: Vec<String>,
    pub leader: String,
    /// After a handover of the leadership, how long the cluster could not accept changes.
    pub gap_ms: u64,
    pub plan: Option<Plan>,
}

impl Plaintext for Confidential {
    const HAS_PLAINTEXT: bool = true;

    fn plaintext(&mut self) -> Vec<&mut Vec<u8>> {
        vec![&mut self.bytes]
    }
}

impl Plaintext for Value {
    const HAS_PLAINTEXT: bool = true;

    fn plaintext(&mut self) -> Vec<&mut Vec<u8>> {
        match &mut self.source {
            Some(Source::Bytes(bytes)) => vec![bytes],
            Some(Source::Generate(_) | Source::From(_) | Source::Earlier(_) | Source::RotateHook(_)) | None => {
                Vec::new()
            }
        }
    }
}

/// Defines [`Rpc`] and [`RequestRef`], and implements [`RpcRequest`]. Each row is `"path": Method(Request);`.
macro_rules! rpcs {
    ($($path:literal: $name:ident($request:ident);)+) => {
        /// A gRPC method. [`Self::rights`] says who may call it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Rpc {
            $($name,)+
        }

        impl Rpc {
            /// All methods, sorted by path.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            pub const fn path(self) -> &'static str {
                match self {
                    $(Self::$name => $path,)+
                }
            }

            pub fn with_path(path: &str) -> Option<Self> {
                match path {
                    $($path => Some(Self::$name),)+
                    _ => None,
                }
            }
        }

        /// A request whose method is known only at run time.
        #[derive(Clone, Copy)]
        pub enum RequestRef<'a> {
            $($name(&'a crate::v1::$request),)+
        }

        $(impl crate::RpcRequest for crate::v1::$request {
            const RPC: Rpc = Rpc::$name;

            fn to_ref(&self) -> RequestRef<'_> {
                RequestRef::$name(self)
            }
        })+
    };
}
pub(crate) use rpcs;

/// Implements [`Method`]. Each row is `Request -> Answer`, followed by the two plan fields if the request has them.
macro_rules! methods {
    ($($request:ident -> $answer:ident $(, $plan_only:ident, $plan_basis:ident)?;)+) => {$(
        impl crate::Method for crate::v1::$request {
            type Answer = crate::v1::$answer;

            $(fn plan_fields(&mut self) -> Option<(&mut bool, &mut String)> {
                Some((&mut self.$plan_only, &mut self.$plan_basis))
            })?
        }
    )+};
}
pub(crate) use methods;

/// Implements [`Plaintext`]. Each row lists a message, and those of its fields that are a `Confidential` or a `Value`.
macro_rules! plaintext {
    ($($message:ident: $($field:ident)*;)+) => {$(
        impl crate::Plaintext for crate::v1::$message {
            const HAS_PLAINTEXT: bool = !<[&str]>::is_empty(&[$(stringify!($field)),*]);

            fn plaintext(&mut self) -> Vec<&mut Vec<u8>> {
                std::iter::empty()$(.chain(self.$field.iter_mut().flat_map(crate::Plaintext::plaintext)))*.collect()
            }
        }
    )+};
}
pub(crate) use plaintext;

/// Implements [`ChangeAnswer`]. Each row lists an answer, and the fields of [`Outcome`] that it has besides `index`.
macro_rules! written {
    ($($answer:ident: $($field:ident)*;)+) => {$(
        impl crate::ChangeAnswer for crate::v1::$answer {
            fn index(&self) -> u64 {
                self.index
            }

            fn outcome(self) -> crate::Outcome {
                crate::Outcome { index: self.index, $($field: self.$field,)* ..crate::Outcome::default() }
            }
        }
    )+};
}
pub(crate) use written;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1;

    #[test]
    fn all_plaintext_of_a_message_is_found() {
        let confidential = |text: &str| Confidential::new(text.into());
        let mut answer = v1::GetUnlockKeyResponse {
            key: Some(confidential("key")),
            shares: vec![confidential("one"), confidential("two")],
            ..Default::default()
        };
        let actual: Vec<_> = answer.plaintext().into_iter().map(|bytes| bytes.clone()).collect();
        assert_eq!(actual, [b"key", b"one", b"two"]);
        let value = Some(Value::from_bytes(b"value".to_vec()));
        assert_eq!(v1::CreateSecretRequest { value, ..Default::default() }.plaintext(), [b"value"]);
        let value = Some(Value::generated(32));
        assert!(v1::RotateSecretRequest { value, ..Default::default() }.plaintext().is_empty());
        const { assert!(v1::GetJoinTokenRequest::IS_CONFIDENTIAL && !v1::ListRequest::IS_CONFIDENTIAL) };
    }

    #[test]
    fn only_changes_that_the_leader_can_plan_have_a_plan() {
        let mut request = v1::RotateDekRequest::default();
        if let Some((plan_only, basis)) = request.plan_fields() {
            *plan_only = true;
            *basis = "b".to_owned();
        }
        assert_eq!(request, v1::RotateDekRequest { plan_only: true, plan_basis: "b".into() });
        assert!(v1::CreateSecretRequest::default().plan_fields().is_none());
    }

    #[test]
    fn reads_and_plans_are_no_changes() {
        assert!(v1::RotateDekRequest::default().is_change() && v1::CreateSecretRequest::default().is_change());
        assert!(!v1::RotateDekRequest { plan_only: true, ..Default::default() }.is_change());
        assert!(!v1::ListRequest::default().is_change());
    }
}
