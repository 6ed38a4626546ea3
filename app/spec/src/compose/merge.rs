//! Merges several compose files into one, by Compose's rules. Later files take priority. By default, maps are merged
//! and lists are appended, but some keys have their own rule. The tag `!reset` removes the earlier value, and
//! `!override` replaces it.

use std::collections::BTreeMap;

use super::problem::Problems;
use super::yaml_tree::{Directive, Entry, Node, Scalar, Value};

/// How the values that two files have for the same key are combined.
#[derive(Clone, Copy)]
enum Rule {
    /// Maps are merged by key, lists are appended without duplicates, and a later scalar replaces an earlier one.
    Default,
    /// Only the later value is kept.
    Replace,
    /// Both values are sets of key-value pairs, which are merged by key. Each file may write its pairs as a map or as a
    /// list of `KEY=value`.
    KeyValuePairs,
    /// Both values are sets of names, such as a service's networks, which are merged by name. Each file may write them
    /// as a map or as a list.
    Names,
    /// The later list is appended to the earlier one. A single text counts as a list with one element.
    TextOrList,
    /// Lists are appended, but a later element replaces an earlier one if this function returns the same key for both.
    UniqueBy(fn(&Node) -> Option<String>),
}

/// Merges the trees of all files into one. Returns `None` if there are no files.
pub fn merge(files: Vec<Node>, problems: &mut Problems) -> Option<Node> {
    let mut files = files.into_iter();
    let mut merged = files.next()?;
    for file in files {
        merged = merge_nodes(merged, file, &[], problems);
    }
    Some(remove_directives(merged))
}

/// Returns the merge rule for the value at a path of keys, such as `["services", "web", "ports"]`.
fn rule_for(path: &[&str]) -> Rule {
    match path {
        ["services", _, key] => match *key {
            "command" | "entrypoint" => Rule::Replace,
            "environment" | "labels" => Rule::KeyValuePairs,
            "networks" => Rule::Names,
            "env_file" => Rule::TextOrList,
            "ports" => Rule::UniqueBy(port_key),
            "volumes" => Rule::UniqueBy(mount_key),
            "secrets" | "configs" => Rule::UniqueBy(grant_key),
            _ => Rule::Default,
        },
        ["services", _, "healthcheck", "test"] | ["services", _, "x-wardroom", "reload"] => Rule::Replace,
        ["services", _, "deploy", "labels"] | ["secrets" | "configs" | "volumes" | "networks", _, "labels"] => {
            Rule::KeyValuePairs
        }
        _ => Rule::Default,
    }
}

/// Merges the values that an earlier and a later file have at the same path of keys.
fn merge_nodes(earlier: Node, later: Node, path: &[&str], problems: &mut Problems) -> Node {
    // The earlier value is discarded if the later one has `!override` or `!reset`, or if it was itself reset.
    if later.directive != Directive::Merge || earlier.directive == Directive::Reset {
        return later;
    }

    // As in `docker stack`, a secret that gets another origin keeps none of its earlier settings.
    if matches!(path, ["secrets" | "configs", _])
        && origin_key(&earlier).zip(origin_key(&later)).is_some_and(|(old, new)| old != new)
    {
        return later;
    }

    // Where Compose allows two notations, convert both values to the same one.
    let rule = rule_for(path);
    let (earlier, later) = match rule {
        Rule::Replace => return later,
        Rule::KeyValuePairs => (pairs_to_map(earlier), pairs_to_map(later)),
        Rule::Names => (names_to_map(earlier), names_to_map(later)),
        Rule::TextOrList => (text_to_list(earlier), text_to_list(later)),
        Rule::UniqueBy(_) | Rule::Default => (earlier, later),
    };

    // If the later file has the key without a value, the earlier value stays. Environment variables are the exception:
    // there, a key without a value means that the value should come from the user's environment.
    let is_environment_variable = matches!(path, ["services", _, "environment", _]);
    if later.is_null() && !is_environment_variable {
        return earlier;
    }
    let have_same_type = std::mem::discriminant(&earlier.value) == std::mem::discriminant(&later.value);
    if !have_same_type && !earlier.is_null() {
        refuse_type_mismatch(&earlier, &later, problems);
    }

    let value = match (earlier.value, later.value) {
        (Value::Map(earlier), Value::Map(later)) => Value::Map(merge_maps(earlier, later, path, problems)),
        (Value::List(earlier), Value::List(later)) => Value::List(merge_lists(earlier, later, rule)),
        (_, later_value) => later_value,
    };
    // The merged value has the later location, and keeps an `!override` tag of the earlier value.
    Node { value, directive: earlier.directive, ..later }
}

