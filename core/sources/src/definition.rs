//! Defines a source, which is an external system that secret values come from, such as Vault or a database.
//!
//! A definition consists of the source's kind, address and credentials. The cluster stores it as a secret.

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
    /// Vault or OpenBao.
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
    /// A CA that issues TLS certificates to services. It is separate from the cluster's own CA, so its certificates
    /// cannot be used to join the cluster.
    Certificate,
}

impl Kind {
    /// Whether this kind of source creates a new value for each request, instead of reading an existing one.
    pub fn creates_values(self) -> bool {
        matches!(self, Self::Postgres | Self::Mariadb | Self::Certificate)
    }
}

/// The name of one setting of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Key {
    Endpoint,
    /// The CAs that may issue the server's certificate, in PEM. If this is not set, the machine's CAs are trusted.
    Roots,
    Namespace,
    KvVersion,
    Token,
    RoleId,
    SecretId,
    /// A certificate with its private key, in PEM. For Vault, this is the client certificate to log in with. For a
    /// source of the kind `Certificate`, it is the CA that signs the services' certificates.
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
    /// Set if the source has no stored credentials, and instead uses the cloud identity (such as an AWS IAM role) of
    /// the virtual machine or container in which a manager runs.
    Role,
    /// The address from which the credentials of the machine's cloud role are fetched, if it is not the default one.
    RoleEndpoint,
    User,
    Password,
    Database,
    /// Set if the connection to a database does not use TLS.
    Plain,
    /// Set if database passwords should expire. The database then refuses each password once it is twice as old as its
    /// secret's maximum age.
    ExpireAccounts,
}

/// Whether an address contains credentials, as in `USER:PASSWORD@HOST`. A source must not have such an address, because
/// its address is shown even to users with read-only access.
pub fn has_credentials(address: &str) -> bool {
    // The whole address is searched, and not only its host part, because an unescaped password may contain a slash.
    address.contains('@')
}

/// The kind of a source and its settings, including its credentials.
#[derive(Serialize, Deserialize)]
pub struct Definition {
    pub kind: Kind,
    with: BTreeMap<Key, Zeroizing<String>>,
    /// `None` in the sources of earlier releases, which get `require`. It is not a [`Key`], so that older managers can
    /// still read the definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_sslmode: Option<SslMode>,
}

/// The `sslmode` in the credentials that a PostgreSQL source issues. It overrides a program's `PGSSLMODE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SslMode {
    VerifyFull,
    Require,
    Omit,
}

/// Whose cloud role a source uses instead of stored credentials, as chosen with `--role`.
#[derive(Clone, Copy)]
pub(crate) enum CloudRoleHolder {
    /// The virtual machine on which the manager runs.
    Instance,
    /// The container in which the manager runs.
    Container,
}

/// Why the stored settings of a source, such as Vault or a database, cannot be used.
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
        Self { kind, with: BTreeMap::new(), client_sslmode: None }
    }

    pub fn set(&mut self, key: Key, value: Zeroizing<String>) {
        self.with.insert(key, value);
    }

    pub fn get(&self, key: Key) -> Option<&str> {
        self.with.get(&key).map(|value| value.as_str())
    }

    /// Returns a setting that the source cannot work without, or an error if it is not set.
    pub fn require(&self, key: Key) -> Result<&str, DefinitionError> {
        self.get(key).ok_or(DefinitionError::Missing(key))
    }

    /// Parses the setting [`Key::Role`]. Returns `None` if the source uses no cloud role.
    pub(crate) fn cloud_role_holder(&self) -> Option<CloudRoleHolder> {
        match self.get(Key::Role)? {
            "container" => Some(CloudRoleHolder::Container),
            _ => Some(CloudRoleHolder::Instance),
        }
    }

    /// The parts of the source's credentials that must never be shown.
    pub(crate) fn secrets(&self) -> impl Iterator<Item = &str> {
        let keys = [Key::Token, Key::SecretId, Key::SecretKey, Key::SessionToken, Key::ClientSecret, Key::Password];
        keys.into_iter().filter_map(|key| self.get(key))
    }

    /// Whether the credentials and the values would cross a network without encryption, over HTTP to another machine.
    pub fn is_unencrypted(&self) -> bool {
        let Some(endpoint) = self.get(Key::Endpoint) else { return false };
        let Ok(uri) = endpoint.parse::<Uri>() else { return false };
        uri.scheme_str() == Some("http") && !uri.host().is_some_and(is_local)
    }

    /// The public certificate of a CA for services, in PEM. Returns `None` for other kinds of sources.
    pub fn ca_certificate(&self) -> Option<String> {
        crate::service_ca::ca_certificate(self)
    }

    /// Serializes the definition, which the cluster stores as a secret.
    pub fn to_bytes(&self) -> SecretBytes {
        SecretBytes::new(serde_json::to_vec(self).expect("names and texts are JSON"))
    }

    pub fn from_bytes(bytes: &SecretBytes) -> Result<Self, DefinitionError> {
        // The parser's error is dropped, because it could quote a part of the credentials.
        serde_json::from_slice(bytes.expose()).map_err(|_| DefinitionError::UnknownKind)
    }
}
