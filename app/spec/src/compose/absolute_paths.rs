//! Makes the paths in a merged compose file absolute, so that the written file can be deployed from any folder.

use super::resolve::absolute;
use super::yaml_tree::{Entry, Node, Scalar, Value};

/// `folder` is the absolute folder of the first file, to which all paths are relative.
pub fn absolute_paths(mut root: Node, folder: &str) -> Node {
    let change = |scalar: &mut Scalar| {
        // A path below `~` does not depend on the folder.
        if !scalar.text.starts_with("~/") {
            scalar.text = absolute(&scalar.text, folder);
        }
    };
    for top in entries(&mut root) {
        let objects = entries(&mut top.node).iter_mut().flat_map(|object| entries(&mut object.node));
        for field in objects {
            match (top.key.as_str(), field.key.as_str()) {
                ("secrets" | "configs", "file") => path(&mut field.node, &change),
                ("services", "env_file") => match &mut field.node.value {
                    Value::List(files) => files.iter_mut().for_each(|file| path(file, &change)),
                    _ => path(&mut field.node, &change),
                },
                ("services", "volumes") => {
                    if let Value::List(mounts) = &mut field.node.value {
                        for mount in mounts {
                            bind(mount, folder);
                        }
                    }
                }
                _ => {}
            }
        }
    }
    root
}

fn entries(node: &mut Node) -> &mut [Entry] {
    match &mut node.value {
        Value::Map(entries) => entries,
        _ => &mut [],
    }
}

fn path(node: &mut Node, change: &dyn Fn(&mut Scalar)) {
    if let Value::Scalar(scalar) = &mut node.value
        && !scalar.is_null()
    {
        change(scalar);
    }
}

/// Changes the source of a bind mount. One below `~` stays, because it does not depend on the folder.
fn bind(mount: &mut Node, folder: &str) {
    match &mut mount.value {
        Value::Scalar(scalar) if scalar.text.starts_with('.') => {
            if let Some((source, rest)) = scalar.text.split_once(':') {
                scalar.text = format!("{}:{rest}", absolute(source, folder));
            }
        }
        Value::Map(entries) => {
            let is = |node: &Node, word: &str| matches!(&node.value, Value::Scalar(scalar) if scalar.text == word);
            let is_bind = entries.iter().any(|entry| entry.key == "type" && is(&entry.node, "bind"));
            for source in entries.iter_mut().filter(|entry| is_bind && entry.key == "source") {
                path(&mut source.node, &|scalar| {
                    if !scalar.text.starts_with('~') {
                        scalar.text = absolute(&scalar.text, folder);
                    }
                });
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;
    use crate::compose::{Problems, emit_as_it_is, read};

    #[test]
    fn only_relative_paths_change() {
        let text = "services:
  web:
    image: ./x
    env_file: {A}
    volumes: [{B}, '~/c:/c', 'v:/v', /d:/d, {type: volume, source: v, target: /e},
      {type: bind, source: {C}, target: /f}]
secrets: {s: {file: {D}}, t: {environment: ./T}}
configs: {c: {file: /etc/c}, d: {file: ~/d}}
";
        let written = |parts: [&str; 4]| {
            let names = ["{A}", "{B}", "{C}", "{D}"].into_iter().zip(parts);
            let text = names.fold(text.to_owned(), |text, (name, part)| text.replace(name, part));
            read("c.yml", text.as_bytes(), &mut Problems::default()).unwrap()
        };
        let relative = written(["[a.env, b/../b.env]", "../b:/b:ro", "f", "s.txt"]);
        let whole = written(["[/srv/app/a.env, /srv/app/b.env]", "/srv/b:/b:ro", "/srv/app/f", "/srv/app/s.txt"]);
        assert_eq!(emit_as_it_is(&absolute_paths(relative, "/srv/app")), emit_as_it_is(&whole));
        assert_eq!(emit_as_it_is(&absolute_paths(whole.clone(), "/elsewhere")), emit_as_it_is(&whole));
    }
}
