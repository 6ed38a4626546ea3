//! Asks cargo about the workspace.

use std::collections::BTreeSet;
use std::process::Command;

use harness::process::CommandOutput;
use serde_json::Value;

use crate::sources::ROOT;

pub(crate) struct Member {
    pub(crate) name: String,
    /// The names of its dependencies, without those of tests and build scripts.
    pub(crate) dependencies: BTreeSet<String>,
}

pub(crate) fn cargo(arguments: &[&str]) -> CommandOutput {
    Command::new(env!("CARGO")).args(arguments).arg("--frozen").current_dir(ROOT).output().unwrap().into()
}

pub(crate) fn members() -> Vec<Member> {
    let metadata = cargo(&["metadata", "--format-version=1", "--no-deps"]).json();
    metadata["packages"].as_array().unwrap().iter().map(parse_member).collect()
}

fn parse_member(package: &Value) -> Member {
    let normal = package["dependencies"].as_array().unwrap().iter().filter(|dependency| dependency["kind"].is_null());
    Member { name: name_of(package), dependencies: normal.map(name_of).collect() }
}

fn name_of(package: &Value) -> String {
    package["name"].as_str().unwrap().to_owned()
}
