//! Measures the memory and the CPU time of one manager while it is filled, and a search in the console.

use std::time::Duration;

use harness::daemon::Daemon;
use harness::terminal::Terminal;
use tokio::runtime::Runtime;
use wardroom_api::Client;

use crate::console::has_all_secrets;
use crate::console::{cpu, memory_mib, quit, spin};
use crate::store::{BYTES, Store, create_all};
use crate::{binary, ms, row};

const CLIENTS: usize = 25;
/// Each step includes one snapshot.
const STEP: usize = 10_000;
const SEARCHED: usize = 3_000;
const SEARCHES: u32 = 20;

pub(crate) fn report() {
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let runtime = Runtime::new().unwrap();
    let _inside = runtime.enter();
    let start = |name: &str| {
        let daemon = Daemon::local(&binary(), dir.path(), name);
        daemon.run(&["swarm", "init", "--listen-addr", &daemon.address]).ok();
        daemon
    };
    let fill = |daemon: &Daemon, prefix: &str, secrets: usize| {
        let clients = vec![Store::Wardroom(Client::unix(&daemon.socket)); CLIENTS];
        runtime.block_on(create_all(clients, prefix, BYTES, secrets / CLIENTS));
    };

    let manager = start("growing");
    let memory = |field| memory_mib(manager.pid(), field);
    let empty = memory("VmRSS");
    row(
        "memory of an empty manager",
        &format!("{empty:.1} MiB"),
        &format!("{:.1} MiB are its program", memory("RssFile")),
    );
    for secrets in (1..=10).map(|step| step * STEP) {
        let before = cpu(manager.pid());
        fill(&manager, &format!("secret-{secrets}"), STEP);
        let used = cpu(manager.pid()).saturating_sub(before).as_secs_f64() * 1e6 / STEP as f64;
        let [now, most] = ["VmRSS", "VmHWM"].map(|field| (memory(field) - empty) * 1024.0 * 1024.0 / secrets as f64);
        row(
            &format!("up to {secrets} secrets: processor time of a create"),
            &format!("{used:.0} µs"),
            &format!("memory {:.1} MiB; for each secret {now:.0} bytes, at most {most:.0}", memory("VmRSS")),
        );
    }
    drop(manager);

    let manager = start("searched");
    fill(&manager, "secret", SEARCHED);
    let what = format!("a letter in the console's filter, {SEARCHED} secrets");
    row(&what, &ms(letter(&manager)), "of processor time; goal 5 ms");
}

/// Types a name into the filter of the secrets and deletes it again. Returns the console's CPU time for each key.
fn letter(manager: &Daemon) -> Duration {
    const NAME: &str = "secret-12-3";
    let host = format!("unix://{}", manager.socket.display());
    let mut terminal = Terminal::open(&binary(), &["--host", &host], &[], 40, 120);
    terminal.keys("4");
    terminal.until("all secrets are read", has_all_secrets);
    terminal.keys("/s");
    terminal.shows("/s");
    let before = cpu(terminal.pid());
    let typed = (2..=NAME.len()).map(|length| (&NAME[length - 1..length], &NAME[..length]));
    let keys: Vec<_> = typed.chain((1..NAME.len()).rev().map(|length| ("\x7f", &NAME[..length]))).collect();
    for (key, filter) in (0..SEARCHES).flat_map(|_| &keys) {
        terminal.keys(key);
        let is_shown = |screen: &str| {
            let mut after = screen.split('/').filter_map(|text| text.strip_prefix(filter));
            after.any(|rest| !rest.starts_with(|next: char| next.is_ascii_alphanumeric() || next == '-'))
        };
        spin(|| is_shown(&terminal.contents()).then_some(()));
    }
    let used = cpu(terminal.pid()).saturating_sub(before);
    terminal.keys("\r");
    quit(terminal);
    used / (SEARCHES * u32::try_from(keys.len()).unwrap())
}
