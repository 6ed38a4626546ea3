//! Tests that files are merged as Compose's specification says.

use super::*;
use crate::compose::{parse_file, to_sorted_yaml};

fn merge_texts(files: &[&str]) -> (String, Vec<String>) {
    let mut problems = Problems::default();
    let trees: Vec<Node> = files
        .iter()
        .enumerate()
        .map(|(number, text)| parse_file(&format!("{}.yml", number + 1), text.as_bytes(), &mut problems).unwrap())
        .collect();
    let tree = merge(trees, &mut problems).unwrap();
    (to_sorted_yaml(&tree), problems.all_error_lines())
}

#[track_caller]
fn assert_merges_to(files: &[&str], expected: &str) {
    let (text, problems) = merge_texts(files);
    assert_eq!(problems, Vec::<String>::new());
    assert_eq!(text, merge_texts(&[expected]).0);
}

fn service(body: &str) -> String {
    format!("services:\n  web: {body}\n")
}

#[track_caller]
fn assert_service_merges_to(earlier: &str, later: &str, expected: &str) {
    assert_merges_to(&[&service(earlier), &service(later)], &service(expected));
}

#[test]
fn maps_are_merged_and_words_replaced() {
    assert_merges_to(
        &["services: {a: {image: x, user: u}}", "services: {a: {image: y}, b: {image: z}}"],
        "services: {a: {image: y, user: u}, b: {image: z}}",
    );
    assert_service_merges_to(
        "{deploy: {replicas: 2, mode: replicated}}",
        "{deploy: {replicas: 3}}",
        "{deploy: {replicas: 3, mode: replicated}}",
    );
    assert_service_merges_to("{image: x}", "", "{image: x}");
}

#[test]
fn commands_and_tests_are_replaced() {
    assert_service_merges_to("{command: [a, b]}", "{command: [c]}", "{command: [c]}");
    assert_service_merges_to("{entrypoint: a b}", "{entrypoint: [c]}", "{entrypoint: [c]}");
    assert_service_merges_to(
        "{healthcheck: {test: [CMD, a], retries: 2}}",
        "{healthcheck: {test: b}}",
        "{healthcheck: {test: b, retries: 2}}",
    );
}

#[test]
fn environment_is_merged_in_either_form() {
    assert_service_merges_to(
        "{environment: {A: 1, B: 2}}",
        "{environment: [B=3, C]}",
        "{environment: {A: 1, B: '3', C: }}",
    );
    assert_service_merges_to("{environment: [A=1, B=2]}", "{environment: {A: }}", "{environment: {A: , B: '2'}}");
    assert_service_merges_to("{labels: [a=1]}", "{labels: {a: 2}}", "{labels: {a: 2}}");
}

#[test]
fn lists_are_appended_without_duplicates() {
    assert_service_merges_to("{group_add: [a, b]}", "{group_add: [b, c]}", "{group_add: [a, b, c]}");
    assert_service_merges_to("{env_file: a.env}", "{env_file: [b.env]}", "{env_file: [a.env, b.env]}");
    assert_service_merges_to(
        "{networks: [a]}",
        "{networks: {b: {aliases: [x]}}}",
        "{networks: {a: , b: {aliases: [x]}}}",
    );
    assert_service_merges_to(
        "{deploy: {placement: {constraints: [node.role==worker]}}}",
        "{deploy: {placement: {constraints: [node.id!=x]}}}",
        "{deploy: {placement: {constraints: [node.role==worker, node.id!=x]}}}",
    );
}

#[test]
fn elements_with_the_same_key_are_replaced() {
    assert_service_merges_to(
        "{volumes: ['foo:/work']}",
        "{volumes: ['bar:/work/:ro', 'x:/y']}",
        "{volumes: ['bar:/work/:ro', 'x:/y']}",
    );
    assert_service_merges_to(
        "{ports: ['80:80', '81:81']}",
        "{ports: ['80:80/tcp', '80:80/udp']}",
        "{ports: ['80:80/tcp', '81:81', '80:80/udp']}",
    );
    assert_service_merges_to(
        "{ports: ['8080:80']}",
        "{ports: [{target: 80, published: 8080, mode: host}]}",
        "{ports: [{target: 80, published: 8080, mode: host}]}",
    );
    assert_service_merges_to(
        "{secrets: [a, b]}",
        "{secrets: [{source: a, mode: 0400}]}",
        "{secrets: [{source: a, mode: 0400}, b]}",
    );
    assert_service_merges_to(
        "{secrets: [{source: a, target: t, uid: '1'}]}",
        "{secrets: [{source: b, target: /run/secrets/t}]}",
        "{secrets: [{source: b, target: /run/secrets/t}]}",
    );
}

#[test]
fn reset_removes_and_override_replaces() {
    assert_service_merges_to("{image: x, ports: ['80:80']}", "{ports: !reset []}", "{image: x}");
    assert_service_merges_to("{environment: {A: 1, B: 2}}", "{environment: {A: !reset null}}", "{environment: {B: 2}}");
    assert_service_merges_to("{ports: ['80:80']}", "{ports: !override ['81:81']}", "{ports: ['81:81']}");
    assert_merges_to(&["services: {a: {image: !reset x, user: u}}"], "services: {a: {user: u}}");
    let three = ["services: {a: {user: u}}", "services: {a: !override {image: x}}", "services: {a: {dir: /}}"];
    assert_merges_to(&three, "services: {a: {image: x, dir: /}}");
}

#[test]
fn a_key_with_two_types_is_refused_with_both_locations() {
    let (_, problems) = merge_texts(&["services: {a: {deploy: {replicas: 1}}}", "services: {a: {deploy: [x]}}"]);
    assert_eq!(
        problems,
        ["2.yml:1:24: this value is a list, but the value at 1.yml:1:24 is a map; use the same form in both places, \
             or put !override before this value"]
    );
}

#[test]
fn a_later_origin_of_a_secret_replaces_the_earlier_one() {
    let (base, external) = ("secrets: {a: {file: x, labels: {k: v}}}", "secrets: {a: {external: true, name: b}}");
    assert_merges_to(&[base, external], external);
    assert_merges_to(&[base, "secrets: {a: {file: y}}"], "secrets: {a: {file: y, labels: {k: v}}}");
}
