//! Parses ports and their ranges, on command lines and in stack files.

use wardroom_api::Word;
use wardroom_api::v1::{self, Protocol};
use wardroom_engine::ports::PortBinding;
use wardroom_report::Report;

pub const EXAMPLE: &str = "--publish 8080:80, or --publish published=8080,target=80,protocol=tcp";

/// The most ports in a range. A typing error could otherwise create thousands of entries.
const LONGEST_RANGE: u32 = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    #[error("expected for example 8080:80, 8080-8081:80-81 or 53:53/udp")]
    Syntax,
    #[error("the range has more than 1000 ports; publish fewer")]
    RangeTooLong,
    #[error("both ranges must have the same length")]
    UnequalRanges,
}

/// Consecutive ports, from 1 to 65535. Never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortRange {
    first: u32,
    last: u32,
}

impl PortRange {
    /// Parses `80` or `80-90`.
    pub fn parse(text: &str) -> Option<Self> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let port = |text: &str| {
            let digits = text.bytes().all(|byte| byte.is_ascii_digit());
            text.parse::<u16>().ok().filter(|port| digits && *port > 0).map(u32::from)
        };
        let first = port(first)?;
        let last = port(last)?;
        (first <= last).then_some(Self { first, last })
    }

    pub fn count(self) -> u32 {
        self.last - self.first + 1
    }
}

/// The parts of `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`. Each of the ports may be a range.
struct ShortForm<'a> {
    address: &'a str,
    published: &'a str,
    target: PortRange,
    protocol: Protocol,
}

impl<'a> ShortForm<'a> {
    fn parse(text: &'a str) -> Result<Self, PortError> {
        let (ports, kind) = text.split_once('/').unwrap_or((text, "tcp"));
        let (published, target) = ports.rsplit_once(':').unwrap_or(("", ports));
        let (address, published) = published.rsplit_once(':').unwrap_or(("", published));
        Ok(Self {
            address: address.trim_start_matches('[').trim_end_matches(']'),
            published,
            target: PortRange::parse(target).ok_or(PortError::Syntax)?,
            protocol: protocol(kind).map_err(|_| PortError::Syntax)?,
        })
    }

    fn published(&self) -> Result<Option<PortRange>, PortError> {
        if self.published.is_empty() {
            return Ok(None);
        }
        PortRange::parse(self.published).map(Some).ok_or(PortError::Syntax)
    }

    fn expand(&self, published: Option<PortRange>) -> Result<Vec<v1::Port>, PortError> {
        expand_ports(published, self.target, self.protocol, self.address)
    }
}

/// Parses the short form of a service's ports, on command lines and in stack files.
pub fn short_ports(text: &str) -> Result<Vec<v1::Port>, PortError> {
    let form = ShortForm::parse(text)?;
    form.expand(form.published()?)
}

/// Parses the short form of `docker run`, which also lets the engine choose the host's port: any with `0:80`, or one
/// of a range with `8000-8010:80`.
pub fn short_bindings(text: &str) -> Result<Vec<PortBinding>, PortError> {
    let form = ShortForm::parse(text)?;
    let mut published = if form.published == "0" { None } else { form.published()? };
    let mut last_choice = None;
    if let Some(range) = &mut published
        && range.count() > 1
        && form.target.count() == 1
    {
        last_choice = Some(range.last);
        range.last = range.first;
    }
    Ok(form.expand(published)?.into_iter().map(|port| PortBinding { port, last_choice }).collect())
}

/// Returns one port for each number of the ranges, which must have the same length. Without `published`, the engine
/// chooses the ports of the node.
pub fn expand_ports(
    published: Option<PortRange>,
    target: PortRange,
    protocol: Protocol,
    address: &str,
) -> Result<Vec<v1::Port>, PortError> {
    if target.count() > LONGEST_RANGE {
        return Err(PortError::RangeTooLong);
    }
    if published.is_some_and(|published| published.count() != target.count()) {
        return Err(PortError::UnequalRanges);
    }
    let port = |offset: u32| v1::Port {
        published: published.map_or(0, |published| published.first + offset),
        target: target.first + offset,
        protocol: protocol.into(),
        address: address.to_owned(),
        on_host: false,
    };
    Ok((0..target.count()).map(port).collect())
}

pub fn protocol(text: &str) -> Result<Protocol, Report> {
    let expected = || Report::usage(format!("invalid protocol '{text}': expected tcp, udp or sctp")).hint(EXAMPLE);
    Protocol::of_word(&text.to_lowercase()).ok_or_else(expected)
}
