//! Checks with the real systemd that a rotation keeps a unit running somewhere, and leaves a stopped unit stopped.

use crate::machine::Machine;

/// All machines write to one log. With a bad key, the program crashes after systemd has reported its start.
const UNIT: &str = "[Service]\nType=exec\nRestart=always\nLoadCredential=key:/run/wardroom/files/rolled/rolled_key
ExecStartPost=sh -c 'echo up %H >>/srv/shared/rolled.log'
ExecStopPost=sh -c 'echo down %H >>/srv/shared/rolled.log'
ExecStart=sh -c 'grep -q good %d/key && exec sleep 9999; sleep 0.3; exit 3'\n";

pub(crate) fn a_unit_is_restarted_on_one_machine_at_a_time_and_watched(machines: &[Machine; 3]) {
    let [m1, _, m2] = machines;
    for machine in machines {
        machine.write("/etc/systemd/system/rolled.service", UNIT);
    }
    m1.ok("printf good-1 | wardroom secret create rolled_key - && printf x | wardroom secret create extra -");
    m1.ok("wardroom service create --name rolled --executor files --mode global --secret rolled_key \
           --secret extra --restart-unit rolled --update-monitor 2s");
    let rotate = |value| m1.run(&format!(": >rolled.log; printf {value} | wardroom secret rotate rolled_key - --yes"));
    let states = || machines.each_ref().map(|machine| machine.ok("systemctl show -P ActiveState rolled"));

    for (unit, dependency) in [("proxy", "BindsTo=rolled"), ("edge", "PartOf=proxy"), ("idle", "Requires=rolled")] {
        let text = format!("[Unit]\n{dependency}.service\n[Service]\nExecStart=sleep 9999\n");
        m1.write(&format!("/etc/systemd/system/{unit}.service"), &text);
    }
    m1.ok("systemctl start proxy edge");
    let dependents = || m1.ok("systemctl show -P ActiveState proxy edge idle | xargs");

    assert!(rotate("good-2").ok().contains("verified in 3 tasks"));
    assert_eq!(m1.ok("xargs <rolled.log"), "down m1 up m1 down m2 up m2 down w1 up w1");
    rotate("bad-3").refused(1, &["rolled back", "unit rolled has exited"]);
    assert_eq!(m1.ok("sort -u rolled.log | xargs"), "down m1 up m1");
    assert_eq!(states(), ["active"; 3]);
    assert_eq!(dependents(), "active active inactive");
    m1.ok("systemctl stop edge");

    m1.ok("cp /etc/systemd/system/rolled.service /etc/systemd/system/forgotten.service; systemctl start forgotten");
    m2.ok("systemctl stop rolled");
    let result = rotate("good-4").ok();
    assert!(result.contains("on m2 (stopped)") && result.contains("forgotten may keep the old value"), "{result}");
    m1.wait_until("wardroom status --all | grep 'unit forgotten on m1'");
    assert!(m1.ok("wardroom secret revoke rolled_key --yes 2>&1").contains("unit rolled stops on 3 machines"));
    m1.wait_until("wardroom status --all | grep 'forgotten.service on m1 may still use a revoked value'");
    m1.ok("systemctl stop forgotten");
    m1.wait_until("wardroom service ls | grep 'rolled.*stopped'");
    assert_eq!(states(), ["inactive"; 3]);
    rotate("good-5").ok();
    m1.ok("wardroom service update --secret-rm extra rolled");
    m1.ok("wardroom service update --secret-add rolled_key rolled");
    assert_eq!(states(), ["active", "active", "inactive"]);
    assert_eq!(dependents(), "active inactive inactive");

    m2.ok("systemctl start rolled");
    m1.ok("wardroom service create --name twin --executor files --mode global --secret rolled_key \
           --restart-unit rolled --update-monitor 1s");
    rotate("good-6").ok();
    assert_eq!(m1.ok("xargs <rolled.log"), ["down m1 up m1 down m2 up m2 down w1 up w1"; 2].join(" "));
    m1.ok("wardroom service rm rolled twin; wardroom secret rm rolled_key extra");
}

