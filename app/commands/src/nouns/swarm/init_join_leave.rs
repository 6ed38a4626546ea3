//! `wardroom swarm init`, `join` and `leave`: call the daemon of this machine.

use std::net::SocketAddr;
use std::path::Path;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use wardroom_api::{Labeled, Method, PORT, manager_address, v1};
use wardroom_report::{Report, sanitize};
use wardroom_spec::duration;

use super::{join_token, unlock_key};
use crate::arguments::AVAILABILITIES;
use crate::arguments::Addresses;
use crate::arguments::choice;
use crate::input::Input;
use crate::input::{extract_key, password_prompt};
use crate::nouns::swarm;
use crate::output::Ask;
use crate::session::{Calls, Session};

#[derive(Debug, Args)]
pub struct SwarmInit {
    #[command(flatten)]
    pub addresses: Addresses,
    /// Require an unlock key whenever a manager restarts, and print the key
    #[arg(long, conflicts_with = "force_new_cluster")]
    pub autolock: bool,
    /// Set the node's availability: active, pause or drain
    #[arg(long, value_parser = choice(AVAILABILITIES), default_value = "active")]
    pub availability: v1::Availability,
    /// Set how long node certificates are valid, at least 1h (default 2160h)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub cert_expiry: Option<Duration>,
    /// Set the heartbeat interval of workers (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub dispatcher_heartbeat: Option<Duration>,
    /// Set the number of finished tasks to keep per replica (default 5)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub task_history_limit: Option<u32>,
    /// Set the number of Raft log entries between snapshots (default 10000)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_interval: Option<u64>,
    /// Recover a cluster that has lost its quorum, using this manager's state
    #[arg(long)]
    pub force_new_cluster: bool,
    /// Set the cluster name (default "default")
    #[arg(long, value_name = "NAME", conflicts_with = "force_new_cluster")]
    pub name: Option<String>,
}

#[derive(Debug, Args)]
pub struct SwarmJoin {
    /// Join with this token; prefer --token-file, because other users can see your command line
    #[arg(long, value_name = "TOKEN", conflicts_with = "token_file")]
    pub token: Option<String>,
    /// Read the join token from a file (- for stdin)
    #[arg(long, value_name = "FILE|-")]
    pub token_file: Option<PathBuf>,
    #[command(flatten)]
    pub addresses: Addresses,
    /// Set the node's availability: active, pause or drain
    #[arg(long, value_parser = choice(AVAILABILITIES), default_value = "active")]
    pub availability: v1::Availability,
    /// Manager addresses, tried in order (default port 2377)
    #[arg(value_name = "HOST:PORT", required = true)]
    pub remotes: Vec<String>,
}

/// The maximum size of a token file, which is far more than any join token needs.
const TOKEN_BYTES_MAX: usize = 16 * 1024;

/// `swarm init`: has this machine's daemon create a cluster, and prints how to join it. With `--autolock`, also prints
/// and activates the unlock key, unless the output is JSON.
pub async fn init(init: &SwarmInit, session: &mut Session) -> Result<(), Report> {
    let message = v1::InitRequest {
        listen: init.addresses.listen_addr.clone().unwrap_or_default(),
        advertise: init.addresses.advertise_addr.clone().unwrap_or_default(),
        availability: init.availability.into(),
        force_new_cluster: init.force_new_cluster,
        // A setting of 0 selects the default.
        certificate_lifetime_ms: duration::millis(init.cert_expiry.unwrap_or_default()),
        heartbeat_ms: duration::millis(init.dispatcher_heartbeat.unwrap_or_default()),
        task_history: init.task_history_limit.unwrap_or_default(),
        snapshot_every: init.snapshot_interval.unwrap_or_default(),
        name: init.name.clone().unwrap_or_default(),
        autolock: init.autolock,
    };
    let answer = enter_cluster(message, &init.addresses, session).await?;
    if session.output.is_json() {
        let token = answer.worker_token.as_ref().map(swarm::key_text).transpose()?;
        let document = json!({ "node_id": answer.node_id, "address": answer.address, "worker_token": token });
        if init.autolock {
            session.output.note(unlock_key::KEY_NOT_ACTIVE_NOTE);
        }
        return session.output.json(&document);
    }
    session.output.text(&init_message(&answer)?)?;
    if init.autolock {
        session.output.text("\n")?;
        show_unlock_key(answer.unlock_key.as_ref(), session).await?;
    }
    Ok(())
}

