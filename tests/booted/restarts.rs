//! Restarts, kills and cuts off daemons, and checks which programs go on. `m1` has the unit and the Compose project of
//! the manual, and `w1` a container and a process.

use harness::netns::Host;

use crate::machine::Machine;
use crate::readers::all_have_the_current_value;

const RECORD_OF_APP: &str = "$(readlink -f /run/wardroom/files/app)/../record";

/// The process ids of the unit and of all containers.
fn programs(machine: &Machine) -> String {
    machine.ok("systemctl show -P MainPID app; docker ps --quiet | xargs docker inspect -f '{{.Name}} {{.State.Pid}}'")
}

/// Runs a line that ends the daemon, and waits until the next one has started.
fn replace_daemon(machine: &Machine, line: &str) {
    let before = machine.ok("systemctl show -P MainPID wardroom");
    machine.ok(line);
    machine.wait_until(&format!("systemctl show -P MainPID wardroom | grep -vx -e 0 -e {before}"));
    machine.wait_until("systemctl is-active wardroom");
}

fn crash(machine: &Machine) {
    replace_daemon(machine, "systemctl kill --kill-whom=main --signal=KILL wardroom");
}

/// Waits until `m1` has a session again: `run` needs its worker.
fn wait_for_session(m1: &Machine) {
    m1.wait_until("wardroom run --secret session_key -- true");
}

pub(crate) fn programs_go_on(m1: &Machine, w1: &Machine) {
    let before = [m1, w1].map(programs);
    for machine in [m1, w1] {
        replace_daemon(machine, "systemctl restart wardroom");
        crash(machine);
    }
    wait_for_session(m1);
    m1.wait_until("wardroom service logs container 2>&1 | grep 'the worker was restarted'");
    cut_until_down(w1.host(), m1, "w1");
    cut_until_down(m1.host(), w1, "m1");
    wait_for_session(m1);
    m1.wait_until("wardroom status");
    assert_eq!([m1, w1].map(programs), before);

    let cache = "docker inspect -f '{{.State.Pid}}' $(docker ps --quiet --filter name=cache)";
    let before = m1.ok(cache);
    m1.ok("for name in session app shop; do wardroom secret rotate ${name}_key --generate 32 --yes; done");
    all_have_the_current_value(m1, w1);
    assert_eq!(m1.ok(cache), before, "a container without the secret stays");
}

fn cut_until_down(cut: &Host, other: &Machine, name: &str) {
    let is =
        |state: &str| format!("wardroom node ls --format '{{{{.Hostname}}}} {{{{.Status}}}}' | grep '{name} {state}'");
    cut.unplug();
    other.wait_until(&is("Down"));
    other.wait_until("wardroom status | grep 'cannot be revoked'");
    cut.plug_in();
    other.wait_until(&is("Ready"));
}

/// The unit's copy must be gone whenever its task is not adopted.
pub(crate) fn other_tasks_are_replaced(m1: &Machine, w1: &Machine) {
    let unit = || m1.ok("systemctl show -P MainPID app");
    let before = unit();
    m1.ok(&format!("echo damaged > {RECORD_OF_APP}"));
    crash(m1);
    assert_ne!(unit(), before, "the daemon has stopped the unit before it was ready");
    m1.wait_until("wardroom service ps --no-trunc app | grep 'task record is damaged'");

    m1.wait_until(&format!("test -e {RECORD_OF_APP}"));
    assert!(m1.ok("wardroom secret update --lease 1h app_key 2>&1").contains("of a daemon stops its tasks"));
    m1.wait_until(&format!("test ! -e {RECORD_OF_APP}"));
    let before = unit();
    crash(m1);
    assert_ne!(unit(), before, "a task with a lease is not adopted");
    m1.wait_until("wardroom secret update --lease 0 app_key");
    // While the unit starts, it asks for the daemon, and systemd would cancel the stop.
    m1.wait_until("systemctl is-active app");

    for machine in [m1, w1] {
        machine.ok("systemctl stop wardroom");
        nothing_is_left(machine);
        machine.ok("systemctl start wardroom");
    }
    all_have_the_current_value(m1, w1);
}

pub(crate) fn a_daemon_that_cannot_start_keeps_its_tasks_until_it_stops(m1: &Machine, w1: &Machine) {
    const TYPO: &str = "/etc/systemd/system/wardroom.service.d/typo.conf";
    for machine in [m1, w1] {
        let before = programs(machine);
        machine.write(TYPO, "[Service]\nExecStart=\nExecStart=/usr/bin/wardroom demon\n");
        machine.ok("systemctl daemon-reload; ! systemctl restart wardroom");
        machine.wait_until("test $(systemctl show -P NRestarts wardroom) -ge 2");
        assert_eq!(programs(machine), before);
        machine.ok("systemctl stop wardroom");
        machine.wait_until("systemctl is-active wardroom-tasks | grep -x inactive");
        nothing_is_left(machine);
        machine.ok("systemctl revert wardroom; systemctl start wardroom");
    }
    all_have_the_current_value(m1, w1);
}

/// Needs autolock. Ends with `w1` locked, and the daemon of `m1` stopped.
pub(crate) fn a_locked_manager_keeps_its_tasks_until_a_lock_or_a_stop(m1: &Machine, w1: &Machine) {
    all_have_the_current_value(m1, w1);
    m1.wait_until(&format!("test -e {RECORD_OF_APP}"));
    let before = programs(w1);
    replace_daemon(w1, "systemctl restart wardroom");
    w1.wait_until(
        "wardroom status 2>&1 | grep 'keeps 1 task running; its files cannot be revoked until it is unlocked'",
    );
    assert_eq!(programs(w1), before);
    w1.ok("wardroom swarm lock --yes");
    nothing_is_left(w1);
    assert!(!w1.run("wardroom status").err.contains("keeps"));

    replace_daemon(m1, "systemctl restart wardroom");
    m1.wait_until("wardroom status 2>&1 | grep 'This manager keeps'");
    m1.ok("systemctl is-active app; systemctl stop wardroom");
    nothing_is_left(m1);
}

fn nothing_is_left(machine: &Machine) {
    let left = "find /run/wardroom/secrets /run/wardroom/files -type f -o -type l
        docker ps --all --quiet --filter label=wardroom.node; systemctl is-active app | grep -x active || true";
    assert_eq!(machine.ok(left), "", "on {}", machine.name);
}