pub(crate) fn a_process_that_is_down_does_not_block_its_repair(m1: &Machine) {
    let unit = "[Service]\nPIDFile=/run/picky.pid\nExecStart=sh /usr/local/bin/picky\n";
    let program = "trap 'grep -q good /run/wardroom/files/picky/picky || exit 3' HUP\n\
                   echo $$ >/run/picky.pid; while :; do sleep 9999 & wait; done";
    m1.write("/etc/systemd/system/picky.service", unit);
    m1.write("/usr/local/bin/picky", program);
    m1.ok("systemctl start picky; printf good-1 | wardroom secret create picky -");
    m1.wait_until("test -s /run/picky.pid");
    m1.ok("wardroom service create --name picky --executor files --constraint node.hostname==m1 --secret picky \
           --reload-pidfile /run/picky.pid --update-monitor 2s");
    m1.run("printf bad-2 | wardroom secret rotate picky - --yes").refused(1, &["picky.pid"]);
    m1.wait_until("wardroom service ls | grep 'picky.*failed'");
    assert!(m1.ok("printf good-3 | wardroom secret rotate picky - --yes").contains("(stopped)"));
    m1.ok("wardroom service rm picky; wardroom secret rm picky");
}

pub(crate) fn a_health_check_catches_a_program_that_stays_up(machines: &[Machine; 3]) {
    let [m1, ..] = machines;
    let unit = "[Service]\nRuntimeDirectory=stuck\nLoadCredential=key:/run/wardroom/files/stuck/stuck
ExecStart=sh -c 'if grep -q good %d/key; then : >/run/stuck/ok; else echo %H >>/srv/shared/stuck.log; fi; sleep 9999'";
    for machine in machines {
        machine.write("/etc/systemd/system/stuck.service", unit);
    }
    m1.ok("printf good-1 | wardroom secret create stuck -");
    let create = "wardroom service create --name stuck --executor files --mode global --secret stuck \
                  --update-monitor 1s --health-cmd 'ls /run/stuck/ok' --health-interval 1s";
    m1.run(create).refused(2, &["needs a reload hook"]);
    m1.ok(&format!("{create} --restart-unit stuck"));
    m1.run("printf bad-2 | wardroom secret rotate stuck - --yes").refused(1, &["rolled back", "unhealthy: ls:"]);
    assert_eq!(m1.ok("cat stuck.log"), "m1");
    assert!(m1.ok("printf good-3 | wardroom secret rotate stuck - --yes").contains("verified in 3 tasks"));

    m1.ok("rm /run/stuck/ok");
    m1.wait_until("wardroom service ps --no-trunc stuck | grep unhealthy");
    m1.ok("touch /run/stuck/ok");
    m1.wait_until("wardroom service ls | grep 'stuck.*3/3.*running'");
    m1.ok("wardroom service rm stuck; wardroom secret rm stuck");
}

pub(crate) fn a_restart_waits_for_dependent_jobs_and_watches_dependent_servers(m1: &Machine) {
    m1.write("/etc/systemd/system/base.service", "[Service]\nExecStart=sleep 9999\n");
    for (unit, settings) in [
        ("report", "Type=oneshot\nExecStart=sh -c 'until rm /run/go; do sleep 0.2; done'"),
        ("migrate", "Type=oneshot\nRemainAfterExit=yes\nExecStart=sh -c 'echo ran >>/srv/shared/migrate.log'"),
        ("front", "ExecStart=sh -c 'test ! -e /run/broken && exec sleep 9999'"),
    ] {
        let text = format!("[Unit]\nRequires=base.service\n[Service]\n{settings}\n");
        m1.write(&format!("/etc/systemd/system/{unit}.service"), &text);
    }
    m1.ok("wardroom secret create base --generate 16; wardroom service create --name base --executor files \
           --constraint node.hostname==m1 --secret base --restart-unit base --update-monitor 1s");
    let rotate = "wardroom secret rotate base --generate 16 --yes";
    m1.ok(&format!("systemctl start front migrate; systemctl start --no-block report; {rotate} --detach"));
    m1.wait_until("wardroom rotation inspect base | grep 'waits for the job report.service'");
    assert!(!m1.ok("wardroom service ls | grep base").contains("failed"));
    m1.ok("touch /run/go");
    m1.wait_until("wardroom rotation inspect base | grep -iw done");
    m1.ok("test ! -e /run/go; systemctl is-active front; touch /run/broken");
    assert_eq!(m1.ok("cat migrate.log"), "ran");
    for _ in 0..2 {
        m1.run(rotate).refused(1, &["rolled back", "unit front.service has exited"]);
    }
    m1.ok("wardroom service rm base; wardroom secret rm base");
}

