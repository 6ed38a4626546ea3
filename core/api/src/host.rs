//! Parses the value of `--host`, which is a socket, a list of manager addresses or a Docker Engine.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// The file name of the socket in the directory of an embedded cluster.
pub const SOCKET: &str = "wardroom.sock";
/// The default port of a manager.
pub const PORT: u16 = 2377;
/// If [`PORT`] is in use, as it is on a manager of a Docker Swarm, a node listens on the first free port of this range.
pub const SPARE_PORTS: RangeInclusive<u16> = 2378..=2386;
/// The default TLS port of a Docker Engine.
const ENGINE_PORT: u16 = 2376;

/// The maximum number of manager addresses in one `--host` value.
const MANAGERS_MAX: usize = 16;

/// The server that a client connects to. `Display` writes the form that [`Host::parse`] reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    /// `unix:///path/to/wardroom.sock`, an absolute path.
    Socket(PathBuf),
    /// `wardroom://HOST[:PORT][,HOST[:PORT]...]`: one or more managers of the same cluster, each as `host:port`.
    Managers(Vec<String>),
    Engine(EngineHost),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EngineHost {
    /// `docker:///path/to/docker.sock`
    Socket(PathBuf),
    /// `docker://NAME`: a context of Docker's client.
    Context(String),
    /// `ssh://[user@]host[:port]`, without the `ssh://`.
    Ssh(String),
    /// `tcp://HOST[:PORT]` with TLS, as `host:port`.
    Tcp(String),
}

/// Why a host could not be parsed. The text says what to write instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HostError {
    #[error("the host is empty: write unix:///path/to/wardroom.sock or wardroom://HOST:PORT")]
    Empty,
    #[error("host `{0}` is a path: write unix://{0}")]
    BarePath(String),
    #[error("host `{0}` is not an absolute path: write unix:///path/to/wardroom.sock, with three slashes")]
    NotAbsolute(String),
    #[error("host `{0}` ends with a slash, so it names a directory and not a socket: write {0}{SOCKET}")]
    Directory(String),
    #[error("host `{0}` has an unknown format: write unix:///path/to/wardroom.sock or wardroom://HOST:PORT")]
    Scheme(String),
    #[error(
        "`{0}` is not a Docker Engine address: write docker:///var/run/docker.sock, docker://CONTEXT, ssh://USER@HOST \
         or tcp://HOST:PORT"
    )]
    Engine(String),
    #[error("`{0}` is not a manager address: write wardroom://HOST:PORT, or wardroom://HOST:PORT,HOST:PORT")]
    Address(String),
    #[error("host `{0}` lists more than {MANAGERS_MAX} managers: list fewer, one reachable manager is enough")]
    TooMany(String),
}

impl Host {
    /// Parses a host. The error says what to write instead.
    pub fn parse(text: &str) -> Result<Self, HostError> {
        if text.is_empty() {
            return Err(HostError::Empty);
        }
        if text.starts_with('/') {
            return Err(HostError::BarePath(text.to_owned()));
        }
        if let Some(path) = text.strip_prefix("unix://") {
            if !path.starts_with('/') {
                return Err(HostError::NotAbsolute(text.to_owned()));
            }
            if path.ends_with('/') {
                return Err(HostError::Directory(text.to_owned()));
            }
            return Ok(Self::Socket(PathBuf::from(path)));
        }
        if ["docker://", "ssh://", "tcp://"].iter().any(|scheme| text.starts_with(scheme)) {
            let engine = EngineHost::parse(text).ok_or_else(|| HostError::Engine(text.to_owned()))?;
            return Ok(Self::Engine(engine));
        }

        let Some(managers) = text.strip_prefix("wardroom://") else {
            return Err(HostError::Scheme(text.to_owned()));
        };
        let managers: Vec<String> = managers
            .trim_end_matches('/')
            .split(',')
            .map(|address| manager_address(address).ok_or_else(|| HostError::Address(address.to_owned())))
            .collect::<Result<_, _>>()?;
        if managers.len() > MANAGERS_MAX {
            return Err(HostError::TooMany(text.to_owned()));
        }
        Ok(Self::Managers(managers))
    }
}

impl EngineHost {
    /// Parses `docker:///SOCKET`, `docker://CONTEXT`, `ssh://[USER@]HOST[:PORT]` or `tcp://HOST[:PORT]`.
    fn parse(text: &str) -> Option<Self> {
        if let Some(path_or_context) = text.strip_prefix("docker://") {
            if path_or_context.starts_with('/') && !path_or_context.ends_with('/') {
                return Some(Self::Socket(PathBuf::from(path_or_context)));
            }
            if !is_safe_argument(path_or_context, b".-_+") {
                return None;
            }
            return Some(Self::Context(path_or_context.to_owned()));
        }

        if let Some(host) = text.strip_prefix("ssh://") {
            let host = host.trim_end_matches('/');
            if !is_safe_argument(host, b".-_@:") {
                return None;
            }
            return Some(Self::Ssh(host.to_owned()));
        }

        let host = text.strip_prefix("tcp://")?;
        normalize_address(host.trim_end_matches('/'), ENGINE_PORT).map(Self::Tcp)
    }
}

