//! Tests that services can be created, changed and removed, and the texts of refusals.

use crate::command::Command;
use crate::model::constraint::Constraint;
use crate::model::ids::SecretId;
use crate::model::service::{Executor, Grant, Mode, Mount, MountKind, OnChange, RunSpec, ServiceSpec};
use crate::testing::{Script, create, expect, files_wanted, grant, revoke, service, service_id, spec, update};

fn with_grants(grants: Vec<Grant>) -> ServiceSpec {
    ServiceSpec { grants, ..spec("web", &[]) }
}

#[test]
fn grants_are_kept_in_canonical_form() {
    let mut script = Script::new();
    script.play(create("api"));
    script.play(create("db"));
    let grants = vec![Grant { target: "./z//db".into(), ..grant("db") }, grant("api")];
    expect(
        &script.play(Command::CreateService { id: service_id("web"), spec: with_grants(grants) }),
        "service svc-web\nservice.create web [ok] 1 replica, +api (swap), +db as z/db (swap)",
    );
    let service = script.state.find_service("web").unwrap();
    let targets: Vec<&str> = service.spec.grants.iter().map(|grant| grant.target.as_str()).collect();
    assert_eq!(targets, ["api", "z/db"]);
    assert_eq!(files_wanted(&script.state, service).len(), 2);
}

#[test]
fn invalid_specs_are_refused() {
    let mut script = Script::new();
    script.play(create("api"));
    script.play(create("db"));
    let mut check = |spec: ServiceSpec, refusal: &str| {
        expect(&script.play(Command::CreateService { id: service_id("web"), spec }), refusal);
    };
    let at = |name: &str, target: &str| Grant { target: target.into(), ..grant(name) };
    let conflict = "Invalid: secret references 'api' and 'db' have a conflicting target: 'a/b'";
    check(with_grants(vec![at("api", "a/b"), at("db", "a//b")]), conflict);
    check(spec("web", &["nope"]), "Invalid: secret not found: s-nope");
    check(spec("web", &["nope", "db", "missing"]), "Invalid: secrets not found: s-missing, s-nope");
    check(spec("", &[]), "Invalid: meta: name must be provided");
    check(
        with_grants(vec![at("db", "/etc/db")]),
        "Invalid: secret target '/etc/db' is an absolute path, which is allowed only for containers; specify a path \
         inside the secrets directory, such as db_password",
    );
    let mode = Grant { mode: 0o4755, ..grant("db") };
    check(
        with_grants(vec![mode]),
        "Invalid: invalid mode specified: 4755 contains bits other than permission bits; use 0000 to 0777, such as \
         0444",
    );
    let signal = Grant { on_change: OnChange::Signal("SIGKILL".into()), ..grant("db") };
    check(
        with_grants(vec![signal]),
        "Invalid: unknown signal 'SIGKILL'; use one of SIGHUP, SIGINT, SIGQUIT, SIGUSR1, SIGUSR2, SIGTERM, SIGCONT, \
         SIGWINCH, SIGALRM",
    );
    let pinned = Grant { pinned: Some(7), ..grant("db") };
    check(with_grants(vec![pinned]), "NotFound: secret db has no version 7; list its versions and choose one of them");
    let process = ServiceSpec { run: RunSpec::default(), ..spec("web", &[]) };
    check(process, "Invalid: a service that runs a process needs a command");
    let many = ServiceSpec { mode: Mode::Replicated(5_000), ..spec("web", &[]) };
    check(many, "Invalid: too many replicas (5000); a service can have at most 1000");
}

#[test]
fn an_update_keeps_the_previous_spec_and_records_the_difference() {
    let mut script = Script::with_web(&["db"]);
    script.play(create("api"));
    let mut next = spec("web", &["api"]);
    next.mode = Mode::Replicated(3);
    expect(
        &script.play(update("web", next.clone())),
        "service svc-web\nservice.update web [ok] -db (swap), +api (swap), 1 replica -> 3 replicas",
    );
    let service = script.state.find_service("web").unwrap();
    assert_eq!(service.previous.as_ref(), Some(&spec("web", &["db"])));
    expect(&script.play(update("web", next.clone())), "");
    let stale = Command::UpdateService { id: service_id("web"), spec: next.clone(), expected: Some(1) };
    expect(&script.play(stale), "Conflict: update out of sequence");
    let renamed = ServiceSpec { name: "www".into(), ..next.clone() };
    expect(
        &script.play(update("web", renamed)),
        "Invalid: renaming services is not supported; create a new service and remove this one",
    );
    let global = ServiceSpec { mode: Mode::Global, ..next };
    expect(
        &script.play(update("web", global)),
        "Invalid: service mode change is not allowed; create a new service and remove this one",
    );
}