/// Sends the init or join request to the daemon, and prints a note if the new node could not use the default port.
async fn enter_cluster<M: Method>(message: M, addresses: &Addresses, session: &Session) -> Result<M::Answer, Report> {
    // A node that is rejoining or recovering its cluster keeps the port that it already has. Only a new node needs the
    // note about its port.
    let is_new = listen_port(session).await.is_none();
    let answer = session.call_daemon(message).await?;
    if is_new {
        note_chosen_port(addresses, session).await;
    }
    Ok(answer)
}

/// Prints the port of a new node if the daemon had to choose it because the default port was in use.
pub async fn note_chosen_port(addresses: &Addresses, session: &Session) {
    let Some(port) = listen_port(session).await else { return };
    let is_given = addresses.listen_addr.as_ref().is_some_and(|address| address.ends_with(&format!(":{port}")));
    if port != PORT && !is_given {
        session.output.note(&format!("port {PORT} is in use, so this node uses port {port}"));
    }
}

/// Asks the daemon which port its node listens on. Returns `None` if the node has no port yet, or if the call fails.
async fn listen_port(session: &Session) -> Option<u16> {
    let info = session.call(v1::InfoRequest {}).await.ok()?;
    let address: SocketAddr = info.listen.parse().ok()?;
    Some(address.port())
}

/// Prints the new cluster's unlock key, and activates it, so that the managers require it from now on. If the daemon's
/// response had no `key`, it is requested first.
async fn show_unlock_key(key: Option<&v1::Confidential>, session: &mut Session) -> Result<(), Report> {
    let Some(key) = key else {
        unlock_key::show_and_activate_new_key(session).await?;
        return Ok(());
    };
    let printed = session.output.text(&unlock_key::unlock_text(swarm::key_text(key)?));
    printed.map_err(unlock_key::key_not_shown_error)?;
    if let Some(epoch) = swarm::inactive_key_epoch(&session.cluster().await?) {
        unlock_key::activate(epoch, session).await?;
    }
    Ok(())
}

/// Builds the same text that Docker prints after `swarm init`.
fn init_message(answer: &v1::InitResponse) -> Result<String, Report> {
    let mut text = format!("Swarm initialized: current node ({}) is now a manager.\n\n", sanitize(&answer.node_id));
    if let Some(worker_token) = &answer.worker_token {
        text += &join_token::instruction("wardroom", "worker", swarm::key_text(worker_token)?, &answer.address);
    }
    text += "To add a manager to this swarm, run 'wardroom swarm join-token manager' and follow the instructions.\n";
    Ok(text)
}

pub async fn join(join: &SwarmJoin, session: &mut Session) -> Result<(), Report> {
    let message = v1::JoinRequest {
        remotes: parse_remotes(&join.remotes)?,
        listen: join.addresses.listen_addr.clone().unwrap_or_default(),
        advertise: join.addresses.advertise_addr.clone().unwrap_or_default(),
        availability: join.availability.into(),
        token: Some(read_join_token(join.token.as_deref(), join.token_file.as_deref())?),
    };
    let answer = enter_cluster(message, &join.addresses, session).await;
    let answer = answer.map_err(|report| explain_default_port(report, &join.remotes))?;
    let role = answer.role().label();
    let document = json!({ "node_id": answer.node_id, "role": role });
    session.output.line_or_json(&format!("This node joined a swarm as a {role}."), &document)
}

/// Parses the addresses of managers, and adds the default port to those that have none.
fn parse_remotes(texts: &[String]) -> Result<Vec<String>, Report> {
    let mut addresses = Vec::new();
    for text in texts {
        let Some(address) = manager_address(text) else {
            return Err(Report::usage(format!("`{}` is not a valid manager address", sanitize(text)))
                .hint("use HOST:PORT, as shown by `wardroom swarm join-token`"));
        };
        addresses.push(address);
    }
    Ok(addresses)
}

