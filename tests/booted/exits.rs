//! Checks that a program which a bad value ends with code 0 fails the change, although others keep running.

use crate::machine::Machine;

const PICKY: &str = "read key <$0/team; case $key in good*) exec sleep 9999;; esac; sleep 1";

pub(crate) fn a_server_that_the_hook_does_not_name_must_keep_running(m1: &Machine) {
    m1.write("/srv/picky", PICKY);
    m1.write("/etc/systemd/system/team.target", "[Unit]\nWants=steady.service member.service\n");
    for (unit, program) in [("steady", "sleep 9999"), ("member", "sh -c '. /srv/picky' /run/wardroom/files/team")] {
        let text = format!("[Unit]\nPartOf=team.target\n[Service]\nExecStart={program}\n");
        m1.write(&format!("/etc/systemd/system/{unit}.service"), &text);
    }
    m1.ok("echo good | wardroom secret create team -; echo bad | wardroom secret create other -");
    m1.ok("wardroom service create --name team --executor files --constraint node.hostname==m1 --secret team \
           --restart-unit team.target --update-monitor 2s");
    let rotate = |value| m1.run(&format!("echo {value} | wardroom secret rotate team - --yes"));
    rotate("bad-1").refused(1, &["rolled back", "unit member.service has exited"]);
    m1.run("wardroom service update --secret-rm team --secret-add source=other,target=team team")
        .refused(1, &["update paused", "unit member.service has exited"]);
    m1.ok("wardroom service rollback team; systemctl is-active member");

    for (name, program) in [("steady", "sleep 9999"), ("member", PICKY)] {
        m1.ok(&format!("docker run -d --name {name} -v /run/wardroom/files/team:/s:ro shop sh -c '{program}' /s"));
    }
    m1.ok("wardroom service update --reload-cmd 'docker restart -t 0 steady member' team");
    rotate("good-2").ok();
    rotate("bad-3").refused(1, &["rolled back", "container member has exited"]);
    m1.ok("docker rm -f steady member; systemctl stop team.target");
    m1.ok("wardroom service rm team; wardroom secret rm team other");
}
