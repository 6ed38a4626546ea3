//! Runs the package's timer and service for regular scans.

use crate::machine::Machine;

pub(crate) fn the_timers_unit_fails_while_a_value_is_found(m1: &Machine) {
    m1.ok("systemd-analyze verify --man=no wardroom-scan.timer wardroom-scan.service 2>&1 | (! grep wardroom-scan)");
    m1.ok("printf Zq8-vT2mB_x4Kd | wardroom secret create leaked -
        install -d -o nobody -m 700 /home/app; echo PW=Zq8-vT2mB_x4Kd > /home/app/app.log
        echo 'PLACES=/opt /home/app' > /etc/default/wardroom-scan");
    // The timer is due at once, instead of tomorrow.
    m1.write(
        "/run/systemd/system/wardroom-scan.timer.d/now.conf",
        "[Timer]\nOnActiveSec=0\nRandomizedDelaySec=0\nAccuracySec=1ms\n",
    );
    m1.ok("systemctl daemon-reload; systemctl enable --now wardroom-scan.timer");
    m1.wait_until("systemctl --failed | grep wardroom-scan.service");
    m1.wait_until("journalctl -u wardroom-scan | grep 'leaked .* /home/app/app.log'");
    m1.ok("echo PW= > /home/app/app.log; systemctl start wardroom-scan");
    m1.wait_until("journalctl -u wardroom-scan | grep 'no secret value found.*/home/app'");
    // The timer stays enabled, for the removal of the package.
    m1.ok("wardroom secret rm leaked; rm /etc/default/wardroom-scan");
}
