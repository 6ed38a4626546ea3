//! Simulates many seeds, each in a process of its own, and prints progress and a summary.

use std::collections::BTreeSet;
use std::io;
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use crate::drill::Drill;
use crate::planted_bugs::PlantedBug;
use crate::scenario::Scenario;
use crate::summary::{self, Counts};

/// The number of progress reports in a long campaign.
const REPORTS: u64 = 20;
/// A planted bug must be detected within these seeds.
const DETECTING_SEEDS: std::ops::RangeInclusive<u64> = 1..=10;

/// The result of one process.
struct Seed {
    ok: bool,
    output: String,
}

impl Seed {
    fn simulate(seed: u64, scenario: Scenario, bug: Option<&str>, drill: Option<Drill>) -> io::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["--seed", &seed.to_string(), "--scenario", scenario.name()]);
        if let Some(bug) = bug {
            command.args(["--plant", bug]);
        }
        if let Some(drill) = drill {
            command.args(["--drill", drill.name()]);
        }
        let result = command.output()?;
        let output = format!("{}{}", String::from_utf8_lossy(&result.stdout), String::from_utf8_lossy(&result.stderr));
        Ok(Self { ok: result.status.success(), output })
    }

    /// The violated invariants, and other faults.
    fn findings(&self) -> impl Iterator<Item = &str> {
        self.output.lines().filter_map(|line| line.strip_prefix("BROKEN "))
    }

    fn first_finding(&self) -> &str {
        self.findings().next().unwrap_or("the process ended without a result")
    }
}

/// The results so far.
#[derive(Default)]
struct Results {
    done: u64,
    sums: Counts,
    /// The failed seeds, each with its first finding.
    failed: Vec<(u64, String)>,
}

