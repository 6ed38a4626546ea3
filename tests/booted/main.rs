//! Follows the manual on three booted Debian machines, with the package, its unit, systemd and a Docker Engine.
//!
//! ```text
//! WARDROOM_DEBIAN_ROOT=$(.ci/debian-root) cargo test --features system-tests --test booted
//! ```
#![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

mod containers;
mod exits;
mod machine;
mod manual;
mod proofs;
mod readers;
mod recipes;
mod restarts;
mod restrictions;
mod revocations;
mod rollouts;
mod scans;
mod site;
mod unix_users;

use harness::first_page;
use machine::Machine;
use manual::Manual;
use site::Site;

const READ_ONLY_SOCKET: &str = "/run/wardroom/readonly/docker.sock";

#[test]
fn the_package_works_as_the_manual_says() {
    let Some(mut site) = Site::boot("the_package_works_as_the_manual_says") else { return };
    site.make_package();
    site.install();
    form_cluster(&site.machines);
    let [m1, w1, m2] = &site.machines;
    restrictions::doctor_has_tried_everything(m1);
    readers::use_commands(m1);
    readers::start_tasks(m1, w1);
    use_read_only_socket(m1);
    unix_users::teams_are_apart(m1);
    unix_users::monitoring_units_work(m1);
    recipes::a_unit_gets_variables(m1);
    rollouts::a_restart_waits_for_dependent_jobs_and_watches_dependent_servers(m1);
    exits::a_server_that_the_hook_does_not_name_must_keep_running(m1);
    revocations::a_guard_that_cannot_be_written_is_reported(m1);
    rollouts::a_job_of_a_timer_is_neither_interrupted_nor_started(m1);
    rollouts::an_operators_stop_during_a_trial_is_no_crash(m1);
    containers::a_container_that_loses_its_mounted_file_fails_the_rotation(m1);
    containers::containers_with_a_variable_are_watched_and_others_are_named(m1);
    containers::only_a_container_that_nobody_has_stopped_fails(m1);
    containers::a_container_is_reported_after_its_service_is_removed(m1);
    rollouts::a_socket_stops_and_returns_with_its_unit(m1);
    containers::a_machine_without_its_container_goes_first(m1, w1);
    rollouts::a_new_file_does_not_lock_a_user_out(m1);
    rollouts::enabled_units_return_with_the_daemon(m1, w1);
    rollouts::a_unit_that_starts_with_its_files_is_not_reloaded(m1, w1);
    revocations::a_revoked_unit_stays_stopped_on_another_machine(m1, w1);
    revocations::a_reloaded_unit_does_not_return_without_its_revoked_file(m1, w1);
    revocations::the_unit_of_a_pidfile_waits_for_its_revoked_file(m1, w1);
    rollouts::a_unit_that_nobody_has_stopped_fails_and_returns(m1);
    rollouts::a_reload_does_not_verify_variables(m1);
    rollouts::a_unit_is_restarted_on_one_machine_at_a_time_and_watched(&site.machines);
    rollouts::a_process_that_is_down_does_not_block_its_repair(m1);
    rollouts::a_health_check_catches_a_program_that_stays_up(&site.machines);
    rollouts::a_bad_value_fails_although_its_trial_is_disturbed(&site.machines);
    proofs::a_key_is_retired_once_all_its_units_have_restarted(m1);
    recipes::one_compose_file_serves_development_and_production(m1);
    scans::the_timers_unit_fails_while_a_value_is_found(m1);
    let recipes = readers::start_recipes(m1);
    readers::rotate(m1, w1, &recipes);
    readers::failed_restarts_are_failures(m1);
    restrictions::what_the_unit_forbids_is_named(m1, m2);
    restart_daemon(m1, w1);
    restarts::programs_go_on(m1, w1);
    restarts::other_tasks_are_replaced(m1, w1);
    rollouts::a_job_of_the_hook_outlives_the_daemon(m1, w1);
    restarts::a_daemon_that_cannot_start_keeps_its_tasks_until_it_stops(m1, w1);

    let keys = Manual::open("keys");
    keys.follow(m1, "wardroom swarm update --autolock=true");
    keys.close();
    m1.ok("wardroom swarm update --autolock=true; wardroom swarm unlock-key -q > unlock.key");
    restarts::a_locked_manager_keeps_its_tasks_until_a_lock_or_a_stop(m1, w1);
    site.reboot();
    let [m1, w1, _] = &site.machines;
    unlock_after_reboot(&site.machines);
    readers::all_have_the_current_value(m1, w1);
    readers::revoke(m1, w1, recipes);

    back_up_and_restore(&site.machines);
    site.machines.iter().for_each(purge);
}

