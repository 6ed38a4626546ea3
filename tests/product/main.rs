//! The whole-product test. From a seed, it types random command lines at real daemons, and after each one compares what
//! wardroom has said with the files and processes of the machines, and with what their [`servers`] accept.
//!
//! - `lab.sh` has the machines, as shell functions. [`lab`] types lines into such a shell.
//! - `units.sh` has their host programs, and [`units`] reads what those have. The [`inspector`] reads the files.
//! - [`scenario`] draws the [`step`]s of a seed from the [`actions`].
//! - [`world`] reads the [`machines`], their Docker [`swarm`], and the [`intent`]: what the users have asked for.
//! - [`model`] is the test's own record of the commands, against which the intent is checked.
//! - [`run`] applies the [`checks`] to each step, and [`shrink`] makes a failure short.
#![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

mod actions;
mod checks;
mod inspector;
mod intent;
mod lab;
mod machines;
mod model;
mod postgres;
#[path = "../simulation/random_choices.rs"]
#[expect(dead_code, reason = "the simulation uses the rest")]
mod random_choices;
mod run;
mod scenario;
mod servers;
mod shrink;
mod step;
mod swarm;
mod units;
mod values;
mod world;

use std::io::Write;
use std::ops::Range;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::actions::credentials::{RETIRE, database_restore, erase_old_login, has_retire_hook, new_login};
use crate::actions::services::{new_service, plain_grant, regrant};
use crate::lab::Lab;
use crate::scenario::{Capabilities, Scenario};
use crate::step::{Disturbs, Effect, Step};

const FIXED: Campaign = Campaign { seeds: 1..5, steps: 30, jobs: 4, shrinks_for: Duration::from_secs(60) };

#[test]
fn fixed_seeds_keep_every_promise() {
    FIXED.run();
}

/// A new action changes the steps of every seed, so the fixed seeds could stop using these features unnoticed.
#[test]
fn the_fixed_seeds_use_a_docker_swarm_a_database_and_a_retire_hook() {
    let postgres = Some(Path::new("any"));
    let capabilities = Capabilities { cuts_networks: true, image: Some("any"), starts_engines: true, postgres };
    let steps = FIXED.seeds.flat_map(|seed| Scenario::draw(seed, FIXED.steps, capabilities).steps);
    let script: String = steps.map(|step| step.line()).collect();
    for command in ["deploy_in_swarm", "secret rotate x_login", "--retire-hook", "read_again"] {
        assert!(script.contains(command), "no fixed seed has `{command}`");
    }
}

/// Few seeds restart a daemon that has a container, a service of the files executor and a template.
#[test]
fn programs_survive_restarts_of_their_daemons() {
    let Some(capabilities) = Capabilities::of_this_machine() else { return };
    let value =
        |verb: &str, name: &str, text: &str| Step::wardroom(format!("secret {verb} {name} -")).with_value(name, text);
    let mut steps = vec![
        value("create", "x_pw", "canary0001Qz"),
        value("create --template-driver golang", "x_url", "canary0002Qz/{{secret \"x_pw\"}}"),
    ];
    let mut executors = vec!["files", "process"];
    if capabilities.image.is_some() {
        executors.push("container");
    }
    for executor in executors {
        let grants = vec![plain_grant("x_pw", "auto"), plain_grant("x_url", "auto")];
        steps.push(new_service(executor, &format!("x_{executor}"), 1, " --constraint node.hostname==n2", grants));
    }
    for (signal, next) in [("HUP", "canary0003Qz"), ("KILL", "canary0004Qz")] {
        steps.push(actions::faults::restart_of("n2", signal));
        steps.push(value("rotate", "x_pw", next).confirmed());
    }
    let violations = run::run(&Scenario { capabilities, managers: 1, has_swarm: false, has_database: false, steps });
    assert!(violations.is_empty(), "{}", violations[0]);
}

/// The programs of the seeds stop at once, so they are rarely seen running after the new daemon has erased their files.
#[test]
fn a_container_with_a_lease_is_replaced_after_a_crash_of_its_daemon() {
    let Some(capabilities) = Capabilities::of_this_machine().filter(|capabilities| capabilities.image.is_some()) else {
        return;
    };
    let options = " --constraint node.hostname==n2 --env LINGER=2";
    let steps = vec![
        // The node must not count as down while its daemon waits for the container, or most checks would be skipped.
        Step::wardroom("swarm update --dispatcher-heartbeat 20s"),
        Step::wardroom("secret create x_pw -").with_value("x_pw", "canary0001Qz"),
        actions::secrets::lease_of("x_pw", "3600s"),
        new_service("container", "x_app", 1, options, vec![plain_grant("x_pw", "auto")]),
        actions::faults::restart_of("n2", "KILL"),
    ];
    let violations = run::run(&Scenario { capabilities, managers: 1, has_swarm: false, has_database: false, steps });
    assert!(violations.is_empty(), "{}", violations[0]);
}