/// Simulates the seeds, `jobs` at once. Each has its own scenario, unless one is given.
pub(crate) fn run(seeds: &[u64], scenario: Option<Scenario>, jobs: usize) -> io::Result<ExitCode> {
    let count = seeds.len() as u64;
    let first = seeds.first().copied().unwrap_or_default();
    let commit = commit();
    println!("commit {commit}, {count} seeds from {first}, {jobs} at once");
    let began = uptime()?;
    let results = Mutex::new(Results::default());
    for_each_in_parallel(seeds.iter().copied(), jobs, |seed| {
        let result = Seed::simulate(seed, scenario.unwrap_or_else(|| Scenario::of(seed)), None, None)?;
        let mut results = results.lock().expect("no code panics while it holds this lock");
        results.done += 1;
        if let Some(line) = result.output.lines().rfind(|line| line.contains(": trace ")) {
            summary::add(line, &mut results.sums);
        }
        if !result.ok {
            let finding = result.first_finding().to_owned();
            println!("seed {seed} failed: {finding}");
            results.failed.push((seed, finding));
        }
        if results.done.is_multiple_of((count / REPORTS).max(1)) {
            println!(
                "{} of {count} seeds, {} failed, {}",
                results.done,
                results.failed.len(),
                describe_times(began, results.done)?
            );
        }
        Ok(())
    })?;
    let Results { done, sums, mut failed } = results.into_inner().expect("no code panics while it holds this lock");
    println!("\ncommit {commit}: {done} seeds, {} failed, {}", failed.len(), describe_times(began, done)?);
    for section in ["calls", "faults", "changes", "simulated"] {
        println!("{}", summary::sum(&sums, section));
    }
    failed.sort_unstable();
    if !failed.is_empty() {
        println!("\nto repeat the failed seeds:");
    }
    let scenario = scenario.map_or_default(|scenario| format!(" --scenario {}", scenario.name()));
    for (seed, finding) in &failed {
        println!("cargo sim --seed {seed}{scenario}  # {finding}");
    }
    Ok(if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Plants each known bug, and checks that its known seed or one of the first seeds detects it. A seed that fails
/// without the bug proves nothing, so each of them must also succeed without it.
pub(crate) fn plant_all(jobs: usize) -> io::Result<ExitCode> {
    let began = uptime()?;
    let detections = Mutex::new(Vec::new());
    for_each_in_parallel(PlantedBug::ALL.into_iter(), jobs, |(bug, name, expected)| {
        let others = DETECTING_SEEDS.filter(|seed| *seed != bug.known_seed());
        for seed in std::iter::once(bug.known_seed()).chain(others) {
            let result = Seed::simulate(seed, bug.scenario(), Some(name), None)?;
            let mut findings = result.findings();
            if let Some(finding) = findings.find(|finding| expected.iter().any(|prefix| finding.starts_with(prefix))) {
                println!("{name}: detected with seed {seed}: {finding}");
                detections.lock().expect("no code panics while it holds this lock").push((seed, bug));
                return Ok(());
            }
        }
        println!("{name}: NOT DETECTED with the seeds {DETECTING_SEEDS:?}");
        Ok(())
    })?;
    let detections = detections.into_inner().expect("no code panics while it holds this lock");
    let missed = PlantedBug::ALL.len() - detections.len();
    let failed = run_without_bugs(&detections, jobs)?;
    println!(
        "{} planted bugs, {missed} not detected, {failed} seeds failed without a bug, {:.0} s",
        PlantedBug::ALL.len(),
        uptime()? - began
    );
    Ok(if missed + failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs the seeds that have detected bugs again, without them. Returns how many have failed.
fn run_without_bugs(detections: &[(u64, PlantedBug)], jobs: usize) -> io::Result<usize> {
    let runs: BTreeSet<_> = detections.iter().map(|(seed, bug)| (*seed, bug.scenario(), bug.drill())).collect();
    let failed = AtomicUsize::new(0);
    for_each_in_parallel(runs.into_iter(), jobs, |(seed, scenario, drill)| {
        let result = Seed::simulate(seed, scenario, None, drill)?;
        if !result.ok {
            let drill = drill.map_or_default(|drill| format!(" --drill {}", drill.name()));
            println!(
                "FAILED: cargo sim --seed {seed} --scenario {}{drill}  # {}",
                scenario.name(),
                result.first_finding()
            );
            failed.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    })?;
    Ok(failed.into_inner())
}

/// Calls `work` for each item, on that many threads. Returns the first error of each thread.
fn for_each_in_parallel<T: Send>(
    items: impl Iterator<Item = T> + Send,
    threads: usize,
    work: impl Fn(T) -> io::Result<()> + Sync,
) -> io::Result<()> {
    let items = Mutex::new(items);
    let next = || items.lock().expect("taking an item does not panic").next();
    thread::scope(|scope| {
        let threads: Vec<_> =
            (0..threads).map(|_| scope.spawn(|| std::iter::from_fn(next).try_for_each(&work))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("`work` does not panic"))
    })
}

/// The output of a git command in this repository, or `None` if it fails.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("-C").arg(env!("CARGO_MANIFEST_DIR")).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The commit of the source, and whether the source has changed since.
fn commit() -> String {
    match (git(&["rev-parse", "--short", "HEAD"]), git(&["status", "--porcelain"])) {
        (Some(commit), Some(changes)) if changes.is_empty() => commit,
        (Some(commit), _) => format!("{commit} with local changes"),
        (None, _) => "unknown".to_owned(),
    }
}

/// A first seed that no earlier campaign has used: the current time in milliseconds, because each seed takes longer
/// than a millisecond. The time comes from `/proc/self`, because the standard library's clocks stand still here.
pub(crate) fn unused_seed() -> Option<u64> {
    let created = std::fs::metadata("/proc/self/").ok()?.modified().ok()?;
    created.duration_since(std::time::UNIX_EPOCH).ok()?.as_millis().try_into().ok()
}

/// Seconds since the machine has started. The standard library's clocks stand still in this program, because
/// mad-turmoil replaces them.
fn uptime() -> io::Result<f64> {
    let text = std::fs::read_to_string("/proc/uptime")?;
    let seconds = text.split(' ').next().and_then(|seconds| seconds.parse().ok());
    seconds.ok_or_else(|| io::Error::other("cannot read /proc/uptime"))
}

/// Describes the time that has passed since the uptime `began`, and the average CPU time of a seed.
fn describe_times(began: f64, seeds: u64) -> io::Result<String> {
    // The sums of all ended children are in the fields 16 and 17, in hundredths of a second.
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(13).take(2);
    let hundredths: u64 = fields.filter_map(|field| field.parse::<u64>().ok()).sum();
    let per_seed = hundredths / seeds.max(1);
    Ok(format!("{:.0} s, {}.{:02} CPU seconds a seed", uptime()? - began, per_seed / 100, per_seed % 100))
}
