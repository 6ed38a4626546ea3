//! Issues the cluster's certificates, and verifies them in every TLS connection.
//!
//! ```text
//! root (CN wardroom-ca-<key id>, O cluster id) ──issues──> holder (CN node or operator id, OU role, O cluster id)
//!    └─cross-signs──> the next root, so that clients that trust only the old root accept the new one
//! ```
//!
//! Invariants: Every connection uses TLS 1.3 with X25519MLKEM768. A server always has a certificate. A peer's identity
//! comes only from its verified certificate, and a peer without a certificate has no identity. Authorization is decided
//! elsewhere.
//!
//! There are no certificate revocation lists, because every manager refuses removed nodes by id.

mod certificate;
mod clock;
mod credentials;
mod csr;
pub mod durable_file;
mod files;
mod foreign;
mod handshake_error;
mod identity;
mod issue;
mod join_tls;
mod join_token;
mod key;
mod refused_nodes;
mod root;
mod runner_token;
mod serial;
mod tls;
mod trust;

pub use certificate::{CertificateInfo, fingerprint, root_key_id};
pub use clock::{Clock, ManualClock, SystemClock};
pub use credentials::CredentialError;
pub use csr::{KeyRequest, RequestError, request_key_fingerprint};
pub use files::bundle::{Bundle, BundleError, BundleFault, ExistingFile};
pub use files::node_files::{FilesError, NodeFiles};
pub use files::node_key::{KeyEncryption, KeyStorage};
pub use foreign::{CertificateProblem, ForeignCertificate};
pub use handshake_error::{HandshakeError, PeerRefusal};
pub use identity::{Identity, IdentityError, Role};
pub use issue::{BACKDATE, IssueRequest, Issued, NODE_LIFETIME, Signed};
pub use join_tls::JoinTls;
pub use join_token::{JoinToken, RootPin, TokenError};
pub use refused_nodes::RefusedNodes;
pub use root::{IssueError, Root};
pub use runner_token::{RunnerToken, RunnerTokenError};
pub use tls::{ExpectPeer, HANDSHAKE_DEADLINE, NodeTls, Peer};
