//! Tests that the states and numbers on the first screen are true.

use wardroom_api::ClusterView;
use wardroom_api::audit::{Event, Versions};
use wardroom_api::v1::{
    AuditRecord, BackupRecord, FileRecord, ListResponse, Monitoring, NodeState, RotationPhase, TaskState, VersionState,
};

use super::fixture::{NOW, cluster};
use super::map::with_workers;
use super::play::{Play, empty};
use crate::model::ScreenId;
use crate::msg::Msg;
use crate::operations::Response;

fn showing(size: (u16, u16), view: ClusterView) -> Play {
    let mut play = empty(size);
    play.show(view);
    play
}

fn change(action: &str, object: &str) -> AuditRecord {
    AuditRecord { action: action.into(), object: object.into(), outcome: "ok".into(), ..AuditRecord::default() }
}

fn revoke(secret: &str, version: u32) -> AuditRecord {
    Event::Revoked { versions: Versions::one(secret, version), note: "" }.into()
}

/// The cluster with these records as its whole log. The sequence number of each is also its Raft index.
fn with_log(records: impl IntoIterator<Item = AuditRecord>) -> ClusterView {
    let chained = |(sequence, record): (u64, AuditRecord)| {
        let (previous, hash) = ((sequence - 1).to_string(), sequence.to_string());
        let actor = "admin:jo".into();
        (sequence, AuditRecord { sequence, index: sequence, at_ms: NOW, actor, previous, hash, ..record })
    };
    ClusterView { audit: (1..).zip(records).map(chained).collect(), ..cluster() }
}

#[test]
fn only_neighbouring_changes_are_one_line() {
    let created = (0..150).map(|number| change("secret.create", &format!("r{number}")));
    let others = [change("secret.create", "config/web"), revoke("r1", 1), change("team.create", "shop")];
    let last = [revoke("r2", 1), change("secret.erase", "r2 v1")];
    let mut play = showing((200, 60), with_log(created.chain(others).chain(last)));
    for line in ["created 150 secrets\n", "created config web\n", "revoked r1 v1\n", "revoked r2 v1\n"] {
        play.shows(line);
    }
    play.hides("erased r2");
}

#[test]
fn the_audit_log_is_called_intact_only_when_all_of_it_was_checked() {
    let mut view = with_log((0..1_200).map(|number| change("secret.create", &format!("r{number}"))));
    let streamed = view.audit.split_off(&201);
    let older = std::mem::replace(&mut view.audit, streamed);
    let mut play = showing((200, 60), view);
    play.send(Msg::Tick).hides("audit log is intact");
    play.shows("created at least 1,000 secrets");
    let objects = older.into_values().map(Into::into).collect();
    play.respond(Ok(Response::Listed(ListResponse { objects, ..ListResponse::default() })));
    play.shows("audit log is intact                    1,200 records");
    play.shows("created 1,200 secrets");
}

#[test]
fn a_task_that_a_rotation_restarts_need_not_erase_the_new_version_yet() {
    let mut view = cluster();
    view.tasks.get_mut("t-api.1").unwrap().set_desired(TaskState::Shutdown);
    let files: Vec<FileRecord> =
        view.file_records.values().filter(|record| record.task_name == "api.1").cloned().collect();
    for file in files {
        view.file_records.insert(file.id(), FileRecord { erasure_pending: true, ..file });
    }
    let mut play = showing((120, 40), view.clone());
    play.shows("restarting");
    play.hides("must erase it");
    let version = view.secrets.get_mut("s-db_password").unwrap().versions.last_mut().unwrap();
    version.set_state(VersionState::Revoked);
    version.key_check.clear();
    showing((120, 40), view).shows("must erase it");
}

#[test]
fn without_a_leader_each_manager_has_its_last_known_index() {
    let mut view = cluster();
    view.unreachable_managers.extend(["id-mgr-2", "id-mgr-3"].map(|id| (id.to_owned(), "no answer".to_owned())));
    showing((120, 40), view).shows(" 18,628+ ");
}