#[test]
fn a_service_can_be_scaled_after_its_secret_was_revoked() {
    let mut script = Script::with_web(&["db"]);
    script.play(revoke("db", Some(1)));
    let scaled = ServiceSpec { mode: Mode::Replicated(2), ..spec("web", &["db"]) };
    expect(&script.play(update("web", scaled)), "service svc-web\nservice.update web [ok] 1 replica -> 2 replicas");
    expect(&script.play(service("api", &["db"])), "Precondition: secret 'db' has no current version; rotate it first");
    let gone = ServiceSpec {
        grants: vec![Grant { pinned: Some(1), secret: SecretId::new("s-db"), ..grant("db") }],
        ..spec("api", &[])
    };
    expect(
        &script.play(Command::CreateService { id: service_id("api"), spec: gone }),
        "Precondition: the value of version 1 of secret 'db' is no longer stored; specify another version or use the \
         current version",
    );
}

#[test]
fn placed_tasks_of_a_removed_service_stay_until_their_workers_report() {
    let mut script = Script::with_web(&["db"]);
    expect(&script.play(service("WEB", &[])), "AlreadyExists: service WEB already exists");
    expect(
        &script.play(Command::RemoveService { id: service_id("web") }),
        "-service svc-web
         task t1
         holding s-db v1 t1: Pending, owed
         service.remove web [ok] 1 task",
    );
    expect(&script.play(Command::RemoveService { id: service_id("web") }), "NotFound: service svc-web not found");
}

#[test]
fn constraints_are_checked_and_recorded() {
    let mut script = Script::new();
    let with = |texts: &[&str]| ServiceSpec {
        constraints: texts.iter().map(|text| Constraint::parse(text).unwrap()).collect(),
        ..spec("web", &[])
    };
    let create = |spec| Command::CreateService { id: service_id("web"), spec };
    let mut wrong = with(&["node.role==worker"]);
    wrong.constraints[0].key = "node.ip".into();
    expect(
        &script.play(create(wrong)),
        "Invalid: invalid placement constraint 'node.ip==worker': its key is unknown; write KEY==VALUE or KEY!=VALUE \
         with node.id, node.hostname, node.role or node.labels.NAME",
    );
    expect(
        &script.play(create(with(&["node.role==worker", "node.labels.zone!=eu"]))),
        "service svc-web
         service.create web [ok] 1 replica, on nodes with node.role==worker and node.labels.zone!=eu",
    );
    expect(
        &script.play(update("web", with(&["node.id==n1"]))),
        "service svc-web\nservice.update web [ok] on nodes with node.id==n1",
    );
    expect(&script.play(update("web", with(&[]))), "service svc-web\nservice.update web [ok] on any node");
}

#[test]
fn only_a_service_without_secrets_may_mount_something_in_their_place() {
    for (format, secrets, target, is_accepted) in [
        (6, &[][..], "/run/secrets", true),
        (5, &[], "/run/secrets", false),
        (6, &["db"], "/run//secrets", false),
        (6, &["db"], "/run/secrets/db", false),
        (6, &["db"], "/run/secrets2", true),
    ] {
        let mut script = Script::new();
        script.play(Command::RaiseFormat { format });
        script.play(create("db"));
        let mount = Mount { kind: MountKind::Tmpfs, source: String::new(), target: target.into(), read_only: false };
        let run =
            RunSpec { executor: Executor::Container, image: "a:1".into(), mounts: vec![mount], ..RunSpec::default() };
        let spec = ServiceSpec { run, ..spec("web", secrets) };
        let reported = script.play(Command::CreateService { id: service_id("web"), spec });
        assert_eq!(reported.contains("service.create"), is_accepted, "{reported}");
        assert_eq!(reported.contains("would hide the secrets"), !is_accepted, "{reported}");
    }
}
