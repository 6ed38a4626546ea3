//! Tests that variables are replaced as in Compose and `docker stack`.

use super::*;
use crate::compose::parse_file;

fn lookup_variable(name: &str) -> Option<String> {
    match name {
        "A" => Some("alpha".to_owned()),
        "EMPTY" => Some(String::new()),
        "_b1" => Some("$A".to_owned()),
        _ => None,
    }
}

fn expand(text: &str) -> (Scalar, Problems) {
    let mut problems = Problems::default();
    let location = SourceLocation { file: "c.yml".into(), line: 3, column: 7 };
    let node = interpolate(Node::text(location, text), &lookup_variable, &mut problems);
    match node.value {
        Value::Scalar(scalar) => (scalar, problems),
        _ => panic!("a word stays a word"),
    }
}

#[test]
fn all_forms() {
    for (text, expected) in [
        ("plain", "plain"),
        ("$A/${A}-$A$_b1", "alpha/alpha-alpha$A"),
        ("cost: $$5 $${A}", "cost: $5 ${A}"),
        ("${A:-d}|${EMPTY:-d}|${UNSET:-d}", "alpha|d|d"),
        ("${A-d}|${EMPTY-d}|${UNSET-d}", "alpha||d"),
        ("${A:+x}|${EMPTY:+x}|${UNSET:+x}", "x||"),
        ("${A+x}|${EMPTY+x}|${UNSET+x}", "x|x|"),
        ("${A:?e}|${A?e}|${EMPTY?e}", "alpha|alpha|"),
        ("${UNSET:-${EMPTY:-${A}}}", "alpha"),
        ("${UNSET:-a$$b}", "a$b"),
        ("${UNSET:-}", ""),
        // Such as a password hash.
        ("${UNSET:-$2y$05$oZcj.A}b", "$2y$05$oZcj.Ab"),
        ("{}} ${A}}", "{}} alpha}"),
        ("${A:-${NOT:?required}}", "alpha"),
        ("ä${A}ö", "äalphaö"),
    ] {
        let (scalar, problems) = expand(text);
        assert_eq!(problems.all_error_lines(), Vec::<String>::new(), "{text}");
        assert_eq!(problems.warnings().count(), 0, "{text}");
        assert_eq!(scalar.text, expected, "{text}");
    }
}

#[test]
fn unset_variables_are_reported() {
    let (scalar, problems) = expand("x$UNSET$UNSET");
    assert_eq!(scalar.text, "x");
    assert!(problems.has_no_errors());
    assert_eq!(
        problems.warnings().collect::<Vec<_>>(),
        ["c.yml:3:7: the variable UNSET is not set and is treated as empty; export it, or write ${UNSET:-default}"]
    );
    for (text, expected) in [
        ("${UNSET:?give it}", "c.yml:3:7: the variable UNSET must be set: give it"),
        ("${EMPTY:?}", "c.yml:3:7: the variable EMPTY must be set; export it"),
        ("${UNSET?say $A}", "c.yml:3:7: the variable UNSET must be set: say alpha"),
        ("$1", "c.yml:3:7: a variable is expected after $, as $NAME or ${NAME}; write $$ for a dollar sign"),
        ("a$", "c.yml:3:7: a variable is expected after $, as $NAME or ${NAME}; write $$ for a dollar sign"),
        ("${A:-b", "c.yml:3:7: `${` is not closed; write } after the variable, or $$ for a dollar sign"),
    ] {
        assert_eq!(expand(text).1.all_error_lines(), [expected], "{text}");
    }
    for text in ["${}", "${A", "${A/x/y}", "${1}", "${A:x}", "${é}"] {
        assert_eq!(expand(text).1.all_error_lines().len(), 1, "{text}");
    }
}

#[test]
fn depth_and_length_are_limited() {
    let deep = format!("{}x{}", "${U:-".repeat(40), "}".repeat(40));
    assert!(expand(&deep).1.all_error_lines()[0].contains("nested more than 16 levels deep"));
    let used = format!("{}x{}", "${A:-".repeat(40), "}".repeat(40));
    assert!(expand(&used).1.all_error_lines()[0].contains("nested more than 16 levels deep"));
}

#[test]
fn keys_and_extensions_of_others_stay_unchanged() {
    let mut problems = Problems::default();
    let text = b"$A: ${A}\nx-other: {a: $NOBODY}\nl: [$A, 1]\ns: {x-wardroom: {executor: $A}}\ne: ${EMPTY}\n";
    let tree = parse_file("c.yml", text, &mut problems).unwrap();
    let tree = interpolate(tree, &lookup_variable, &mut problems);
    assert!(problems.has_no_errors() && problems.warnings().count() == 0);
    let expected = parse_file(
        "c.yml",
        b"$A: alpha\nx-other: {a: $NOBODY}\nl: [alpha, 1]\ns: {x-wardroom: {executor: alpha}}\ne: ''\n",
        &mut problems,
    );
    assert_eq!(tree, expected.unwrap());
    assert!(!tree.get("e").unwrap().is_null(), "empty text is not a missing value");
}
