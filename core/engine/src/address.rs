//! Finds the address and the TLS files of a Docker Engine, in the same places as Docker's own client.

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
    #[error("TLS needs ca.pem, cert.pem and key.pem in {}: {file}: {source}", directory.display())]
    UnreadablePem { directory: PathBuf, file: &'static str, source: pem::Error },
    #[error("TLS needs ca.pem, cert.pem and key.pem in {}: {file}: {source}", directory.display())]
    InvalidCertificate { directory: PathBuf, file: &'static str, source: rustls::Error },
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}

/// The contents of the file `meta.json` of a Docker context.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Context {
    /// The context's endpoints by name. The Docker Engine is the one named `docker`.
    endpoints: BTreeMap<String, Endpoint>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Endpoint {
    host: String,
}

/// The address of an engine, with everything that is needed to connect to it.
#[derive(Clone)]
pub(crate) enum EngineAddress {
    Socket(PathBuf),
    Ssh(String),
    Tls(String, TlsConnector),
}

/// A function that reads an environment variable.
type ReadVariable<'a> = &'a dyn Fn(&str) -> Option<String>;

impl EngineAddress {
    /// Resolves a host to an address. This reads the context and the certificates from Docker's configuration files.
    pub(crate) fn find(host: &EngineHost, read_variable: ReadVariable<'_>) -> Result<Self, AddressError> {
        match host {
            EngineHost::Socket(path) => Ok(Self::Socket(path.clone())),
            EngineHost::Ssh(host) => Ok(Self::Ssh(host.clone())),
            EngineHost::Tcp(address) => {
                let certificate_directory = match path_variable("DOCKER_CERT_PATH", read_variable) {
                    Some(directory) => directory,
                    None => config_directory(read_variable)?,
                };
                Ok(Self::Tls(address.clone(), load_tls_connector(&certificate_directory)?))
            }
            EngineHost::Context(name) if name == "default" => Ok(Self::Socket("/var/run/docker.sock".into())),
            EngineHost::Context(name) => read_context(name, &config_directory(read_variable)?.join("contexts")),
        }
    }
}

/// The configuration directory of Docker's client, which is `$DOCKER_CONFIG` or else `$HOME/.docker`.
fn config_directory(read_variable: ReadVariable<'_>) -> Result<PathBuf, AddressError> {
    if let Some(directory) = path_variable("DOCKER_CONFIG", read_variable) {
        return Ok(directory);
    }
    let home = path_variable("HOME", read_variable).ok_or(AddressError::NoConfigDirectory)?;
    Ok(home.join(".docker"))
}

/// Reads a path from an environment variable. An empty variable counts as not set.
fn path_variable(name: &str, read_variable: ReadVariable<'_>) -> Option<PathBuf> {
    let value = read_variable(name)?;
    (!value.is_empty()).then(|| PathBuf::from(value))
}

/// Reads the address of the engine in a Docker context, with its certificates if it uses TLS.
fn read_context(name: &str, contexts_directory: &Path) -> Result<EngineAddress, AddressError> {
    // Docker stores the files of a context in directories that are named after the SHA-256 hash of the context's name.
    let digest = hex(&Sha256::digest(name.as_bytes()));
    let path = contexts_directory.join("meta").join(&digest).join("meta.json");
    let bytes = fs::read(&path).map_err(|source| AddressError::NoContext {
        name: name.to_owned(),
        path: path.clone(),
        source,
    })?;
    let document = serde_json::from_slice(&bytes).map_err(|source| AddressError::InvalidContext { path, source })?;
    let host = json::read::<Context>(&document).engine_host();

    match Host::parse(&host) {
        Ok(Host::Engine(EngineHost::Socket(path))) => Ok(EngineAddress::Socket(path)),
        Ok(Host::Engine(EngineHost::Ssh(host))) => Ok(EngineAddress::Ssh(host)),
        Ok(Host::Engine(EngineHost::Tcp(address))) => {
            let certificate_directory = contexts_directory.join("tls").join(&digest).join("docker");
            Ok(EngineAddress::Tls(address, load_tls_connector(&certificate_directory)?))
        }
        _ => Err(AddressError::UnsupportedHost { name: name.to_owned(), host }),
    }
}

impl Context {
    /// The host of the context's engine in wardroom's notation, which writes a socket as `docker://PATH`.
    /// It is empty if the context has no engine.
    fn engine_host(&self) -> String {
        let Some(endpoint) = self.endpoints.get("docker") else { return String::new() };
        match endpoint.host.strip_prefix("unix://") {
            Some(socket) => format!("docker://{socket}"),
            None => endpoint.host.clone(),
        }
    }
}

/// Sets up mutual TLS with the files `ca.pem`, `cert.pem` and `key.pem` in a directory. TCP without TLS is not
/// supported, because an engine that accepts it gives every client control of its machine.
fn load_tls_connector(directory: &Path) -> Result<TlsConnector, AddressError> {
    let mut roots = RootCertStore::empty();
    for root in read_certificates(directory, "ca.pem")? {
        roots.add(root).map_err(|error| invalid_certificate(directory, "ca.pem", error))?;
    }
    let key = PrivateKeyDer::from_pem_file(directory.join("key.pem"))
        .map_err(|error| unreadable_pem(directory, "key.pem", error))?;

    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&version::TLS13, &version::TLS12])?
        .with_root_certificates(roots)
        .with_client_auth_cert(read_certificates(directory, "cert.pem")?, key)
        .map_err(|error| invalid_certificate(directory, "cert.pem", error))?;
    Ok(TlsConnector::from(Arc::new(config)))
}

