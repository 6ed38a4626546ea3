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

/// Returns the first violation of each check. The run ends early if it waits in vain for a state that later steps need.
pub(crate) fn run(scenario: &Scenario) -> Vec<Violation> {
    let lab = match Lab::new(&scenario.setup(), scenario.capabilities) {
        Ok(lab) => lab,
        Err(output) => return vec![Violation { step: 0, check: "lab", text: output.text }],
    };
    let mut run = Run { lab, intent: Intent::default(), checks: checks::all(), violations: Vec::new(), position: 0 };
    let mut world = World::read(&run.lab, &mut run.intent);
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
struct FinishedStep<'a> {
    step: &'a Step,
    before: &'a World,
    plan: Option<Output>,
    output: Output,
}

impl FinishedStep<'_> {
    fn turn<'a>(&'a self, lab: &'a Lab, now: &'a World) -> Turn<'a> {
        Turn { lab, step: self.step, plan: self.plan.as_ref(), output: &self.output, before: self.before, now }
    }
}

impl Run {
    /// Runs a step and all its checks. Returns the world once it has settled, or `None` if the run cannot continue.
    fn step(&mut self, step: &Step, before: &World) -> Option<World> {
        let started = Instant::now();
        for (_, check) in &mut self.checks {
            check.begin(step, before);
        }

        let plan = step.plan_line().map(|line| self.lab.run(&line));
        let output = self.lab.run_watching(&step.line(), || watch_all(&mut self.checks, &self.lab));
        self.intent.record_step(step, output.code);
        if step.restored_login().is_some() {
            self.lab.servers.close_sessions();
        }
        let finished = FinishedStep { step, before, plan, output };
        trace(&format!(
            "$ {}\n{}-> {} after {:.1?}",
            step.line(),
            finished.output.text,
            finished.output.code,
            started.elapsed()
        ));
        if finished.output.code == LAB_FAILED {
            self.note("lab", &finished, "the step could not be carried out");
            return None;
        }

        let now = World::read(&self.lab, &mut self.intent);
        self.judge(&finished, &now, |check, turn| check.at_once(turn));
        let now = self.settle(&finished, now)?;
        self.judge(&finished, &now, |check, turn| check.when_settled(turn));
        trace(&format!("settled after {:.1?}", started.elapsed()));
        Some(now)
    }

    /// Waits until [`Check::eventually`] holds for all checks. A check for which that takes too long is reported and
    /// dropped. Returns `None` if the run cannot continue without that check.
    fn settle(&mut self, finished: &FinishedStep<'_>, mut now: World) -> Option<World> {
        let mut started = Instant::now();
        loop {
            let turn = finished.turn(&self.lab, &now);
            let unmet = self.checks.iter_mut().find_map(|(name, check)| Some((*name, check.eventually(&turn).err()?)));
            let Some((name, text)) = unmet else { return Some(now) };
            if started.elapsed() > patience() {
                self.note(name, finished, &text);
                let position = self.checks.iter().position(|(other, _)| *other == name).unwrap();
                let (_, check) = self.checks.remove(position);
                if check.is_needed_by_others() {
                    return None;
                }
                started = Instant::now();
            }
            // The pauses grow with the time that has passed.
            std::thread::park_timeout(Duration::from_millis(50) + started.elapsed() / 8);
            watch_all(&mut self.checks, &self.lab);
            now = World::read(&self.lab, &mut self.intent);
        }
    }

    /// Calls `method` on every check, and records the failures.
    fn judge(
        &mut self,
        finished: &FinishedStep<'_>,
        now: &World,
        method: impl Fn(&mut dyn Check, &Turn<'_>) -> Verdict,
    ) {
        let turn = finished.turn(&self.lab, now);
        let mut failures = Vec::new();
        for (name, check) in &mut self.checks {
            if let Err(text) = method(check.as_mut(), &turn) {
                failures.push((*name, text));
            }
        }
        for (name, text) in failures {
            self.note(name, finished, &text);
        }
    }

    /// Records a violation, if it is the first one of its check.
    fn note(&mut self, check: &'static str, finished: &FinishedStep<'_>, text: &str) {
        if self.violations.iter().all(|violation| violation.check != check) {
            let Output { code, text: printed } = &finished.output;
            let text = format!("{text}\n$ {}\n{printed}-> exit {code}", finished.step.line());
            self.violations.push(Violation { step: self.position, check, text });
        }
    }
}

fn watch_all(checks: &mut [(&'static str, Box<dyn Check>)], lab: &Lab) {
    lab.inspector.log_out_if_idle();
    for (_, check) in checks {
        check.watch(lab);
    }
}

/// How long to wait for an expected state. A shorter time makes a campaign with many failures faster.
fn patience() -> Duration {
    Duration::from_secs(crate::number_from_env("PATIENCE_SECONDS", DEADLINE.as_secs()))
}

/// Prints a line if `TRACE` is set. It is visible with `--nocapture`.
#[expect(clippy::print_stderr, reason = "for the person who follows a seed")]
fn trace(text: &str) {
    if std::env::var_os("TRACE").is_some() {
        eprintln!("{text}");
    }
}
