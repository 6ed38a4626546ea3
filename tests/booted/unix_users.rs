//! Gives Unix users roles and teams, and runs the units of the monitoring as such a user.

use crate::machine::Machine;

/// Two people of two teams, who come in over `su`.
pub(crate) fn teams_are_apart(m1: &Machine) {
    for (user, team) in [("ben", "shop"), ("dana", "billing")] {
        m1.ok(&format!(
            "useradd --create-home --groups wardroom {user}; wardroom team create {team} '{team}_*'
            wardroom operator add {user} --role operator --team {team} --unix-user {user}
            su {user} -c 'wardroom secret create {team}_db --generate 24'"
        ));
    }
    for (user, team, other) in [("ben", "shop", "billing"), ("dana", "billing", "shop")] {
        let mut console = m1.terminal(&format!("su {user} -c wardroom"));
        console.shows(&format!("{user}, team {team}"));
        console.keys(&format!(":secret rotate {other}_db --generate 24\r"));
        console.shows(&format!("team {other} owns it"));
        console.press_until("\x1b", "Map  Health");
        console.keys(&format!(":secret rotate {team}_db --generate 24\r"));
        console.shows("y rotate");
        console.press_until("y", "Map  Health");
        m1.wait_until(&format!("wardroom audit ls --filter who={user} | grep 'secret.rotate.*{team}_db'"));
        m1.wait_until(&format!("wardroom audit ls --filter who={user} --filter refused | grep RotateSecret"));
    }
    m1.run("su ben -c 'docker -H unix:///run/wardroom/docker.sock secret rm billing_db'")
        .refused(1, &["team billing owns it"]);
    m1.run("su ben -c 'wardroom swarm leave --force'").refused(4, &["operator ben may not"]);

    m1.ok("useradd --groups wardroom cleo; wardroom operator add cleo --role viewer --unix-user cleo");
    m1.wait_until("grep cleo /var/lib/wardroom/manager/unix-users.json");
    m1.run("usermod --login clara cleo; su clara -c 'wardroom team create x x_db'")
        .refused(4, &["has the id that cleo had"]);
    m1.ok("wardroom operator add clara --role viewer --unix-user clara");
    m1.wait_until("su clara -c 'wardroom secret ls'");

    // A login sets this number, and `sudo` keeps it.
    m1.ok("printf %s $(id -u dana) > /proc/self/loginuid; wardroom secret rm shop_db billing_db");
    m1.ok("wardroom audit ls --filter who=dana | grep -F 'admin:root (dana)'");
}

/// A locked manager does not know the roles.
pub(crate) fn only_root_makes_a_locked_manager_leave(m1: &Machine) {
    m1.run("su ben -c 'wardroom swarm leave --force'").refused(4, &["only root"]);
}

pub(crate) fn monitoring_units_work(m1: &Machine) {
    m1.ok("wardroom operator add monitor --role viewer --unix-user wardroom-monitor
        echo TO=/var/log/wardroom-audit/audit.jsonl > /etc/default/wardroom-audit-forward
        systemctl enable --now wardroom-metrics wardroom-audit-forward");
    m1.wait_until("busybox wget -qO- http://127.0.0.1:9464/metrics | grep -x 'wardroom_has_leader 1'");
    m1.wait_until("grep wardroom-monitor /var/log/wardroom-audit/audit.jsonl");
    m1.wait_until("wardroom alert ls 2>&1 | grep m1");
    let recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    m1.ok(&format!("wardroom backup schedule --recipient {recipient}; wardroom backup schedule --off"));
    m1.ok("systemctl disable --now wardroom-audit-forward; rm /etc/default/wardroom-audit-forward");
}
