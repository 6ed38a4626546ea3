//! Says which settings apply to which executor: containers, processes or only files.

use wardroom_engine::settings::Setting;

/// Keys of a stack file that also apply to programs on the worker, and those that apply to services without a program.
pub const OF_PROGRAMS: [&str; 9] = [
    "command",
    "user",
    "group_add",
    "working_dir",
    "stop_signal",
    "stop_grace_period",
    "healthcheck",
    "environment",
    "env_file",
];

const OF_ALL: [&str; 3] = ["deploy", "secrets", "configs"];

pub fn is_of_containers(setting: &Setting) -> bool {
    let key = setting.key.split('.').next().unwrap_or_default();
    !OF_ALL.contains(&key) && !OF_PROGRAMS.contains(&key)
}