/// Returns whether the text is a name that can be passed to another program. It must not begin with a dash, because the
/// program would take it for an option.
fn is_safe_argument(text: &str, allowed_punctuation: &[u8]) -> bool {
    is_name(text, allowed_punctuation) && !text.starts_with('-')
}

/// Returns whether the text is not empty, and consists only of ASCII letters, digits and the allowed punctuation.
fn is_name(text: &str, allowed_punctuation: &[u8]) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || allowed_punctuation.contains(&byte))
}

/// Returns `host:port` for a manager address that a user typed, or `None` if the address is invalid. The port is
/// optional, and an IPv6 address needs brackets.
pub fn manager_address(text: &str) -> Option<String> {
    normalize_address(text, PORT)
}

/// Validates `HOST[:PORT]`, and returns it as `HOST:PORT`.
fn normalize_address(text: &str, default_port: u16) -> Option<String> {
    let (host, after_host) = split_off_host(text)?;
    let port = if after_host.is_empty() { default_port } else { parse_port(after_host.strip_prefix(':')?)? };
    Some(format!("{host}:{port}"))
}

/// Splits the text after its host, which is a name, an IPv4 address or an IPv6 address in brackets. Returns `None` if
/// the host is invalid.
fn split_off_host(text: &str) -> Option<(&str, &str)> {
    if text.starts_with('[') {
        let closing_bracket = text.find(']')?;
        text[1..closing_bracket].parse::<std::net::Ipv6Addr>().ok()?;
        return Some(text.split_at(closing_bracket + 1));
    }
    let host_end = text.find(':').unwrap_or(text.len());
    let (host, after_host) = text.split_at(host_end);
    is_name(host, b".-_").then_some((host, after_host))
}

/// Parses a port from 1 to 65535.
fn parse_port(text: &str) -> Option<u16> {
    // `parse` alone would also accept a leading plus sign.
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let port = text.parse().ok()?;
    (port != 0).then_some(port)
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "unix://{}", path.display()),
            Self::Engine(engine) => engine.fmt(f),
            Self::Managers(managers) => write!(f, "wardroom://{}", managers.join(",")),
        }
    }
}

impl fmt::Display for EngineHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => write!(f, "docker://{}", path.display()),
            Self::Context(name) => write!(f, "docker://{name}"),
            Self::Ssh(host) => write!(f, "ssh://{host}"),
            Self::Tcp(address) => write!(f, "tcp://{address}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_parsed_or_the_error_says_what_to_write() {
        assert_eq!(Host::parse("unix:///run/w.sock"), Ok(Host::Socket(PathBuf::from("/run/w.sock"))));
        assert_eq!(Host::parse(""), Err(HostError::Empty));
        assert_eq!(Host::parse("unix:///run/"), Err(HostError::Directory("unix:///run/".to_owned())));
        for wrong in ["/run/w.sock", "unix://w.sock", "unix://", "unix:///", "http://a:1", "unix:/run/w.sock", "w"] {
            let text = Host::parse(wrong).map_err(|error| error.to_string());
            assert!(text.as_ref().is_err_and(|text| text.contains("write unix:///")), "{wrong}: {text:?}");
        }
    }

    #[test]
    fn an_engine_is_named_by_socket_context_or_address() {
        for (text, expected) in [
            ("docker:///var/run/docker.sock", EngineHost::Socket("/var/run/docker.sock".into())),
            ("docker://prod", EngineHost::Context("prod".into())),
            ("ssh://ops@m1.example:2222", EngineHost::Ssh("ops@m1.example:2222".into())),
            ("tcp://m1.example:2376", EngineHost::Tcp("m1.example:2376".into())),
        ] {
            let expected = Host::Engine(expected);
            let host = Host::parse(text);
            assert_eq!(host.as_ref(), Ok(&expected));
            assert_eq!(expected.to_string(), text);
        }
        for wrong in
            ["docker://a/docker.sock", "docker://", "ssh://", "ssh://-oProxyCommand=x", "ssh://a b", "tcp://a:x"]
        {
            assert!(matches!(Host::parse(wrong), Err(HostError::Engine(_))), "{wrong}");
        }
    }

    #[test]
    fn managers_are_named_by_address_and_port() {
        let host = Host::parse("wardroom://a.example,10.0.0.1:9,[::1],[fe80::1]:77/");
        let expected = ["a.example:2377", "10.0.0.1:9", "[::1]:2377", "[fe80::1]:77"];
        assert_eq!(host, Ok(Host::Managers(expected.map(str::to_owned).to_vec())));
        let text = host.map_or_default(|host| host.to_string());
        assert_eq!(text, "wardroom://a.example:2377,10.0.0.1:9,[::1]:2377,[fe80::1]:77");
        for wrong in [
            "wardroom://",
            "wardroom://a,",
            "wardroom://a:",
            "wardroom://a:0",
            "wardroom://a:65536",
            "wardroom://a:+1",
            "wardroom://::1",
            "wardroom://[::1",
            "wardroom://[x]:1",
            "wardroom://[::1]1",
            "wardroom://a b",
            "wardroom://a/b",
            "wardroom://user@a",
        ] {
            assert!(matches!(Host::parse(wrong), Err(HostError::Address(_))), "{wrong}: {:?}", Host::parse(wrong));
        }
        let many = format!("wardroom://{}", ["a"; 17].join(","));
        assert!(matches!(Host::parse(&many), Err(HostError::TooMany(_))));
    }
}