/// The key that says where the value of a declared secret or config comes from.
fn origin_key(declaration: &Node) -> Option<&str> {
    let Value::Map(entries) = &declaration.value else { return None };
    let kept = entries.iter().filter(|entry| entry.node.directive != Directive::Reset);
    kept.map(|entry| entry.key.as_str()).find(|key| ["file", "environment", "external"].contains(key))
}

fn refuse_type_mismatch(earlier: &Node, later: &Node, problems: &mut Problems) {
    let message = format!(
        "this value is {}, but the value at {} is {}; use the same form in both places, or put !override before this \
         value",
        later.type_name(),
        earlier.location,
        earlier.type_name()
    );
    problems.refuse(&later.location, message);
}

/// Adds the `later` entries to the entries of an earlier file. If both have a key, its values are merged recursively.
fn merge_maps(mut merged: Vec<Entry>, later: Vec<Entry>, path: &[&str], problems: &mut Problems) -> Vec<Entry> {
    let mut index_by_key: BTreeMap<String, usize> =
        merged.iter().enumerate().map(|(index, entry)| (entry.key.clone(), index)).collect();
    for entry in later {
        if let Some(&index) = index_by_key.get(&entry.key) {
            let existing = &mut merged[index];
            let entry_path = [path, &[entry.key.as_str()]].concat();
            existing.node = merge_nodes(existing.take_node(), entry.node, &entry_path, problems);
            existing.location = entry.location;
        } else {
            index_by_key.insert(entry.key.clone(), merged.len());
            merged.push(entry);
        }
    }
    merged
}

/// Appends the `later` elements to the list of an earlier file. An element that `rule` counts as a duplicate, such as a
/// mount at the same path, replaces the earlier one as a whole and keeps none of its settings.
fn merge_lists(mut merged: Vec<Node>, later: Vec<Node>, rule: Rule) -> Vec<Node> {
    let mut index_by_key: BTreeMap<String, usize> = BTreeMap::new();
    for (index, element) in merged.iter().enumerate() {
        if let Some(key) = element_key(element, rule) {
            index_by_key.entry(key).or_insert(index);
        }
    }

    for element in later {
        let Some(key) = element_key(&element, rule) else {
            merged.push(element);
            continue;
        };
        if let Some(&index) = index_by_key.get(&key) {
            merged[index] = element;
        } else {
            index_by_key.insert(key, merged.len());
            merged.push(element);
        }
    }
    merged
}

/// Returns the key by which duplicates in a list are recognized. Unless the rule defines a key, only elements with
/// equal contents are duplicates.
fn element_key(element: &Node, rule: Rule) -> Option<String> {
    match rule {
        Rule::UniqueBy(key_of) => key_of(element),
        _ => Some(content_key(element)),
    }
}

/// Serializes a node without its locations, so that two nodes have the same key if and only if they are equal.
fn content_key(node: &Node) -> String {
    let parts: Vec<String> = match &node.value {
        Value::Scalar(scalar) => vec![format!("{scalar:?}")],
        Value::List(elements) => elements.iter().map(content_key).collect(),
        Value::Map(entries) => {
            entries.iter().map(|entry| format!("{:?}{}", entry.key, content_key(&entry.node))).collect()
        }
    };
    format!("{:?} {}({})", node.directive, node.type_name(), parts.concat())
}