pub(crate) fn a_job_of_a_timer_is_neither_interrupted_nor_started(m1: &Machine) {
    let unit = "[Service]\nLoadCredential=key:/run/wardroom/files/dump/dump
ExecStart=sh -c 'echo start >>/srv/shared/dump.log; until rm /run/go; do sleep 0.2; done'\n";
    m1.write("/etc/systemd/system/dump.service", unit);
    m1.write("/etc/systemd/system/dump.timer", "[Timer]\nOnActiveSec=1d\n");
    m1.ok("systemctl start dump.timer; wardroom secret create dump --generate 16");
    m1.ok("wardroom service create --name dump --executor files --constraint node.hostname==m1 --secret dump \
           --restart-unit dump --update-monitor 1s");
    m1.ok("systemctl start --no-block dump; wardroom secret rotate dump --generate 16 --yes --detach");
    m1.wait_until("wardroom rotation inspect dump | grep 'waits for the job dump'");
    m1.ok("touch /run/go");
    m1.wait_until("wardroom rotation inspect dump | grep -iw done");
    assert_eq!(m1.ok("test ! -e /run/go; cat dump.log"), "start");
    m1.ok("systemctl stop dump.timer; wardroom service rm dump; wardroom secret rm dump");
}

pub(crate) fn a_reload_does_not_verify_variables(m1: &Machine) {
    let unit = "[Service]\nEnvironmentFile=/run/wardroom/files/env/env\nExecStart=sleep 9999\nExecReload=true\n";
    m1.write("/etc/systemd/system/env.service", unit);
    m1.ok("echo 'KEY={{ secret \"env_key\" }}' | wardroom secret create --template-driver golang env -");
    m1.ok("wardroom secret create env_key --generate 16; wardroom service create --name env --executor files \
           --constraint node.hostname==m1 --secret env --secret env_key --reload-unit env --update-monitor 2s");
    let result = m1.ok("systemctl start env; wardroom secret rotate env_key --generate 16 --yes");
    assert!(result.contains("env may keep the old value") && !result.contains("verified"), "{result}");
    assert!(m1.ok("wardroom why env env_key").contains("an earlier value may be in use on m1"));

    m1.ok("cp /etc/systemd/system/env.service /etc/systemd/system/twin.service");
    // The replaced file outlasts this monitor time.
    m1.ok("wardroom service update --restart-unit twin --update-monitor 500ms env; systemctl restart env");
    let result = m1.ok("wardroom secret rotate env_key --generate 16 --yes");
    assert!(result.contains("env may keep the old value"), "another unit's start is no reload: {result}");
    assert!(m1.ok("wardroom secret holders env_key").contains("(env.service on m1 may have the value)"));

    m1.run("wardroom service update --secret-rm env_key env").refused(1, &["paused"]);
    m1.ok("wardroom service update --secret-add env_key env; systemctl is-active twin; systemctl restart env");
    m1.ok("wardroom secret rotate env_key --generate 16 --yes; wardroom service scale env=0");
    m1.wait_until("wardroom status --all | grep 'earlier-value/env/env_key/no-task'");
    m1.ok("systemctl stop env");
    m1.wait_until("! wardroom status --all | grep 'earlier-value/env/env_key/no-task'");
    m1.ok("wardroom service rm env; wardroom secret rm env env_key");
}

