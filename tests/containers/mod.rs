//! Runs services of containers on this host's engine with the command line.

mod common_setups;
mod crash;
mod end_tasks;
mod executor;
mod one_off;
mod one_off_options;
mod reads;
mod rotations;
mod templates;

fn docker(arguments: &[&str]) -> String {
    let output = std::process::Command::new("docker").args(arguments).output().unwrap();
    assert!(output.status.success(), "docker {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}
