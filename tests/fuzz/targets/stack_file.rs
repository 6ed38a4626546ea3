//! Fuzzes stack files, from their bytes to the specs of their services. A zero byte separates files that are merged.
#![no_main]

use wardroom_fuzz::{assert_printable, run_limited};
use wardroom_spec::compose::{self, DeployContext, Node, Problems};

/// The value in every `env_file`. No message may have it.
const VALUE: &str = "c4n4ry";

libfuzzer_sys::fuzz_target!(|input: &[u8]| run_limited(input, run));

fn run(input: &[u8]) {
    let mut problems = Problems::default();
    let mut trees = Vec::new();
    for file in input.splitn(3, |byte| *byte == 0) {
        if let Some(tree) = compose::parse_file("stack.yml", file, &mut problems) {
            trees.push(compose::interpolate(tree, &variable, &mut problems));
        }
    }
    if let Some(tree) = compose::merge(trees, &mut problems) {
        convert(tree, &mut problems);
    }
    for message in problems.error_lines().into_iter().chain(problems.warnings()) {
        assert_printable(&message);
        assert!(!message.contains(VALUE), "{message}");
    }
}

fn variable(name: &str) -> Option<String> {
    match name {
        "HOME" => Some("/home/user".to_owned()),
        "EMPTY" => Some(String::new()),
        _ => name.starts_with("SET").then(|| "1".to_owned()),
    }
}

fn convert(tree: Node, problems: &mut Problems) {
    let file = |_: &str| Ok(format!("PASSWORD={VALUE}\nQUOTED='{VALUE}'\n").into_bytes());
    let context = DeployContext { stack: "app", directory: "/app", lookup_variable: &variable, read_env_file: &file };
    let stack = compose::convert_to_stack(&compose::read_compose(&tree, problems), &context, problems);
    if !problems.has_no_errors() {
        return;
    }
    // What `stack config` prints, and what the console puts into an editor.
    assert_is_read_back(&compose::escape_dollars(compose::make_paths_absolute(tree, "/app")));
    for service in &stack.services {
        assert_is_read_back(&compose::write_service(&service.value));
    }
}

fn assert_is_read_back(tree: &Node) {
    let text = compose::to_sorted_yaml(tree);
    // YAML needs another notation for a key of more than 1,024 characters, which the library does not write.
    if text.lines().any(|line| line.len() > 1024) {
        return;
    }
    let mut problems = Problems::default();
    let read = compose::parse_file("written.yml", text.as_bytes(), &mut problems);
    assert!(problems.has_no_errors(), "{:?}\n{text}", problems.error_lines());
    assert_eq!(compose::to_sorted_yaml(&read.unwrap()), text);
}
