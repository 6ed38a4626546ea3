//! Checks what `doctor`, `status`, the journal and a task say about a unit that allows, or forbids, what tasks need.

use serde_json::Value;

use crate::machine::Machine;

const DROP_IN: &str = "/etc/systemd/system/wardroom.service.d/test.conf";

struct Restriction {
    /// What an administrator adds to the unit.
    lines: &'static str,
    /// The check of `doctor` that fails.
    check: &'static str,
    /// The rest of a `service create` that must fail, if there is one.
    service: Option<&'static str>,
    /// What every message has to name.
    advice: &'static str,
}

const RESTRICTIONS: [Restriction; 4] = [
    Restriction {
        lines: "RestrictSUIDSGID=yes",
        check: "secret files",
        service: Some("-- app"),
        advice: "RestrictSUIDSGID=no",
    },
    Restriction {
        lines: "ExecStartPre=\nExecStartPre=-+nsenter --mount=/proc/1/ns/mnt umount /run/wardroom/secrets",
        check: "host programs",
        service: Some("--executor files"),
        advice: "ExecStartPre=",
    },
    Restriction {
        lines: "CapabilityBoundingSet=~CAP_SETUID",
        check: "other users",
        service: Some("--user nobody -- app"),
        advice: "CAP_SETUID",
    },
    Restriction { lines: "SystemCallFilter=~fanotify_mark", check: "reads", service: None, advice: "fanotify_mark" },
];

/// The rows of `doctor` with this name. It runs without a home directory, as in a unit.
fn checks(machine: &Machine, name: &str) -> Vec<Value> {
    let mut rows: Vec<Value> =
        serde_json::from_str(&machine.run("env -u HOME wardroom doctor --format json").out).unwrap();
    rows.retain(|row| name.is_empty() || row["check"] == name);
    rows
}

pub(crate) fn doctor_has_tried_everything(m1: &Machine) {
    m1.wait_until("test $(wardroom doctor | grep -c '^manager  *ok') = 3");
    let rows = checks(m1, "");
    let tried = ["node", "address", "secret files", "host programs", "processes", "other users", "reads", "containers"];
    for name in tried.into_iter().chain(["systemd unit", "port", "state directory", "certificate"]) {
        assert!(rows.iter().any(|row| row["check"] == name && row["result"] == "ok"), "{name}: {rows:#?}");
    }
    assert_eq!(m1.ok("docker ps --all --quiet; docker images --quiet 'wardroom-*'"), "", "doctor leaves nothing");
}

pub(crate) fn what_the_unit_forbids_is_named(m1: &Machine, m2: &Machine) {
    let create = "wardroom service create --name probe --constraint node.hostname==m2 --restart-condition none \
                  --secret session_key";
    m1.run(&format!("{create} -- /home/app")).refused(1, &["ProtectHome=no"]);
    m1.ok("wardroom service rm probe");
    let restart = "systemctl daemon-reload; systemctl reset-failed wardroom; systemctl restart wardroom";
    for Restriction { lines, check, service, advice } in RESTRICTIONS {
        m2.write(DROP_IN, &format!("[Service]\n{lines}\n"));
        m2.ok(restart);
        m2.wait_until(&format!("journalctl --unit wardroom | grep 'this node cannot .*{advice}'"));
        m1.wait_until(&format!("wardroom status | tr -d '\\n' | grep 'm2 cannot .*{advice}'"));
        let row = checks(m2, check).remove(0);
        assert!(row["result"] == "problem" && row["details"].as_str().unwrap().contains(advice), "{row}");
        if let Some(service) = service {
            m1.run(&format!("{create} {service}")).refused(1, &[advice]);
            m1.ok("wardroom service rm probe");
        }
    }
    m2.ok(&format!("rm -r $(dirname {DROP_IN}); {restart}"));
    m1.wait_until("wardroom status > status; ! grep 'm2 cannot' status");
}
