//! Checks the folders below each crate's `src`: their size, and that their imports form no circle.
//!
//! A *part* of a crate is a file or a folder directly in `src`. Tests and their fixtures may import every part.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::sources::{ROOT, sources};

const MAX_FILES_IN_A_FOLDER: usize = 20;
/// The name of the part that is `lib.rs` or `main.rs`.
const CRATE_ROOT: &str = "crate";

/// A file of a crate that is not a test.
struct ProductFile {
    /// The crate's `src`, relative to the repository.
    source_folder: PathBuf,
    /// The file's path below `src`.
    path: PathBuf,
    /// The text up to the file's inline tests, without comments.
    code: String,
}

impl ProductFile {
    /// The path of the file's module, without `crate`.
    fn module(&self) -> Vec<String> {
        let path = self.path.with_extension("");
        let mut names: Vec<String> = path.iter().map(|name| name.to_string_lossy().into_owned()).collect();
        if names.last().is_some_and(|last| last == "mod") || names == ["lib"] || names == ["main"] {
            names.pop();
        }
        names
    }

    fn part(&self) -> String {
        self.module().first().map_or(CRATE_ROOT, String::as_str).to_owned()
    }

    /// The first name of each path that begins at the crate's root.
    fn imported_names(&self) -> Vec<&str> {
        let through_parents = "super::".repeat(self.module().len());
        let prefixes = ["crate::", &through_parents].into_iter().filter(|prefix| !prefix.is_empty());
        prefixes.flat_map(|prefix| self.code.split(prefix).skip(1)).flat_map(first_names).collect()
    }
}

fn is_test(path: &Path) -> bool {
    let path = path.with_extension("");
    let endings = ["tests", "testing", "fixture"];
    path.iter().any(|name| endings.iter().any(|ending| name.to_string_lossy().ends_with(ending)))
}

fn product_files() -> Vec<ProductFile> {
    let mut files = Vec::new();
    for (path, text) in sources() {
        let path = path.strip_prefix(ROOT).unwrap();
        let Some(source_folder) = path.ancestors().find(|folder| folder.ends_with("src")) else { continue };
        if is_test(path) {
            continue;
        }
        let before_tests = text.split("\nmod tests {").next().unwrap_or_default();
        let lines: Vec<&str> = before_tests.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        files.push(ProductFile {
            source_folder: source_folder.to_owned(),
            path: path.strip_prefix(source_folder).unwrap().to_owned(),
            code: lines.join("\n"),
        });
    }
    files
}

fn is_in_a_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn leading_name(text: &str) -> &str {
    text.trim_start().split(|character| !is_in_a_name(character)).next().unwrap_or_default()
}

/// Returns `a` for a text that begins with `a::b`, and `a` and `c` for one that begins with `{a::{x, y}, c}`.
fn first_names(text: &str) -> Vec<&str> {
    let Some(list) = text.strip_prefix('{') else { return vec![leading_name(text)] };
    let mut names = vec![leading_name(list)];
    let mut depth = 0;
    for (position, character) in list.char_indices() {
        match character {
            '{' => depth += 1,
            '}' if depth == 0 => break,
            '}' => depth -= 1,
            ',' if depth == 0 => names.push(leading_name(&list[position + 1..])),
            _ => {}
        }
    }
    names
}

/// For each part of a crate, the other parts that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

fn imports(files: &[&ProductFile]) -> Imports {
    let parts: BTreeSet<String> = files.iter().map(|file| file.part()).collect();
    let root = files.iter().find(|file| file.module().is_empty()).expect("a crate has a root file");
    let statements: Vec<&str> = root.code.split(';').map(str::trim_start).collect();
    // A name that the root imports belongs to the part that it comes from; any other is defined in the root.
    let owner = |name: &str| -> Option<String> {
        if parts.contains(name) {
            return Some(name.to_owned());
        }
        let has_name = |text: &&str| text.split(|character| !is_in_a_name(character)).any(|word| word == name);
        let mut paths = statements.iter().filter_map(|statement| Some(statement.split_once("use ")?.1));
        if let Some(path) = paths.find(has_name) {
            return parts.get(leading_name(path.trim_start_matches("crate::"))).cloned();
        }
        let kinds = ["struct", "enum", "trait", "fn"];
        let is_defined = kinds.iter().any(|kind| root.code.split(kind).skip(1).any(|rest| leading_name(rest) == name));
        (is_defined && !name.is_empty()).then(|| CRATE_ROOT.to_owned())
    };
    let mut imports = Imports::new();
    for file in files {
        let imported = imports.entry(file.part()).or_default();
        if file.module().is_empty() {
            imported.extend(parts.iter().cloned());
        } else {
            imported.extend(file.imported_names().into_iter().filter_map(owner));
        }
        imported.remove(&file.part());
    }
    imports
}

/// The shortest way from `start` back to it.
fn circle_through<'a>(start: &'a str, imports: &'a Imports) -> Option<Vec<&'a str>> {
    let mut ways = std::collections::VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(way) = ways.pop_front() {
        for next in &imports[*way.last()?] {
            let longer = [&way[..], &[next.as_str()]].concat();
            if next == start {
                return Some(longer);
            }
            if seen.insert(next) {
                ways.push_back(longer);
            }
        }
    }
    None
}

#[test]
fn no_folder_is_in_a_circle_of_imports() {
    let files = product_files();
    let mut crates: BTreeMap<&Path, Vec<&ProductFile>> = BTreeMap::new();
    for file in &files {
        crates.entry(&file.source_folder).or_default().push(file);
    }
    let mut circles = Vec::new();
    for (source_folder, files) in crates {
        let imports = imports(&files);
        let folders = imports.keys().filter(|part| Path::new(ROOT).join(source_folder).join(part).is_dir());
        for circle in folders.filter_map(|folder| circle_through(folder, &imports)) {
            circles.push(format!("{}: {}", source_folder.display(), circle.join(" -> ")));
        }
    }
    assert!(circles.is_empty(), "move what both sides need below them:\n{}", circles.join("\n"));
}

#[test]
fn a_circle_is_found_through_lists_parents_and_the_names_of_the_root() {
    let file = |path: &str, code: &str| ProductFile {
        source_folder: PathBuf::new(),
        path: path.into(),
        code: code.to_owned(),
    };
    let files = [
        file("lib.rs", "mod a; mod b; mod c; mod d; pub use c::Thing;"),
        file("a/mod.rs", "use crate::{d::{x, y}, b};"),
        file("b/inner.rs", "use crate::Thing;"),
        file("c.rs", "use super::a::Other;"),
        file("d/inner.rs", "use super::a::Sibling;"),
    ];
    let imports = imports(&files.each_ref());
    assert_eq!(circle_through("a", &imports), Some(vec!["a", "b", "c", "a"]));
    assert_eq!(circle_through("d", &imports), None);
}

#[test]
fn no_folder_has_more_than_20_files_beside_its_tests() {
    let mut counts: BTreeMap<PathBuf, usize> = BTreeMap::new();
    for file in product_files() {
        *counts.entry(file.source_folder.join(file.path.parent().unwrap())).or_default() += 1;
    }
    counts.retain(|_, count| *count > MAX_FILES_IN_A_FOLDER);
    assert!(counts.is_empty(), "group files by their subject: {counts:#?}");
}
