//! Measures how many secrets clients create a second, and which process spends how much CPU time on each.

use std::time::Instant;

use tokio::runtime::Runtime;

use crate::console::cpu;
use crate::store::{BYTES, Store, create_all};
use crate::{cluster, row};

const CLIENTS: [usize; 4] = [1, 8, 32, 64];
/// The secrets that all clients create in one turn.
const CREATES: usize = 6_400;

pub(crate) fn report() {
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let runtime = Runtime::new().unwrap();
    let _inside = runtime.enter();
    let daemons = cluster::three(dir.path());
    let tls = cluster::operator(&daemons[0], dir.path());
    for number in CLIENTS {
        let leader = cluster::leader(&runtime, &daemons);
        let manager = |client: usize| &daemons[(leader + client) % daemons.len()];
        let clients: Vec<Store> = (0..number).map(|client| Store::wardroom(&manager(client).address, &tls)).collect();
        // Connects each client.
        runtime.block_on(create_all(clients.clone(), &format!("first-{number}"), BYTES, 1));
        let processes = [manager(0).pid(), manager(1).pid(), std::process::id()];
        let before = processes.map(cpu);
        let started = Instant::now();
        let created = runtime.block_on(create_all(clients, &format!("{number}"), BYTES, CREATES / number)).len();
        let rate = created as f64 / started.elapsed().as_secs_f64();
        let used = processes.map(cpu);
        let each = |process: usize| used[process].saturating_sub(before[process]).as_secs_f64() * 1e6 / created as f64;
        row(
            &format!("secrets of {BYTES} bytes created a second, clients: {number}"),
            &format!("{rate:.0}"),
            &format!("processor time: leader {:.0} µs, follower {:.0} µs, client {:.0} µs", each(0), each(1), each(2)),
        );
    }
}
