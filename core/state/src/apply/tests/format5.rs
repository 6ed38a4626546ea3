//! Tests networks of users, the settings that format 5 added, and the hold after a restore.

use crate::command::{Actor, Command, CreateSecret, Proposal, TaskChange};
use crate::model::audit::AUDIT_KEPT;
use crate::model::file_record::FileRecord;
use crate::model::file_record::FileRecordState::{Erased, Failed, Present};
use crate::model::ids::{OperatorId, TaskId};
use crate::model::node::{Certificate, Node, Role};
use crate::model::operator::{Operator, OperatorRole};
use crate::model::secret::Schedule;
use crate::model::service::{Executor, RunSpec};
use crate::model::task::TaskState::Shutdown;
use crate::testing::{
    Script, admit, change, create, desire_role, expect, joiner, receipt, receipts, service_id, spec, status, update,
};

const RAISE: Command = Command::RaiseFormat { format: 5 };

fn script() -> Script {
    let mut script = Script::with_web(&["db"]);
    script.play(RAISE);
    script
}

fn network(name: &str) -> Command {
    Command::CreateNetwork { name: name.into(), settings: vec![1, 2] }
}

fn remove(name: &str) -> Command {
    Command::RemoveNetwork { name: name.into() }
}

#[test]
fn a_network_exists_until_it_is_removed() {
    let mut script = script();
    expect(&script.play(network("edge")), "cluster\nnetwork.create edge [ok]");
    assert_eq!(script.state.networks()["edge"].settings, [1, 2]);
    expect(&script.play(network("edge")), "AlreadyExists: network edge already exists");
    expect(
        &script.play(network("host")),
        "Invalid: invalid network: host is a predefined Docker network; choose another name",
    );
    expect(&script.play(network("a b")), "Invalid: invalid network: 'a b' is not a network name");

    let mut proxy = spec("web", &[]);
    proxy.run = RunSpec {
        executor: Executor::Container,
        image: "proxy".into(),
        networks: vec!["edge".into()],
        ..RunSpec::default()
    };
    script.play(update("web", proxy));
    expect(&script.play(remove("edge")), "Precondition: network edge is in use by service web");
    script.play(Command::RemoveService { id: service_id("web") });
    expect(&script.play(remove("edge")), "cluster\nnetwork.rm edge [ok]");
    expect(&script.play(remove("edge")), "NotFound: network edge not found");
}

#[test]
fn a_refused_group_creates_and_removes_no_network() {
    let mut script = script();
    script.play(network("edge"));
    let group = |last: &str| {
        let allow = Command::AllowOperatorsOnManagers { allowed: true };
        Command::All(vec![network("back"), remove("edge"), allow, remove(last)])
    };
    // The script checks that a refusal changes nothing.
    expect(&script.play(group("none")), "NotFound: network none not found");
    script.play(group("back"));
    assert!(script.state.networks().is_empty() && script.state.operators_on_managers());
}

#[test]
fn operators_keep_their_access_to_managers_only_in_a_cluster_that_has_them_already() {
    let allow = |allowed| Command::AllowOperatorsOnManagers { allowed };
    let mut fresh = Script::new();
    assert!(fresh.state.operators_on_managers(), "an earlier format has no restriction");
    expect(&fresh.play(RAISE), "cluster");
    assert!(!fresh.state.operators_on_managers());
    expect(&fresh.play(allow(false)), "");
    expect(&fresh.play(allow(true)), "cluster\ncluster.update demo [ok] operators' programs on managers allowed");
    assert!(fresh.state.operators_on_managers());

    for (role, is_allowed) in [(OperatorRole::Operator, true), (OperatorRole::Viewer, false)] {
        let mut running = Script::new();
        let operator = Operator {
            id: OperatorId::new("o1"),
            name: "ci".into(),
            role,
            certificate: Certificate::default(),
            created_at_ms: 0,
            created_by: String::new(),
            version_index: 0,
        };
        running.play(Command::AddOperator { operator });
        running.play(RAISE);
        assert_eq!(running.state.operators_on_managers(), is_allowed, "{role:?}");
    }
}

fn credentials(from: &str) -> Schedule {
    Schedule::Follow { from: from.into(), every_ms: 0 }
}