#[test]
fn after_a_rollback_the_version_in_use_is_lit() {
    let mut view = cluster();
    let secret = view.secrets.get_mut("s-pay_tls_key").unwrap();
    secret.current = 1;
    secret.versions[0].set_state(VersionState::Current);
    secret.versions[1].set_state(VersionState::Failed);
    let rotation = view.rotations["r-0"].clone();
    let phase = RotationPhase::RolledBack.into();
    view.rotations.insert("r-0".to_owned(), wardroom_api::v1::Rotation { phase, erases_old: true, ..rotation });
    let mut play = showing((120, 40), view);
    play.select("pay_tls_key").shows(" v1  v2 encrypted");
    play.open(ScreenId::Secrets).shows("! rolled back");
}

#[test]
fn a_folded_row_counts_secrets_beside_its_name_and_files_in_their_column() {
    let mut view = cluster();
    let file = view.file_records.values().next().unwrap().clone();
    let secret = view.secrets["s-smtp_key"].clone();
    for number in 0..70 {
        let (id, name) = (format!("i{number}"), format!("ident_{number}"));
        for target in ["a", "b"] {
            let file = FileRecord { secret_id: id.clone(), target: target.into(), ..file.clone() };
            view.file_records.insert(file.id(), file);
        }
        view.secrets.insert(id.clone(), wardroom_api::v1::Secret { id, name, ..secret.clone() });
    }
    let screen = showing((120, 40), view).screen();
    let row = screen.lines().find(|line| line.contains("ident_* 70")).unwrap();
    assert!(row.contains("* 140"), "{screen}");
}

#[test]
fn findings_that_do_not_fit_get_one_line_each_and_the_rest_is_counted() {
    let mut view = with_workers(4);
    view.nodes.get_mut("id-wrk-3").unwrap().set_state(NodeState::Down);
    let mut play = showing((80, 24), view);
    let hidden = play.model.problems.len() - 4;
    play.shows(&format!(" {hidden} more "));
    let screen = play.screen();
    let line = screen.lines().find(|line| line.contains("wrk-4 down for")).unwrap();
    assert!(line.ends_with('~'), "{screen}");
}

#[test]
fn a_backup_names_the_revoked_values_that_it_contains() {
    let created = |name| change("secret.create", name);
    let mut view = with_log([created("a"), created("b"), revoke("a", 1), created("c"), revoke("b", 1), revoke("c", 1)]);
    let backup = BackupRecord { index: 3, at_ms: NOW, file: "/b/one.age".into(), ..BackupRecord::default() };
    view.monitoring = Some(Monitoring { backups: vec![backup], ..Monitoring::default() });
    showing((120, 40), view).open(ScreenId::Backups).shows("! b v1\n");
}

#[test]
fn a_large_number_of_keys_is_not_cut() {
    let mut view = cluster();
    let secret = view.secrets.get_mut("s-smtp_key").unwrap();
    secret.versions = vec![secret.versions[0].clone(); 3_021];
    showing((80, 24), view).open(ScreenId::Keys).shows("encrypts 3,029 version keys");
}

#[test]
fn a_theft_marks_the_layers_that_it_opens() {
    let mut play = showing((120, 40), cluster());
    play.open(ScreenId::Keys).keys("<tab>");
    let mut opened = |keys: &str| {
        let screen = play.keys(keys).screen();
        ["x Unlock key", "x Disk key", "x Master key", "x Key of", "readable"].map(|text| screen.contains(text))
    };
    assert_eq!(opened("j"), [true, false, false, false, false], "the unlock key");
    assert_eq!(opened("j"), [true; 5], "a disk and the unlock key");
    assert_eq!(opened("j"), [false; 5], "a backup");
    assert_eq!(opened("j"), [false, false, true, true, true], "a backup and its key");
}
