//! Creates and parses the tokens of runners: one text with the managers' addresses and a join token. The text is
//! `wardroom-runner-1-`, the addresses with `~` between them, and the rest of the join token from `-` and the root's
//! digest on. It begins with `wardroom-ci-1-` if a job also has to prove its identity.

use wardroom_keys::SecretBytes;

use crate::join_token::{JoinToken, PREFIX, TAIL_BYTES, TokenError};

const RUNNER_PREFIX: &[u8] = b"wardroom-runner-1-";
const IDENTITY_PREFIX: &[u8] = b"wardroom-ci-1-";
/// Separates the addresses. GitLab can mask a variable with this character in its logs, but not one with a comma.
const SEPARATOR: &str = "~";
/// Characters that a token may get around it when it is copied.
const AROUND: &[u8] = b" \t\r\n\"'`";

/// Why a text is no runner's token. The error does not contain the text.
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

/// Admits a short-lived worker. Whoever has it gets the secrets that it allows, so it has no `Debug` and no `Clone`,
/// and is wiped on drop.
pub struct RunnerToken {
    /// `host:port` of managers' TLS ports, at least one.
    pub managers: Vec<String>,
    pub join: JoinToken,
    /// Whether a job has to send its identity token, too. Then this one is no secret.
    pub needs_identity: bool,
}

impl RunnerToken {
    /// Parses the text form. Ignores quotes, blanks and line breaks around it.
    pub fn parse(text: &[u8]) -> Result<Self, RunnerTokenError> {
        let is_around = |byte: &u8| AROUND.contains(byte);
        let begin = text.iter().position(|byte| !is_around(byte)).ok_or(RunnerTokenError::Empty)?;
        let end = text.iter().rposition(|byte| !is_around(byte)).map_or(begin, |last| last + 1);
        let text = &text[begin..end];
        if text.starts_with(PREFIX) {
            return Err(RunnerTokenError::JoinToken);
        }
        let (rest, needs_identity) = match (text.strip_prefix(RUNNER_PREFIX), text.strip_prefix(IDENTITY_PREFIX)) {
            (Some(rest), _) => (rest, false),
            (_, Some(rest)) => (rest, true),
            _ => return Err(RunnerTokenError::Unknown),
        };
        let at = rest.len().checked_sub(TAIL_BYTES + 1).ok_or(RunnerTokenError::Damaged)?;
        let (managers, tail) = rest.split_at(at);
        let join = SecretBytes::new([PREFIX, tail.strip_prefix(b"-").ok_or(RunnerTokenError::Damaged)?].concat());
        let join = JoinToken::parse(join.expose()).map_err(|TokenError| RunnerTokenError::Damaged)?;
        let managers = std::str::from_utf8(managers).map_err(|_| RunnerTokenError::Damaged)?;
        let managers: Vec<String> = managers.split(SEPARATOR).map(str::to_owned).collect();
        let is_address = |text: &String| text.contains(':') && !text.contains(|c: char| c.is_control() || c == ' ');
        if managers.iter().all(is_address) {
            Ok(Self { managers, join, needs_identity })
        } else {
            Err(RunnerTokenError::Damaged)
        }
    }

    /// The text form in ASCII. It is as secret as the token.
    pub fn text(&self) -> SecretBytes {
        let managers = self.managers.join(SEPARATOR);
        let join = self.join.text();
        let prefix = if self.needs_identity { IDENTITY_PREFIX } else { RUNNER_PREFIX };
        SecretBytes::new([prefix, managers.as_bytes(), b"-", &join.expose()[PREFIX.len()..]].concat())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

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
