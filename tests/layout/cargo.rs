//! Asks cargo about the workspace.

use std::collections::BTreeSet;
use std::process::Command;

use harness::process::CommandOutput;
use serde_json::Value;

use crate::sources::ROOT;

pub(crate) struct Member {
    pub(crate) name: String,
    /// Without those of tests and build scripts.
    pub(crate) dependencies: BTreeSet<String>,
}

pub(crate) fn cargo(arguments: &[&str]) -> CommandOutput {
    Command::new(env!("CARGO")).args(arguments).arg("--frozen").current_dir(ROOT).output().unwrap().into()
}

pub(crate) fn members() -> Vec<Member> {
    let metadata = cargo(&["metadata", "--format-version=1", "--no-deps"]).json();
    metadata["packages"].as_array().unwrap().iter().map(member).collect()
}

fn member(package: &Value) -> Member {
    let name = |object: &Value| object["name"].as_str().unwrap().to_owned();
    let normal = package["dependencies"].as_array().unwrap().iter().filter(|dependency| dependency["kind"].is_null());
    Member { name: name(package), dependencies: normal.map(name).collect() }
}