#[test]
fn a_restored_cluster_changes_nothing_outside_until_the_old_one_is_gone() {
    let mut script = script();
    let Command::CreateSecret(CreateSecret { id, version, template, .. }) = create("ca") else {
        unreachable!("a creation")
    };
    script.play(Command::CreateSecret(CreateSecret {
        name: "source/ca".into(),
        labels: [("kind".to_owned(), "certificate".to_owned())].into(),
        max_age_ms: 0,
        schedule: None,
        id,
        version,
        template,
    }));
    assert_eq!(script.state.outside_held_since_ms(), None);
    script.play(Command::ForceNewCluster { node: joiner("m9", "basalt", 4) });
    let since_ms = Some(script.state.at_ms());
    assert_eq!(script.state.outside_held_since_ms(), since_ms);
    let held = |schedule: Schedule| script.state.held_since_ms(&schedule);
    assert_eq!((held(credentials("pg:app")), held(Schedule::Hook("rotate".into()))), (since_ms, since_ms));
    assert_eq!(held(credentials("CA:web.example.org")), None, "a certificate changes nothing outside");
    assert_eq!(held(Schedule::Follow { from: "vault:kv/app".into(), every_ms: 1_000 }), None);
    expect(&script.play(Command::ConfirmOldClusterGone), "cluster\ncluster.update demo [ok] the old cluster is gone");
    assert_eq!(script.state.outside_held_since_ms(), None);
    expect(&script.play(Command::ConfirmOldClusterGone), "");
}

#[test]
fn a_restored_state_of_an_earlier_format_waits_too() {
    let mut script = Script::new();
    script.play(Command::ForceNewCluster { node: joiner("m9", "basalt", 4) });
    let since_ms = script.state.outside_held_since_ms();
    assert_eq!(since_ms, Some(script.state.at_ms()));
    script.play(create("db"));
    script.play(RAISE);
    assert_eq!(script.state.outside_held_since_ms(), since_ms);
}

#[test]
fn a_forced_cluster_waits_only_if_the_other_managers_can_have_a_quorum() {
    for (others, waits) in [(0, false), (1, false), (2, true)] {
        let mut script = script();
        for number in 0..others {
            let id = format!("m{}", number + 2);
            script.play(admit(&joiner(&id, &id, number + 7), 2));
        }
        let (id, survivor) = script.state.nodes().iter().find(|(_, node)| node.role == Role::Manager).unwrap();
        assert_eq!(id.as_str(), "m1");
        let survivor = Node { certificate: joiner("m1", "harbour", 1).certificate, ..survivor.clone() };
        script.play(Command::ForceNewCluster { node: survivor });
        assert_eq!(script.state.outside_held_since_ms().is_some(), waits, "{others} others");
    }
    // A node that was about to be promoted counts, because it may have been a voter already.
    let mut script = script();
    script.play(admit(&joiner("m2", "onyx", 7), 2));
    script.play(desire_role("n1", Role::Manager, 8));
    let survivor = script.state.nodes()[&crate::model::ids::NodeId::new("m1")].clone();
    script.play(Command::ForceNewCluster { node: survivor });
    assert!(script.state.outside_held_since_ms().is_some());
}

#[test]
fn changes_by_operators_outlive_the_other_records() {
    let mut state = script().state;
    let first = state.audit().next().unwrap();
    let mut apply = |name: &str, command: Command| {
        let actor = Actor { name: name.into(), from: "local".into() };
        state.apply(state.index() + 1, &Proposal { at_ms: 5_000, actor, command }).map(drop)
    };
    let noise = || Command::NoteAccess { action: "x".into(), object: String::new(), detail: String::new() };
    apply("operator:ada", create("key")).unwrap();
    apply("nobody", Command::NoteRefusal { method: "List".into(), reason: String::new() }).unwrap();
    for _ in 0..AUDIT_KEPT {
        apply("worker:n1", noise()).unwrap();
    }
    // A refused group of changes deletes no record.
    let refused = Command::All(vec![noise(), noise(), remove("none")]);
    assert!(apply("worker:n1", refused).is_err());
    assert_eq!(state.check(), Vec::<String>::new());
    let earlier = &state.earlier_changes().records;
    let last = earlier.iter().next_back().unwrap();
    assert_eq!((earlier.get(0), &*last.action, &*last.object), (Some(first), "secret.create", "key"));
    assert!(earlier.iter().all(|record| record.actor != "worker:n1" && record.outcome == "ok"));
    assert_eq!(crate::store::State::decode(&state.encode()).as_ref(), Ok(&state));
}

#[test]
fn a_file_that_could_not_be_erased_outlives_its_task() {
    let mut script = script();
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
    script.play(change(TaskChange::Files { task: TaskId::new("t1"), files: Vec::new() }));
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Failed)]));
    script.play(status("n1", "t1", Shutdown));
    let is_live = |script: &Script| script.state.file_records().values().any(FileRecord::is_live);
    assert!(is_live(&script), "the worker still has the file");
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)]));
    assert!(!is_live(&script));
}
