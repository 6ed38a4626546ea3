//! Parses what `--host` may name: a socket, managers' addresses or a Docker Engine.

use std::fmt;
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// Name of the socket in the directory of an embedded cluster.
pub const SOCKET: &str = "wardroom.sock";
pub const PORT: u16 = 2377;
/// A node takes the first free one of these if [`PORT`] is taken, as it is on a manager of a Docker Swarm.
pub const SPARE_PORTS: RangeInclusive<u16> = 2378..=2386;
const ENGINE_PORT: u16 = 2376;

/// The most managers that one host may name.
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
            if !path.starts_with('/') || path.ends_with('/') {
                return Err(HostError::NotAbsolute(text.to_owned()));
            }
            return Ok(Self::Socket(PathBuf::from(path)));
        }
        if ["docker://", "ssh://", "tcp://"].iter().any(|kind| text.starts_with(kind)) {
            let engine = EngineHost::parse(text).map(Self::Engine);
            return engine.ok_or_else(|| HostError::Engine(text.to_owned()));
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
    fn parse(text: &str) -> Option<Self> {
        let plain = |name: &str, also: &[u8]| {
            // A name that begins with a dash would be read as an option.
            let fits = |byte: u8| byte.is_ascii_alphanumeric() || also.contains(&byte);
            !name.is_empty() && !name.starts_with('-') && name.bytes().all(fits)
        };
        if let Some(path) = text.strip_prefix("docker://") {
            if path.starts_with('/') && !path.ends_with('/') {
                return Some(Self::Socket(PathBuf::from(path)));
            }
            return plain(path, b".-_+").then(|| Self::Context(path.to_owned()));
        }
        if let Some(host) = text.strip_prefix("ssh://") {
            let host = host.trim_end_matches('/');
            return plain(host, b".-_@:").then(|| Self::Ssh(host.to_owned()));
        }
        let host = text.strip_prefix("tcp://")?;
        address(host.trim_end_matches('/'), ENGINE_PORT).map(Self::Tcp)
    }
}

/// Returns `host:port` for an address that a user typed. The port is optional, and an IPv6 address needs brackets.
pub fn manager_address(text: &str) -> Option<String> {
    address(text, PORT)
}

fn address(text: &str, usual: u16) -> Option<String> {
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => {
            let (address, after) = rest.split_once(']')?;
            address.parse::<std::net::Ipv6Addr>().ok()?;
            let port = match after {
                "" => None,
                after => Some(after.strip_prefix(':')?),
            };
            (format!("[{address}]"), port)
        }
        None => match text.split_once(':') {
            Some((host, port)) => (host.to_owned(), Some(port)),
            None => (text.to_owned(), None),
        },
    };
    let is_name = |name: &str| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
    };
    if !host.starts_with('[') && !is_name(&host) {
        return None;
    }
    let port: u16 = match port {
        None => usual,
        Some(port) if port.bytes().all(|byte| byte.is_ascii_digit()) => port.parse().ok()?,
        Some(_) => return None,
    };
    (port != 0).then(|| format!("{host}:{port}"))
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
        let text = host.map(|host| host.to_string()).unwrap_or_default();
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