/// The programs of the seeds stop at once, which leaves no time for two of them to overlap.
#[test]
fn a_pinned_service_that_is_updated_during_a_cut_never_runs_twice() {
    let Some(capabilities) = Capabilities::of_this_machine().filter(|capabilities| capabilities.cuts_networks) else {
        return;
    };
    let options = " --constraint node.hostname==n2 --env LINGER=4";
    let steps = vec![
        Step::wardroom("secret create x_pw -").with_value("x_pw", "canary0001Qz"),
        new_service("process", "x_db", 1, options, vec![plain_grant("x_pw", "auto")]),
        // One step, because the service cannot converge while its node is away.
        Step::shell("cut_off n2 && retry is_down n2 && w service update --detach --force x_db && heal")
            .about("x_db")
            .disturbing(Disturbs::Node("n2"))
            .with_effect(Effect::Restart("x_db".into())),
    ];
    let violations = run::run(&Scenario { capabilities, managers: 1, has_swarm: false, has_database: false, steps });
    assert!(violations.is_empty(), "{}", violations[0]);
}

/// The restored cluster gives the number of the lost version to a new value, while the worker is still away.
#[test]
fn the_first_rotation_after_a_restore_replaces_a_lost_version() {
    let Some(capabilities) = Capabilities::of_this_machine().filter(|capabilities| capabilities.cuts_networks) else {
        return;
    };
    let lab = Lab::new("new_lab 1", capabilities).unwrap();
    let output = lab.run(
        "printf one | w secret create x_pw - && service_of files admin --name x_app --secret x_pw \
           --constraint node.hostname==n2 && backup && printf lost | w secret rotate x_pw - --yes &&
         cut_off n2 && restore && printf new | w secret rotate x_pw - --yes --detach && heal &&
         retry grep -x new n2/socket.files/x_app/x_pw && retry has_rotated x_pw",
    );
    assert_eq!(output.code, 0, "{}", output.text);
}

/// A restart of the daemon replaces a process, which must not come back without its password.
#[test]
fn a_task_waits_for_a_revoked_file_that_its_program_has_read() {
    let Some(capabilities) = Capabilities::of_this_machine() else { return };
    let lab = Lab::new("new_lab 1", capabilities).unwrap();
    let output = lab.run(
        "is_held() { w status | grep 'x_app.*its file x_pw was revoked'; }
         printf one | w secret create x_pw - && printf two | w secret create x_next - &&
         service_of process admin --name x_app --secret x_pw --constraint node.hostname==n2 &&
         w secret revoke x_pw --yes && restart_daemon n2 KILL && retry is_held &&
         w service update --secret-add source=x_next,target=x_pw x_app && w why x_app x_next",
    );
    assert_eq!(output.code, 0, "{}", output.text);
}

/// No program can have read a file that was never written, although its worker reports nothing about its readers.
#[test]
fn a_template_that_was_never_expanded_is_retired() {
    let Some(capabilities) = Capabilities::of_this_machine() else { return };
    let template = |marker: &str| format!("{marker}/{{{{secret \"x_missing\"}}}}");
    let steps = vec![
        Step::wardroom("secret create x_pw -").with_value("x_pw", "canary0001Qz"),
        Step::wardroom(format!("secret create --template-driver golang {RETIRE} x_url -"))
            .with_value("x_url", &template("canary0002Qz"))
            .with_effect(has_retire_hook("x_url", true)),
        new_service("process", "x_app", 1, "", vec![plain_grant("x_pw", "auto")]),
        regrant("x_app", None, vec![plain_grant("x_url", "auto")]),
        regrant("x_app", Some("x_url"), Vec::new()),
        Step::wardroom("secret rotate x_url -").with_value("x_url", &template("canary0003Qz")).confirmed(),
    ];
    let violations = run::run(&Scenario { capabilities, managers: 1, has_swarm: false, has_database: false, steps });
    assert!(violations.is_empty(), "{}", violations[0]);
}

