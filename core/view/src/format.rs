//! Formats states, roles, sizes and counts for the console. Every enum value has the same word on all screens.

use wardroom_api::plural::plural;
use wardroom_api::v1::{Node, OnChange, Service, Task, TaskState};
use wardroom_api::{ClusterView, Word};

/// The problem of a task: its error, the reason why it has no node, or its health check.
pub fn task_problem(task: &Task) -> Option<&str> {
    let has_failed = matches!(task.state(), TaskState::Failed | TaskState::Rejected);
    let has_no_node = task.node_id.is_empty() && is_active(task);
    if !task.error.is_empty() {
        return Some(&task.error);
    }
    if (has_failed || has_no_node) && !task.message.is_empty() {
        return Some(&task.message);
    }
    (!is_well(&task.health)).then_some(&task.health)
}

/// Whether the result of a health check is no problem.
pub fn is_well(health: &str) -> bool {
    matches!(health, "" | "starting" | "healthy")
}

/// Whether a task should run and has not ended.
pub fn is_active(task: &Task) -> bool {
    task.desired() <= TaskState::Running && task.state() <= TaskState::Running
}

pub fn on_change(on_change: OnChange) -> &'static str {
    if on_change == OnChange::Unspecified { OnChange::Auto.word() } else { on_change.word() }
}

/// The image's name without the digest behind its tag.
pub fn image_name(image: &str) -> &str {
    match image.split_once('@') {
        Some((name, _)) if name.rsplit('/').next().is_some_and(|last| last.contains(':')) => name,
        _ => image,
    }
}

/// The name in the service's spec. Without a spec, the id.
pub fn service_name(service: &Service) -> &str {
    service.spec.as_ref().map_or(service.id.as_str(), |spec| spec.name.as_str())
}

/// `32 bytes`, `3.9 KiB`, `1.2 MiB`.
pub fn size(bytes: u64) -> String {
    match bytes {
        1 => "1 byte".to_owned(),
        0..1024 => format!("{bytes} bytes"),
        1024..1_048_576 => format!("{}.{} KiB", bytes / 1024, bytes % 1024 * 10 / 1024),
        _ => format!("{}.{} MiB", bytes / 1_048_576, bytes % 1_048_576 * 10 / 1_048_576),
    }
}

/// `0440`, in the format of chmod.
pub fn mode(bits: u32) -> String {
    format!("{bits:04o}")
}

/// `tier=1 app=shop`, `-` for none.
pub fn labels<'a>(labels: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    let words: Vec<String> = labels
        .into_iter()
        .map(|(key, value)| if value.is_empty() { key.clone() } else { format!("{key}={value}") })
        .collect();
    if words.is_empty() { "-".to_owned() } else { words.join(" ") }
}

/// Replaces node ids in a text, such as `worker:<id>` and `edge.<id>`, by hostnames.
pub fn with_hostnames(view: &ClusterView, text: &str) -> String {
    let within_id = |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '_');
    let mut named = String::with_capacity(text.len());
    for part in text.split_inclusive(|character| !within_id(character)) {
        let id = part.trim_end_matches(|character| !within_id(character));
        named.push_str(view.hostname(id));
        named.push_str(&part[id.len()..]);
    }
    named
}

/// `no loss`, `1 loss`, `2 losses`.
pub fn losses(number: usize) -> String {
    match number {
        0 => "no failures".to_owned(),
        1 => "1 failure".to_owned(),
        number => format!("{number} failures"),
    }
}

/// `2,592`.
pub fn number(number: impl TryInto<u64>) -> String {
    let digits = number.try_into().unwrap_or(u64::MAX).to_string();
    let groups = digits.as_bytes().rchunks(3).rev().map(|group| String::from_utf8_lossy(group));
    groups.collect::<Vec<_>>().join(",")
}

/// The hostname, with the id if another node has the same name, also one that has left.
pub fn node_name(view: &ClusterView, node: &Node) -> String {
    let mut others = view.nodes.values().filter(|other| other.id != node.id);
    if others.any(|other| other.hostname.eq_ignore_ascii_case(&node.hostname)) {
        format!("{} (id {})", node.hostname, node.id)
    } else {
        node.hostname.clone()
    }
}

/// `1 task`, `3,000 tasks`.
pub fn count(number: impl TryInto<u64>, noun: &str) -> String {
    let number = number.try_into().unwrap_or(u64::MAX);
    format!("{} {}", self::number(number), plural(number, noun))
}

/// The length in bytes of the beginning that all names have in common, up to a separator.
pub fn common_start<'a>(names: impl IntoIterator<Item = &'a str>) -> usize {
    let mut names = names.into_iter();
    let Some(first) = names.next() else { return 0 };
    let mut common = first;
    for name in names {
        let same = common.char_indices().zip(name.chars()).find(|((_, a), b)| a != b).map(|((at, _), _)| at);
        common = &common[..same.unwrap_or(common.len().min(name.len()))];
    }
    if common.len() == first.len() {
        // One name, or equal names: nothing can be left out.
        return 0;
    }
    let end = common.char_indices().rfind(|(_, character)| !character.is_alphanumeric());
    end.map_or(0, |(at, separator)| at + separator.len_utf8())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_words_are_common() {
        assert_eq!(common_start(["prod_ident_0006_token", "prod_ident_0014_token"]), "prod_ident_".len());
        assert_eq!(common_start(["tls", "tls_key"]), 0, "no name becomes empty");
        assert_eq!(common_start(["db_password"]), 0);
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
