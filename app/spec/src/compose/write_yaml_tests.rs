//! Tests that written YAML is read back unchanged.

use proptest::prelude::*;

use super::*;
use crate::compose::yaml_tree::{Entry, Scalar, SourceLocation};
use crate::compose::{Problems, parse_file};

#[test]
fn keys_are_sorted_and_quoted_only_if_needed() {
    let mut problems = Problems::default();
    let text = b"b: [1, '1', \"a: b\", {z: ~, a: }]\na: 0440\nc: {}\nd: []\ne: 'x # y'\nf: true\ng: 'true'\n\
                h: \"two\\nlines\"\ni: {hard: -1, soft: '-1'}\n";
    let tree = parse_file("c.yml", text, &mut problems).unwrap();
    assert_eq!(
        to_sorted_yaml(&tree),
        "a: 0440\nb:\n  - 1\n  - \"1\"\n  - \"a: b\"\n  - a: ~\n    z: ~\nc: {}\nd: []\ne: \"x # y\"\nf: true\n\
         g: \"true\"\nh: \"two\\nlines\"\ni:\n  hard: -1\n  soft: \"-1\"\n"
    );
}

fn node(value: Value) -> Node {
    Node::new(SourceLocation::start_of(&"x".into()), value)
}

fn any_node() -> impl Strategy<Value = Node> {
    let words = prop_oneof![any::<String>(), "[a-z0-9:#{}\\[\\],&*!|>'\" \n-]{0,8}", "[0-9._-]{1,6}", "[~a-z]{0,5}"];
    let leaf = (words, any::<bool>()).prop_map(|(text, is_unquoted)| {
        // A scalar can be plain only if its text is valid without quotes.
        let is_unquoted = is_unquoted && can_be_unquoted(&text);
        node(Value::Scalar(Scalar { text, is_unquoted }))
    });
    leaf.prop_recursive(4, 24, 4, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(|nodes| node(Value::List(nodes))),
            prop::collection::btree_map(any::<String>(), inner, 0..4).prop_map(|map| {
                let entries = map.into_iter().map(|(key, node)| Entry { key, location: node.location.clone(), node });
                node(Value::Map(entries.collect()))
            }),
        ]
    })
}

/// Serializes the contents of a tree, ignoring quotes and the order of keys.
fn meaning(node: &Node) -> String {
    match &node.value {
        Value::Scalar(scalar) if scalar.is_null() => "null".to_owned(),
        Value::Scalar(scalar) => format!("{:?}", scalar.text),
        Value::List(nodes) => format!("[{}]", nodes.iter().map(meaning).collect::<Vec<_>>().join(",")),
        Value::Map(entries) => {
            let mut all: Vec<String> =
                entries.iter().map(|entry| format!("{:?}:{}", entry.key, meaning(&entry.node))).collect();
            all.sort();
            format!("{{{}}}", all.join(","))
        }
    }
}

proptest! {
    #[test]
    fn a_written_tree_is_read_back_unchanged(tree in any_node()) {
        let text = to_sorted_yaml(&tree);
        let mut problems = Problems::default();
        let again = parse_file("x", text.as_bytes(), &mut problems);
        prop_assert!(problems.has_no_errors(), "{:?}\n{text}", problems.all_error_lines());
        prop_assert_eq!(meaning(&again.unwrap()), meaning(&tree), "{}", text);
    }
}