/// No fixed seed concentrates on host programs. Each kind has a key of its own here, so that none protects another.
#[test]
fn a_key_works_for_as_long_as_a_host_program_has_it() {
    let Some(capabilities) = Capabilities::of_this_machine() else { return };
    let mut steps = vec![
        Step::wardroom(format!("secret create {RETIRE} x_pw -"))
            .with_value("x_pw", "canary0001Qz")
            .with_effect(has_retire_hook("x_pw", true)),
        new_service("files", "x_app", 1, " --constraint node.hostname==n2", vec![plain_grant("x_pw", "auto")]),
    ];
    for (kind, number) in ["rereads", "forks", "once", "crashes", "exports"].into_iter().zip(2..) {
        let next = format!("canary{number:04}Qz");
        steps.push(Step::shell(format!("restart_unit x_app {kind} n2")));
        steps.push(Step::wardroom("secret rotate x_pw - --yes").with_value("x_pw", &next));
    }
    steps.extend([
        Step::shell("stray_cat x_app"),
        Step::wardroom("service update --force x_app").about("x_app"),
        Step::wardroom("service rm x_app").about("x_app").with_effect(Effect::Remove("service x_app".into())),
        Step::shell("stop_units '*'"),
    ]);
    let violations = run::run(&Scenario { capabilities, managers: 1, has_swarm: false, has_database: false, steps });
    assert!(violations.is_empty(), "{}", violations[0]);
}

/// Few seeds restore a dump with a password whose leak was closed.
#[test]
fn a_restore_of_the_database_reopens_a_leak() {
    let Some(capabilities) = Capabilities::of_this_machine().filter(|capabilities| capabilities.postgres.is_some())
    else {
        return;
    };
    let steps = vec![
        new_login("x_login"),
        Step::shell("dump_database x_login"),
        erase_old_login("x_login"),
        database_restore("x_login"),
        erase_old_login("x_login"),
    ];
    let violations = run::run(&Scenario { capabilities, managers: 1, has_swarm: false, has_database: true, steps });
    assert!(violations.is_empty(), "{}", violations[0]);
}

/// Runs many seeds. `tests/README.md` describes the environment variables.
#[test]
#[ignore = "takes an hour"]
fn campaign() {
    let first = number_from_env("FIRST_SEED", 1);
    Campaign {
        seeds: first..first + number_from_env("SEEDS", 300),
        steps: number_from_env("STEPS", 60),
        jobs: number_from_env("JOBS", 8),
        shrinks_for: Duration::from_secs(number_from_env("SHRINK_SECONDS", 300)),
    }
    .run();
}

fn number_from_env(name: &str, default: u64) -> u64 {
    match std::env::var(name) {
        Ok(text) => text.parse().unwrap(),
        Err(_) => default,
    }
}

struct Campaign {
    seeds: Range<u64>,
    steps: u64,
    /// How many seeds run side by side.
    jobs: u64,
    shrinks_for: Duration,
}

impl Campaign {
    fn run(&self) {
        let Some(capabilities) = Capabilities::of_this_machine() else { return };
        let seeds = Mutex::new(self.seeds.clone());
        let next_seed = || seeds.lock().unwrap().next();
        let failed = Mutex::new(Vec::new());
        std::thread::scope(|scope| {
            for _ in 0..self.jobs {
                scope.spawn(|| {
                    while let Some(seed) = next_seed() {
                        if !self.passes(seed, capabilities) {
                            failed.lock().unwrap().push(seed);
                        }
                    }
                });
            }
        });
        let failed = failed.into_inner().unwrap();
        assert!(failed.is_empty(), "these seeds break a promise: {failed:?}; their scripts are above");
    }

    fn passes(&self, seed: u64, capabilities: Capabilities) -> bool {
        let scenario = Scenario::draw(seed, self.steps, capabilities);
        let started = Instant::now();
        let violations = run::run(&scenario);
        let report = match violations.first() {
            None => format!("seed {seed}: ok after {:.0?}\n", started.elapsed()),
            Some(first) => {
                let (short, violation) = shrink::shrink(&scenario, first, self.shrinks_for);
                let lines: Vec<String> =
                    violations.iter().map(|violation| format!("seed {seed}: {violation}")).collect();
                format!("{}\n\n{}\n", lines.join("\n"), short.script(&violation))
            }
        };
        // The test runner captures `eprintln!` until the test ends, but a direct write appears at once.
        std::io::stderr().write_all(report.as_bytes()).unwrap();
        violations.is_empty()
    }
}
