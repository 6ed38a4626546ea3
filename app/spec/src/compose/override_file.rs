//! Writes an extra compose file for deploying a stack to a Docker Swarm.
//!
//! Docker's secrets and configs are immutable, so a changed one has to be created under a new name, such as `db_v2`.
//! The extra file overrides the stack's declarations with those names.

use std::collections::BTreeMap;
use std::path::Path;

use super::write_yaml::{MapBuilder, list_node, plain_node, text_node, to_yaml};
use super::yaml_tree::{Entry, Node, Value};

/// The name and the labels that one version of a secret or config has in a Docker Swarm.
pub struct Version {
    pub name: String,
    /// The labels with which Docker should create this secret or config. `None` if it already exists in the Docker
    /// Swarm. It is then used as it is, whatever value the compose file specifies.
    pub labels: Option<BTreeMap<String, String>>,
}

/// Returns a second compose file for `docker stack deploy`, which points the secrets and configs of the compose file
/// `root` at `versions`, the objects in the Docker Swarm that hold their values. `None` if it would be empty.
///
/// The keys of `versions` are pairs such as `("secrets", "db")`: a top-level section, and an entry in it. `directory`
/// is the directory of the first compose file.
pub fn write_override_file(
    root: &Node,
    directory: &Path,
    versions: &BTreeMap<(&str, String), Version>,
) -> Option<String> {
    let mut file = MapBuilder::default();
    for section in root.entries() {
        let mut overrides = MapBuilder::default();
        for declaration in section.node.entries() {
            if let Some(version) = find_version(versions, section, declaration) {
                overrides.set_key(&declaration.key, override_declaration(&declaration.node, directory, version));
            }
        }
        file.set_unless_empty(&section.key, overrides.into_node());
    }
    if file.is_empty() {
        return None;
    }

    // Docker refuses to merge two files whose `version:` differs.
    if let Some(format_version) = root.get("version") {
        file.set("version", format_version.clone());
    }
    Some(to_yaml(&file.into_node()))
}

fn find_version<'a>(
    versions: &'a BTreeMap<(&str, String), Version>,
    section: &Entry,
    declaration: &Entry,
) -> Option<&'a Version> {
    for ((section_key, declaration_key), version) in versions {
        if *section_key == section.key && *declaration_key == declaration.key {
            return Some(version);
        }
    }
    None
}

/// Builds the compose file entry that points a secret or config at `version`, the Docker Swarm object for its value. If
/// Docker has to create that object, the entry repeats the fields of `original`, because Docker replaces such an entry
/// as a whole when it merges files.
fn override_declaration(original: &Node, directory: &Path, version: &Version) -> Node {
    let mut declaration = MapBuilder::default();
    let Some(version_labels) = &version.labels else {
        // Only a version that is yet to be created has `labels`. This one exists, so Docker must use it as it is.
        declaration.set("external", plain_node(true));
        declaration.set("name", text_node(&version.name));
        return declaration.into_node();
    };

    for field in original.entries() {
        let value = match (field.key.as_str(), &field.node.value) {
            // The path is relative to the first compose file, and the override file may be in another directory.
            ("file", Value::Scalar(path)) => text_node(&directory.join(&path.text).display().to_string()),
            _ => field.node.clone(),
        };
        declaration.set_key(&field.key, value);
    }
    declaration.set("name", text_node(&version.name));
    declaration.set("labels", extend_labels(original.get("labels"), version_labels));
    declaration.into_node()
}

/// Returns the original labels plus the new ones, as a list if the original is a list, and as a map otherwise.
fn extend_labels(original: Option<&Node>, new_labels: &BTreeMap<String, String>) -> Node {
    if let Some(Node { value: Value::List(elements), .. }) = original {
        let new_elements = new_labels.iter().map(|(key, value)| text_node(&format!("{key}={value}")));
        return list_node(elements.iter().cloned().chain(new_elements));
    }

    let mut labels = MapBuilder::default();
    if let Some(original) = original {
        for label in original.entries() {
            labels.set_key(&label.key, label.node.clone());
        }
    }
    for (key, value) in new_labels {
        labels.set_key(key, text_node(value));
    }
    labels.into_node()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compose::{Problems, parse_file};

    #[test]
    fn only_changed_entries_are_written() {
        let file = b"version: '3.8'\nservices: {web: {image: a}}\n\
                    secrets:\n  pw: {file: pw.txt, labels: [a=b]}\n  key: {file: key.txt}\n";
        let tree = parse_file("app.yml", file, &mut Problems::default()).unwrap();
        let versions =
            |labels| BTreeMap::from([(("secrets", "pw".to_owned()), Version { name: "app_pw_v2".into(), labels })]);
        let kept = write_override_file(&tree, Path::new("/srv"), &versions(None)).unwrap();
        assert!(kept.contains("external: true\n    name: app_pw_v2") && !kept.contains("file"), "{kept}");
        let text =
            write_override_file(&tree, Path::new("/srv"), &versions(Some([("v".into(), "2".into())].into()))).unwrap();
        assert!(!text.contains("key") && !text.contains("services"), "{text}");
        for part in ["version: \"3.8\"", "file: /srv/pw.txt", "name: app_pw_v2", "- a=b", "- v=2"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(write_override_file(&tree, Path::new("/srv"), &BTreeMap::new()).is_none());
    }
}