/// Finishes a merge: deletes the values that are tagged `!reset`, and removes the `!override` tags from the others.
fn remove_directives(node: Node) -> Node {
    let value = match node.value {
        Value::Map(entries) => {
            let remaining = entries.into_iter().filter(|entry| entry.node.directive != Directive::Reset);
            Value::Map(remaining.map(|entry| Entry { node: remove_directives(entry.node), ..entry }).collect())
        }
        Value::List(elements) => {
            let remaining = elements.into_iter().filter(|element| element.directive != Directive::Reset);
            Value::List(remaining.map(remove_directives).collect())
        }
        scalar @ Value::Scalar(_) => scalar,
    };
    Node::new(node.location, value)
}

/// Converts a list of `KEY=value` to a map. An element without `=` becomes a key whose value is null.
fn pairs_to_map(node: Node) -> Node {
    list_to_map(node, |text| match text.split_once('=') {
        Some((key, value)) => (key, Some(value)),
        None => (text, None),
    })
}

/// Converts a list of names to a map whose values are null.
fn names_to_map(node: Node) -> Node {
    list_to_map(node, |name| (name, None))
}

/// Converts a list of scalars to a map, using `split` to get the key and the value of each element. Any other node is
/// returned unchanged, because its type is checked later.
fn list_to_map(node: Node, split: fn(&str) -> (&str, Option<&str>)) -> Node {
    let Value::List(elements) = &node.value else { return node };
    let mut entries: Vec<Entry> = Vec::new();
    for element in elements {
        let Value::Scalar(scalar) = &element.value else { return node };
        let (key, value) = split(&scalar.text);
        let scalar = match value {
            Some(text) => Scalar { text: text.to_owned(), is_unquoted: false },
            None => Scalar::null(),
        };
        let value_node = Node::new(element.location.clone(), Value::Scalar(scalar)).with_directive(element.directive);

        // If the list repeats a key, its last value is used.
        entries.retain(|earlier| earlier.key != key);
        entries.push(Entry { key: key.to_owned(), location: element.location.clone(), node: value_node });
    }
    Node { value: Value::Map(entries), ..node }
}

/// Converts a single text to a list with one element. Any other node is returned unchanged.
fn text_to_list(node: Node) -> Node {
    if node.as_text().is_none() {
        return node;
    }
    Node::new(node.location.clone(), Value::List(vec![node]))
}

/// Returns the text that a map has for a key.
fn field_text<'a>(map: &'a Node, key: &str) -> Option<&'a str> {
    map.get(key)?.as_text()
}

/// Returns the key that identifies a port when lists are merged. It is the same for the short and the long form.
fn port_key(port: &Node) -> Option<String> {
    if let Value::Scalar(short_form) = &port.value {
        let (ports, protocol) = short_form.text.rsplit_once('/').unwrap_or((&short_form.text, "tcp"));
        let (host_side, target) = ports.rsplit_once(':').unwrap_or(("", ports));
        let (address, published) = host_side.rsplit_once(':').unwrap_or(("", host_side));
        return Some(format!("{address}|{published}|{target}|{protocol}"));
    }
    let address = field_text(port, "host_ip").unwrap_or("");
    let published = field_text(port, "published").unwrap_or("");
    let target = field_text(port, "target")?;
    let protocol = field_text(port, "protocol").unwrap_or("tcp");
    Some(format!("{address}|{published}|{target}|{protocol}"))
}

/// Returns the key that identifies a mount when lists are merged, which is its target path.
fn mount_key(mount: &Node) -> Option<String> {
    let target = match &mount.value {
        // The short form is either `SOURCE:TARGET[:OPTIONS]` or only `TARGET`.
        Value::Scalar(short_form) => short_form.text.split(':').nth(1).unwrap_or(&short_form.text),
        _ => field_text(mount, "target")?,
    };
    Some(target.trim_end_matches('/').to_owned())
}

/// Returns what identifies a service's secret or config when the lists of two compose files are merged: the path of its
/// file. That is `target:`, or else the name of the secret or config.
fn grant_key(grant: &Node) -> Option<String> {
    let target = match &grant.value {
        Value::Scalar(short_form) => short_form.text.as_str(),
        _ => field_text(grant, "target").or(field_text(grant, "source"))?,
    };
    Some(target.strip_prefix("/run/secrets/").unwrap_or(target).to_owned())
}

#[cfg(test)]
#[path = "merge_tests.rs"]
mod tests;
