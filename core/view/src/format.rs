//! Formats names, states, sizes and counts, so that the console and the command line show the same text for them.

use wardroom_api::ClusterView;
use wardroom_api::ProgramHealth;
use wardroom_api::plural::plural;
use wardroom_api::v1::{Node, Service, Task, TaskState};

/// What is wrong with a task, if anything: its error, the reason why it failed or has no node, or its health check.
pub fn task_problem(task: &Task) -> Option<&str> {
    if !task.error.is_empty() {
        return Some(&task.error);
    }
    let has_failed = matches!(task.state(), TaskState::Failed | TaskState::Rejected);
    let has_no_node = task.node_id.is_empty() && is_active(task);
    if (has_failed || has_no_node) && !task.message.is_empty() {
        return Some(&task.message);
    }
    (!is_health_ok(&task.health)).then_some(&task.health)
}

/// Whether a task's health status shows no problem. The status is an empty string if the task has no health check.
pub fn is_health_ok(health: &str) -> bool {
    !ProgramHealth::parse(health).is_failure()
}

/// Whether a task should run and has not ended.
pub fn is_active(task: &Task) -> bool {
    task.desired() <= TaskState::Running && task.state() <= TaskState::Running
}

/// Removes the digest from an image reference that also has a tag: `nginx:1@sha256:…` becomes `nginx:1`.
pub fn image_name(image: &str) -> &str {
    let Some((name, _digest)) = image.split_once('@') else { return image };
    let has_tag = name.rsplit('/').next().is_some_and(|last_component| last_component.contains(':'));
    if has_tag { name } else { image }
}

/// The service's name, or its id if it has no spec.
pub fn service_name(service: &Service) -> &str {
    match &service.spec {
        Some(spec) => &spec.name,
        None => &service.id,
    }
}

/// The name of the stack that the service belongs to.
pub fn stack_name(service: &Service) -> Option<&str> {
    Some(service.spec.as_ref()?.labels.get(wardroom_api::teams::STACK_LABEL)?)
}

/// Removes the prefix `STACK_` from a name, if the name has it.
pub fn strip_stack_prefix<'a>(stack: Option<&str>, name: &'a str) -> &'a str {
    stack.and_then(|stack| name.strip_prefix(stack)?.strip_prefix('_')).unwrap_or(name)
}

/// Formats a size, such as `32 bytes`, `3.9 KiB` or `1.2 MiB`.
pub fn size(bytes: u64) -> String {
    const KIB: u64 = 1024;
    const MIB: u64 = 1024 * KIB;
    match bytes {
        1 => "1 byte".to_owned(),
        0..KIB => format!("{bytes} bytes"),
        KIB..MIB => format!("{}.{} KiB", bytes / KIB, bytes % KIB * 10 / KIB),
        MIB.. => format!("{}.{} MiB", bytes / MIB, bytes % MIB * 10 / MIB),
    }
}

/// Formats permission bits in octal, such as `0440`.
pub fn mode(bits: u32) -> String {
    format!("{bits:04o}")
}

/// Formats labels as `tier=1 app=shop`, or as `-` if there are none.
pub fn labels<'a>(labels: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    let pairs: Vec<String> = labels
        .into_iter()
        .map(|(key, value)| if value.is_empty() { key.clone() } else { format!("{key}={value}") })
        .collect();
    if pairs.is_empty() { "-".to_owned() } else { pairs.join(" ") }
}

/// Replaces the node ids in a text, such as `worker:<id>` or `edge.<id>`, with hostnames.
pub fn with_hostnames(view: &ClusterView, text: &str) -> String {
    let mut result = String::with_capacity(text.len());
    for part in text.split_inclusive(is_id_separator) {
        let word = part.trim_end_matches(is_id_separator);
        // `hostname` returns the word unchanged if it is not the id of a node.
        result.push_str(view.hostname(word));
        result.push_str(&part[word.len()..]);
    }
    result
}

/// Whether the character cannot be part of a node id.
fn is_id_separator(character: char) -> bool {
    !character.is_ascii_alphanumeric() && !matches!(character, '-' | '_')
}

/// Formats a number of failures: `no failures`, `1 failure` or `2 failures`.
pub fn failure_count(number: usize) -> String {
    match number {
        0 => "no failures".to_owned(),
        1 => "1 failure".to_owned(),
        number => format!("{number} failures"),
    }
}

/// Formats a number with thousands separators, such as `2,592`.
pub fn number(number: impl TryInto<u64>) -> String {
    let digits = number.try_into().unwrap_or(u64::MAX).to_string();
    let groups = digits.as_bytes().rchunks(3).rev().map(|group| String::from_utf8_lossy(group));
    groups.collect::<Vec<_>>().join(",")
}

/// The node's hostname. The id is added if another node has the same hostname, even a node that has left the cluster.
pub fn node_name(view: &ClusterView, node: &Node) -> String {
    let mut other_nodes = view.nodes.values().filter(|other| other.id != node.id);
    if other_nodes.any(|other| other.hostname.eq_ignore_ascii_case(&node.hostname)) {
        format!("{} (id {})", node.hostname, node.id)
    } else {
        node.hostname.clone()
    }
}

/// Formats a number followed by a noun in the singular or plural, such as `1 task` or `3,000 tasks`.
pub fn count(number: impl TryInto<u64>, noun: &str) -> String {
    let number = number.try_into().unwrap_or(u64::MAX);
    format!("{} {}", self::number(number), plural(number, noun))
}

/// The length in bytes of the longest prefix that all names share and that ends with a separator, such as `prod_`.
/// Screens omit this prefix to save space.
pub fn common_prefix_len<'a>(names: impl IntoIterator<Item = &'a str>) -> usize {
    let mut names = names.into_iter();
    let Some(first_name) = names.next() else { return 0 };
    let prefix = names.fold(first_name, shared_prefix);
    if prefix.len() == first_name.len() {
        // The whole first name is shared, as with a single name or equal names, so nothing is omitted.
        return 0;
    }

    match prefix.char_indices().rfind(|(_, character)| !character.is_alphanumeric()) {
        Some((offset, separator)) => offset + separator.len_utf8(),
        None => 0,
    }
}

/// The longest prefix of `left` that `right` also starts with.
fn shared_prefix<'a>(left: &'a str, right: &str) -> &'a str {
    for ((offset, left_char), right_char) in left.char_indices().zip(right.chars()) {
        if left_char != right_char {
            return &left[..offset];
        }
    }
    &left[..left.len().min(right.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_words_are_common() {
        assert_eq!(common_prefix_len(["prod_ident_0006_token", "prod_ident_0014_token"]), "prod_ident_".len());
        assert_eq!(common_prefix_len(["tls", "tls_key"]), 0, "no name becomes empty");
        assert_eq!(common_prefix_len(["db_password"]), 0);
    }

    #[test]
    fn sizes_and_modes_are_short() {
        assert_eq!(
            [size(0), size(1023), size(1024), size(4000), size(1 << 20)],
            ["0 bytes", "1023 bytes", "1.0 KiB", "3.9 KiB", "1.0 MiB"]
        );
        assert_eq!((mode(0o444), mode(0)), ("0444".to_owned(), "0000".to_owned()));
        assert_eq!([number(0), number(999), number(1_000), number(2_592_007)], ["0", "999", "1,000", "2,592,007"]);
        assert_eq!((count(1, "task"), count(0, "task")), ("1 task".to_owned(), "0 tasks".to_owned()));
    }
}
