//! Merges several compose files into one, by Compose's rules. Later files have priority. Maps are merged, lists are
//! appended, and some keys have their own rule. `!reset` removes the earlier value, `!override` replaces it.

use std::collections::BTreeMap;

use super::problem::Problems;
use super::yaml_tree::{Directive, Entry, Node, Scalar, Value};

/// How two values of a key are combined.
#[derive(Clone, Copy)]
enum Rule {
    /// Merges maps by key, appends lists, and replaces words.
    Usual,
    /// Keeps only the later value.
    Replace,
    /// Merges `KEY=value` lines or maps by key.
    Pairs,
    /// Merges lists of names, or maps by name.
    Names,
    /// Appends words or lists of words.
    Words,
    /// Appends a list, and replaces elements with the same key, which this function returns.
    Unique(fn(&Node) -> Option<String>),
}

/// Merges all files into one tree; `None` without files.
pub fn merge(files: Vec<Node>, problems: &mut Problems) -> Option<Node> {
    let mut files = files.into_iter();
    let mut merged = files.next()?;
    for file in files {
        merged = combine(merged, file, &[], problems);
    }
    Some(settle(merged))
}

fn rule(path: &[&str]) -> Rule {
    match path {
        ["services", _, key] => match *key {
            "command" | "entrypoint" => Rule::Replace,
            "environment" | "labels" => Rule::Pairs,
            "networks" => Rule::Names,
            "env_file" => Rule::Words,
            "ports" => Rule::Unique(port_key),
            "volumes" => Rule::Unique(mount_key),
            "secrets" | "configs" => Rule::Unique(file_key),
            _ => Rule::Usual,
        },
        ["services", _, "healthcheck", "test"] | ["services", _, "x-wardroom", "reload"] => Rule::Replace,
        ["services", _, "deploy", "labels"] | ["secrets" | "configs" | "volumes" | "networks", _, "labels"] => {
            Rule::Pairs
        }
        _ => Rule::Usual,
    }
}

fn combine(base: Node, over: Node, path: &[&str], problems: &mut Problems) -> Node {
    // After `!reset` in an earlier file, the later value starts from nothing.
    if over.directive != Directive::Merge || base.directive == Directive::Reset {
        return over;
    }
    let (base, over) = match rule(path) {
        // A later key without a value removes the earlier value.
        Rule::Replace => return over,
        Rule::Pairs => (pairs(base), pairs(over)),
        Rule::Names => (names(base), names(over)),
        Rule::Words => (words(base), words(over)),
        Rule::Unique(_) | Rule::Usual => (base, over),
    };
    let place = over.place.clone();
    let value = match (base.value, over.value) {
        // A variable without a value takes the caller's. Any other missing value keeps the earlier one.
        (base_value, Value::Scalar(scalar))
            if scalar.is_null() && !matches!(path, ["services", _, "environment", _]) =>
        {
            return Node { value: base_value, ..base };
        }
        (Value::Map(base), Value::Map(over)) => Value::Map(entries(base, over, path, problems)),
        (Value::List(base), Value::List(over)) => Value::List(elements(base, over, rule(path))),
        (Value::Scalar(_), value @ Value::Scalar(_)) => value,
        (Value::Scalar(scalar), value) if scalar.is_null() => value,
        (base_value, value) => {
            let before = Node::new(base.place.clone(), base_value);
            let now = Node::new(place.clone(), value);
            let text = format!(
                "this value is {}, but the value at {} is {}; use the same form in both places, or put !override \
                 before this value",
                now.noun(),
                before.place,
                before.noun()
            );
            problems.refuse(&place, text);
            now.value
        }
    };
    Node { place, value, directive: base.directive }
}

fn entries(mut base: Vec<Entry>, over: Vec<Entry>, path: &[&str], problems: &mut Problems) -> Vec<Entry> {
    let mut index: BTreeMap<String, usize> =
        base.iter().enumerate().map(|(at, entry)| (entry.key.clone(), at)).collect();
    for entry in over {
        match index.get(&entry.key) {
            None => {
                index.insert(entry.key.clone(), base.len());
                base.push(entry);
            }
            Some(&at) => {
                let below: Vec<&str> = path.iter().copied().chain([entry.key.as_str()]).collect();
                let before = std::mem::replace(&mut base[at].node, Node::text(entry.place.clone(), ""));
                base[at].node = combine(before, entry.node, &below, problems);
                base[at].place = entry.place;
            }
        }
    }
    base
}

