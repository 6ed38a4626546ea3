//! Measures whether work takes longer if there are more secrets: the same work on a manager with few and on one with
//! many. Both have created as many, so their audit and their memory have the same past.

use std::time::{Duration, Instant};

use harness::terminal::Terminal;
use tokio::runtime::Runtime;
use wardroom_api::v1;

use crate::console::{has_all_secrets, quit, report_every_screen, spin};
use crate::keys::FullManager;
use crate::store::{BYTES, Detail, Store, WRITERS, create_all};
use crate::{binary, ms, percentile, row};

const FEW: usize = 1_000;
/// Sets the other number of secrets.
const MANY: &str = "WARDROOM_BENCH_SECRETS";
const ROUNDS: usize = 11;
/// The calls of one client in a round.
const CALLS: usize = 25;
const PAGE: u32 = 1_000;

/// Does the work once on this manager, and returns how long it took.
type Work = fn(&Runtime, &mut FullManager, usize) -> Duration;

const WORK: [(&str, Work); 9] = [
    ("create a secret", create),
    ("rotate a secret", rotate),
    ("list a page of 1,000 secrets", |runtime, manager, _| pages(runtime, manager, |_| "secret-".to_owned())),
    // The processor's caches hold 1,000 secrets, but not 100,000.
    ("list another page each time, if there is one", |runtime, manager, _| {
        let others = manager.secrets / PAGE as usize / WRITERS > 0;
        pages(runtime, manager, |call| if others { format!("secret-{call}") } else { "secret-".to_owned() })
    }),
    ("list all secrets, for each 1,000", all),
    ("`wardroom status`", status),
    ("open the console: first full frame", |_, manager, _| {
        console(manager, "", |screen| screen.contains("1 of 1 manager"))
    }),
    // The fold of the secrets that `create` has made. They are among the first, but not in a summary.
    ("open the console: first page of secrets", |_, manager, _| {
        console(manager, "4", |screen| screen.contains("new-*"))
    }),
    ("open the console: all secrets, for each 1,000", |runtime, manager, _| {
        let secrets = runtime.block_on(Store::Wardroom(manager.client.clone()).list(Detail::Metadata));
        console(manager, "4", has_all_secrets).mul_f64(1_000.0 / secrets as f64)
    }),
];

/// A start reads all secrets, so it has a goal of its own.
const RESTART: (&str, Work) = ("restart and unlock the manager", |runtime, manager, _| {
    manager.daemon.stop();
    manager.start(runtime)
});
const RESTART_GOAL: &str = "with 100,000 no longer than etcd with 10,000";

pub(crate) fn report() {
    let many = many();
    let runtime = Runtime::new().unwrap();
    let dirs = [FEW, many].map(|secrets| (secrets, tempfile::Builder::new().prefix("wr-").tempdir().unwrap()));
    let mut managers =
        dirs.each_ref().map(|(secrets, dir)| FullManager::new(&runtime, dir.path(), *secrets, many - secrets));
    for ((what, work), goal) in WORK.map(|work| (work, "x1.2")).into_iter().chain([(RESTART, RESTART_GOAL)]) {
        // They take turns, because the speed of a machine changes.
        let rounds: Vec<_> =
            (0..ROUNDS).map(|round| managers.each_mut().map(|manager| work(&runtime, manager, round))).collect();
        let [few, many] =
            [0, 1].map(|manager| percentile(&mut rounds.iter().map(|round| round[manager]).collect::<Vec<_>>(), 0.5));
        let ratio = many.as_secs_f64() / few.as_secs_f64();
        row(
            what,
            &format!("x{ratio:.2}"),
            &format!("{} with {FEW}, {} with {}; goal {goal}", ms(few), ms(many), dirs[1].0),
        );
    }
}

fn many() -> usize {
    std::env::var(MANY).map_or(100_000, |text| text.parse().unwrap())
}

pub(crate) fn report_screens() {
    let runtime = Runtime::new().unwrap();
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let manager = FullManager::new(&runtime, dir.path(), many(), 0);
    report_every_screen(&manager.daemon, &format!("{} secrets", manager.secrets));
}

fn create(runtime: &Runtime, manager: &mut FullManager, round: usize) -> Duration {
    let client = vec![Store::Wardroom(manager.client.clone())];
    percentile(&mut runtime.block_on(create_all(client, &format!("new-{round}"), BYTES, CALLS)), 0.5)
}

fn rotate(runtime: &Runtime, manager: &mut FullManager, round: usize) -> Duration {
    let rotate = |number: usize| {
        let request = v1::RotateSecretRequest {
            reference: format!("secret-{}-{round}", number % WRITERS),
            value: Some(v1::Value::from_bytes(format!("{number:BYTES$}").into_bytes())),
            ..Default::default()
        };
        let started = Instant::now();
        runtime.block_on(manager.client.call(request)).unwrap();
        started.elapsed()
    };
    percentile(&mut (0..CALLS).map(rotate).collect::<Vec<_>>(), 0.5)
}

/// Reads pages as the command line does. `after` tells where the page of each call begins.
fn pages(runtime: &Runtime, manager: &FullManager, after: impl Fn(usize) -> String) -> Duration {
    let page = |call: usize| {
        let request =
            v1::ListRequest { kind: v1::Kind::Secret.into(), limit: PAGE, after: after(call), ..Default::default() };
        let started = Instant::now();
        let listed = runtime.block_on(manager.client.call(request)).unwrap();
        assert_eq!(listed.objects.len(), PAGE as usize);
        started.elapsed()
    };
    percentile(&mut (0..CALLS).map(page).collect::<Vec<_>>(), 0.5)
}

fn all(runtime: &Runtime, manager: &mut FullManager, _: usize) -> Duration {
    let started = Instant::now();
    let listed = runtime.block_on(Store::Wardroom(manager.client.clone()).list(Detail::Metadata));
    started.elapsed().mul_f64(1_000.0 / listed as f64)
}

fn status(_: &Runtime, manager: &mut FullManager, _: usize) -> Duration {
    let started = Instant::now();
    manager.daemon.run(&["status"]).ok();
    started.elapsed()
}

/// Opens the console, presses the keys, and waits until the screen has the text.
fn console(manager: &FullManager, keys: &str, is_done: fn(&str) -> bool) -> Duration {
    let host = format!("unix://{}", manager.daemon.socket.display());
    let started = Instant::now();
    let mut terminal = Terminal::open(&binary(), &["--host", &host], &[], 40, 120);
    terminal.keys(keys);
    let taken = spin(|| is_done(&terminal.contents()).then(|| started.elapsed()));
    quit(terminal);
    taken
}
