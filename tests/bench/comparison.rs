//! Lets wardroom, Docker Swarm and etcd take turns on the same work, and prints a line for each figure.

/// The systems, in the order of the columns.
#[derive(Clone, Copy)]
pub(crate) enum System {
    Wardroom,
    Swarm,
    Etcd,
}

const SYSTEMS: [System; 3] = [System::Wardroom, System::Swarm, System::Etcd];

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Better {
    Lower,
    Higher,
}

/// Prints the title of a section.
pub(crate) fn section(title: &str) {
    println!("\n{title:<46} {:>21} {:>21} {:<6} {:>21}", "wardroom", "Docker Swarm", "", "etcd");
}

/// Lets each system take so many turns, and prints a row for each figure that a turn returns.
pub(crate) fn turns(
    rounds: [usize; 3],
    better: Better,
    rows: &[String],
    mut turn: impl FnMut(System, usize) -> Vec<f64>,
) {
    let mut taken: [Vec<Vec<f64>>; 3] = Default::default();
    for round in 0..rounds.into_iter().max().unwrap_or_default() {
        for number in 0..SYSTEMS.len() {
            // Another system begins each round.
            let at = (round + number) % SYSTEMS.len();
            if round < rounds[at] {
                taken[at].push(turn(SYSTEMS[at], round));
            }
        }
    }
    for (row, what) in rows.iter().enumerate() {
        let [own, swarm, etcd] =
            taken.each_ref().map(|turns| turns.iter().map(|figures| figures[row]).collect::<Vec<f64>>());
        let compared = |other: &[f64]| format!("{:>21} {:<6}", figure(other), ratio(better, &own, other));
        println!("  {what:<44} {:>21} {} {}", figure(&own), compared(&swarm), compared(&etcd).trim_end());
    }
}

/// The median, and the lowest and highest of several samples.
fn figure(samples: &[f64]) -> String {
    let sorted = sorted(samples.to_vec());
    match sorted[..] {
        [] => "-".to_owned(),
        [only] => short(only),
        [lowest, .., highest] => format!("{} ({}-{})", short(median(&sorted)), short(lowest), short(highest)),
    }
}

/// How many times better wardroom is, as the median of the rounds.
fn ratio(better: Better, own: &[f64], other: &[f64]) -> String {
    let times = |(own, other): (&f64, &f64)| if better == Better::Higher { own / other } else { other / own };
    let ratios = sorted(own.iter().zip(other).map(times).collect());
    if ratios.is_empty() { String::new() } else { format!("x{}", short(median(&ratios))) }
}

fn sorted(mut samples: Vec<f64>) -> Vec<f64> {
    samples.sort_unstable_by(f64::total_cmp);
    samples
}

fn median(sorted: &[f64]) -> f64 {
    let middle = sorted.len() / 2;
    if sorted.len().is_multiple_of(2) { f64::midpoint(sorted[middle - 1], sorted[middle]) } else { sorted[middle] }
}

/// Three digits, or all before the decimal point.
fn short(number: f64) -> String {
    let decimals = if number < 10.0 { 2 } else { usize::from(number < 100.0) };
    format!("{number:.decimals$}")
}