fn elements(mut base: Vec<Node>, over: Vec<Node>, rule: Rule) -> Vec<Node> {
    let key = |node: &Node| match rule {
        Rule::Unique(key) => key(node),
        _ => Some(contents(node)),
    };
    // In reverse, so that the first element with a key counts.
    let mut index: BTreeMap<String, usize> =
        base.iter().enumerate().rev().filter_map(|(at, node)| Some((key(node)?, at))).collect();
    for node in over {
        match key(&node).map(|key| *index.entry(key).or_insert(base.len())) {
            // Replaces the whole element, because a replaced mount keeps none of its settings.
            Some(at) if at < base.len() => base[at] = node,
            _ => base.push(node),
        }
    }
    base
}

/// A text that is the same exactly for equal nodes.
fn contents(node: &Node) -> String {
    let parts: Vec<String> = match &node.value {
        Value::Scalar(scalar) => vec![format!("{scalar:?}")],
        Value::List(nodes) => nodes.iter().map(contents).collect(),
        Value::Map(entries) => entries.iter().map(|it| format!("{:?}{}", it.key, contents(&it.node))).collect(),
    };
    format!("{:?} {}({})", node.directive, node.noun(), parts.concat())
}

/// Removes reset values and all directives.
fn settle(node: Node) -> Node {
    let value = match node.value {
        Value::Map(entries) => Value::Map(
            entries
                .into_iter()
                .filter(|entry| entry.node.directive != Directive::Reset)
                .map(|entry| Entry { node: settle(entry.node), ..entry })
                .collect(),
        ),
        Value::List(nodes) => {
            Value::List(nodes.into_iter().filter(|node| node.directive != Directive::Reset).map(settle).collect())
        }
        scalar @ Value::Scalar(_) => scalar,
    };
    Node::new(node.place, value)
}

/// Converts `- KEY=value` to `KEY: value`. A `- KEY` has no value.
fn pairs(node: Node) -> Node {
    by_name(node, |text| match text.split_once('=') {
        Some((key, value)) => (key.to_owned(), Some(value.to_owned())),
        None => (text.to_owned(), None),
    })
}

/// Converts `- name` to `name:`.
fn names(node: Node) -> Node {
    by_name(node, |text| (text.to_owned(), None))
}

/// Converts a list of words to a map. Other values stay unchanged and are checked later.
fn by_name(node: Node, split: impl Fn(&str) -> (String, Option<String>)) -> Node {
    let Value::List(nodes) = &node.value else {
        return node;
    };
    let mut entries: Vec<Entry> = Vec::new();
    for element in nodes {
        let Value::Scalar(scalar) = &element.value else {
            return node;
        };
        let (key, value) = split(&scalar.text);
        let plain = value.is_none();
        let scalar = Scalar { text: value.unwrap_or_default(), plain };
        let entry = Entry {
            key,
            place: element.place.clone(),
            node: Node { directive: element.directive, ..Node::new(element.place.clone(), Value::Scalar(scalar)) },
        };
        // The last entry of a key counts, as in a list.
        entries.retain(|other| other.key != entry.key);
        entries.push(entry);
    }
    Node { value: Value::Map(entries), ..node }
}

fn words(node: Node) -> Node {
    if !matches!(node.value, Value::Scalar(_)) || node.is_null() {
        return node;
    }
    let place = node.place.clone();
    Node::new(place, Value::List(vec![node]))
}

fn field<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    match &node.get(key)?.value {
        Value::Scalar(scalar) if !scalar.is_null() => Some(scalar.text.as_str()),
        _ => None,
    }
}

/// The key of a port, independent of its notation.
fn port_key(node: &Node) -> Option<String> {
    if let Value::Scalar(scalar) = &node.value {
        let (ports, protocol) = scalar.text.rsplit_once('/').unwrap_or((&scalar.text, "tcp"));
        let (published, target) = ports.rsplit_once(':').unwrap_or(("", ports));
        let (ip, published) = published.rsplit_once(':').unwrap_or(("", published));
        return Some(format!("{ip}|{published}|{target}|{protocol}"));
    }
    let or = |key, other| field(node, key).unwrap_or(other);
    let ip = or("host_ip", "");
    let published = or("published", "");
    Some(format!("{ip}|{published}|{}|{}", field(node, "target")?, or("protocol", "tcp")))
}

/// The key of a mount: its target.
fn mount_key(node: &Node) -> Option<String> {
    let target = match &node.value {
        Value::Scalar(scalar) => {
            let mut parts = scalar.text.split(':');
            let first = parts.next()?;
            parts.next().unwrap_or(first)
        }
        _ => field(node, "target")?,
    };
    Some(target.trim_end_matches('/').to_owned())
}

/// The key of a secret or config: its target.
fn file_key(node: &Node) -> Option<String> {
    let target = match &node.value {
        Value::Scalar(scalar) => scalar.text.as_str(),
        _ => field(node, "target").or(field(node, "source"))?,
    };
    Some(target.strip_prefix("/run/secrets/").unwrap_or(target).to_owned())
}

#[cfg(test)]
#[path = "merge_tests.rs"]
mod tests;
