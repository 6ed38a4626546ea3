//! Measures whether teams make a change slower: the creates of an operator on a manager without teams, and those of a
//! member on one with many.

use std::path::Path;
use std::time::Duration;

use harness::daemon::Daemon;
use harness::until::until;
use tokio::runtime::Runtime;
use wardroom_commands::connection::remote;

use crate::store::{BYTES, Store, create_all};
use crate::{binary, ms, percentile, row};

const TEAMS: usize = 100;
const ROUNDS: usize = 101;
const CALLS: usize = 25;

pub(crate) fn report() {
    let runtime = Runtime::new().unwrap();
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let managers = [0, TEAMS].map(|teams| manager(&runtime, dir.path(), teams));
    let mut times: [Vec<Duration>; 2] = Default::default();
    // They take turns, because the speed of a machine changes.
    for round in 0..ROUNDS {
        for ((_, client), times) in managers.iter().zip(&mut times) {
            times.extend(runtime.block_on(create_all(vec![client.clone()], &format!("t0_{round}"), BYTES, CALLS)));
        }
    }
    let [without, with] = times.map(|mut times| percentile(&mut times, 0.5));
    row(
        "create a secret as a member",
        &format!("x{:.2}", with.as_secs_f64() / without.as_secs_f64()),
        &format!("{} without teams, {} with {TEAMS}; goal x1.05", ms(without), ms(with)),
    );
}

/// A manager with so many teams, and an operator's client, which is in the first team if there is one.
fn manager(runtime: &Runtime, dir: &Path, teams: usize) -> (Daemon, Store) {
    let daemon = Daemon::local(&binary(), dir, &format!("m{teams}"));
    daemon.run(&["swarm", "init", "--listen-addr", &daemon.address]).ok();
    until("the cluster can have teams", || daemon.ask(&["team", "ls"]));
    for team in (0..teams).map(|number| format!("t{number}")) {
        daemon.run(&["team", "create", &team, &format!("{team}_*"), &format!("{team}.*")]).ok();
    }
    let bundle = dir.join(format!("{teams}.bundle"));
    let add = ["operator", "add", "ada", "--role", "operator", "--out", bundle.to_str().unwrap()];
    let team: &[&str] = if teams > 0 { &["--team", "t0"] } else { &[] };
    daemon.run(&[&add, team].concat()).ok();
    let _in = runtime.enter();
    let client = remote::client(std::slice::from_ref(&daemon.address), &bundle).unwrap();
    (daemon, Store::Wardroom(client))
}
