//! Checks with the real systemd that wardroom starts and reloads no program without its revoked file.

use crate::machine::Machine;

pub(crate) fn a_revoked_unit_stays_stopped_on_another_machine(m1: &Machine, w1: &Machine) {
    for machine in [m1, w1] {
        machine.write("/etc/systemd/system/moved.service", "[Service]\nExecStart=sleep 9999\n");
    }
    m1.ok("wardroom secret create moved --generate 16; wardroom secret create spare --generate 16");
    m1.ok("wardroom service create --name moved --executor files --constraint node.hostname==m1 --secret spare \
           --secret source=moved,uid=33,mode=0400 --restart-unit moved --update-monitor 1s");
    m1.ok("wardroom secret revoke moved --yes");
    m1.ok("wardroom service update --constraint-rm node.hostname==m1 --constraint-add node.hostname==w1 moved");
    assert_eq!(w1.ok("! systemctl start moved && systemctl show -P ActiveState moved"), "inactive");
    assert_eq!(m1.ok("systemctl show -P DropInPaths moved"), "", "the guard has left with the task");
    m1.ok("wardroom service update --secret-add source=spare,target=other moved");
    m1.ok("wardroom secret create twin --generate 16; wardroom service create --name twin --executor files \
           --constraint node.hostname==w1 --secret twin --restart-unit moved --update-monitor 1s");
    assert_eq!(w1.ok("systemctl show -P ActiveState moved"), "inactive", "no other file or service replaces it");
    let grant_again =
        "wardroom secret rotate moved --generate 16 --yes; wardroom service update --secret-add moved moved";
    m1.ok("wardroom secret revoke twin --yes");
    m1.ok(grant_again);
    assert_eq!(w1.ok("systemctl show -P ActiveState moved"), "inactive", "it needs the files of both services");
    m1.ok(&grant_again.replace("moved", "twin"));
    w1.ok("systemctl is-active moved; test $(stat -L -c %u:%a /run/wardroom/files/moved/moved) = 33:400");
    m1.run("wardroom service rollback moved").refused(7, &["lack the revoked moved"]);

    // This time, the other machine has last seen the unit running.
    m1.ok("wardroom service update --constraint-rm node.hostname==w1 --constraint-add node.hostname==m1 moved");
    m1.ok("wardroom secret revoke moved --yes");
    m1.ok("wardroom service update --constraint-rm node.hostname==m1 --constraint-add node.hostname==w1 moved");
    assert_eq!(w1.ok("systemctl show -P ActiveState moved"), "inactive");
    m1.ok(grant_again);
    assert!(m1.ok("wardroom service update --secret-rm moved moved 2>&1").contains("restart without moved"));
    m1.ok("wardroom service rm moved twin; wardroom secret rm moved spare twin");
}

