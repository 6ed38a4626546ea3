//! Checks that the commands for an emergency do not make it worse.

use harness::until::until;

use super::lifecycle::{daemon, init, join, scratch};

#[test]
fn no_new_cluster_is_forced_beside_a_running_majority() {
    let dir = scratch();
    let (first, mut second) = (daemon(dir.path(), "m1"), daemon(dir.path(), "m2"));
    init(&first);
    join(&second, &first, "manager").ok();
    let force = ["swarm", "init", "--force-new-cluster"];
    second.run(&force).refused(7, &["a majority of the managers is running", &first.address]);
    second.run(&["secret", "create", "db", "--generate", "9"]).ok();
    first.run(&["secret", "inspect", "db"]).ok();
    second.kill();
    first.run(&force).ok();
    first.run(&["secret", "inspect", "db"]).ok();
}

#[test]
fn the_data_of_a_damaged_manager_outlives_its_departure() {
    let dir = scratch();
    let mut manager = daemon(dir.path(), "m1");
    init(&manager);
    manager.run(&["secret", "create", "db", "--generate", "9"]).ok();
    assert_eq!(manager.stop(), 0);
    let keyring = std::fs::read(manager.state_dir.join("manager/keyring")).unwrap();
    std::fs::write(manager.state_dir.join("manager/keyring"), "damaged").unwrap();
    manager.start();
    manager.run(&["swarm", "leave"]).refused(7, &["may be the last copy"]);
    let saved = manager.state_dir.join("saved");
    manager.run(&["swarm", "leave", "--force"]).refused(0, &[saved.to_str().unwrap()]);
    assert_eq!(manager.stop(), 0);
    manager.start();
    init(&manager);
    assert_eq!(manager.stop(), 0);

    manager.state_dir = saved.read_dir().unwrap().next().unwrap().unwrap().path();
    std::fs::write(manager.state_dir.join("manager/keyring"), keyring).unwrap();
    manager.start();
    until("the saved cluster runs", || manager.ask(&["secret", "inspect", "db"]));
}
