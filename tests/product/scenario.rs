//! Draws the steps of a seed. They depend on nothing that a cluster answers, so a seed is always the same script.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use harness::{engine, netns, own_engine, servers, skip};

use crate::actions;
use crate::random_choices::Dice;
use crate::run::Violation;
use crate::step::Step;
use crate::values::{MARKER, is_login};

/// The features that this machine lets the test use.
#[derive(Clone, Copy)]
pub(crate) struct Capabilities {
    pub cuts_networks: bool,
    pub image: Option<&'static str>,
    pub starts_engines: bool,
    /// The directory with the programs of PostgreSQL.
    pub postgres: Option<&'static Path>,
}

impl Capabilities {
    /// `None` if the test is skipped: as root, the machines of a lab must have networks of their own.
    pub(crate) fn of_this_machine() -> Option<Self> {
        static POSTGRES: LazyLock<Option<PathBuf>> = LazyLock::new(servers::postgres_programs);
        let postgres = POSTGRES.as_deref();
        if postgres.is_none() {
            skip::skipped("logins in the whole-product test", "databases", "PostgreSQL in /usr/lib/postgresql");
        }
        if !rustix::process::geteuid().is_root() {
            skip::skipped("network cuts and containers in the whole-product test", "root", "root");
            return Some(Self { cuts_networks: false, image: None, starts_engines: false, postgres });
        }
        if !netns::namespaces_or_skip("the whole-product test") {
            return None;
        }
        let image = engine::image_or_skip("containers in the whole-product test");
        let starts_engines = image.is_some() && own_engine::own_engine_or_skip("a Swarm in the whole-product test");
        Some(Self { cuts_networks: true, image, starts_engines, postgres })
    }
}

/// The kind of step that a seed prefers. Testing the withdrawal of a credential takes several related steps, which
/// rarely occur together if all steps are equally likely.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Focus {
    Everything,
    Keys,
    /// Keys that come from stack files and `.env` files.
    Imports,
    Logins,
    /// Keys that host programs read.
    Hosts,
}

#[derive(Clone)]
pub(crate) struct Scenario {
    pub capabilities: Capabilities,
    pub managers: u32,
    pub has_swarm: bool,
    pub has_database: bool,
    pub steps: Vec<Step>,
}

impl Scenario {
    pub(crate) fn draw(seed: u64, length: u64, capabilities: Capabilities) -> Self {
        let dice = Dice::new(seed, "product");
        let managers = if seed.is_multiple_of(3) { 3 } else { 1 };
        let has_swarm = capabilities.starts_engines && seed.is_multiple_of(4);
        let focus = match seed % 5 {
            0 => Focus::Hosts,
            1 => Focus::Keys,
            2 => Focus::Logins,
            3 => Focus::Imports,
            _ => Focus::Everything,
        };
        let has_database = capabilities.postgres.is_some() && matches!(focus, Focus::Everything | Focus::Logins);
        let mut scenario = Self { capabilities, managers, has_swarm, has_database, steps: Vec::new() };
        let mut sketch = Sketch::new(&scenario, focus);
        let mut steps = Vec::new();
        while (steps.len() as u64) < length {
            let mut changed = sketch.clone();
            let Some(mut step) = actions::draw(&dice, &mut changed) else { continue };
            sketch.values = changed.values;
            if step.is_command() && dice.one_in(15) {
                // A random member is probably refused, so the sketch stays unchanged.
                step.member = Some(*dice.pick(&["ann", "bob"]));
            } else {
                if step.member.is_none()
                    && let Some(member) = owner(&step)
                    && dice.one_in(2)
                {
                    step.member = Some(member);
                }
                sketch = changed;
            }
            steps.push(step);
        }
        steps.push(actions::faults::healing());
        scenario.steps = steps;
        scenario
    }

    pub(crate) fn setup(&self) -> String {
        let swarm = if self.has_swarm { " swarm" } else { "" };
        format!("new_lab {}{swarm}{}", self.managers, if self.has_database { " && new_database" } else { "" })
    }

    /// A script that leads to the violation.
    pub(crate) fn script(&self, violation: &Violation) -> String {
        let mut script = String::from("# From the top of the repository, with the variables set as lab.sh says.\n");
        writeln!(script, ". tests/product/lab.sh\n. tests/product/units.sh\n{}", self.setup()).unwrap();
        for step in self.steps.iter().take(violation.step + 1) {
            writeln!(script, "{}", step.line()).unwrap();
        }
        for line in format!("{}: {}", violation.check, violation.text).lines() {
            writeln!(script, "# {line}").unwrap();
        }
        script
    }
}

