//! Builds the table of a service's settings, in the order in which help texts and stack files list them. Each submodule
//! defines one section of the table.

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

/// All settings of a service, except its name.
pub const SETTINGS: &[Setting] = &concatenate_sections();

/// Joins the lists of settings in `SECTIONS` into one array. This runs at compile time, where neither iterators nor
/// `for` are available.
const fn concatenate_sections() -> [Setting; ROW_COUNT] {
    // An array needs an initial value, so fill it with copies of the first setting. All of them are overwritten below.
    let mut table = [SECTIONS[0][0]; ROW_COUNT];
    let mut unfilled: &mut [Setting] = &mut table;
    let mut index = 0;
    while index < SECTIONS.len() {
        let section = SECTIONS[index];
        let (destination, after_section) = unfilled.split_at_mut(section.len());
        destination.copy_from_slice(section);
        unfilled = after_section;
        index += 1;
    }
    table
}

// Each of the following functions returns one part of a spec, which it creates with default values if it is missing.

fn run(spec: &mut ServiceSpec) -> &mut RunSpec {
    spec.run.get_or_insert_default()
}

fn options(spec: &mut ServiceSpec) -> &mut ContainerOptions {
    run(spec).options.get_or_insert_default()
}

/// Returns a numeric container option by its key in a stack file. A missing option is created with the value 0.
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
