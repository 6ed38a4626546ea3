//! Measures the console's start time, the output of its map, the memory and idle CPU time of the whole demo, and
//! how soon each screen answers a key.

use std::time::{Duration, Instant};

use harness::daemon::Daemon;
use harness::terminal::Terminal;

use crate::{binary, ms, percentile, row};

const RUNS: usize = 5;
/// The cluster counts as stable when the screen has not changed for this long.
const SETTLED: Duration = Duration::from_secs(8);
const IDLE: Duration = Duration::from_secs(10);
/// A console that writes nothing for so long has drawn its answer.
const DRAWN: Duration = Duration::from_millis(150);
/// The unit of CPU time in `/proc`, the same on every Linux architecture.
const USER_HZ: u64 = 100;

/// Each screen with the keys that lead to it, and the keys that are measured there. The first of those opens it. None
/// of them changes the cluster.
const TOUR: [(&str, &str, &str); 26] = [
    ("Map", "2", "1jG\tj"),
    ("Health", "1", "]jG\tj"),
    ("Alerts", "1]", "]j"),
    ("Backups", "1]]", "]j"),
    ("Raft", "1", "2j\tj"),
    ("Keys", "1", "3j\tj"),
    ("Secrets", "1", "4jGg\rj"),
    ("Secrets, sorted", "14", "Aooooooooj"),
    ("Secrets, filtered", "14", "/e\rj"),
    ("Secrets, marked", "14", "**"),
    ("one secret", "14N", "\rj\tjG"),
    ("Why", "14N", "wj"),
    ("Configs", "14", "]j"),
    ("Environments", "14]", "]j"),
    ("Sources", "14]]", "]j"),
    ("Services", "1", "5jG"),
    ("one service", "15", "\rjG"),
    ("the page of a grant", "15", "a\x1b"),
    ("Grants", "15", "]jG"),
    ("Nodes", "1", "6jG"),
    ("one node", "16G", "\rj"),
    ("Audit", "1", "7jG"),
    ("Tasks", "1", "8jG\tj"),
    ("People", "1", "9j"),
    ("the menu", "14N", ".j\x1b"),
    ("the help", "14N", "?j\x1b"),
];
const TOURS: usize = 3;

pub(crate) fn report() {
    let mut frames = Vec::new();
    let mut leaders = Vec::new();
    for _ in 0..RUNS {
        let (frame, leader) = start();
        frames.push(frame);
        leaders.push(leader);
    }
    frames.sort_unstable();
    leaders.sort_unstable();
    row("first full frame of `wardroom demo`, median of 5", &ms(frames[RUNS / 2]), "goal 300 ms");
    row("a leader on the screen, median of 5", &ms(leaders[RUNS / 2]), "goal 1000 ms");
    at_rest();
    rotation_on_the_map();
}

/// Whether the list of secrets is shown, and its title no longer counts the loaded secrets.
pub(crate) fn has_all_secrets(screen: &str) -> bool {
    screen.lines().any(|line| line.contains("Secrets  Configs") && !line.contains(" loaded"))
}

/// The time from a key to the beginning of its frame. Zero if it draws nothing, as a step in an empty list does.
fn answer_time(terminal: &mut Terminal, key: &str) -> Duration {
    terminal.is_quiet_for(DRAWN);
    let pressed = Instant::now();
    if terminal.press_and_await_output(key) { pressed.elapsed() } else { Duration::ZERO }
}

/// Prints the slowest key of each screen, by its median time, and names the slowest screen.
pub(crate) fn report_every_screen(manager: &Daemon, cluster: &str) {
    let host = format!("unix://{}", manager.socket.display());
    let mut terminal = Terminal::open(&binary(), &["--host", &host], &[], 40, 120);
    terminal.keys("4");
    terminal.until("all secrets are read", has_all_secrets);
    let mut slowest = (Duration::ZERO, String::new());
    for (screen, way, keys) in TOUR {
        let tours: Vec<Vec<Duration>> = (0..TOURS).map(|_| visit(&mut terminal, way, keys)).collect();
        let median = |at: usize| percentile(&mut tours.iter().map(|times| times[at]).collect::<Vec<_>>(), 0.5);
        let (time, key) = keys.chars().enumerate().map(|(at, key)| (median(at), key)).max().unwrap();
        row(&format!("{cluster}: {screen}"), &ms(time), &format!("key {key:?}; {} for the first", ms(median(0))));
        slowest = slowest.max((time, format!("{screen}, key {key:?}")));
    }
    row(&format!("{cluster}: the slowest screen"), &ms(slowest.0), &format!("{}; goal 16 ms", slowest.1));
    terminal.is_quiet_for(DRAWN);
    quit(terminal);
}