/// `WARDROOM_EARLIER_PACKAGE` names the package of an earlier release.
#[test]
#[ignore = "it needs the package of an earlier release"]
fn a_cluster_is_upgraded_from_an_earlier_package() {
    let Some(site) = Site::boot("a_cluster_is_upgraded_from_an_earlier_package") else { return };
    std::fs::copy(std::env::var("WARDROOM_EARLIER_PACKAGE").unwrap(), site.package()).unwrap();
    for machine in &site.machines {
        machine.ok("apt install ./wardroom_*.deb; systemctl enable --now wardroom");
        machine.ok("echo other > /run/secrets/other");
    }
    form_cluster(&site.machines);
    let [m1, w1, _] = &site.machines;
    m1.ok("printf earlier | wardroom secret create kept -");
    m1.ok("wardroom service create --name kept --executor files --mode global --secret kept --reload-cmd true");

    site.make_package();
    let page = Manual::open("upgrade");
    for (machine, is_last) in site.machines.iter().zip([false, false, true]) {
        machine.ok("apt install --yes --reinstall ./wardroom_*.deb; systemctl restart wardroom");
        machine.ok("test -e /run/secrets/other");
        machine.wait_until("wardroom doctor");
        m1.ok("wardroom secret update --label-add upgrading=yes kept");
        let warns = "wardroom secret rotate kept --generate 16 --plan | grep 'upgrade all managers first'";
        m1.wait_until(&if is_last { format!("! {warns}") } else { warns.to_owned() });
    }
    page.follow(m1, "wardroom status");
    page.close();
    assert_eq!(m1.ok("wardroom run --secret kept -- cat /run/secrets/kept"), "earlier");
    readers::start_tasks(m1, w1);
    let recipes = readers::start_recipes(m1);
    readers::rotate(m1, w1, &recipes);
}

/// `WARDROOM_RELEASE` names the directory that `.ci/release` has filled.
#[test]
#[ignore = "it needs the files of a release"]
fn the_first_five_minutes_work_from_the_files_of_a_release() {
    let Some(site) = Site::boot("the_first_five_minutes_work_from_the_files_of_a_release") else { return };
    for file in std::fs::read_dir(std::env::var("WARDROOM_RELEASE").unwrap()).unwrap().map(Result::unwrap) {
        std::fs::copy(file.path(), site.shared().join(file.file_name())).unwrap();
    }
    let [with_package, with_program, _] = &site.machines;
    with_package.ok("sha256sum -c SHA256SUMS; apt install ./wardroom_*_amd64.deb");
    with_program.ok("install wardroom-[0-9]*-x86_64 /usr/bin/wardroom");
    for machine in [with_package, with_program] {
        machine.ok("! command -v cargo");
        let mut console = machine.terminal("HOME=/root exec wardroom");
        console.shows("2 of 2 workers");
        let page = Manual::open("start");
        page.follow_range(machine, "wardroom secret create", first_page::LAST_COMMAND_BEFORE);
        first_page::follow_in_console(&mut console);
        page.follow(machine, first_page::FIRST_COMMAND_AFTER);
        assert!(machine.ok("./wardroom-client-*-x86_64 audit ls").contains("secret.revoke"));
    }
}

