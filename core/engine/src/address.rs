//! Finds a Docker Engine's address and TLS files, as Docker's own client does: from its contexts and certificates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore, version};
use serde::Deserialize;
use sha2::{Digest, Sha256};
use tokio_rustls::TlsConnector;
use wardroom_api::{EngineHost, Host};
use wardroom_keys::hex;

use crate::json;

#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    #[error("cannot find the Docker client's configuration directory; set DOCKER_CONFIG or HOME")]
    NoConfigDirectory,
    #[error("Docker has no context {name}: {}: {source}", path.display())]
    NoContext { name: String, path: PathBuf, source: io::Error },
    #[error("{}: {source}", path.display())]
    InvalidContext { path: PathBuf, source: serde_json::Error },
    #[error("Docker context {name} has an unsupported host: {host:?}")]
    UnsupportedHost { name: String, host: String },
    #[error("TLS needs ca.pem, cert.pem and key.pem in {}: {file}: {source}", folder.display())]
    UnreadablePem { folder: PathBuf, file: &'static str, source: pem::Error },
    #[error("TLS needs ca.pem, cert.pem and key.pem in {}: {file}: {source}", folder.display())]
    InvalidCertificate { folder: PathBuf, file: &'static str, source: rustls::Error },
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

/// The file `meta.json` of a context.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Context {
    /// By their kind. That of the engine is `docker`.
    endpoints: BTreeMap<String, Endpoint>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Endpoint {
    host: String,
}

/// The address of an engine, with everything that a connection needs.
#[derive(Clone)]
pub(crate) enum EngineAddress {
    Socket(PathBuf),
    Ssh(String),
    Tls(String, TlsConnector),
}

impl EngineAddress {
    /// `variable` reads the environment.
    pub(crate) fn find(host: &EngineHost, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, AddressError> {
        let set = |name: &str| variable(name).filter(|text| !text.is_empty()).map(PathBuf::from);
        let folder = || {
            let own = set("HOME").map(|home| home.join(".docker"));
            let folder = set("DOCKER_CONFIG").or(own);
            folder.ok_or(AddressError::NoConfigDirectory)
        };
        match host {
            EngineHost::Socket(path) => Ok(Self::Socket(path.clone())),
            EngineHost::Ssh(host) => Ok(Self::Ssh(host.clone())),
            EngineHost::Tcp(address) => {
                let certificates = set("DOCKER_CERT_PATH").map_or_else(folder, Ok)?;
                Ok(Self::Tls(address.clone(), tls(&certificates)?))
            }
            EngineHost::Context(name) if name == "default" => Ok(Self::Socket("/var/run/docker.sock".into())),
            EngineHost::Context(name) => in_context(name, &folder()?.join("contexts")),
        }
    }
}

fn in_context(name: &str, contexts: &Path) -> Result<EngineAddress, AddressError> {
    // Docker names the directory of a context after the digest of its name.
    let digest = hex(&Sha256::digest(name.as_bytes()));
    let path = contexts.join("meta").join(&digest).join("meta.json");
    let text = fs::read(&path).map_err(|source| AddressError::NoContext {
        name: name.to_owned(),
        path: path.clone(),
        source,
    })?;
    let context = serde_json::from_slice(&text).map_err(|source| AddressError::InvalidContext { path, source })?;
    let context: Context = json::read(&context);
    let host = context.endpoints.get("docker").map_or("", |endpoint| &endpoint.host);
    let host = host.strip_prefix("unix://").map_or_else(|| host.to_owned(), |path| format!("docker://{path}"));
    match Host::parse(&host) {
        Ok(Host::Engine(EngineHost::Socket(path))) => Ok(EngineAddress::Socket(path)),
        Ok(Host::Engine(EngineHost::Ssh(host))) => Ok(EngineAddress::Ssh(host)),
        Ok(Host::Engine(EngineHost::Tcp(address))) => {
            Ok(EngineAddress::Tls(address, tls(&contexts.join("tls").join(&digest).join("docker"))?))
        }
        _ => Err(AddressError::UnsupportedHost { name: name.to_owned(), host }),
    }
}

/// Reads `ca.pem`, `cert.pem` and `key.pem`. There is no connection without TLS, because an engine that listens without
/// it gives every client control of its machine.
fn tls(folder: &Path) -> Result<TlsConnector, AddressError> {
    let unreadable = |file, source| AddressError::UnreadablePem { folder: folder.to_owned(), file, source };
    let invalid = |file, source| AddressError::InvalidCertificate { folder: folder.to_owned(), file, source };
    let read = |file: &'static str| -> Result<Vec<CertificateDer<'static>>, AddressError> {
        let all = CertificateDer::pem_file_iter(folder.join(file)).map_err(|error| unreadable(file, error))?;
        all.collect::<Result<_, _>>().map_err(|error| unreadable(file, error))
    };
    let mut roots = RootCertStore::empty();
    for root in read("ca.pem")? {
        roots.add(root).map_err(|error| invalid("ca.pem", error))?;
    }
    let key = PrivateKeyDer::from_pem_file(folder.join("key.pem")).map_err(|error| unreadable("key.pem", error))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&version::TLS13, &version::TLS12])?
        .with_root_certificates(roots)
        .with_client_auth_cert(read("cert.pem")?, key)
        .map_err(|error| invalid("cert.pem", error))?;
    Ok(TlsConnector::from(Arc::new(config)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_contexts_of_dockers_client_are_found() {
        let home = std::env::temp_dir().join(format!("wardroom-docker-contexts-{}", std::process::id()));
        // SHA-256 of `prod`, as `docker context create prod` names the folder.
        let folder = home.join("contexts/meta/6754af9632a2745e85c293e5aac0863370d9bd3330b9938c00cadfd215227d77");
        let text = r#"{"Name":"prod","Endpoints":{"docker":{"Host":"ssh://ops@m1","SkipTLSVerify":false}}}"#;
        fs::create_dir_all(&folder).expect("the test directory can be created");
        fs::write(folder.join("meta.json"), text).expect("the test directory exists");
        let variable = |name: &str| (name == "DOCKER_CONFIG").then(|| home.display().to_string());
        let found = EngineAddress::find(&EngineHost::Context("prod".into()), &variable);
        assert!(matches!(found, Ok(EngineAddress::Ssh(host)) if host == "ops@m1"));
        let error_of = |host| EngineAddress::find(&host, &variable).err().map(|error| error.to_string());
        let missing = error_of(EngineHost::Context("test".into())).unwrap_or_default();
        assert!(missing.contains("Docker has no context test"), "{missing}");
        let open = error_of(EngineHost::Tcp("127.0.0.1:2376".into())).unwrap_or_default();
        assert!(open.contains("TLS needs ca.pem"), "{open}");
        fs::remove_dir_all(&home).expect("the test directory exists");
    }
}
