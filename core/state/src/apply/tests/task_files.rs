//! Tests which secret files a task may have.

use crate::command::TaskChange;
use crate::model::ids::{TaskId, VersionId};
use crate::model::task::SecretFile;
use crate::testing::{Script, change, create, expect, files_wanted, revoke, rotate, secret};

#[test]
fn a_task_gets_no_file_without_a_grant_and_a_value() {
    let mut script = Script::with_web(&["db"]);
    script.play(create("api"));
    script.play(rotate("db", 2));
    let wanted = files_wanted(&script.state, script.state.find_service("web").unwrap());
    let give = |file: SecretFile| change(TaskChange::Files { task: TaskId::new("t1"), files: vec![file] });
    let stale = "Conflict: service web has no grant for 'db' with that version; plan again";
    let secret = secret("api");
    let version_id = VersionId::new("v-api-1");
    expect(&script.play(give(SecretFile { secret, version_id, version: 1, ..wanted[0].clone() })), stale);
    expect(&script.play(give(SecretFile { version: 1, ..wanted[0].clone() })), stale);
    script.play(revoke("db", Some(2)));
    expect(
        &script.play(give(wanted[0].clone())),
        "Precondition: the value of version 2 of secret 'db' is no longer stored; specify another version or use the \
         current version",
    );
}
