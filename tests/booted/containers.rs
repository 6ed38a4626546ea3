//! Checks with the real Docker Engine how a files service watches the containers that use its files.

use crate::machine::Machine;

pub(crate) fn a_container_that_loses_its_mounted_file_fails_the_rotation(m1: &Machine) {
    m1.ok("wardroom secret create lone --generate 16; wardroom service create --name lone --executor files \
           --constraint node.hostname==m1 --secret lone --reload-cmd true --update-monitor 2s");
    m1.ok("docker run -d --name lone -v /run/wardroom/files/lone/lone:/key:ro shop sleep 9999");
    let rotate = "wardroom secret rotate lone --generate 16 --yes";
    m1.run(rotate).refused(1, &["container lone has an emptied mount"]);
    m1.wait_until("wardroom service ls | grep 'lone.*failed'");
    m1.ok("wardroom service update --reload-cmd 'docker restart -t 0 lone' lone");
    m1.ok(&format!("{rotate}; docker exec lone sh -c 'test -s /key'"));
    m1.ok("docker rm -f lone; wardroom service rm lone");

    // As at boot, the container is there before the files.
    m1.ok("docker run -d --name early -v /run/wardroom/files/late:/s:ro shop sleep 9999");
    m1.ok("wardroom service create -d --name late --executor files --constraint node.hostname==m1 --secret lone");
    m1.wait_until("wardroom status --all | grep 'container early has an emptied mount'");
    m1.ok("docker restart -t 0 early; docker exec early sh -c 'test -s /s/lone'");
    m1.wait_until("wardroom service ls | grep 'late.*running'");
    m1.ok("docker rm -f early; wardroom service rm late; wardroom secret rm lone");
}

pub(crate) fn containers_with_a_variable_are_watched_and_others_are_named(m1: &Machine) {
    let script = "docker rm -f var; docker run -d --name var --env-file /run/wardroom/files/var/var shop \\
        sh -c 'case $KEY in good*) exec sleep 9999;; esac; exit 3'";
    m1.write("/srv/var.sh", script);
    m1.ok("echo KEY=good-1-0123456789abcdef | wardroom secret create var -");
    m1.ok("wardroom service create --name var --executor files --constraint node.hostname==m1 --secret var \
           --reload-cmd 'sh /srv/var.sh' --update-monitor 3s");
    let rotate = |value| m1.run(&format!("echo KEY={value}-0123456789abcdef | wardroom secret rotate var - --yes"));
    rotate("bad-2").refused(1, &["rolled back", "container var has exited with code 3"]);

    let side = m1.ok("docker run -d -v /run/wardroom/files/var:/s:ro shop sh -c 'read key </s/var; exec sleep 9999'");
    m1.wait_until(&format!("docker top {side} | grep -v read | grep sleep"));
    let result = rotate("good-3").ok();
    assert!(result.contains(&format!("(container {side:.12} may keep the old value")), "{result}");
    let is_reported = format!("wardroom status | grep 'container {side:.12} on m1'");
    m1.wait_until(&is_reported);
    m1.ok(&format!("docker exec {side} cat /s/var"));
    m1.wait_until(&format!("! {is_reported}"));
    m1.ok(&format!("docker rm -f var {side}; wardroom service rm var; wardroom secret rm var"));
}

pub(crate) fn a_machine_without_its_container_goes_first(m1: &Machine, w1: &Machine) {
    m1.ok("wardroom secret create pair --generate 16; wardroom service create --name pair --executor files \
           --mode global --constraint node.hostname!=m2 --secret pair --reload-cmd true --update-monitor 1s");
    m1.ok("docker run -d --name pair -v /run/wardroom/files/pair:/s:ro shop sh -c 'read key </s/pair; sleep 9999'");
    w1.ok("docker create --name pair shop sleep 9999");
    m1.ok("wardroom service update --reload-cmd 'docker restart -t 0 pair' pair");
    w1.ok("docker rm -f pair");
    let started = || m1.ok("docker inspect -f {{.State.StartedAt}} pair");
    let before = started();
    let warning = "pair is down while its only available task restarts";
    m1.run("wardroom secret rotate pair --generate 16 --yes").refused(1, &[warning, "No such container"]);
    assert_eq!(started(), before);
    m1.ok("docker rm -f pair; wardroom service rm pair; wardroom secret rm pair");
}

pub(crate) fn only_a_container_that_nobody_has_stopped_fails(m1: &Machine) {
    m1.ok("wardroom secret create shot --generate 16");
    m1.ok("wardroom service create --name shot --executor files --constraint node.hostname==m1 --secret shot");
    m1.ok("docker create --name shot -v /run/wardroom/files/shot:/s:ro shop sh -c 'read key </s/shot; sleep 9999'");
    let kill = "kill -9 $(docker inspect -f {{.State.Pid}} shot)";
    for (end, state) in [("docker stop -t 0 shot", "stopped"), (kill, "failed")] {
        m1.ok("docker start shot");
        m1.wait_until("wardroom service ls | grep 'shot.*running'");
        m1.ok(end);
        m1.wait_until(&format!("wardroom service ls | grep 'shot.*{state}'"));
    }
    m1.ok("docker rm shot; wardroom service rm shot; wardroom secret rm shot");
}

pub(crate) fn a_container_is_reported_after_its_service_is_removed(m1: &Machine) {
    m1.ok("wardroom secret create kept --generate 16");
    m1.ok("wardroom service create --name kept --executor files --constraint node.hostname==m1 --secret kept");
    m1.ok("docker run -d --name kept -v /run/wardroom/files/kept:/s:ro shop sh -c 'read key </s/kept; sleep 9999'");
    m1.wait_until("wardroom service ls | grep 'kept.*running'");
    m1.ok("wardroom service rm kept; wardroom secret revoke kept --yes");
    let is_reported = "wardroom status --all | grep 'container.* on m1 may still use a revoked value of kept'";
    m1.wait_until(is_reported);
    assert!(m1.ok("wardroom secret write-off kept --plan").contains("may still run with the value"));
    m1.ok("docker rm -f kept");
    m1.wait_until(&format!("! {is_reported}"));
    m1.ok("wardroom secret rm kept");
}