/// systemd forgets a stopped unit that is not enabled, and with it the cause.
pub(crate) fn an_operators_stop_during_a_trial_is_no_crash(m1: &Machine) {
    let unit = "[Service]\nRestart=on-failure\nLoadCredential=key:/run/wardroom/files/calm/calm
ExecStart=sh -c 'cp %d/key /srv/shared/calm; grep -q good %d/key && exec sleep 9999; sleep 0.3'\n";
    m1.write("/etc/systemd/system/calm.service", unit);
    m1.ok("printf good-1 | wardroom secret create calm -; wardroom service create --name calm --executor files \
           --constraint node.hostname==m1 --secret calm --restart-unit calm --update-monitor 4s");
    m1.run("printf bad-2 | wardroom secret rotate calm - --yes").refused(1, &["rolled back", "unit calm has exited"]);
    let stop = "(until grep -q good-3 calm; do sleep 0.1; done; systemctl stop calm) &";
    let result = m1.ok(&format!("{stop} printf good-3 | wardroom secret rotate calm - --yes"));
    assert!(result.contains("(stopped)"), "{result}");
    assert_eq!(m1.ok("systemctl show -P ActiveState calm"), "inactive");
    m1.ok("systemctl start calm");
    m1.wait_until("wardroom service ls | grep 'calm.*running'");
    assert!(m1.ok("wardroom service update --force calm 2>&1").contains("calm is down while its only task restarts"));
    let warning = "unit calm is down while the hook leaves it out";
    assert!(m1.ok("wardroom service update --restart-unit other --plan calm").contains(warning));
    assert!(m1.ok("wardroom service update --reload-cmd true calm 2>&1").contains(warning));
    m1.ok("wardroom service rm calm; wardroom secret rm calm");
}

pub(crate) fn a_job_of_the_hook_outlives_the_daemon(m1: &Machine, w1: &Machine) {
    let unit = "[Service]\nType=oneshot\nLoadCredential=key:/run/wardroom/files/seed/seed
ExecStart=sh -c 'echo start >>/srv/shared/seed.log; until rm /run/go; do sleep 0.2; done'\n";
    w1.write("/etc/systemd/system/seed.service", unit);
    w1.ok("touch /run/go");
    m1.ok("wardroom secret create seed --generate 16; wardroom service create --name seed --executor files \
           --constraint node.hostname==w1 --secret seed --restart-unit seed --update-monitor 1s");
    for interruption in ["systemctl restart wardroom", "systemctl kill -s KILL wardroom; systemctl restart wardroom"] {
        m1.ok(": >seed.log; wardroom secret rotate seed --generate 16 --yes --detach");
        m1.wait_until("test -s seed.log");
        w1.ok(&format!("{interruption}; touch /run/go"));
        m1.wait_until("wardroom rotation inspect seed | grep -iw done");
        assert_eq!(w1.ok("test ! -e /run/go; cat seed.log"), "start", "{interruption}");
    }
    m1.ok("wardroom service rm seed; wardroom secret rm seed");
}

pub(crate) fn a_new_file_does_not_lock_a_user_out(m1: &Machine) {
    m1.ok("for name in own new; do printf x | wardroom secret create $name -; done");
    m1.ok("wardroom service create --name own --executor files --constraint node.hostname==m1 \
           --secret source=own,uid=33,mode=0400 --update-monitor 0s");
    let plan = m1.ok("wardroom service update --plan --secret-add source=new,mode=0444 own");
    assert!(plan.contains("only root and containers"), "{plan}");
    m1.ok("wardroom service update --secret-add new own");
    assert_eq!(m1.ok("sudo -u www-data cat /run/wardroom/files/own/own /run/wardroom/files/own/new"), "xx");
    m1.ok("wardroom service rm own; wardroom secret rm own new");
}

pub(crate) fn enabled_units_return_with_the_daemon(m1: &Machine, w1: &Machine) {
    for (unit, needs) in [("named", "wardroom-files@named"), ("behind", "named"), ("plain", "wardroom-files@plain")] {
        let text = format!(
            "[Unit]\nBindsTo={needs}.service\nAfter={needs}.service\n[Service]\nExecStart=sleep 9999\n\
             [Install]\nWantedBy=multi-user.target\n"
        );
        w1.write(&format!("/etc/systemd/system/{unit}.service"), &text);
    }
    let create = "wardroom service create --executor files --constraint node.hostname==w1 --secret back \
                  --update-monitor 1s";
    m1.ok("wardroom secret create back --generate 16");
    m1.ok(&format!("{create} --name named --restart-unit named; {create} --name plain"));
    w1.ok("systemctl enable --now named behind plain; systemctl stop wardroom; ! systemctl is-active behind plain");
    let all_return = || {
        w1.ok("systemctl start wardroom");
        w1.wait_until("for unit in named behind plain; do systemctl is-active $unit; done");
    };
    all_return();
    // A socket or a timer asks for a unit in the same way.
    w1.ok("systemctl stop wardroom; systemctl start --no-block named");
    w1.wait_until("systemctl show -P ActiveState wardroom-files@named | grep activating");
    assert_eq!(w1.ok("systemctl show -P ActiveState wardroom"), "inactive");
    all_return();
    w1.ok("systemctl disable --now named behind plain");
    m1.ok("wardroom service rm named plain; wardroom secret rm back");
}

