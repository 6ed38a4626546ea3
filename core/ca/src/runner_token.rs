//! Creates and parses runner tokens, which combine the managers' addresses and a join token in one text. The text is
//! `wardroom-runner-1-`, the addresses separated by `~`, a `-`, and the join token without its prefix. It begins with
//! `wardroom-ci-1-` instead if a CI job also has to prove its identity.

use wardroom_keys::SecretBytes;

use crate::join_token::{JOIN_PREFIX, JoinToken, TAIL_BYTES, TokenError};

const RUNNER_PREFIX: &[u8] = b"wardroom-runner-1-";
const CI_PREFIX: &[u8] = b"wardroom-ci-1-";
/// Separates the managers' addresses in a token. It is not a comma, because GitLab cannot mask a CI variable in its job
/// logs if the value contains one.
const SEPARATOR: &str = "~";
/// The whitespace and quotes that may end up around a token when it is copied.
const PADDING: &[u8] = b" \t\r\n\"'`";

/// Why a text is not a valid token for a short-lived worker, such as a CI job. The error does not contain the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunnerTokenError {
    #[error("it is empty")]
    Empty,
    #[error("it is a join token, which is for machines that join the cluster permanently")]
    JoinToken,
    #[error("it does not start with `wardroom-runner-`")]
    Unknown,
    #[error("it was truncated or modified")]
    Damaged,
}

/// A token with which a short-lived worker, such as a CI job, joins the cluster to fetch secrets.
///
/// Anybody who has it can read those secrets, so it implements neither `Debug` nor `Clone`, and is wiped on drop.
pub struct RunnerToken {
    /// The managers' TLS addresses as `host:port`. There is at least one.
    pub managers: Vec<String>,
    pub join: JoinToken,
    /// Whether a CI job must also prove who it is, with the identity token that its CI system gives it. If so, this
    /// token is useless on its own and need not be kept secret.
    pub needs_identity: bool,
}

impl RunnerToken {
    /// Parses the text form. Ignores quotes, blanks and line breaks around it.
    pub fn parse(text: &[u8]) -> Result<Self, RunnerTokenError> {
        let text = trim_padding(text).ok_or(RunnerTokenError::Empty)?;
        if text.starts_with(JOIN_PREFIX) {
            return Err(RunnerTokenError::JoinToken);
        }
        // A token with this prefix works only for a CI job that also presents an identity token from its CI system.
        let needs_identity = text.starts_with(CI_PREFIX);
        let prefix = if needs_identity { CI_PREFIX } else { RUNNER_PREFIX };
        let body = text.strip_prefix(prefix).ok_or(RunnerTokenError::Unknown)?;

        // The body is `ADDRESSES-TAIL`, where the tail is a join token without its prefix. Addresses may contain `-`,
        // so find the tail by its fixed length.
        let addresses_len = body.len().checked_sub(TAIL_BYTES + 1).ok_or(RunnerTokenError::Damaged)?;
        let (addresses, after_addresses) = body.split_at(addresses_len);
        let join_tail = after_addresses.strip_prefix(b"-").ok_or(RunnerTokenError::Damaged)?;
        let join_text = SecretBytes::new([JOIN_PREFIX, join_tail].concat());
        let join = JoinToken::parse(join_text.expose()).map_err(|TokenError| RunnerTokenError::Damaged)?;

        let addresses = std::str::from_utf8(addresses).map_err(|_| RunnerTokenError::Damaged)?;
        let managers: Vec<String> = addresses.split(SEPARATOR).map(str::to_owned).collect();
        if !managers.iter().all(|address| looks_like_address(address)) {
            return Err(RunnerTokenError::Damaged);
        }
        Ok(Self { managers, join, needs_identity })
    }

    /// Formats the token as a prefix, the managers' addresses, `-`, and the join token without `SWMTKN-1-`. The prefix
    /// is `CI_PREFIX` if `needs_identity` is set, and `RUNNER_PREFIX` otherwise. The text is as secret as the token.
    pub fn text(&self) -> SecretBytes {
        let managers = self.managers.join(SEPARATOR);
        let join = self.join.text();
        let prefix = if self.needs_identity { CI_PREFIX } else { RUNNER_PREFIX };
        SecretBytes::new([prefix, managers.as_bytes(), b"-", &join.expose()[JOIN_PREFIX.len()..]].concat())
    }
}

/// Removes whitespace and quotes from both ends of `text`. Returns `None` if nothing else is in it.
fn trim_padding(text: &[u8]) -> Option<&[u8]> {
    let first = text.iter().position(|byte| !PADDING.contains(byte))?;
    let last = text.iter().rposition(|byte| !PADDING.contains(byte))?;
    Some(&text[first..=last])
}

fn looks_like_address(text: &str) -> bool {
    text.contains(':') && !text.contains(|character: char| character.is_control() || character == ' ')
}

#[cfg(test)]
mod tests {
    use wardroom_keys::OsRandom;

    use super::*;

    fn text() -> Vec<u8> {
        let managers = vec!["build-1.example:2377".to_owned(), "[fd00::5]:2377".to_owned()];
        RunnerToken { managers, join: JoinToken::create(b"root", &OsRandom), needs_identity: false }
            .text()
            .expose()
            .to_vec()
    }

    fn error(text: &[u8]) -> RunnerTokenError {
        RunnerToken::parse(text).err().unwrap()
    }

    #[test]
    fn a_token_survives_copying_with_quotes_and_line_breaks() {
        let text = text();
        let copied = [b"\n \"", text.as_slice(), b"\"\r\n"].concat();
        let token = RunnerToken::parse(&copied).unwrap();
        assert_eq!(token.managers, ["build-1.example:2377", "[fd00::5]:2377"]);
        assert_eq!(token.text().expose(), text);
    }

    #[test]
    fn each_mistake_has_its_own_reason() {
        let text = text();
        for length in 20..text.len() {
            assert_eq!(error(&text[..length]), RunnerTokenError::Damaged, "cut at {length}");
        }
        assert_eq!(error(b" \n"), RunnerTokenError::Empty);
        assert_eq!(error(JoinToken::create(b"root", &OsRandom).text().expose()), RunnerTokenError::JoinToken);
        assert_eq!(error(b"ghp_123"), RunnerTokenError::Unknown);
    }
}
