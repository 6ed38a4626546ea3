//! Runs a scenario in a new lab, and applies every check to every step.

use std::fmt;
use std::time::{Duration, Instant};

use harness::until::DEADLINE;

use crate::checks::{self, Check, Turn, Verdict};
use crate::intent::Intent;
use crate::lab::{LAB_FAILED, Lab, Output};
use crate::scenario::Scenario;
use crate::step::Step;
use crate::world::World;

/// A promise that was broken.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    /// The position in the scenario.
    pub step: usize,
    pub check: &'static str,
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "step {}, {}: {}", self.step + 1, self.check, self.text)
    }
}

/// Returns the first violation of each check. After a state that never came, the later steps are left out.
pub(crate) fn run(scenario: &Scenario) -> Vec<Violation> {
    let lab = match Lab::new(&scenario.setup(), scenario.powers) {
        Ok(lab) => lab,
        Err(output) => return vec![Violation { step: 0, check: "lab", text: output.text }],
    };
    let mut run = Run { lab, intent: Intent::default(), checks: checks::all(), violations: Vec::new(), position: 0 };
    let mut world = World::of(&run.lab, &mut run.intent);
    for (position, step) in scenario.steps.iter().enumerate() {
        run.position = position;
        match run.step(step, &world) {
            Some(next) => world = next,
            None => break,
        }
    }
    run.violations
}

struct Run {
    lab: Lab,
    intent: Intent,
    checks: Vec<(&'static str, Box<dyn Check>)>,
    violations: Vec<Violation>,
    position: usize,
}

/// The parts of a [`Turn`] that are known once its command has ended.
struct Typed<'a> {
    step: &'a Step,
    before: &'a World,
    plan: Option<Output>,
    output: Output,
}

impl Typed<'_> {
    fn turn<'a>(&'a self, lab: &'a Lab, now: &'a World) -> Turn<'a> {
        Turn { lab, step: self.step, plan: self.plan.as_ref(), output: &self.output, before: self.before, now }
    }
}

impl Run {
    /// Returns the world once it has settled.
    fn step(&mut self, step: &Step, before: &World) -> Option<World> {
        let started = Instant::now();
        self.checks.iter_mut().for_each(|(_, check)| check.begin(step, before));
        let plan = step.plan_line().map(|line| self.lab.run(&line));
        let watch = || self.checks.iter_mut().for_each(|(_, check)| check.watch(&self.lab));
        let output = self.lab.run_watching(&step.line(), watch);
        self.intent.take_step(step, output.code);
        let typed = Typed { step, before, plan, output };
        trace(&format!(
            "$ {}\n{}-> {} after {:.1?}",
            step.line(),
            typed.output.text,
            typed.output.code,
            started.elapsed()
        ));
        if typed.output.code == LAB_FAILED {
            self.note("lab", &typed, "the step could not be carried out");
            return None;
        }
        let now = World::of(&self.lab, &mut self.intent);
        self.judge(&typed, &now, |check, turn| check.at_once(turn));
        let now = self.settle(&typed, now)?;
        self.judge(&typed, &now, |check, turn| check.when_settled(turn));
        trace(&format!("settled after {:.1?}", started.elapsed()));
        Some(now)
    }

    fn settle(&mut self, typed: &Typed<'_>, mut now: World) -> Option<World> {
        let mut started = Instant::now();
        loop {
            let turn = typed.turn(&self.lab, &now);
            let unmet = self.checks.iter_mut().find_map(|(name, check)| Some((*name, check.eventually(&turn).err()?)));
            let Some((name, text)) = unmet else { return Some(now) };
            if started.elapsed() > patience() {
                self.note(name, typed, &text);
                let (_, check) = self.checks.remove(self.checks.iter().position(|check| check.0 == name).unwrap());
                if check.is_needed_by_others() {
                    return None;
                }
                started = Instant::now();
            }
            // The longer it has taken, the less often it is worth a look.
            std::thread::park_timeout(Duration::from_millis(50) + started.elapsed() / 8);
            self.checks.iter_mut().for_each(|(_, check)| check.watch(&self.lab));
            now = World::of(&self.lab, &mut self.intent);
        }
    }

    fn judge(&mut self, typed: &Typed<'_>, now: &World, ask: impl Fn(&mut dyn Check, &Turn<'_>) -> Verdict) {
        let turn = typed.turn(&self.lab, now);
        let failed = self.checks.iter_mut().filter_map(|(name, check)| Some((*name, ask(&mut **check, &turn).err()?)));
        for (name, text) in failed.collect::<Vec<_>>() {
            self.note(name, typed, &text);
        }
    }

    fn note(&mut self, check: &'static str, typed: &Typed<'_>, text: &str) {
        if self.violations.iter().all(|known| known.check != check) {
            let Output { code, text: printed } = &typed.output;
            let text = format!("{text}\n$ {}\n{printed}-> exit {code}", typed.step.line());
            self.violations.push(Violation { step: self.position, check, text });
        }
    }
}

/// How long a state may take to come. A shorter time makes a campaign with many failures faster.
fn patience() -> Duration {
    std::env::var("PATIENCE_SECONDS").map_or(DEADLINE, |seconds| Duration::from_secs(seconds.parse().unwrap()))
}

/// Shown with `--nocapture` if `TRACE` is set.
#[expect(clippy::print_stderr, reason = "for the person who follows a seed")]
fn trace(text: &str) {
    if std::env::var_os("TRACE").is_some() {
        eprintln!("{text}");
    }
}
