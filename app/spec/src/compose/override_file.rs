//! Writes a second compose file that gives changed secrets and configs their new names.

use std::collections::BTreeMap;
use std::path::Path;

use super::write_yaml::{Map, emit_as_it_is, list, plain, text};
use super::yaml_tree::{Node, Value};

/// Docker's name for a version, and its labels.
pub struct Version {
    pub name: String,
    /// `None` for an existing version that stays as it is, whatever value the file has.
    pub labels: Option<BTreeMap<String, String>>,
}

/// The keys of `versions` are those of the file, after `secrets` or `configs`. Returns `None` if no name differs from
/// the file.
pub fn override_file(root: &Node, folder: &Path, versions: &BTreeMap<(&str, String), Version>) -> Option<String> {
    let mut file = Map::default();
    for top in root.entries() {
        let mut changed = Map::default();
        for entry in top.node.entries() {
            let mut versions = versions.iter();
            if let Some((_, version)) = versions.find(|((kind, key), _)| *kind == top.key && *key == entry.key) {
                changed.put_key(&entry.key, renamed(&entry.node, folder, version));
            }
        }
        file.put_filled(&top.key, changed.node());
    }
    if file.is_empty() {
        return None;
    }
    // Docker refuses two files with different versions.
    if let Some(version) = root.get("version") {
        file.put("version", version.clone());
    }
    Some(emit_as_it_is(&file.node()))
}

/// Repeats the whole entry, because the last file replaces it.
fn renamed(old: &Node, folder: &Path, version: &Version) -> Node {
    let mut map = Map::default();
    let Some(own) = &version.labels else {
        map.put("external", plain(true));
        map.put("name", text(&version.name));
        return map.node();
    };
    for entry in old.entries() {
        let node = match (entry.key.as_str(), &entry.node.value) {
            // Paths are relative to the first file, which may be in another folder than this one.
            ("file", Value::Scalar(path)) => text(&folder.join(&path.text).display().to_string()),
            _ => entry.node.clone(),
        };
        map.put_key(&entry.key, node);
    }
    map.put("name", text(&version.name));
    let labels = match old.get("labels") {
        Some(Node { value: Value::List(all), .. }) => {
            list(all.iter().cloned().chain(own.iter().map(|(label, value)| text(&format!("{label}={value}")))))
        }
        labels => {
            let mut all = Map::default();
            for entry in labels.map(Node::entries).unwrap_or_default() {
                all.put_key(&entry.key, entry.node.clone());
            }
            for (label, value) in own {
                all.put_key(label, text(value));
            }
            all.node()
        }
    };
    map.put("labels", labels);
    map.node()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;
    use crate::compose::{Problems, read};

    #[test]
    fn only_changed_entries_are_written() {
        let file = b"version: '3.8'\nservices: {web: {image: a}}\n\
                    secrets:\n  pw: {file: pw.txt, labels: [a=b]}\n  key: {file: key.txt}\n";
        let tree = read("app.yml", file, &mut Problems::default()).unwrap();
        let versions =
            |labels| BTreeMap::from([(("secrets", "pw".to_owned()), Version { name: "app_pw_v2".into(), labels })]);
        let kept = override_file(&tree, Path::new("/srv"), &versions(None)).unwrap();
        assert!(kept.contains("external: true\n    name: app_pw_v2") && !kept.contains("file"), "{kept}");
        let text = override_file(&tree, Path::new("/srv"), &versions(Some([("v".into(), "2".into())].into()))).unwrap();
        assert!(!text.contains("key") && !text.contains("services"), "{text}");
        for part in ["version: \"3.8\"", "file: /srv/pw.txt", "name: app_pw_v2", "- a=b", "- v=2"] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(override_file(&tree, Path::new("/srv"), &BTreeMap::new()).is_none());
    }
}
