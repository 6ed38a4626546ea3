//! Tests specs before and after a change.

use std::collections::BTreeMap;

use clap::Parser;
use wardroom_view::testing;

use super::*;
use crate::nouns::grammar::Arguments;
use crate::nouns::grammar::Noun;
use crate::nouns::service::Service;
use crate::nouns::service::update::SpecChanges;

/// The changes that the options of a command line stand for.
fn options(line: &str) -> SpecChanges {
    let words = shlex::split(&format!("wardroom service update {line} web")).unwrap();
    match Arguments::try_parse_from(words).unwrap().command {
        Some(Noun::Service(Service::Update(update))) => update.changes,
        _ => panic!("{line}"),
    }
}

fn secret(id: &str, name: &str) -> v1::Secret {
    v1::Secret {
        versions: vec![v1::Version { number: 2, name: format!("{name}_v2"), ..v1::Version::default() }],
        ..testing::secret(id, name)
    }
}

fn grant(id: &str, name: &str, target: &str, pinned: u32) -> v1::Grant {
    v1::Grant { secret_name: name.into(), pinned, ..testing::grant(id, target) }
}

fn web(executor: Executor) -> v1::ServiceSpec {
    v1::ServiceSpec {
        labels: BTreeMap::from([("tier".to_owned(), "front".to_owned())]),
        constraints: vec!["node.role==worker".into()],
        grants: vec![grant("s1", "db_v1", "db", 0)],
        run: Some(v1::RunSpec {
            executor: executor.into(),
            command: vec!["sleep".into()],
            env: vec!["A=1".into(), "B=2".into()],
            ..v1::RunSpec::default()
        }),
        ..testing::spec("web", 2)
    }
}

fn update(changes: SpecChanges) -> ServiceUpdate {
    ServiceUpdate { changes, ..ServiceUpdate::default() }
}

fn after(changes: SpecChanges) -> Result<v1::ServiceSpec, Report> {
    apply_update(&update(changes), &web(Executor::Container), &[], &[]).map(|changed| changed.spec)
}

#[test]
fn one_command_can_replace_a_secret_by_another() {
    let changes = options("--secret-rm db_v1 --secret-add source=db_v2,target=db");
    let after = apply_update(&update(changes), &web(Executor::Process), &[secret("s1", "db_v1")], &[]);
    let spec = after.unwrap().spec;
    assert_eq!(spec.grants.len(), 1);
    assert_eq!((spec.grants[0].secret_name.as_str(), spec.grants[0].target.as_str()), ("db_v2", "db"));
}

#[test]
fn a_host_file_keeps_its_owner_and_mode_when_its_secret_is_swapped() {
    let mut before = web(Executor::Files);
    (before.grants[0].uid, before.grants[0].mode) = (33, 0o400);
    let changes = options("--secret-rm db_v1 --secret-add source=db_v2,target=db");
    let spec = apply_update(&update(changes), &before, &[secret("s1", "db_v1")], &[]).unwrap().spec;
    assert_eq!((spec.grants[0].uid, spec.grants[0].mode), (33, 0o400));
}

#[test]
fn secrets_are_removed_by_name_or_id_and_unknown_ones_are_named() {
    let rm = |reference: &str| {
        let changes = options(&format!("--secret-rm {reference}"));
        apply_update(&update(changes), &web(Executor::Process), &[secret("s1", "db_v1")], &[])
    };
    assert!(rm("s1").unwrap().spec.grants.is_empty());
    let report =
        apply_update(&update(options("--secret-rm api")), &web(Executor::Process), &[secret("s9", "api")], &[])
            .unwrap_err();
    assert_eq!(report.message, "secret api is not granted to service web");
    // The name of a version removes only grants that are pinned to that version.
    let report = rm("db_v1_v2").unwrap_err();
    assert_eq!(report.message, "secret db_v1_v2 is not granted to service web");
}

#[test]
fn a_secret_can_have_the_target_of_a_removed_config() {
    let mut before = web(Executor::Process);
    before.grants.push(grant("c1", "config/app", "app", 0));
    let after = |line: &str| apply_update(&update(options(line)), &before, &[], &[]).unwrap().spec;
    let names: Vec<String> = after("--config-rm app --secret-add source=api,target=app")
        .grants
        .into_iter()
        .map(|grant| grant.secret_name)
        .collect();
    assert_eq!(names, ["db_v1", "api"]);
    assert_eq!(after("--config-rm ''"), before, "an unset variable of a script names no config");
    assert_eq!(after("--config-rm db_v1"), before, "this is a secret");
}

