//! Defines the API calls with which the console reads status and keys, and their responses. To change the cluster, the
//! console runs commands instead.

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
    /// Confirms that an operator has saved the unlock key with this sequence number (its epoch), so that the managers
    /// may start to require it.
    KeepUnlockKey(u32),
    /// Asks a locked manager what it needs to be unlocked.
    GetLock,
    Unlock(v1::UnlockRequest),
    /// Finds out whether the cluster is a demo, by calling the API that simulates faults without naming a node. A demo
    /// answers "not found", and any other server refuses the call altogether.
    ProbeDemo,
    /// Finds out whether a daemon serves the local socket. An embedded cluster has no daemon.
    ProbeDaemon,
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
    /// A [`Call::ProbeDemo`] or [`Call::ProbeDaemon`] has succeeded.
    Supported,
}