pub(crate) fn a_unit_that_starts_with_its_files_is_not_reloaded(m1: &Machine, w1: &Machine) {
    // The program has no handler for the signal, like one that is still loading.
    let unit = "[Unit]\nBindsTo=wardroom-files@early.service\nAfter=wardroom-files@early.service
[Service]\nExecStart=sleep 9999\nExecReload=kill -HUP $MAINPID\n";
    w1.write("/etc/systemd/system/early.service", unit);
    w1.ok("systemctl start --no-block early");
    m1.ok("wardroom secret create early --generate 16");
    let create = "wardroom service create --executor files --constraint node.hostname==w1 --secret early \
                  --update-monitor 2s --reload-unit early --name";
    m1.ok(&format!("{create} early"));
    w1.wait_until("systemctl is-active early");

    // The first reload of another service ends it. That is no operator's stop, so the next value starts it again.
    m1.ok("wardroom service update --reload-cmd true early");
    m1.run(&format!("{create} late")).refused(1, &["unit early has exited"]);
    m1.ok("wardroom secret rotate early --generate 16 --yes --detach");
    w1.wait_until("systemctl is-active early");
    w1.ok("systemctl stop early");
    m1.ok("wardroom service rm early late");
}

pub(crate) fn a_unit_that_nobody_has_stopped_fails_and_returns(m1: &Machine) {
    m1.write("/etc/systemd/system/base.service", "[Service]\nExecStart=sleep 9999\n");
    let unit = "[Unit]\nBindsTo=base.service\nAfter=base.service\n[Service]\nExecStart=sleep 9999
[Install]\nWantedBy=multi-user.target\n";
    m1.write("/etc/systemd/system/top.service", unit);
    m1.ok("systemctl enable top; wardroom secret create top --generate 16; wardroom service create --name top \
           --executor files --constraint node.hostname==m1 --secret top --restart-unit top --update-monitor 1s");
    let rotate = "wardroom secret rotate top --generate 16 --yes";
    for (end, cause) in [("top", "has exited by itself"), ("-s KILL base", "base.service has ended")] {
        m1.ok(&format!("systemctl kill {end}"));
        m1.wait_until(&format!("wardroom status --all | grep '{cause}'"));
        m1.ok(&format!("systemctl start base; {rotate}; systemctl is-active top"));
    }
    m1.ok(&format!("systemctl stop base; {rotate}"));
    assert_eq!(m1.ok("systemctl show -P ActiveState top"), "inactive", "an operator has stopped it");
    m1.ok("systemctl disable top; wardroom service rm top; wardroom secret rm top");
}

pub(crate) fn a_socket_stops_and_returns_with_its_unit(m1: &Machine) {
    let unit = "[Service]\nRestart=always\nLoadCredential=key:/run/wardroom/files/sock/sock
ExecStart=sh -c 'test ! -e /run/sock.broken && exec sleep 9999'\n";
    m1.write("/etc/systemd/system/sock.service", unit);
    m1.write("/etc/systemd/system/sock.socket", "[Socket]\nListenStream=127.0.0.1:8301\n");
    m1.write("/etc/systemd/system/sock.path", "[Path]\nPathExists=/run/sock.work\n");
    m1.write("/etc/systemd/system/sock-part.service", "[Unit]\nPartOf=sock.service\n[Service]\nExecStart=sleep 9999\n");
    m1.ok("systemctl start sock.socket sock.path sock-part; wardroom secret create sock --generate 16");
    m1.ok("wardroom service create --name sock --executor files --constraint node.hostname==m1 --secret sock \
           --restart-unit sock --update-monitor 2s");
    let rotate = "wardroom secret rotate sock --generate 16 --yes";
    let states = || m1.ok("systemctl show -P ActiveState sock.socket sock | xargs");

    m1.ok("wardroom secret revoke sock --yes");
    m1.wait_until("! systemctl is-active sock.socket sock.path");
    m1.ok("! systemctl start sock-part");
    m1.ok(&format!("{rotate}; wardroom service update --secret-add sock sock"));
    m1.ok("systemctl is-active sock.path && systemctl is-active sock-part && systemctl stop sock.path sock-part");
    assert_eq!(states(), "active active");

    m1.ok(&format!("systemctl stop sock; {rotate}"));
    assert_eq!(states(), "active active", "an idle unit tries the new value");

    // A request that nobody accepts makes systemd start the unit until it gives up on the socket.
    m1.ok("touch /run/sock.broken; bash -c ': >/dev/tcp/127.0.0.1/8301'; systemctl kill sock");
    m1.wait_until("systemctl is-failed sock.socket");
    m1.ok("rm /run/sock.broken; systemctl reset-failed sock; systemctl start sock");
    m1.wait_until("wardroom service ps --no-trunc sock | grep 'sock.socket has failed'");
    m1.ok(rotate);
    assert_eq!(states(), "active active");
    m1.ok("systemctl stop sock.socket; wardroom service rm sock; wardroom secret rm sock");
}