/// Follows the page with `w1` as a worker, and ends with three managers.
fn form_cluster([m1, w1, m2]: &[Machine; 3]) {
    let page = Manual::open("cluster");
    // The package's unit has started the daemon.
    page.skip("wardroom daemon");
    page.follow(m1, "wardroom swarm init");
    page.follow(w1, "wardroom swarm join --token-file");
    page.follow(m1, "wardroom node ls");
    Manual::section("teams", "Operators").follow(m1, "wardroom operator add");
    m1.ok("wardroom swarm join-token -q manager > token");
    page.follow(m2, "wardroom swarm join --token-file");
    // The page has just demoted this node, which may not be finished.
    m1.wait_until("wardroom node promote w1");
    page.close();
}

/// As a user who is only in the group of that socket.
fn use_read_only_socket(m1: &Machine) {
    m1.ok("useradd --groups wardroom-readonly proxy-user");
    m1.ok("wardroom service update --detach --env-add TOKEN=Zq8vT2mB --label-add route=shop container");
    let docker = |line: &str| m1.run(&format!("sudo -u proxy-user docker -H unix://{READ_ONLY_SOCKET} {line}"));
    let inspected = docker("service inspect container").ok();
    assert!(inspected.contains("route") && !inspected.contains("Zq8vT2mB"), "{inspected}");
    for line in ["service rm container", "swarm join-token manager", "service logs container", "secret ls"] {
        docker(line).refused(1, &["read-only"]);
    }
    m1.run("sudo -u proxy-user docker -H unix:///run/wardroom/docker.sock service ls").refused(1, &["denied"]);
}

/// The steps of an upgrade. A restart leaves the files of other programs alone.
fn restart_daemon(m1: &Machine, w1: &Machine) {
    let page = Manual::open("upgrade");
    let dir_of_socket = "stat -c %i /run/wardroom/readonly";
    let before = m1.ok(dir_of_socket);
    m1.ok("echo other > /run/secrets/other");
    m1.ok("apt install --yes --reinstall ./wardroom_*.deb; systemctl restart wardroom");
    m1.ok("test -e /run/secrets/other; rm /run/secrets/other");
    assert_eq!(m1.ok(dir_of_socket), before, "a container that has mounted the folder finds the new socket");
    m1.wait_until(&format!("docker -H unix://{READ_ONLY_SOCKET} service ls"));
    readers::all_have_the_current_value(m1, w1);
    page.follow(m1, "wardroom status");
    page.close();
}

fn unlock_after_reboot(machines: &[Machine; 3]) {
    for machine in machines {
        machine.wait_until("wardroom doctor | grep 'this manager is locked'");
    }
    machines[0].wait_until("systemctl list-jobs | grep 'app.service *start *waiting'");
    unix_users::only_root_makes_a_locked_manager_leave(&machines[0]);
    for machine in machines {
        machine.ok("wardroom swarm unlock --key-file unlock.key");
    }
}

fn back_up_and_restore([m1, w1, m2]: &[Machine; 3]) {
    let page = Manual::open("backups");
    m1.ok("printf kept | wardroom secret create kept -");
    page.follow(m1, "printf");
    page.follow(m1, "wardroom backup export");
    m2.ok("systemctl stop wardroom; truncate --size 100 /var/lib/wardroom/manager/keyring; systemctl start wardroom");
    m2.run("wardroom swarm leave").refused(7, &["may be the last copy"]);
    m2.ok("wardroom swarm leave --force");
    // The restore is refused while the other managers respond.
    let signal = |name| [m1, w1].map(|old| old.ok(&format!("kill -{name} $(systemctl show -P MainPID wardroom)")));
    signal("STOP");
    page.follow(m2, "wardroom backup restore");
    signal("CONT");
    page.follow(m2, "wardroom swarm update --old-cluster-gone");
    assert_eq!(m2.ok("wardroom run --secret kept -- cat /run/secrets/kept"), "kept");
    page.close();
}

fn purge(machine: &Machine) {
    machine.ok("apt purge --yes wardroom");
    let left = "find /etc /run /usr /var/lib /dev/shm -name '*wardroom*' -not -path '/run/systemd/*'
        grep ^wardroom /etc/group /proc/mounts; pgrep -l wardroom; docker ps --all --quiet --filter \
        label=wardroom.node";
    assert_eq!(machine.run(&format!("set +e; {left}")).out, "", "on {}", machine.name);
}
