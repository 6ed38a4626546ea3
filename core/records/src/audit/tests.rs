//! Holds the texts that releases have stored. Never change one: a manager that writes another text gets another digest
//! than the rest of its cluster, and clients no longer understand the records that exist.

use super::*;

#[track_caller]
fn check(stored: &str, event: &Event<'_>) {
    let Encoded { action, object, outcome, detail } = event.encode();
    assert_eq!(format!("{action} {object} [{}] {detail}", outcome.as_str()), stored);
    assert_eq!(Event::parse(action, &object, outcome.as_str(), &detail).as_ref(), Some(event));
}

#[test]
fn receipts_are_written_and_read_as_released() {
    let (secret, hostname, task, note) = ("db", "ember", "web.1", "target db");
    let receipt =
        |kind, has_failed| Event::Receipt(Receipt { kind, has_failed, secret, version: 2, hostname, task, note });
    check("secret.deliver db v2 -> ember web.1 [ok] target db", &receipt(ReceiptKind::Delivery, false));
    check("secret.read db v2 -> ember web.1 [ok] target db", &receipt(ReceiptKind::Read, false));
    check("secret.erase db v2 -> ember web.1 [failed] target db", &receipt(ReceiptKind::Erasure, true));
}

#[test]
fn changes_of_secrets_are_written_and_read_as_released() {
    let rotated = |from, same_as| Event::Rotated { secret: "db", from, to: 3, name: "db_v3", size: 9, same_as };
    check("secret.rotate db [ok] none -> v3 (db_v3), 9 bytes", &rotated(None, None));
    check("secret.rotate db [ok] v2 -> v3 (db_v3), 9 bytes, the value of v1", &rotated(Some(2), Some(1)));
    let note = "every version, cut from 1 service";
    check(&format!("secret.revoke db [ok] {note}"), &Event::Revoked { versions: Versions::all("db"), note });
    let versions = Versions::one("db", 2);
    check("secret.revoke db v2 [ok] ", &Event::Revoked { versions, note: "" });
    check("secret.destroy db v2 [ok] old", &Event::Destroyed { versions, note: "old" });
    let place = "/a on ember";
    check(
        "secret.erase db v2 [ok] /a on ember: the rendered copy is gone",
        &Event::CopyErased { versions, location: place },
    );
    check("secret.retire db [ok] v2, by hook drop", &Event::Retired { secret: "db", version: 2, hook: "drop" });
    let (accounts, note) = (vec!["app_1", "app_2"], "1 session ended");
    let disconnected = Event::Disconnected { secret: "db", version: 2, accounts, note };
    check("secret.disconnect db [ok] v2, app_1 and app_2: 1 session ended", &disconnected);
    check("secret.give-up db [ok] v2: gone", &Event::GivenUp { secret: "db", version: 2, reason: "gone" });
    check(
        "secret.write-off db v2 [ok] /a on ember: see: 7",
        &Event::WrittenOff { versions, location: place, reason: "see: 7" },
    );
}

#[test]
fn records_of_a_docker_swarm_are_written_and_read_as_released() {
    check("secret.rotate db [ok] db -> db_v2", &Event::RotatedOnSwarm { secret: "db", from: "db", to: "db_v2" });
    let versions = vec![("db", "x1"), ("db_v2", "x2")];
    check("secret.revoke db [ok] db (x1), db_v2 (x2)", &Event::RevokedOnSwarm { secret: "db", versions });
    check("secret.destroy db_v2 [ok] ", &Event::Destroyed { versions: Versions::all("db_v2"), note: "" });
    check("service.update web [ok] ", &Event::ServiceUpdated { service: "web", changes: Vec::new() });
}

#[test]
fn updates_of_services_are_written_and_read_as_released() {
    let changes = vec![
        ServiceChange::GrantRemoved { secret: "db".into(), settings: "(auto)".into() },
        ServiceChange::GrantAdded { secret: "db".into(), settings: "v2 as key (swap)".into() },
        ServiceChange::Scaled { from: 1, to: 36 },
        ServiceChange::Other("image a:1 -> a:2".into()),
    ];
    let detail = "-db (auto), +db v2 as key (swap), 1 replica -> 36 replicas, image a:1 -> a:2";
    check(&format!("service.update web [ok] {detail}"), &Event::ServiceUpdated { service: "web", changes });
    assert_eq!(transitions(detail).collect::<Vec<_>>(), [("1 replica", "36 replicas"), ("image a:1", "a:2")]);
}

#[test]
fn changes_of_the_cluster_are_written_and_read_as_released() {
    let note = "for prod.*, ends in 1d";
    check(&format!("operator.add ci [ok] runner, {note}"), &Event::OperatorAdded { name: "ci", role: "runner", note });
    check("operator.rm ada [ok] admin", &Event::OperatorRemoved { name: "ada", role: "admin", note: "" });
    let down = |reason| Event::NodeState { hostname: "ember", from: "ready", to: "down", reason };
    check("node.state ember [ok] ready -> down", &down(""));
    check("node.state ember [ok] ready -> down: heartbeat failure", &down("heartbeat failure"));
    let written = Event::BackupWritten { cluster: "prod", path: "/b/a-7.age", hostname: "ember" };
    check("backup.write prod [ok] /b/a-7.age on ember", &written);
    assert_eq!(Event::parse("backup.write", "prod", "failed", "/b on ember: no space"), None);
}

#[test]
fn unlocks_and_denied_calls_are_written_and_read_as_released() {
    let unlocked =
        |wrong_keys| Event::Unlocked { hostname: "m1", unlock: Unlock { means: "with the key", wrong_keys } };
    check("swarm.unlock m1 [ok] with the key", &unlocked(0));
    check("swarm.unlock m1 [ok] with the key, after 1 wrong key", &unlocked(1));
    check("swarm.unlock m1 [ok] with the key, after 3 wrong keys", &unlocked(3));
    let denied = |count| Event::Denied { method: "List", call: DeniedCall { reason: "no", count } };
    check("access.refuse List [denied] no", &denied(1));
    check("access.refuse List [denied] no (40 times)", &denied(40));
}
