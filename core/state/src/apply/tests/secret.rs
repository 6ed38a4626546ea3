//! Tests how secrets are created and removed.

use crate::command::{Command, CreateSecret, NewVersion, TaskChange};
use crate::model::file_record::FileRecordState;
use crate::model::task::TaskState;
use crate::testing::{self, Script, create, expect, new_version, receipt, receipts, rotate, service_id, spec, update};

#[test]
fn names_of_secrets_and_versions_are_unique_regardless_of_case() {
    let mut script = Script::new();
    expect(&script.play(create("db")), "secret s-db\nsecret.create db [ok] v1, 12 bytes");
    let taken = |script: &mut Script, name: &str| {
        let Command::CreateSecret(CreateSecret { version, .. }) = create(name) else { unreachable!("a creation") };
        let id = testing::secret("other");
        let name = name.to_owned();
        let labels = std::collections::BTreeMap::new();
        script.play(Command::CreateSecret(CreateSecret {
            id,
            name,
            labels,
            max_age_ms: 0,
            template: crate::model::secret::Template::None,
            schedule: None,
            version,
        }))
    };
    expect(&taken(&mut script, "DB"), "AlreadyExists: secret DB already exists");
    script.play(rotate("db", 2));
    expect(&taken(&mut script, "db_V2"), "AlreadyExists: secret db_V2 already exists");
    expect(&script.play(create("db")), "AlreadyExists: secret id s-db already exists; propose again with a new id");
}

#[test]
fn the_state_checks_size_and_name_too() {
    let mut script = Script::new();
    let creation = |name: &str, size: u32| {
        let version = NewVersion { size, ..new_version(name, 1) };
        let id = testing::secret("x");
        let labels = std::collections::BTreeMap::new();
        Command::CreateSecret(CreateSecret {
            id,
            name: name.to_owned(),
            labels,
            max_age_ms: 0,
            template: crate::model::secret::Template::None,
            schedule: None,
            version,
        })
    };
    let too_big = "Invalid: secret data must be larger than 0 and less than 512000 bytes";
    expect(&script.play(creation("x", 0)), too_big);
    expect(&script.play(creation("x", 512_000)), too_big);
    expect(&script.play(creation("", 1)), "Invalid: name must be provided");
}

#[test]
fn a_secret_cannot_be_removed_while_an_update_may_return_to_it() {
    let mut script = Script::with_web(&["db"]);
    let remove = || Command::RemoveSecret { secret: testing::secret("db") };
    let in_use = "Precondition: secret 'db' is in use by the following service: web";
    expect(&script.play(remove()), in_use);
    script.play(update("web", spec("web", &[])));
    // The task still runs with the previous spec, but there is no grant left to remove.
    let returns = "(its update is still running and may be rolled back to it; wait for the update)";
    expect(&script.play(remove()), &format!("{in_use} {returns}"));
    script.refresh("t1");
    expect(&script.play(remove()), &format!("{in_use} {returns}"));
    script.play(Command::AdvanceUpdate {
        service: service_id("web"),
        state: crate::model::service::UpdateState::Completed,
        message: "update completed".into(),
    });
    expect(
        &script.play(remove()),
        "-secret s-db
         service svc-web
         holding s-db v1 t1: Pending, owed
         secret.remove db [ok] 1 version, 1 erasure receipt owed, no way back for web",
    );
    let back = Command::RollbackService { id: service_id("web"), expected: None };
    expect(&script.play(back), "Precondition: service web does not have a previous spec");
    expect(
        &script.play(receipts("n1", vec![receipt("t1", "db", 1, FileRecordState::Erased)])),
        "-holding s-db v1 t1
         secret.erase s-db v1 -> ember web.1 [ok] target db",
    );
}

#[test]
fn a_removed_service_no_longer_uses_it() {
    let mut script = Script::with_web(&["db"]);
    script.play(receipts("n1", vec![receipt("t1", "db", 1, FileRecordState::Present)]));
    script.play(Command::RemoveService { id: service_id("web") });
    script.play(testing::status("n1", "t1", TaskState::Shutdown));
    script.play(receipts("n1", vec![receipt("t1", "db", 1, FileRecordState::Erased)]));
    expect(
        &script.play(Command::RemoveSecret { secret: testing::secret("db") }),
        "-secret s-db\ntask t1\n-holding s-db v1 t1\nsecret.remove db [ok] 1 version",
    );
    let reap = TaskChange::Reap { task: crate::model::ids::TaskId::new("t1") };
    expect(&script.play(testing::change(reap)), "-task t1");
    expect(&script.play(Command::RemoveSecret { secret: testing::secret("db") }), "NotFound: secret s-db not found");
}
