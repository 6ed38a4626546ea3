//! Makes the paths in a merged compose file absolute, so that the file can be saved and deployed from any directory.

use super::resolve::absolute_path;
use super::yaml_tree::{Entry, Node, Value};

/// Makes the paths of secrets, configs, env files and bind mounts absolute. `directory` is the absolute directory of
/// the first compose file, to which all paths are relative.
pub fn make_paths_absolute(mut root: Node, directory: &str) -> Node {
    for section in entries_mut(&mut root) {
        for object in entries_mut(&mut section.node) {
            for field in entries_mut(&mut object.node) {
                match (section.key.as_str(), field.key.as_str()) {
                    ("secrets" | "configs", "file") => make_file_absolute(&mut field.node, directory),
                    ("services", "env_file") => make_env_files_absolute(&mut field.node, directory),
                    ("services", "volumes") => make_bind_mounts_absolute(&mut field.node, directory),
                    _ => {}
                }
            }
        }
    }
    root
}

/// Returns the entries of a map, or an empty slice for any other node.
fn entries_mut(node: &mut Node) -> &mut [Entry] {
    match &mut node.value {
        Value::Map(entries) => entries,
        _ => &mut [],
    }
}

/// Makes the path of a file absolute. A path that starts with `~/` is kept, because it is relative to the home
/// directory and not to `directory`.
fn make_file_absolute(node: &mut Node, directory: &str) {
    if let Value::Scalar(path) = &mut node.value
        && !path.is_null()
        && !path.text.starts_with("~/")
    {
        path.text = absolute_path(&path.text, directory);
    }
}

/// Makes the value of `env_file:` absolute, which is either one path or a list of paths.
fn make_env_files_absolute(env_file: &mut Node, directory: &str) {
    if let Value::List(files) = &mut env_file.value {
        for file in files {
            make_file_absolute(file, directory);
        }
    } else {
        make_file_absolute(env_file, directory);
    }
}

/// Makes the source of each bind mount in a service's `volumes:` absolute.
fn make_bind_mounts_absolute(volumes: &mut Node, directory: &str) {
    let Value::List(mounts) = &mut volumes.value else { return };
    for mount in mounts {
        match &mut mount.value {
            // In the short form `SOURCE:TARGET`, only a source that starts with a dot is a relative path.
            Value::Scalar(short_form) if short_form.text.starts_with('.') => {
                if let Some((source, target_and_options)) = short_form.text.split_once(':') {
                    short_form.text = format!("{}:{target_and_options}", absolute_path(source, directory));
                }
            }
            Value::Map(long_form) => make_bind_source_absolute(long_form, directory),
            _ => {}
        }
    }
}

/// If the fields describe a mount with `type: bind`, makes its `source` absolute. A source that starts with `~` is
/// kept, because it is relative to the home directory.
fn make_bind_source_absolute(fields: &mut [Entry], directory: &str) {
    let is_bind = fields.iter().any(|field| field.key == "type" && field.node.as_text() == Some("bind"));
    if !is_bind {
        return;
    }
    for field in fields {
        if field.key == "source"
            && let Value::Scalar(path) = &mut field.node.value
            && !path.is_null()
            && !path.text.starts_with('~')
        {
            path.text = absolute_path(&path.text, directory);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compose::{Problems, parse_file, to_yaml};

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
            parse_file("c.yml", text.as_bytes(), &mut Problems::default()).unwrap()
        };
        let relative = written(["[a.env, b/../b.env]", "../b:/b:ro", "f", "s.txt"]);
        let whole = written(["[/srv/app/a.env, /srv/app/b.env]", "/srv/b:/b:ro", "/srv/app/f", "/srv/app/s.txt"]);
        assert_eq!(to_yaml(&make_paths_absolute(relative, "/srv/app")), to_yaml(&whole));
        assert_eq!(to_yaml(&make_paths_absolute(whole.clone(), "/elsewhere")), to_yaml(&whole));
    }
}
