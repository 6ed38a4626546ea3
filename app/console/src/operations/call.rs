//! Defines the API calls with which the console reads facts and keys, and their answers. Changes are commands.

use wardroom_api::v1;

/// A call to the cluster, with its request message.
#[derive(Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "there are few at a time, and each is made at once")]
pub enum Call {
    Status,
    List(v1::ListRequest),
    ReadConfig(v1::ReadConfigRequest),
    GetJoinToken(v1::GetJoinTokenRequest),
    GetUnlockKey(v1::GetUnlockKeyRequest),
    /// Confirms that an operator has stored that unlock key, so that the managers may need it.
    KeepUnlockKey(u32),
    /// Shows what a locked manager waits for.
    GetLock,
    Unlock(v1::UnlockRequest),
    /// Asks for a fault in no node, which only a demo understands.
    Demo,
    /// Asks about the daemon behind a local socket. An embedded cluster has none.
    Daemon,
}

#[derive(Debug, PartialEq)]
pub enum Response {
    Status(Box<v1::StatusResponse>),
    Listed(v1::ListResponse),
    Config(v1::ReadConfigResponse),
    JoinToken(v1::JoinTokenResponse),
    UnlockKey(v1::GetUnlockKeyResponse),
    UnlockKeyKept,
    Lock(v1::LockStatus),
    /// The answer to [`Call::Demo`] or [`Call::Daemon`].
    Understood,
}
