//! `wardroom swarm join-token`: shows the command that joins a machine, or rotates the token.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::{Word, v1};
use wardroom_report::{Report, sanitize};
use wardroom_spec::duration;
use wardroom_spec::enum_names;

use super::text_of;
use crate::nouns::swarm::requests::{role, rotate_join_token_request};
use crate::output::Ask;
use crate::session::{Calls, Session};
use crate::time;

#[derive(Debug, Args)]
pub struct SwarmJoinToken {
    /// Create a new token and invalidate the old one
    #[arg(long)]
    pub rotate: bool,
    /// Set how long the new token is valid
    #[arg(long, value_name = "DURATION", requires = "rotate", value_parser = duration::parse_positive)]
    pub ttl: Option<Duration>,
    /// Limit how many nodes can join with the new token
    #[arg(long, value_name = "N", requires = "rotate", value_parser = clap::value_parser!(u32).range(1..))]
    pub max_uses: Option<u32>,
    /// Print only the token
    #[arg(short, long)]
    pub quiet: bool,
    /// Which token to show or rotate
    // A string, because a wrong role gets Docker's error message instead of clap's.
    #[arg(value_name = "worker|manager")]
    pub role: String,
}

pub async fn run(arguments: &SwarmJoinToken, session: &mut Session) -> Result<(), Report> {
    let role = role(&arguments.role)?;
    super::check_plan_has_rotate(arguments.rotate, session)?;
    let answer = if arguments.rotate {
        let message = rotate_join_token_request(arguments)?;
        if !session.approve(Ask::Never, Calls::of(&message), super::plans::join_token(&message, session)).await? {
            return Ok(());
        }
        let answer = session.call(message).await?;
        session.output.done(format!("the {} token was replaced", role.word()));
        answer
    } else {
        let message = v1::GetJoinTokenRequest { role: role.into() };
        session.call(message).await?
    };
    let word = role.word();
    let token = answer.token.as_ref().map_or(Ok(""), text_of)?;
    let facts = answer.facts.unwrap_or_default();
    if arguments.quiet {
        session.output.line(token)?;
    } else if session.output.is_json() {
        session.output.json(&document(word, token, &facts, &answer))?;
    } else {
        if arguments.rotate {
            let rotated = format!("Successfully rotated {word} join token.\n\n");
            session.output.text(&rotated)?;
        }
        let program = session.target.capabilities().cli_name;
        session.output.text(&instruction(program, word, token, &answer.address))?;
    }
    match limits(&facts, time::now_ms()) {
        Some(limits) if !arguments.quiet && !session.output.is_json() => {
            session.output.note(&format!("this token {limits}"));
        }
        _ => {}
    }
    Ok(())
}

/// Docker's text with the join command.
pub fn instruction(program: &str, role: &str, token: &str, address: &str) -> String {
    format!(
        "To add a {role} to this swarm, run the following command:\n\n    {program} swarm join --token {token} {}\n\n",
        sanitize(address)
    )
}

fn document(role: &str, token: &str, facts: &v1::JoinTokenInfo, answer: &v1::JoinTokenResponse) -> Value {
    json!({
        "role": role,
        "token": token,
        "address": answer.address,
        "created": time::rfc3339(facts.created_at_ms),
        "expires": time::rfc3339(facts.expires_at_ms),
        "max_uses": facts.max_uses,
        "uses": facts.uses,
        "index": answer.index,
    })
}

/// The limits of a token; `None` without any, as in Docker.
fn limits(facts: &v1::JoinTokenInfo, now_ms: i64) -> Option<String> {
    let until = (facts.expires_at_ms != 0).then(|| {
        if facts.expires_at_ms <= now_ms {
            "has expired".to_owned()
        } else {
            let left = time::duration(facts.expires_at_ms - now_ms).to_lowercase();
            format!("expires in {left}")
        }
    });
    let uses = (facts.max_uses != 0).then(|| {
        let left = facts.max_uses.saturating_sub(facts.uses);
        match left {
            0 => "has no uses left".to_owned(),
            left => format!("is valid for {}", enum_names::count(left as usize, "more node")),
        }
    });
    let limits: Vec<String> = until.into_iter().chain(uses).collect();
    (!limits.is_empty()).then(|| limits.join(" and "))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn the_limits_of_a_token_are_described() {
        let facts = |expires_at_ms, max_uses, uses| v1::JoinTokenInfo {
            expires_at_ms,
            max_uses,
            uses,
            ..v1::JoinTokenInfo::default()
        };
        assert_eq!(limits(&facts(0, 0, 9), 5), None);
        assert_eq!(limits(&facts(3_600_005, 0, 0), 5).unwrap(), "expires in about an hour");
        assert_eq!(limits(&facts(4, 1, 1), 5).unwrap(), "has expired and has no uses left");
        assert_eq!(limits(&facts(0, 3, 1), 5).unwrap(), "is valid for 2 more nodes");
    }
}
