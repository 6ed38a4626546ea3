//! Tests the decision of each check.

use serde_json::json;

use super::*;

const DAY_MS: i64 = 86_400_000;

fn ok(text: &str) -> Finding {
    Finding::Ok(text.to_owned())
}

#[track_caller]
fn is_problem(finding: &Finding, says: &str, helps: &str) {
    let Finding::Problem { what, fix } = finding else { panic!("{finding:?} is no problem") };
    assert!(what.contains(says), "{what}");
    assert!(fix.contains(helps), "{fix}");
}

#[test]
fn a_clock_may_differ_by_ten_seconds() {
    assert_eq!(clock(-1_250), ok("1.2 s behind the managers' clocks"));
    assert_eq!(clock(10_000), ok("10.0 s ahead of the managers' clocks"));
    is_problem(&clock(-10_001), "10.0 s behind", "chrony");
}

#[test]
fn a_port_is_free_or_ours() {
    let at = "0.0.0.0:2377";
    let used = Err(io::ErrorKind::AddrInUse);
    let moves = "another program is listening on 0.0.0.0:2377, so a new manager on this machine will use port 2378; \
         firewalls were not tested";
    assert_eq!(port(at, ExpectedListener::Nobody, used, Some(2378)), ok(moves));
    let port = |at, expected, attempt| port(at, expected, attempt, None);
    assert_eq!(port(at, ExpectedListener::Nobody, Ok(())), ok("0.0.0.0:2377 is available; firewalls were not tested"));
    let in_use = "0.0.0.0:2377 is in use, as expected while the daemon runs; firewalls were not tested";
    assert_eq!(port(at, ExpectedListener::OwnManager, used), ok(in_use));
    is_problem(&port(at, ExpectedListener::Nobody, used), "another program", "--listen-addr");
    is_problem(&port(at, ExpectedListener::DockerSwarm, used), "this machine's Docker Swarm", "--listen-addr");
    is_problem(&port(at, ExpectedListener::OwnManager, Ok(())), "is not listening", "journalctl");
    assert!(matches!(
        port(at, ExpectedListener::OwnManager, Err(io::ErrorKind::PermissionDenied)),
        Finding::NotChecked(_)
    ));
}

#[test]
fn a_disk_has_room_and_is_fast() {
    assert_eq!(disk_space("/srv", 2_000_000_000), ok("2000 MB free in /srv"));
    is_problem(&disk_space("/srv", 80_000_000), "80 MB free", "at least 536 MB");
    assert_eq!(disk_speed("/srv", 1_250), ok("a write to /srv takes 1.2 ms"));
    is_problem(&disk_speed("/srv", 50_000), "takes 50.0 ms", "SSD");
}

#[test]
fn keys_must_not_be_swapped() {
    assert!(matches!(key_memory("its", KeyMemory::Secret), Finding::Ok(_)));
    assert!(matches!(key_memory("its", KeyMemory::Locked), Finding::Ok(_)));
    is_problem(&key_memory("its", KeyMemory::Plain), "its keys may be swapped", "LimitMEMLOCK");
}

#[test]
fn a_certificate_has_to_be_renewed_before_its_end() {
    let of = |not_before_ms, not_after_ms| {
        let whose = "node n1".to_owned();
        certificate(&Certificate { whose, not_before_ms, not_after_ms, fix: "renew it" }, 100 * DAY_MS)
    };
    assert_eq!(of(80 * DAY_MS, 170 * DAY_MS), ok("node n1: valid for 2 months (1970-06-20T00:00:00Z)"));
    is_problem(&of(15 * DAY_MS, 105 * DAY_MS), "valid for 5 days", "renew it");
    is_problem(&of(0, 90 * DAY_MS), "expired 10 days ago", "renew it");
    is_problem(&of(101 * DAY_MS, 190 * DAY_MS), "not valid before 1970", "clock");
}

#[test]
fn an_engine_can_limit_its_containers() {
    let mut info = json!({ "ServerVersion": "28.2.2", "CgroupVersion": "2", "MemoryLimit": true, "CpuCfsQuota": true });
    assert_eq!(engine(&EngineInfo::from_json(&info)), ok("version 28.2.2, cgroup version 2"));
    info["MemoryLimit"] = false.into();
    is_problem(&engine(&EngineInfo::from_json(&info)), "cannot limit the memory of containers", "cgroup controllers");
}

#[test]
fn the_state_directory_is_closed_to_other_users() {
    let file = |path: &str, owner, mode| StateFile { path: path.into(), owner, mode, is_public: path.ends_with("pem") };
    let directory = || file("/s", 0, 0o40_700);
    assert_eq!(state_dir(&[directory()], 0), ok("/s is not accessible to other users"));
    let files = [directory(), file("/s/cert.pem", 0, 0o100_644), file("/s/key", 0, 0o100_600)];
    assert_eq!(state_dir(&files, 0), ok("/s, including its keys, is not accessible to other users"));
    is_problem(&state_dir(&files, 7), "/s belongs to user 0, but the daemon runs as user 7", "chown -R 7 /s");
    is_problem(&state_dir(&[file("/s", 0, 0o40_755)], 0), "can access /s", "chmod 700 /s");
    is_problem(&state_dir(&[directory(), file("/s/key", 0, 0o100_640)], 0), "can access /s/key", "chmod 600 /s/key");
}