/// Returns the answer time of each key after the way.
fn visit(terminal: &mut Terminal, way: &str, keys: &str) -> Vec<Duration> {
    let all = way.chars().chain(keys.chars());
    let mut times: Vec<Duration> = all.map(|key| answer_time(terminal, &key.to_string())).collect();
    times.split_off(way.len())
}

/// Counts the bytes that the map sends to a terminal of 80x24 in the busiest second of a rotation.
fn rotation_on_the_map() {
    let mut terminal = Terminal::open(&binary(), &["demo"], &[], 24, 80);
    terminal.shows("Try: r rotates");
    terminal.is_quiet_for(SETTLED);
    terminal.keys("r");
    terminal.shows("y rotate it");
    terminal.is_quiet_for(Duration::from_millis(500));
    let mut sent = vec![(Instant::now(), terminal.bytes().len())];
    terminal.keys("y");
    while terminal.writes_within(Duration::from_secs(3)) {
        sent.push((Instant::now(), terminal.bytes().len()));
    }
    terminal.shows("v4");
    // Each count was taken after a write, so a second begins with the count before it.
    let in_second = |from: &[(Instant, usize)]| {
        let last = sent.iter().rfind(|(at, _)| *at < from[1].0 + Duration::from_secs(1));
        last.map_or(0, |(_, bytes)| bytes - from[0].1)
    };
    let most = sent.windows(2).map(in_second).max().unwrap();
    row(
        "output of a rotation on the map at 80x24, busiest second",
        &format!("{:.1} KB", most as f64 / 1e3),
        "goal 8 KB",
    );
    quit(terminal);
}

fn start() -> (Duration, Duration) {
    let started = Instant::now();
    let terminal = Terminal::open(&binary(), &["demo"], &[], 40, 120);
    let seen = |screen: &str| screen.contains("1 Cluster").then(|| started.elapsed());
    let frame = spin(|| seen(&terminal.contents()));
    let leader = spin(|| terminal.contents().contains("3 of 3 managers").then(|| started.elapsed()));
    quit(terminal);
    (frame, leader)
}

/// Polls without pauses, because a pause would be added to the result.
pub(crate) fn spin<T>(mut look: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(started.elapsed() < Duration::from_secs(60), "the expected screen did not appear");
        std::thread::yield_now();
    }
}

pub(crate) fn quit(mut terminal: Terminal) {
    terminal.keys(":q\r");
    terminal.ended();
}

fn at_rest() {
    let terminal = Terminal::open(&binary(), &["demo"], &[], 40, 120);
    terminal.until("the demo has a full quorum", |screen| screen.contains("3 of 3 managers"));
    let pid = terminal.pid();
    terminal.is_quiet_for(SETTLED);
    let mut before = cpu(pid);
    let mut paintings = 0;
    // The console repaints its clock every minute. Measure an interval without a repaint.
    while terminal.writes_within(IDLE) {
        paintings += 1;
        assert!(paintings < 5, "an idle demo keeps repainting");
        before = cpu(pid);
    }
    let used = cpu(pid).saturating_sub(before);
    row(
        "idle CPU of the whole demo, console open",
        &format!("{:.2} %", used.as_secs_f64() / IDLE.as_secs_f64() * 100.0),
        "goal 2 % of a core; Swarm 2.7 %",
    );
    row(
        "RSS of the whole demo, console open",
        &format!("{:.1} MiB", rss_mib(pid)),
        "goal 80 MiB; Swarm 87-94 MB a manager",
    );
    quit(terminal);
}

/// The CPU time that the process has used so far.
pub(crate) fn cpu(pid: u32) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap();
    let after_name = stat.rsplit_once(')').unwrap().1;
    let ticks: u64 = after_name.split_whitespace().skip(11).take(2).map(|field| field.parse::<u64>().unwrap()).sum();
    Duration::from_millis(ticks * 1000 / USER_HZ)
}

pub(crate) fn rss_mib(pid: u32) -> f64 {
    memory_mib(pid, "VmRSS")
}

/// A field of the status of the process.
pub(crate) fn memory_mib(pid: u32, field: &str) -> f64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with(field)).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<f64>().unwrap() / 1024.0
}