/// If joining failed at an address for which the user gave no port, adds a hint about that to the error. We tried the
/// default port, but a manager uses a different one if the default is taken on its machine.
fn explain_default_port(report: Report, remotes: &[String]) -> Report {
    let failed_at_default_port = remotes.iter().any(|remote| {
        let Some(address) = manager_address(remote) else { return false };
        let port_was_added = address != *remote;
        // The daemon's error has no field for the addresses that failed, so we look for them in its message.
        port_was_added && report.message.contains(&address)
    });
    if !failed_at_default_port {
        return report;
    }
    report.hint(format!(
        "no port was given, so {PORT} was tried; use the address that `swarm join-token worker` prints on a manager"
    ))
}

/// Reads the token from the argument, a file, standard input or a prompt.
fn read_join_token(argument: Option<&str>, file: Option<&Path>) -> Result<v1::Confidential, Report> {
    if let Some(token) = argument {
        return Ok(extract_token(token.as_bytes()));
    }
    let bytes = match file {
        Some(file) => password_prompt::from_file(file, TOKEN_BYTES_MAX, &Input::Standard)?,
        None => password_prompt::ask(
            "Join token: ",
            "get a token with `wardroom swarm join-token worker` on a manager, and use --token-file FILE, or pipe it \
             into --token-file -",
            &Input::Standard,
        )?,
    };
    Ok(extract_token(bytes.expose()))
}

/// Extracts the token from pasted text. If there is none, returns the whole text, so that the daemon can explain what
/// is wrong with it.
fn extract_token(text: &[u8]) -> v1::Confidential {
    let tokens = extract_key::find(text, extract_key::JOIN_TOKEN).codes;
    let token = match tokens.first() {
        Some(token) => token.expose(),
        None => text.trim_ascii(),
    };
    v1::Confidential::new(token.to_vec())
}

pub async fn leave(force: bool, session: &mut Session) -> Result<(), Report> {
    if !session.approve(Ask::Never, Calls::default().partial(), super::plans::leave(force, session)).await? {
        return Ok(());
    }
    let v1::LeaveResponse { saved_in } = session.call_daemon(v1::LeaveRequest { force }).await?;
    if !saved_in.is_empty() {
        session.output.warn(&format!(
            "this manager's data may be the last copy, so it was moved to {saved_in}; it contains every secret, so \
             delete it once the cluster works without it"
        ));
    }
    session.output.note(&format!("{}; other programs keep the values that they have read", super::plans::TASKS_STOP));
    session.output.line_or_json("Node left the swarm.", &json!({ "left": true }))
}

#[cfg(test)]
mod tests {
    use wardroom_report::Exit;

    use super::*;

    #[test]
    fn a_new_cluster_is_reported_with_dockers_text() {
        let answer = v1::InitResponse {
            node_id: "n8kdc5qz2w0x4v6b7m1l3j9fp".into(),
            worker_token: Some(v1::Confidential::new(b"SWMTKN-1-a-b".to_vec())),
            address: "10.0.0.1:2377".into(),
            unlock_key: None,
        };
        assert_eq!(
            init_message(&answer).unwrap(),
            "Swarm initialized: current node (n8kdc5qz2w0x4v6b7m1l3j9fp) is now a manager.\n\
             \n\
             To add a worker to this swarm, run the following command:\n\
             \n    wardroom swarm join --token SWMTKN-1-a-b 10.0.0.1:2377\n\
             \n\
             To add a manager to this swarm, run 'wardroom swarm join-token manager' and follow the instructions.\n"
        );
    }

    #[test]
    fn remotes_without_a_port_get_the_default() {
        let texts = |list: &[&str]| list.iter().map(|&text| text.to_owned()).collect::<Vec<_>>();
        assert_eq!(parse_remotes(&texts(&["10.0.0.1", "b:1"])).unwrap(), ["10.0.0.1:2377", "b:1"]);
        assert_eq!(parse_remotes(&texts(&["a b"])).unwrap_err().exit, Exit::Usage);
    }

    #[test]
    fn a_failure_at_the_default_port_says_that_no_port_was_given() {
        let hint = |given: &str| explain_default_port(Report::failure("a:2377: refused"), &[given.to_owned()]).hint;
        assert!(hint("a").is_some_and(|hint| hint.starts_with("no port was given")));
        assert_eq!(hint("a:2377"), None);
        assert_eq!(hint("b"), None);
    }
}
