//! Tests that files are parsed correctly, and that errors have their location. Files that would grow without limit are
//! refused.

use super::*;
use crate::compose::yaml_tree::{Scalar, Value};

fn tree(text: &str) -> Node {
    let mut problems = Problems::default();
    let tree = parse_file("c.yml", text.as_bytes(), &mut problems);
    assert_eq!(problems.all_error_lines(), Vec::<String>::new());
    tree.unwrap()
}

#[track_caller]
fn assert_refused(bytes: &[u8], expected: &[&str]) -> Option<Node> {
    let mut problems = Problems::default();
    let tree = parse_file("c.yml", bytes, &mut problems);
    assert_eq!(problems.all_error_lines(), expected);
    tree
}

fn scalar(node: &Node) -> &Scalar {
    match &node.value {
        Value::Scalar(scalar) => scalar,
        _ => panic!("{node:?} is not a word"),
    }
}

#[test]
fn every_node_has_its_location() {
    let root = tree("services:\n  web:\n    ports: [\"80:80\", 81]\n    mode: 0440 # a remark\n    none: ~\n");
    let web = root.get("services").and_then(|node| node.get("web")).unwrap();
    let ports = web.get("ports").unwrap();
    assert_eq!(ports.location.to_string(), "c.yml:3:12");
    let Value::List(ports) = &ports.value else { panic!() };
    assert_eq!(ports[1].location.to_string(), "c.yml:3:22");
    assert!(!scalar(&ports[0]).is_unquoted && scalar(&ports[1]).is_unquoted);
    assert_eq!(scalar(web.get("mode").unwrap()).text, "0440");
    assert!(web.get("none").unwrap().is_null());
    let Value::Map(entries) = &web.value else { panic!() };
    assert_eq!(entries[1].location.to_string(), "c.yml:4:5");
}

#[test]
fn a_quoted_item_may_continue_below_its_dash_as_in_docker() {
    let root = tree("command:\n  - \"one\n  two\"\n");
    let Value::List(items) = &root.get("command").unwrap().value else { panic!() };
    assert_eq!(scalar(&items[0]).text, "one two");
}

#[test]
fn a_byte_order_mark_and_quoted_words_are_read() {
    let root = tree("\u{feff}a: \"null\"\nb: !!str 12\nc: ''\nd: |\n  two\n  lines\n");
    assert!(!root.get("a").unwrap().is_null() && !root.get("c").unwrap().is_null());
    assert!(!scalar(root.get("b").unwrap()).is_unquoted);
    assert_eq!(scalar(root.get("d").unwrap()).text, "two\nlines\n");
}

#[test]
fn anchors_and_merge_keys_are_resolved() {
    let root =
        tree("x-a: &a {one: 1, two: 2}\nx-b: &b {two: b, three: 3}\nuse:\n  <<: [*a, *b]\n  one: own\nlist: [*a]\n");
    let used = root.get("use").unwrap();
    let word = |key: &str| scalar(used.get(key).unwrap()).text.as_str();
    assert_eq!((word("one"), word("two"), word("three")), ("own", "2", "3"));
    assert_eq!(used.get("two").unwrap().location.to_string(), "c.yml:1:23");
}

#[test]
fn duplicate_keys_are_reported_with_both_locations() {
    let left = assert_refused(
        b"a:\n  x: 1\n  x: 2\nb: 1\nb: 2\n",
        &[
            "c.yml:3:3: duplicate key `x`; the first is at c.yml:2:3",
            "c.yml:5:1: duplicate key `b`; the first is at c.yml:4:1",
        ],
    );
    assert_eq!(scalar(left.unwrap().get("b").unwrap()).text, "1");
}

#[test]
fn files_that_are_not_compose_files_are_refused_with_a_reason() {
    assert_refused(b"", &["c.yml:1:1: the file is empty; a compose file needs at least `services:`"]);
    assert_refused(b"# only a remark\n", &["c.yml:1:1: the file is empty; a compose file needs at least `services:`"]);
    assert_refused(
        b"a: 1\n---\nb: 2\n",
        &["c.yml:2:1: a second YAML document starts here; put each document in its own file, and pass each file with \
           -c"],
    );
    assert_refused(b"ab: \xc3\xa4\n  \xff", &["c.yml:2:3: this is not UTF-8 text; save the file as UTF-8"]);
    assert_refused(b"{a: [b]}: c\n", &["c.yml:1:1: a key must be a string, not a list or a map"]);
    assert_refused(b"a: !go x\n", &["c.yml:1:4: this tag is not supported; only !reset and !override are"]);
    assert_refused(b"<<: 5\na: 1\n", &["c.yml:1:5: `<<` requires a map, but this is text"]);
}

