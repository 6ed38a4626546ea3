//! Tests that no file can cause a panic, with random bytes and random lines.

use proptest::prelude::*;

use super::*;

fn run_pipeline(files: &[Vec<u8>]) {
    let mut problems = Problems::default();
    let lookup = |name: &str| name.len().is_multiple_of(2).then(|| name.to_owned());
    let mut trees: Vec<Node> = Vec::new();
    for bytes in files {
        if let Some(tree) = parse_file("f.yml", bytes, &mut problems) {
            trees.push(interpolate(tree, &lookup, &mut problems));
        }
    }
    let Some(tree) = merge(trees, &mut problems) else {
        return;
    };
    let compose = read_compose(&tree, &mut problems);
    let context = DeployContext {
        stack: "s",
        directory: "/f",
        lookup_variable: &lookup,
        read_env_file: &|path| Ok(path.as_bytes().to_vec()),
    };
    let _ = convert_to_stack(&compose, &context, &mut problems);
    let _ = to_sorted_yaml(&tree);
    let _ = problems.check();
}

/// Random lines of compose files.
fn any_file() -> impl Strategy<Value = Vec<u8>> {
    let words = prop::sample::select(vec![
        "services:",
        "secrets:",
        "networks:",
        "volumes:",
        "  web:",
        "  a: &a",
        "    image: x",
        "    command: ['a', b]",
        "    command: a 'b",
        "    secrets:",
        "      - a",
        "      - source: a",
        "        target: ../x",
        "        mode: 0444",
        "        uid: -1",
        "    ports:",
        "      - 1-5:2-6/udp",
        "      - 65536",
        "      - target: 0",
        "    environment:",
        "      - A=${B:-${C}}",
        "      B: $$",
        "    deploy:",
        "      replicas: 99999999999",
        "      update_config:",
        "        max_failure_ratio: 1.0000001",
        "        delay: 1h",
        "      placement:",
        "        constraints: [a, node.id==]",
        "    healthcheck: {test: [CMD], interval: -1s}",
        "    volumes: ['~/x:/y', 'a:b:c:d', {type: tmpfs, target: /}]",
        "    x-wardroom: {executor: files, reload: {pidfile: p, signal: s}}",
        "  <<: *a",
        "    external: {name: x}",
        "    file: x",
        "    labels: [a=b, =]",
        "!reset",
        "---",
        "\t",
        "  'q",
        "    env_file: x",
        "    networks: {a: {aliases: }}",
    ]);
    let noise = prop_oneof![words.prop_map(str::to_owned), "[ -~]{0,12}", any::<String>()];
    prop::collection::vec(noise, 0..40).prop_map(|lines| lines.join("\n").into_bytes())
}

proptest! {
    #[test]
    fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        run_pipeline(&[bytes]);
    }

    #[test]
    fn no_lines_panic(files in prop::collection::vec(any_file(), 1..3)) {
        run_pipeline(&files);
    }

    #[test]
    fn no_variable_panics(text in "[$A-C{}:?+\\-ä ]{0,40}") {
        run_pipeline(&[format!("services: {{web: {{image: '{text}'}}}}").into_bytes()]);
    }
}
