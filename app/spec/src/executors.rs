//! Defines which settings apply to which executor: one that runs containers, runs processes, or only writes files.

use wardroom_engine::settings::Setting;

/// The keys of a stack file that apply to both containers and processes. A files service takes only `healthcheck`.
pub const PROGRAM_KEYS: [&str; 9] = [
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

/// The keys of a stack file that apply to every service, whether it runs containers or processes, or only writes files.
const UNIVERSAL_KEYS: [&str; 3] = ["deploy", "secrets", "configs"];

/// Whether the setting applies only to services that run containers.
pub fn requires_container(setting: &Setting) -> bool {
    let top_level_key = setting.key.split('.').next().unwrap_or_default();
    !UNIVERSAL_KEYS.contains(&top_level_key) && !PROGRAM_KEYS.contains(&top_level_key)
}
