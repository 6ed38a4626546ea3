//! The table of a service's settings, in the order in which help texts and stack files list them. Each file has one
//! section of it.

/// The JSON pointer to a field of a service's `ContainerSpec`.
macro_rules! container_spec {
    ($field:literal) => {
        concat!("/TaskTemplate/ContainerSpec/", $field)
    };
}

mod container;
mod deploy;
mod program;

use wardroom_api::v1::{ContainerOptions, HealthCheck, RestartPolicy, RollSettings, RunSpec, ServiceSpec};

use super::Setting;

const SECTIONS: [&[Setting]; 3] = [program::ROWS, container::ROWS, deploy::ROWS];
const ROW_COUNT: usize = program::ROWS.len() + container::ROWS.len() + deploy::ROWS.len();

/// The settings of a service, except its name.
pub const SETTINGS: &[Setting] = &{
    let mut all = [SECTIONS[0][0]; ROW_COUNT];
    let mut rest: &mut [Setting] = &mut all;
    let mut section = 0;
    while section < SECTIONS.len() {
        let (rows, after) = rest.split_at_mut(SECTIONS[section].len());
        rows.copy_from_slice(SECTIONS[section]);
        rest = after;
        section += 1;
    }
    all
};

fn run(spec: &mut ServiceSpec) -> &mut RunSpec {
    spec.run.get_or_insert_default()
}

fn options(spec: &mut ServiceSpec) -> &mut ContainerOptions {
    run(spec).options.get_or_insert_default()
}

/// A number that is 0 by default, by its key in a stack file.
fn tuning<'s>(spec: &'s mut ServiceSpec, key: &str) -> &'s mut i64 {
    options(spec).tuning.entry(key.to_owned()).or_default()
}

fn health(spec: &mut ServiceSpec) -> &mut HealthCheck {
    run(spec).health.get_or_insert_default()
}

pub(super) fn restart(spec: &mut ServiceSpec) -> &mut RestartPolicy {
    spec.restart.get_or_insert_with(RestartPolicy::docker_default)
}

fn update(spec: &mut ServiceSpec) -> &mut RollSettings {
    spec.update.get_or_insert_with(RollSettings::docker_default)
}

fn rollback(spec: &mut ServiceSpec) -> &mut RollSettings {
    spec.rollback.get_or_insert_with(RollSettings::docker_default)
}