pub(crate) fn a_reloaded_unit_does_not_return_without_its_revoked_file(m1: &Machine, w1: &Machine) {
    let unit = "[Unit]\nBindsTo=wardroom-files@open.service\nAfter=wardroom-files@open.service
[Service]\nRestart=always\nExecStart=sh -c 'read key </run/wardroom/files/open/open; sleep 9999'
ExecStartPre=sh -c 'echo start >>/srv/shared/open.log'
ExecReload=sh -c 'echo reload >>/srv/shared/open.log'\n[Install]\nWantedBy=multi-user.target\n";
    w1.write("/etc/systemd/system/open.service", unit);
    w1.ok("systemctl enable open");
    m1.ok("wardroom secret create open --generate 16; wardroom secret create cert --generate 16");
    m1.ok("wardroom service create --name open --executor files --constraint node.hostname==w1 --secret open \
           --secret cert --reload-unit open --update-monitor 1s --health-cmd true");
    assert!(m1.ok(": >open.log; wardroom secret revoke open --yes 2>&1").contains("stop the programs"));
    w1.ok("systemctl restart wardroom");
    assert!(m1.ok("wardroom secret rotate cert --generate 16 --yes 2>&1").contains("not reloaded without"));
    // As at boot, the unit waits for its files.
    w1.ok(
        "systemctl is-active open; systemctl stop wardroom; systemctl start --no-block open; systemctl start wardroom",
    );
    m1.wait_until("wardroom service ls | grep 'open.*stopped'");
    w1.ok("! systemctl start open");
    assert_eq!(w1.ok("systemctl show -P ActiveState open; cat open.log"), "inactive");
    m1.ok("wardroom secret rotate open --generate 16 --yes; wardroom service update --secret-add open open");
    w1.ok("systemctl is-active open");

    m1.ok("wardroom secret revoke open --yes");
    w1.ok(": >open.log; systemctl kill -s KILL open");
    m1.wait_until("wardroom service ps --no-trunc open | grep 'unit open has failed'");
    w1.write("/etc/systemd/system/puller.service", "[Unit]\nWants=open.service\n[Service]\nExecStart=sleep 9999\n");
    w1.ok("systemctl start puller; systemctl stop puller; ! systemctl restart open && test ! -s open.log");
    m1.ok("wardroom secret rotate open --generate 16 --yes; wardroom service update --secret-add open open");
    assert_eq!(w1.ok("systemctl is-active open; systemctl show -P Restart open"), "active\nalways");

    m1.ok("wardroom secret revoke open --yes");
    w1.ok("rm /run/systemd/system/open.service.d/wardroom-*.conf; systemctl daemon-reload; systemctl restart open");
    m1.wait_until("wardroom service ls | grep 'open.*running'");
    assert_eq!(m1.ok(": >open.log; wardroom secret rotate cert --generate 16 --yes >&2; cat open.log"), "reload");
    m1.ok("wardroom service rm open; wardroom secret rm open cert");
    w1.wait_until("systemctl cat open | grep -x AssertPathExists=/run/wardroom/files/open");
    w1.wait_until("systemctl show -P DropInPaths open | grep wardroom-files.conf");
    w1.ok("! systemctl restart open && systemctl disable open");
}

pub(crate) fn the_unit_of_a_pidfile_waits_for_its_revoked_file(m1: &Machine, w1: &Machine) {
    let unit = "[Unit]\nBindsTo=wardroom-files@pid.service\nAfter=wardroom-files@pid.service\n[Service]
ExecStart=sh -c 'trap \"\" HUP; exec sleep 9999'\nExecStartPost=sh -c 'echo $MAINPID >/run/pid.pid'
[Install]\nWantedBy=multi-user.target\n";
    w1.write("/etc/systemd/system/pid.service", unit);
    w1.ok("systemctl enable pid");
    m1.ok("wardroom secret create pid --generate 16; wardroom service create --name pid --executor files \
           --constraint node.hostname==w1 --secret pid --reload-pidfile /run/pid.pid --update-monitor 1s --detach");
    w1.ok("systemctl start pid");
    m1.wait_until("wardroom service ls | grep 'pid.*running'");
    m1.ok("wardroom secret revoke pid --yes");
    w1.ok("! systemctl restart pid");
    w1.ok("systemctl stop wardroom; systemctl start --no-block pid; systemctl start wardroom");
    m1.wait_until("wardroom service ls | grep 'pid.*stopped'");
    assert_eq!(w1.ok("systemctl show -P ActiveState pid"), "inactive");
    m1.ok("wardroom secret rotate pid --generate 16 --yes; wardroom service update --secret-add pid pid");
    w1.ok("systemctl is-active pid; systemctl disable --now pid");
    m1.ok("wardroom service rm pid; wardroom secret rm pid");
}

pub(crate) fn a_guard_that_cannot_be_written_is_reported(m1: &Machine) {
    m1.write("/etc/systemd/system/bare.service", "[Service]\nExecStart=sleep 9999\n");
    m1.ok("wardroom secret create bare --generate 16; wardroom service create --name bare --executor files \
           --constraint node.hostname==m1 --secret bare --restart-unit bare --update-monitor 1s");
    m1.ok("touch /run/systemd/system/bare.service.d; wardroom secret revoke bare --yes");
    m1.wait_until("wardroom status --all | grep 'can start without its file'");
    m1.ok("rm /run/systemd/system/bare.service.d");
    m1.wait_until("wardroom service ls | grep 'bare.*stopped'");
    m1.ok("! systemctl start bare && wardroom service rm bare; wardroom secret rm bare");
}
