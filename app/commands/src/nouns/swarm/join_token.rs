//! `wardroom swarm join-token`: shows the command that joins a machine, or rotates the token.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use wardroom_api::{Labeled, v1};
use wardroom_report::{Report, sanitize};
use wardroom_spec::duration;
use wardroom_spec::enum_names;

use super::key_text;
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
        session.output.done(format!("the {} token was replaced", role.label()));
        answer
    } else {
        let message = v1::GetJoinTokenRequest { role: role.into() };
        session.call(message).await?
    };

    let role_name = role.label();
    let token = match &answer.token {
        Some(token) => key_text(token)?,
        None => "",
    };
    let info = answer.info.unwrap_or_default();
    if arguments.quiet {
        return session.output.line(token);
    }
    if session.output.is_json() {
        return session.output.json(&document(role_name, token, &info, &answer));
    }

    if arguments.rotate {
        session.output.text(&format!("Successfully rotated {role_name} join token.\n\n"))?;
    }
    let program = session.target.capabilities().cli_name;
    session.output.text(&instruction(program, role_name, token, &answer.address))?;
    if let Some(limits) = describe_limits(&info, time::now_ms()) {
        session.output.note(&format!("this token {limits}"));
    }
    Ok(())
}

/// Builds Docker's instructions for joining a machine, which contain the command to run.
pub fn instruction(program: &str, role: &str, token: &str, address: &str) -> String {
    format!(
        "To add a {role} to this swarm, run the following command:\n\n    {program} swarm join --token {token} {}\n\n",
        sanitize(address)
    )
}

fn document(role: &str, token: &str, info: &v1::JoinTokenInfo, answer: &v1::JoinTokenResponse) -> Value {
    json!({
        "role": role,
        "token": token,
        "address": answer.address,
        "created": time::rfc3339(info.created_at_ms),
        "expires": time::rfc3339(info.expires_at_ms),
        "max_uses": info.max_uses,
        "uses": info.uses,
        "index": answer.index,
    })
}

/// Describes when a token expires and how many more nodes can use it. Returns `None` if the token has no limits.
fn describe_limits(info: &v1::JoinTokenInfo, now_ms: i64) -> Option<String> {
    let mut limits = Vec::new();
    if info.expires_at_ms != 0 {
        if info.expires_at_ms <= now_ms {
            limits.push("has expired".to_owned());
        } else {
            let time_left = time::duration(info.expires_at_ms - now_ms).to_lowercase();
            limits.push(format!("expires in {time_left}"));
        }
    }
    if info.max_uses != 0 {
        match info.max_uses.saturating_sub(info.uses) {
            0 => limits.push("has no uses left".to_owned()),
            uses_left => limits.push(format!("is valid for {}", enum_names::count(uses_left as usize, "more node"))),
        }
    }
    (!limits.is_empty()).then(|| limits.join(" and "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_of_a_token_are_described() {
        let info = |expires_at_ms, max_uses, uses| v1::JoinTokenInfo {
            expires_at_ms,
            max_uses,
            uses,
            ..v1::JoinTokenInfo::default()
        };
        assert_eq!(describe_limits(&info(0, 0, 9), 5), None);
        assert_eq!(describe_limits(&info(3_600_005, 0, 0), 5).unwrap(), "expires in about an hour");
        assert_eq!(describe_limits(&info(4, 1, 1), 5).unwrap(), "has expired and has no uses left");
        assert_eq!(describe_limits(&info(0, 3, 1), 5).unwrap(), "is valid for 2 more nodes");
    }
}
