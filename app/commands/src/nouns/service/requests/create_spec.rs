//! Builds the spec of a new service from the options of `service create`.
//!
//! If the user names an image, the tasks are containers, as in Docker. If there is only a command after `--`, the tasks
//! are plain processes on the workers. A service without a name gets a random one.

use wardroom_api::Labeled;
use wardroom_api::v1::{self, Executor};
use wardroom_report::Report;

use super::parse_options::{self, container_only_error};
use crate::nouns::grammar;
use crate::nouns::service::ServiceCreate;

pub fn build_spec(create: &ServiceCreate) -> Result<v1::ServiceSpec, Report> {
    let mut run = run_spec(create)?;
    parse_options::set_reload_hook(&create.reload, &mut run)?;
    let name = match &create.name {
        Some(name) => name.clone(),
        None => random_name()?,
    };
    let mut spec = v1::ServiceSpec { name, run: Some(run), replicas: 1, ..v1::ServiceSpec::default() };
    parse_options::apply(&create.settings.given, &[], &mut spec)?;
    Ok(spec)
}

/// Determines what the tasks run: an image, a command, or nothing if they only deliver files.
fn run_spec(create: &ServiceCreate) -> Result<v1::RunSpec, Report> {
    check_image_is_not_option(create)?;
    let image = create.image.image.clone();
    // As in Docker, the first of the `words` is the image, unless `--image` names it. `create.command` follows `--`.
    let mut args = create.words.clone();
    let executor = match create.executor {
        Some(executor) => executor,
        None if image.is_none() && args.is_empty() => Executor::Process,
        None => Executor::Container,
    };
    let image = match (executor, image) {
        (Executor::Container, Some(image)) if !image.is_empty() => image,
        (Executor::Container, _) if args.first().is_none_or(String::is_empty) => {
            return Err(Report::usage("an image is required")
                .hint("usage: wardroom service create [OPTIONS] IMAGE [COMMAND] [ARG...]"));
        }
        (Executor::Container, _) => args.remove(0),
        (_, Some(_)) => return Err(container_only_error("--image")),
        (_, None) => String::new(),
    };

    let command: Vec<String> = args.into_iter().chain(create.command.iter().cloned()).collect();
    match executor {
        Executor::Process if command.is_empty() => Err(Report::usage("a command is required")
            .hint("specify an image, or a command after two dashes: -- sleep 1000")),
        Executor::Files | Executor::Swarm if !command.is_empty() => {
            Err(Report::usage(format!("the {} executor does not run a command", executor.label()))
                .hint("remove the command"))
        }
        _ => Ok(v1::RunSpec {
            executor: executor.into(),
            image,
            command,
            take_over: create.take_over,
            ..v1::RunSpec::default()
        }),
    }
}

/// Fails if the image name starts with a hyphen. Such a name is really an unknown option that clap has taken for the
/// image.
fn check_image_is_not_option(create: &ServiceCreate) -> Result<(), Report> {
    match create.words.first() {
        Some(arg) if arg.starts_with('-') => Err(grammar::unknown_option_error("service create", arg)),
        _ => Ok(()),
    }
}

const ADJECTIVES: [&str; 32] = [
    "able", "brave", "brisk", "calm", "careful", "clear", "deft", "eager", "early", "fair", "fleet", "frank", "gentle",
    "glad", "hardy", "honest", "keen", "kind", "lively", "loyal", "merry", "neat", "nimble", "patient", "proud",
    "quick", "quiet", "ready", "sharp", "steady", "swift", "wise",
];
const NOUNS: [&str; 32] = [
    "anchor", "barge", "beacon", "bosun", "bow", "brig", "buoy", "captain", "clipper", "compass", "cutter", "deck",
    "dinghy", "ensign", "ferry", "galley", "harbour", "helm", "hull", "jib", "keel", "ketch", "lantern", "mast", "oar",
    "pilot", "purser", "rudder", "sail", "schooner", "sextant", "tender",
];

/// Generates a name such as `steady_anchor42`. Collisions are rare, and the manager refuses a name that is in use.
pub fn random_name() -> Result<String, Report> {
    let mut bytes = [0u8; 4];
    fill_random(&mut bytes)?;
    let adjective = ADJECTIVES[usize::from(bytes[0]) % ADJECTIVES.len()];
    let noun = NOUNS[usize::from(bytes[1]) % NOUNS.len()];
    let number = u16::from_le_bytes([bytes[2], bytes[3]]) % 100;
    Ok(format!("{adjective}_{noun}{number}"))
}

pub fn fill_random(bytes: &mut [u8]) -> Result<(), Report> {
    getrandom::fill(bytes)
        .map_err(|error| Report::failure(format!("cannot read random bytes from the operating system: {error}")))
}

#[cfg(test)]
mod random_name_tests {
    use super::*;

    #[test]
    fn random_names_are_valid_and_different() {
        let names: std::collections::BTreeSet<String> = (0..50).map(|_| random_name().unwrap()).collect();
        assert!(names.len() > 40, "{names:?}");
        let well_formed = |name: &String| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        assert!(names.iter().all(well_formed), "{names:?}");
    }
}
