//! Draws the steps of a seed. They depend on nothing that a cluster answers, so a seed is always the same script.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use harness::{engine, netns, own_engine, skip};

use crate::actions;
use crate::random_choices::Dice;
use crate::run::Violation;
use crate::step::Step;

/// The beginning of every secret value.
pub(crate) const MARKER: &str = "canary";

/// What the machine of the test allows.
#[derive(Clone, Copy)]
pub(crate) struct Powers {
    pub cuts_networks: bool,
    pub image: Option<&'static str>,
    pub starts_engines: bool,
}

impl Powers {
    /// `None` if the test is skipped: as root, the machines of a lab must have networks of their own.
    pub(crate) fn of_this_machine() -> Option<Self> {
        if !rustix::process::geteuid().is_root() {
            skip::skipped("network cuts and containers in the whole-product test", "root", "root");
            return Some(Self { cuts_networks: false, image: None, starts_engines: false });
        }
        if !netns::namespaces_or_skip("the whole-product test") {
            return None;
        }
        let image = engine::image_or_skip("containers in the whole-product test");
        let starts_engines = image.is_some() && own_engine::own_engine_or_skip("a Swarm in the whole-product test");
        Some(Self { cuts_networks: true, image, starts_engines })
    }
}

#[derive(Clone)]
pub(crate) struct Scenario {
    pub powers: Powers,
    pub managers: u32,
    pub has_swarm: bool,
    pub steps: Vec<Step>,
}

impl Scenario {
    pub(crate) fn draw(seed: u64, length: u64, powers: Powers) -> Self {
        let dice = Dice::new(seed, "product");
        let managers = if seed.is_multiple_of(3) { 3 } else { 1 };
        let has_swarm = powers.starts_engines && seed.is_multiple_of(2);
        let mut sketch = Sketch::new(powers, managers, has_swarm);
        let mut steps = Vec::new();
        while (steps.len() as u64) < length {
            let mut changed = sketch.clone();
            let Some(mut step) = actions::draw(&dice, &mut changed) else { continue };
            sketch.values = changed.values;
            if step.is_command() && dice.one_in(15) {
                // Probably the wrong one, who is refused.
                step.member = Some(*dice.pick(&["ann", "bob"]));
            } else {
                step.member = step.member.or_else(|| owner(&step).filter(|_| dice.one_in(2)));
                sketch = changed;
            }
            steps.push(step);
        }
        steps.push(actions::faults::healing());
        Self { powers, managers, has_swarm, steps }
    }

    pub(crate) fn setup(&self) -> String {
        format!("new_lab {}{}", self.managers, if self.has_swarm { " swarm" } else { "" })
    }

    /// A script that leads to the violation.
    pub(crate) fn script(&self, violation: &Violation) -> String {
        let mut script =
            String::from("# From the top of the repository, with WARDROOM and IMAGE set as lab.sh says.\n");
        writeln!(script, ". tests/product/lab.sh\n{}", self.setup()).unwrap();
        for step in self.steps.iter().take(violation.step + 1) {
            writeln!(script, "{}", step.line()).unwrap();
        }
        for line in format!("{}: {}", violation.check, violation.text).lines() {
            writeln!(script, "# {line}").unwrap();
        }
        script
    }
}

/// The member whose team owns all that a command names.
fn owner(step: &Step) -> Option<&'static str> {
    let owns = |team| !step.names.is_empty() && step.names.iter().all(|name| team_of(name) == team);
    [("a", "ann"), ("b", "bob")].into_iter().find(|(team, _)| step.is_command() && owns(*team)).map(|(_, name)| name)
}

/// `a`, `b`, or `x` for what no team owns.
pub(crate) fn team_of(name: &str) -> &str {
    &name.trim_start_matches(wardroom_api::CONFIG)[..1]
}

/// What probably exists after the steps so far. It only keeps most steps from being refused; no check relies on it.
#[derive(Clone)]
pub(crate) struct Sketch {
    pub powers: Powers,
    pub managers: u32,
    pub has_swarm: bool,
    pub objects: Objects,
    /// The objects when the last backup was made.
    pub backup: Option<Objects>,
    /// The machine that has a fault.
    pub fault: Option<&'static str>,
    values: u32,
}

#[derive(Clone, Default)]
pub(crate) struct Objects {
    /// With configs, by the name that the API has for them.
    pub secrets: BTreeMap<String, SketchedSecret>,
    /// The names of each service's secrets and configs.
    pub services: BTreeMap<String, Vec<String>>,
    pub has_runner: bool,
    /// The services of the Docker Swarm.
    pub deployed: BTreeSet<&'static str>,
}

#[derive(Clone, Default)]
pub(crate) struct SketchedSecret {
    /// Of all versions, oldest first.
    pub values: Vec<String>,
    /// The secret that its template inserts.
    pub input: Option<String>,
    pub follows_source: bool,
}

impl Sketch {
    fn new(powers: Powers, managers: u32, has_swarm: bool) -> Self {
        Self { powers, managers, has_swarm, objects: Objects::default(), backup: None, fault: None, values: 0 }
    }

    /// A number that was not used before.
    pub(crate) fn number(&mut self) -> u32 {
        self.values += 1;
        self.values
    }

    pub(crate) fn new_value(&mut self) -> String {
        format!("{MARKER}{:04}Qz", self.number())
    }

    /// A secret or config that `fits`. Those that a service has are more likely.
    pub(crate) fn secret(&self, dice: &Dice, fits: impl Fn(&str, &SketchedSecret) -> bool) -> Option<String> {
        let granted = self.objects.services.values().flatten();
        let names = self.objects.secrets.keys().chain(granted.clone()).chain(granted);
        let is_fit = |name: &&String| self.objects.secrets.get(*name).is_some_and(|secret| fits(name, secret));
        pick(dice, names.filter(is_fit)).cloned()
    }

    pub(crate) fn service(&self, dice: &Dice) -> Option<String> {
        pick(dice, self.objects.services.keys()).cloned()
    }
}

pub(crate) fn pick<T: Clone>(dice: &Dice, choices: impl IntoIterator<Item = T>) -> Option<T> {
    let choices: Vec<T> = choices.into_iter().collect();
    (!choices.is_empty()).then(|| dice.pick(&choices).clone())
}
