//! Parses ports and their ranges, on command lines and in stack files.

use wardroom_api::Labeled;
use wardroom_api::v1::{self, Protocol};
use wardroom_engine::ports::PortBinding;
use wardroom_report::Report;

/// The hint for an invalid `--publish` option.
pub const SYNTAX_HINT: &str = "--publish 8080:80, or --publish published=8080,target=80,protocol=tcp";

/// The maximum number of ports in a range. Without a limit, a typo could create thousands of entries.
const RANGE_LENGTH_MAX: u32 = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    #[error("expected for example 8080:80, 8080-8081:80-81 or 53:53/udp")]
    Syntax,
    #[error("the range has more than 1000 ports; publish fewer")]
    RangeTooLong,
    #[error("both ranges must have the same length")]
    UnequalRanges,
}

/// A non-empty range of ports between 1 and 65535, which includes both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortRange {
    first: u32,
    last: u32,
}

impl PortRange {
    /// Parses `80` or `80-90`.
    pub fn parse(text: &str) -> Option<Self> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let first = parse_port_number(first)?;
        let last = parse_port_number(last)?;
        (first <= last).then_some(Self { first, last })
    }

    pub fn count(self) -> u32 {
        self.last - self.first + 1
    }
}

/// Parses a number from 1 to 65535. Only digits are accepted, so `+80` is invalid.
fn parse_port_number(text: &str) -> Option<u32> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let port: u16 = text.parse().ok()?;
    (port != 0).then(|| u32::from(port))
}

/// The parts of `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`. Each of the ports may be a range.
struct ShortForm<'a> {
    address: &'a str,
    /// The port or range on the host, not parsed yet. Whether `0` is valid here depends on the caller: `docker run`
    /// accepts it, and a service does not.
    published: &'a str,
    target: PortRange,
    protocol: Protocol,
}

impl<'a> ShortForm<'a> {
    fn parse(text: &'a str) -> Result<Self, PortError> {
        let (ports, protocol_name) = text.split_once('/').unwrap_or((text, "tcp"));
        let (host_side, target) = ports.rsplit_once(':').unwrap_or(("", ports));
        let (address, published) = host_side.rsplit_once(':').unwrap_or(("", host_side));
        Ok(Self {
            address: address.trim_start_matches('[').trim_end_matches(']'),
            published,
            target: PortRange::parse(target).ok_or(PortError::Syntax)?,
            protocol: parse_protocol(protocol_name).map_err(|_| PortError::Syntax)?,
        })
    }

    /// Parses the published ports. Returns `None` if they were omitted.
    fn published_range(&self) -> Result<Option<PortRange>, PortError> {
        if self.published.is_empty() {
            return Ok(None);
        }
        let range = PortRange::parse(self.published).ok_or(PortError::Syntax)?;
        Ok(Some(range))
    }
}

/// Parses the short form of a service's ports, such as `8080:80/tcp`. A range results in one entry for each port.
pub fn parse_short_ports(text: &str) -> Result<Vec<v1::Port>, PortError> {
    let form = ShortForm::parse(text)?;
    expand_ports(form.published_range()?, form.target, form.protocol, form.address)
}

/// Parses the short form of ports as `docker run` does. Unlike a service's ports, it can let the engine choose the port
/// on the host: any free port with `0:80`, or one from a range with `8000-8010:80`.
pub fn parse_short_bindings(text: &str) -> Result<Vec<PortBinding>, PortError> {
    let form = ShortForm::parse(text)?;
    let mut published = if form.published == "0" { None } else { form.published_range()? };

    // In `8000-8010:80`, several host ports are mapped to one container port. That is a single binding, for which the
    // Docker Engine picks one free port from the range.
    let mut published_range_end = None;
    if let Some(range) = &mut published
        && range.count() > 1
        && form.target.count() == 1
    {
        published_range_end = Some(range.last);
        range.last = range.first;
    }

    let ports = expand_ports(published, form.target, form.protocol, form.address)?;
    Ok(ports.into_iter().map(|port| PortBinding { port, published_range_end }).collect())
}

/// Pairs each target port with the corresponding published port. Both ranges must have the same length. If `published`
/// is `None`, every published port is 0, which lets the engine choose a port on the node.
pub fn expand_ports(
    published: Option<PortRange>,
    target: PortRange,
    protocol: Protocol,
    address: &str,
) -> Result<Vec<v1::Port>, PortError> {
    if target.count() > RANGE_LENGTH_MAX {
        return Err(PortError::RangeTooLong);
    }
    if published.is_some_and(|published| published.count() != target.count()) {
        return Err(PortError::UnequalRanges);
    }
    let ports = (0..target.count()).map(|offset| v1::Port {
        published: match published {
            Some(range) => range.first + offset,
            None => 0,
        },
        target: target.first + offset,
        protocol: protocol.into(),
        address: address.to_owned(),
        on_host: false,
    });
    Ok(ports.collect())
}

/// Parses `tcp`, `udp` or `sctp`, ignoring case.
pub fn parse_protocol(text: &str) -> Result<Protocol, Report> {
    Protocol::from_label(&text.to_lowercase())
        .ok_or_else(|| Report::usage(format!("invalid protocol '{text}': expected tcp, udp or sctp")).hint(SYNTAX_HINT))
}
