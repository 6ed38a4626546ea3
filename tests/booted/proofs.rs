//! Checks with the real systemd that a key is retired after the last unit that had it has ended, and not before.

use crate::machine::Machine;

const FILES: &str = "/run/wardroom/files/mail";

pub(crate) fn a_key_is_retired_once_all_its_units_have_restarted(m1: &Machine) {
    m1.ok("mkdir -p /var/lib/wardroom/hooks");
    m1.write("/var/lib/wardroom/hooks/drop", "#!/bin/sh\ntouch /var/lib/wardroom/hooks/$(cat).retired\n");
    for (unit, source) in
        [("mail", "LoadCredential=key:"), ("queue", "EnvironmentFile="), ("other", "EnvironmentFile=")]
    {
        let text = format!("[Service]\nType=exec\n{source}{FILES}/key\nExecStart=sleep 9999\nExecReload=true\n");
        m1.write(&format!("/etc/systemd/system/{unit}.service"), &text);
    }
    m1.write("/usr/local/bin/script", &format!("export $(cat {FILES}/key); exec sleep 9999\n"));
    m1.write("/etc/systemd/system/script.service", "[Service]\nExecStart=sh /usr/local/bin/script\n");
    let client =
        format!("[Service]\nType=oneshot\nRemainAfterExit=yes\nEnvironmentFile={FILES}/key\nExecStart=docker -v\n");
    m1.write("/etc/systemd/system/client.service", &client);
    m1.ok("chmod 700 /var/lib/wardroom/hooks/drop; systemctl daemon-reload");
    m1.ok("printf KEY=1 | wardroom secret create --retire-hook drop --retire-after 0 key -");
    m1.ok("wardroom service create --name mail --executor files --secret key --update-monitor 1s \
           --constraint node.hostname==m1 --restart-unit mail --restart-unit queue --restart-unit script");
    let is_retired = |number: u32| format!("test -e /var/lib/wardroom/hooks/KEY={number}.retired");

    m1.ok("printf KEY=2 | wardroom secret rotate key - --yes");
    m1.wait_until(&is_retired(1));

    // wardroom was not told of this unit. systemd reads the new file for its reload, but the program keeps its key.
    m1.ok("systemctl start other; printf KEY=3 | wardroom secret rotate key - --yes; systemctl reload other");
    m1.ok("systemctl start client; wardroom service update --force mail; wardroom service rm mail");
    m1.wait_until("wardroom status --all | grep 'other.service on m1 may still use it'");
    assert_ne!(m1.run(&is_retired(2)).code, 0);
    m1.ok("systemctl stop other");
    m1.wait_until(&is_retired(2));

    // Docker's client may have passed the third key to a container.
    m1.ok("systemctl stop client; printf KEY=4 | wardroom secret rotate key - --yes");
    m1.wait_until("wardroom status --all | grep 'an unidentified program on m1 may still use it'");
    m1.ok("wardroom secret revoke key --yes; wardroom secret rm key");
    a_container_has_the_key_of_its_deploy_script_until_it_is_removed(m1);
    a_servers_reread_does_not_cover_its_workers(m1);
    m1.ok("rm -r /var/lib/wardroom/hooks");
}

fn a_servers_reread_does_not_cover_its_workers(m1: &Machine) {
    // Like gunicorn with `preload_app`, it rereads the file and forks a new worker, which gets the first value.
    let server = format!(
        "read first <{FILES}/key; mkfifo /run/idle; trap 'kill $!; read later <{FILES}/key' HUP
         while :; do read _ <>/run/idle & wait; done"
    );
    m1.write("/usr/local/bin/server", &server);
    let unit = "[Service]\nExecStart=sh /usr/local/bin/server\nExecReload=kill -HUP $MAINPID\n";
    m1.write("/etc/systemd/system/server.service", unit);
    m1.ok("echo preloaded | wardroom secret create --retire-hook drop --retire-after 0 key -");
    m1.ok("wardroom service create --name mail --executor files --secret key --update-monitor 2s \
           --constraint node.hostname==m1 --reload-unit server; systemctl start server");
    m1.wait_until("wardroom service ls | grep 'mail.*running'");
    m1.ok("echo ignored | wardroom secret rotate key - --yes");
    m1.wait_until("wardroom status --all | grep 'server.service (reloaded) on m1 may still use it'");
    m1.ok("systemctl stop server");
    m1.wait_until("test -e /var/lib/wardroom/hooks/preloaded.retired");
    m1.ok("wardroom service rm mail; wardroom secret revoke key --yes; wardroom secret rm key");
}

fn a_container_has_the_key_of_its_deploy_script_until_it_is_removed(m1: &Machine) {
    m1.ok("printf first-key | wardroom secret create --retire-hook drop --retire-after 0 key -");
    m1.ok("echo 'KEY={{ secret \"key\" }}' | wardroom secret create --template-driver golang variables -");
    m1.ok("wardroom service create --name mail --executor files --secret key --secret variables --update-monitor 1s \
           --constraint node.hostname==m1");
    m1.write(
        "/usr/local/bin/deploy",
        &format!("set -a; . {FILES}/variables; docker create --name deployed -e KEY shop; exit\n"),
    );
    m1.ok("systemd-run --wait sh /usr/local/bin/deploy; printf second-key | wardroom secret rotate key - --yes");
    m1.wait_until("wardroom status --all | grep 'until it is recreated'");
    let is_retired = "test -e /var/lib/wardroom/hooks/first-key.retired";
    assert_ne!(m1.run(is_retired).code, 0);
    m1.ok("docker rm deployed");
    m1.wait_until(is_retired);
    m1.ok("wardroom service rm mail; wardroom secret revoke key --yes; wardroom secret rm key variables");
}