#[test]
fn a_target_that_is_in_use_is_refused() {
    let report = after(options("--secret-add source=api,target=/run/secrets/db")).unwrap_err();
    assert!(report.message.contains("conflicting target"), "{}", report.message);
}

#[test]
fn elements_are_removed_and_added() {
    let spec = after(options(
        "--env-rm A --env-add B=3 --env-add C=4 --mount-add type=tmpfs,target=/t --publish-add 80:80 --publish-add \
         81:80 \
         --label-add team=a --label-rm tier --constraint-rm 'node.role == worker' --constraint-add \
         node.Labels.zone==eu \
         --group-add audio",
    ))
    .unwrap();
    let run = spec.run.unwrap();
    assert_eq!(run.env, ["B=3", "C=4"]);
    assert_eq!(spec.labels, BTreeMap::from([("team".to_owned(), "a".to_owned())]));
    assert_eq!(spec.constraints, ["node.labels.zone==eu"]);
    assert_eq!((run.groups.len(), run.mounts.len(), run.ports.len()), (1, 1, 1));
    assert_eq!(run.ports[0].published, 81, "the last option for a port applies");
}

#[test]
fn removing_a_missing_element_gives_a_note_and_applies_the_rest() {
    for (line, note) in [
        ("--env-rm NOT_SET", "the service has no environment variable NOT_SET"),
        ("--publish-rm 80", "the service has no port 80"),
        ("--label-rm teir", "the service has no label teir; did you mean tier?"),
    ] {
        let changed = apply_update(&update(options(line)), &web(Executor::Container), &[], &[]).unwrap();
        assert_eq!((changed.notes, changed.spec), (vec![note.to_owned()], web(Executor::Container)));
    }
}

#[test]
fn a_process_cannot_have_ports_and_needs_a_command() {
    let report = apply_update(&update(options("--publish-add 80")), &web(Executor::Process), &[], &[]).unwrap_err();
    assert_eq!(report.message, "--publish-add applies only to containers, and this service does not run containers");
    let changes = SpecChanges { args: Some(String::new()), ..SpecChanges::default() };
    let report = apply_update(&update(changes), &web(Executor::Process), &[], &[]).unwrap_err();
    assert_eq!(report.message, "a process requires a command");
}

#[test]
fn force_increases_its_counter() {
    let mut forced = update(SpecChanges::default());
    forced.force = true;
    assert_eq!(apply_update(&forced, &web(Executor::Process), &[], &[]).unwrap().spec.run.unwrap().force, 1);
}

#[test]
fn settings_of_another_executor_are_refused() {
    let message = |line: &str, executor| {
        apply_update(&update(options(line)), &web(executor), &[], &[])
            .map(|_| ())
            .map_err(|report| report.message)
            .unwrap_err()
    };
    let hostname = message("--hostname a", Executor::Process);
    assert_eq!(hostname, "--hostname applies only to containers, and this service does not run containers");
    assert!(message("--reload-unit nginx", Executor::Process).contains("files executor"));
    assert_eq!(message("--health-interval 5s", Executor::Process), "a health check requires a command");
}

#[test]
fn health_checks_can_be_disabled_and_enabled_again() {
    let mut service = web(Executor::Container);
    let mut health = |line: &str| {
        service = apply_update(&update(options(line)), &service, &[], &[]).unwrap().spec;
        service.run.clone().unwrap().health.unwrap()
    };
    assert_eq!(health("--health-cmd 'curl -f localhost' --health-retries 5").test, ["CMD-SHELL", "curl -f localhost"]);
    assert_eq!(health("--no-healthcheck"), v1::HealthCheck { test: vec!["NONE".into()], ..Default::default() });
    let inherited = health("--health-start-interval 1s");
    assert_eq!((inherited.test.len(), inherited.start_interval_ms), (0, 1_000), "the image's own check");
    let both = "wardroom service update --no-healthcheck --health-cmd x web";
    assert_eq!(Arguments::try_parse_from(both.split(' ')).unwrap_err().exit_code(), 2);
}

#[test]
fn other_settings_keep_dockers_defaults() {
    let spec = after(options("--update-parallelism 0 --update-order start-first --restart-max-attempts 3")).unwrap();
    let update = spec.update.unwrap();
    assert_eq!((update.parallelism, update.monitor_ms, update.order()), (0, 5_000, v1::RollOrder::StartFirst));
    let restart = spec.restart.unwrap();
    assert_eq!((restart.delay_ms, restart.max_attempts), (5_000, 3));
    assert_eq!(spec.rollback, None);
    let endless = "wardroom service update --rollback-failure-action rollback web";
    assert_eq!(Arguments::try_parse_from(endless.split(' ')).unwrap_err().exit_code(), 2);
}