#[test]
fn a_tab_in_the_indentation_is_reported() {
    let mut problems = Problems::default();
    assert!(parse_file("c.yml", b"services:\n\tweb: 1\n", &mut problems).is_none());
    let [line] = problems.all_error_lines().try_into().unwrap();
    assert!(line.starts_with("c.yml:2:"), "{line}");
    assert!(line.ends_with("the indentation contains a tab; YAML only allows spaces"), "{line}");
    let mut problems = Problems::default();
    assert!(parse_file("c.yml", b"a: \"open\nb: 1\n", &mut problems).is_none());
    assert!(problems.all_error_lines()[0].contains("invalid YAML: "), "{:?}", problems.all_error_lines());
}

#[test]
fn aliases_cannot_make_a_file_grow_without_limit() {
    let level = |level: usize| match level {
        0 => "a0: &a0 [x, x, x, x, x, x, x, x, x, x]".to_owned(),
        level => format!("a{level}: &a{level} [{}]", vec![format!("*a{}", level - 1); 10].join(", ")),
    };
    let bomb = (0..20).map(level).collect::<Vec<_>>().join("\n");
    let mut problems = Problems::default();
    assert!(parse_file("c.yml", bomb.as_bytes(), &mut problems).is_none());
    assert!(problems.all_error_lines()[0].contains("grows beyond 100000 values"), "{:?}", problems.all_error_lines());

    let link = |level: usize| match level {
        0 => "a0: &a0 {}".to_owned(),
        level => format!("a{level}: &a{level} {{x: *a{}}}", level - 1),
    };
    let chain = (0..200).map(link).collect::<Vec<_>>().join("\n");
    let mut problems = Problems::default();
    assert!(parse_file("c.yml", chain.as_bytes(), &mut problems).is_none());
    assert!(problems.all_error_lines()[0].contains("nested too deeply"), "{:?}", problems.all_error_lines());

    assert_refused(
        b"a: &a [*a]\n",
        &["c.yml:1:8: this alias refers to a value that contains it; replace the alias with the value"],
    );
    for open in ["[", "{a: ", "- "] {
        let deep = open.repeat(5_000);
        let mut problems = Problems::default();
        assert!(parse_file("c.yml", deep.as_bytes(), &mut problems).is_none());
        assert_eq!(problems.all_error_lines().len(), 1);
    }
    let long = vec![b'#'; BYTES_MAX + 1];
    assert_refused(&long, &["c.yml:1:1: the file is larger than 1 MiB, which is too large for a compose file"]);
}

#[test]
fn an_alias_without_an_anchor_is_refused_by_the_parser() {
    let mut problems = Problems::default();
    assert!(parse_file("c.yml", b"a: *nobody\n", &mut problems).is_none());
    assert!(problems.all_error_lines()[0].starts_with("c.yml:1:4: "), "{:?}", problems.all_error_lines());
}

#[test]
fn copies_of_a_long_value_are_limited() {
    let long = "a".repeat(500_000);
    let aliases = format!("x-a: &a {long}\nx-b: [{}]", "*a,".repeat(20_000));
    let anchors = format!("x-a: {}{long}{}", "&a [".repeat(60), "]".repeat(60));
    for text in [aliases, anchors] {
        let mut problems = Problems::default();
        assert!(parse_file("c.yml", text.as_bytes(), &mut problems).is_none());
        assert!(
            problems.all_error_lines().concat().contains("grows beyond 16 MiB"),
            "{:?}",
            problems.all_error_lines()
        );
    }
}

#[test]
fn a_character_that_only_looks_like_a_space_or_a_quote_is_named() {
    for (text, expected) in [
        ("a:\n  image:\u{a0}x\n  user: y\n", "f:2:1: this line has a no-break space"),
        ("a:\n  user: y\n  image:\u{a0}x\n", "f:3:1: this line has a no-break space"),
        ("a:\n  image:\u{a0}x\n", "f:2:3: this text has a no-break space"),
        ("a:\n\u{a0}\u{a0}image: x\n", "f:2:1: this text has a no-break space"),
        ("a: \u{201c}x\u{201d}\n", "f:1:4: this text has a curly quote"),
        ("a: 5\u{a0}kg\nb: \"\u{a0}\"\n", ""),
    ] {
        let mut problems = Problems::default();
        parse_file("f", text.as_bytes(), &mut problems);
        let messages = problems.all_error_lines().into_iter().chain(problems.warnings()).collect::<String>();
        assert!(messages.starts_with(expected) && messages.is_empty() == expected.is_empty(), "{text}: {messages}");
    }
}