/// The member who may run the step's command, because the member's team owns every object that it names.
fn owner(step: &Step) -> Option<&'static str> {
    if !step.is_command() || step.needs_admin || step.names.is_empty() {
        return None;
    }
    for (team, member) in [("a", "ann"), ("b", "bob")] {
        if step.names.iter().all(|name| team_of(name) == team) {
            return Some(member);
        }
    }
    None
}

/// The team that owns an object, which is the first letter of its name: `a`, `b`, or `x` for no team.
pub(crate) fn team_of(name: &str) -> &str {
    &name.trim_start_matches(wardroom_api::CONFIG)[..1]
}

/// What probably exists after the steps so far. It only keeps most steps from being refused; no check relies on it.
#[derive(Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Sketch {
    pub focus: Focus,
    pub capabilities: Capabilities,
    pub managers: u32,
    pub has_swarm: bool,
    pub has_database: bool,
    pub objects: Objects,
    /// The objects when the last backup was made.
    pub backup: Option<Objects>,
    /// The machines that have a fault.
    pub faults: BTreeSet<&'static str>,
    /// The services that were created with the files executor.
    pub files_services: BTreeSet<String>,
    /// The service and the kind of each host program.
    pub units: BTreeSet<(String, &'static str)>,
    /// The secret whose accounts are in a dump of the database, and how many versions it had then.
    pub dump: Option<(String, usize)>,
    /// The secret whose accounts were restored, until it is rotated for that reason.
    pub restored_login: Option<String>,
    pub is_database_down: bool,
    pub is_provider_down: bool,
    values: u32,
}

#[derive(Clone, Default)]
pub(crate) struct Objects {
    /// The secrets and configs, by their names in the API.
    pub secrets: BTreeMap<String, SketchedSecret>,
    /// The names of each service's secrets and configs.
    pub services: BTreeMap<String, Vec<String>>,
    /// The services whose programs were told to fail.
    pub broken: BTreeSet<String>,
    pub has_runner: bool,
    /// Whether `n2` is drained.
    pub is_drained: bool,
    /// The services of the Docker Swarm.
    pub deployed: BTreeSet<&'static str>,
}

#[derive(Clone, Default)]
pub(crate) struct SketchedSecret {
    /// The values of all versions, oldest first.
    pub values: Vec<String>,
    /// The secret that its template inserts.
    pub input: Option<String>,
    pub follows_source: bool,
    pub has_retire_hook: bool,
}

impl Sketch {
    fn new(scenario: &Scenario, focus: Focus) -> Self {
        Self {
            focus,
            capabilities: scenario.capabilities,
            managers: scenario.managers,
            has_swarm: scenario.has_swarm,
            has_database: scenario.has_database,
            objects: Objects::default(),
            backup: None,
            faults: BTreeSet::new(),
            files_services: BTreeSet::new(),
            units: BTreeSet::new(),
            dump: None,
            restored_login: None,
            is_database_down: false,
            is_provider_down: false,
            values: 0,
        }
    }

    /// Whether `n1` works and has a leader.
    pub(crate) fn takes_commands(&self) -> bool {
        let has_quorum = self.managers == 1 || !(self.faults.contains("n2") && self.faults.contains("n3"));
        has_quorum && !self.faults.contains("n1")
    }

    /// A number that was not used before.
    pub(crate) fn number(&mut self) -> u32 {
        self.values += 1;
        self.values
    }

    pub(crate) fn new_value(&mut self) -> String {
        format!("{MARKER}{:04}Qz", self.number())
    }

    /// Picks a secret or config that `fits`. Granted secrets, keys and logins are more likely than the others.
    pub(crate) fn secret(&self, dice: &Dice, fits: impl Fn(&str, &SketchedSecret) -> bool) -> Option<String> {
        let granted = self.objects.services.values().flatten();
        let managed = self.objects.secrets.iter().filter(|(name, secret)| secret.has_retire_hook || is_login(name));
        let weight = if self.focus == Focus::Everything { 1 } else { 8 };
        let managed = managed.flat_map(|(name, _)| std::iter::repeat_n(name, weight));
        let names = self.objects.secrets.keys().chain(granted.clone()).chain(granted).chain(managed);
        let fitting = names.filter(|name| self.objects.secrets.get(*name).is_some_and(|secret| fits(name, secret)));
        pick(dice, fitting).cloned()
    }

    pub(crate) fn service(&self, dice: &Dice) -> Option<String> {
        pick(dice, self.objects.services.keys()).cloned()
    }
}

/// Picks one of the choices. If there is none, it draws no random number.
pub(crate) fn pick<T: Clone>(dice: &Dice, choices: impl IntoIterator<Item = T>) -> Option<T> {
    let choices: Vec<T> = choices.into_iter().collect();
    (!choices.is_empty()).then(|| dice.pick(&choices).clone())
}