pub(crate) fn a_bad_value_fails_although_its_trial_is_disturbed([m1, w1, m2]: &[Machine; 3]) {
    // The server stays up, and replaces its worker. With the key `once`, the server itself crashes one time.
    let server = "key=$(cat $CREDENTIALS_DIRECTORY/key); echo $key $(hostname) >>/srv/shared/forks.log
        if [ $key = once ] && [ ! -e /run/crashed ]; then read go </run/crash; : >/run/crashed; exit 3; fi
        while :; do (case $key in bad*) sleep 0.7;; *) sleep 9999;; esac; :); done";
    let unit = "[Service]\nRestart=always\nLoadCredential=key:/run/wardroom/files/forks/forks\n\
                ExecStart=sh -c 'sh /srv/forks; exit $$?'";
    for machine in [m2, w1] {
        machine.write("/srv/forks", server);
        machine.write("/etc/systemd/system/forks.service", unit);
    }
    m1.ok("printf good | wardroom secret create forks -; wardroom service create --name forks --executor files \
           --mode global --constraint node.hostname!=m1 --secret forks --restart-unit forks --update-monitor 3s");
    let rotate = |value: &str| {
        m1.ok(&format!(": >forks.log; printf {value} | wardroom secret rotate forks - --yes --detach"));
        m1.wait_until(&format!("grep {value} forks.log"));
    };
    let is_rolled_back_on = |machine: &Machine| {
        m1.wait_until("wardroom rotation inspect forks | grep -i 'phase.*rolled.back'");
        assert_eq!(m1.ok("grep -v good forks.log | cut -d ' ' -f 2 | sort -u"), machine.name);
    };

    rotate("bad");
    m2.ok("systemctl stop wardroom; systemctl start wardroom");
    is_rolled_back_on(m2);

    m2.ok("mkfifo /run/crash");
    rotate("once");
    m2.host().unplug();
    m2.ok("echo >/run/crash");
    // The worker would report a recovery ten seconds after the crash.
    m2.wait_until("test -e /run/crashed && test $(($(date +%s) - $(stat -c %Y /run/crashed))) -gt 14");
    m2.host().plug_in();
    is_rolled_back_on(m2);

    // By now, the server on w1 is old. It replaces its worker, as after a number of requests.
    let worker = "$(pgrep -P $(pgrep -P $(systemctl show -P MainPID forks)))";
    w1.ok(&format!("kill {worker}"));
    w1.wait_until(&format!("ps -o etimes= -p {worker} | grep -w '[4-9]'"));
    m2.ok("systemctl stop forks");
    rotate("bad-again");
    is_rolled_back_on(w1);

    m2.ok("systemctl start forks");
    m1.wait_until("wardroom service ls | grep 'forks.*running'");
    assert!(!m1.ok("wardroom node update --label-add spare=yes m2 2>&1").contains("forks"));
    m1.ok("wardroom service update --constraint-add node.labels.spare==yes forks");
    assert!(m1.ok("wardroom node update --label-rm spare m2 2>&1").contains("forks is down while no other node runs"));
    m1.ok("wardroom service rm forks; wardroom secret rm forks");
}