fn read_certificates(directory: &Path, file: &'static str) -> Result<Vec<CertificateDer<'static>>, AddressError> {
    let certificates =
        CertificateDer::pem_file_iter(directory.join(file)).map_err(|error| unreadable_pem(directory, file, error))?;
    certificates.collect::<Result<_, _>>().map_err(|error| unreadable_pem(directory, file, error))
}

fn unreadable_pem(directory: &Path, file: &'static str, source: pem::Error) -> AddressError {
    AddressError::UnreadablePem { directory: directory.to_owned(), file, source }
}

fn invalid_certificate(directory: &Path, file: &'static str, source: rustls::Error) -> AddressError {
    AddressError::InvalidCertificate { directory: directory.to_owned(), file, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_contexts_of_dockers_client_are_found() {
        let home = std::env::temp_dir().join(format!("wardroom-docker-contexts-{}", std::process::id()));
        // `docker context create prod` names the directory after the SHA-256 digest of `prod`.
        let directory = home.join("contexts/meta/6754af9632a2745e85c293e5aac0863370d9bd3330b9938c00cadfd215227d77");
        let text = r#"{"Name":"prod","Endpoints":{"docker":{"Host":"ssh://ops@m1","SkipTLSVerify":false}}}"#;
        fs::create_dir_all(&directory).expect("the test directory can be created");
        fs::write(directory.join("meta.json"), text).expect("the test directory exists");
        let variable = |name: &str| (name == "DOCKER_CONFIG").then(|| home.display().to_string());
        let address = EngineAddress::find(&EngineHost::Context("prod".into()), &variable);
        assert!(matches!(address, Ok(EngineAddress::Ssh(host)) if host == "ops@m1"));
        let error_of = |host| EngineAddress::find(&host, &variable).err().map(|error| error.to_string());
        let missing = error_of(EngineHost::Context("test".into())).unwrap_or_default();
        assert!(missing.contains("Docker has no context test"), "{missing}");
        let open = error_of(EngineHost::Tcp("127.0.0.1:2376".into())).unwrap_or_default();
        assert!(open.contains("TLS needs ca.pem"), "{open}");
        fs::remove_dir_all(&home).expect("the test directory exists");
    }
}
