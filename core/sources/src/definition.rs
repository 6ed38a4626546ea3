//! Defines a source: its kind, its address and its login, stored as a secret.

use std::collections::BTreeMap;

use http::Uri;
use serde::{Deserialize, Serialize};
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::SourceError;
use crate::http_client::is_local;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// Vault or `OpenBao`.
    Vault,
    /// AWS Secrets Manager.
    AwsSm,
    /// AWS Systems Manager Parameter Store.
    AwsSsm,
    /// Azure Key Vault.
    AzureKv,
    /// A program in the managers' hooks directory.
    Exec,
    Postgres,
    Mariadb,
    /// A CA for services. It never admits nodes.
    Certificate,
}

impl Kind {
    /// Whether each request creates a new value, instead of reading an existing one.
    pub fn makes(self) -> bool {
        matches!(self, Self::Postgres | Self::Mariadb | Self::Certificate)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Key {
    Endpoint,
    /// PEM certificates of the CAs that the source may use. Without them, the machine's CAs are trusted.
    Roots,
    Namespace,
    KvVersion,
    Token,
    RoleId,
    SecretId,
    /// A certificate with its key, in PEM: a login to Vault, or a CA.
    Certificate,
    Region,
    AccessKey,
    SecretKey,
    SessionToken,
    Tenant,
    Client,
    ClientSecret,
    /// The server that issues Azure's tokens.
    Authority,
    Program,
    /// The role that reads: that of the instance or the container in which a manager runs.
    Role,
    /// The address that issues the role's credentials, if it is not the default.
    RoleEndpoint,
    User,
    Password,
    Database,
    /// Set if the connection to a database does not use TLS.
    Plain,
    /// Set if the database refuses a password after twice the secret's maximum age.
    ExpireAccounts,
}

/// Whether the address has the form `USER:PASSWORD@HOST`. Every viewer can see the address of a source.
pub fn has_login(address: &str) -> bool {
    // A password that is not escaped may contain a slash, so the whole text counts.
    address.contains('@')
}

#[derive(Serialize, Deserialize)]
pub struct Definition {
    pub kind: Kind,
    with: BTreeMap<Key, Zeroizing<String>>,
}

/// Why a stored definition cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DefinitionError {
    #[error("its {} is missing; add the source again", format!("{:?}", .0).to_lowercase())]
    Missing(Key),
    #[error("this version of wardroom does not support this kind of source; upgrade it")]
    UnknownKind,
}

impl From<DefinitionError> for SourceError {
    fn from(error: DefinitionError) -> Self {
        error.to_string().into()
    }
}

impl Definition {
    pub fn new(kind: Kind) -> Self {
        Self { kind, with: BTreeMap::new() }
    }

    pub fn set(&mut self, key: Key, value: Zeroizing<String>) {
        self.with.insert(key, value);
    }

    pub fn get(&self, key: Key) -> Option<&str> {
        self.with.get(&key).map(|value| value.as_str())
    }

    pub fn need(&self, key: Key) -> Result<&str, DefinitionError> {
        self.get(key).ok_or(DefinitionError::Missing(key))
    }

    /// The parts of the login that must never be shown.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = &str> {
        let keys = [Key::Token, Key::SecretId, Key::SecretKey, Key::SessionToken, Key::ClientSecret, Key::Password];
        keys.into_iter().filter_map(|key| self.get(key))
    }

    /// Whether the login and the values cross a network without encryption.
    pub fn is_unencrypted(&self) -> bool {
        let address: Option<Uri> = self.get(Key::Endpoint).and_then(|endpoint| endpoint.parse().ok());
        address.is_some_and(|address| address.scheme_str() == Some("http") && !address.host().is_some_and(is_local))
    }

    /// The certificate of a CA for services, which is public.
    pub fn root(&self) -> Option<String> {
        crate::service_ca::root(self)
    }

    /// Serializes the definition, which the cluster stores as a secret.
    pub fn to_bytes(&self) -> SecretBytes {
        SecretBytes::new(serde_json::to_vec(self).expect("names and texts are JSON"))
    }

    pub fn from_bytes(bytes: &SecretBytes) -> Result<Self, DefinitionError> {
        // Omits the parser's error, which could show a part of the login.
        serde_json::from_slice(bytes.expose()).map_err(|_| DefinitionError::UnknownKind)
    }
}
