//! Checks the directories below each crate's `src`: their number of files, and that their imports form no cycle.
//!
//! A *part* of a crate is a file or a directory directly in `src`. Tests and their fixtures may import every part.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::sources::{ROOT, sources};

const MAX_FILES_IN_A_DIRECTORY: usize = 20;
/// The name of the part that is `lib.rs` or `main.rs`.
const CRATE_ROOT: &str = "crate";

/// A file of a crate that is not a test.
struct ProductFile {
    /// The crate's `src`, relative to the repository.
    source_directory: PathBuf,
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
        self.module().into_iter().next().unwrap_or_else(|| CRATE_ROOT.to_owned())
    }

    /// The first name of each path that begins at the crate's root, through `crate::` or enough `super::`.
    fn imported_names(&self) -> Vec<&str> {
        let mut prefixes = vec!["crate::".to_owned()];
        let depth = self.module().len();
        if depth > 0 {
            prefixes.push("super::".repeat(depth));
        }
        prefixes.iter().flat_map(|prefix| self.code.split(prefix.as_str()).skip(1)).flat_map(first_names).collect()
    }
}

fn is_test(path: &Path) -> bool {
    let path = path.with_extension("");
    let suffixes = ["tests", "testing", "fixture"];
    path.iter().any(|name| suffixes.iter().any(|suffix| name.to_string_lossy().ends_with(suffix)))
}

fn product_files() -> Vec<ProductFile> {
    let mut files = Vec::new();
    for (path, text) in sources() {
        let path = path.strip_prefix(ROOT).unwrap();
        let Some(source_directory) = path.ancestors().find(|directory| directory.ends_with("src")) else { continue };
        if is_test(path) {
            continue;
        }
        let before_tests = text.split("\nmod tests {").next().unwrap_or_default();
        let lines: Vec<&str> = before_tests.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        files.push(ProductFile {
            source_directory: source_directory.to_owned(),
            path: path.strip_prefix(source_directory).unwrap().to_owned(),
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

fn contains_name(text: &str, name: &str) -> bool {
    text.split(|character| !is_in_a_name(character)).any(|identifier| identifier == name)
}

/// The part to which `crate::NAME` belongs: the part with that name, the part from which the root file imports the
/// name, or the root file if it defines the name.
fn owning_part(name: &str, root: &ProductFile, parts: &BTreeSet<String>) -> Option<String> {
    if parts.contains(name) {
        return Some(name.to_owned());
    }

    for statement in root.code.split(';') {
        if let Some((_, path)) = statement.split_once("use ")
            && contains_name(path, name)
        {
            return parts.get(leading_name(path.trim_start_matches("crate::"))).cloned();
        }
    }

    let keywords = ["struct", "enum", "trait", "fn"];
    let mut definitions = keywords.iter().flat_map(|keyword| root.code.split(keyword).skip(1));
    let is_defined = definitions.any(|definition| leading_name(definition) == name);
    (is_defined && !name.is_empty()).then(|| CRATE_ROOT.to_owned())
}

fn imports(files: &[&ProductFile]) -> Imports {
    let parts: BTreeSet<String> = files.iter().map(|file| file.part()).collect();
    let root = files.iter().find(|file| file.module().is_empty()).expect("a crate has a root file");
    let mut imports = Imports::new();
    for file in files {
        let imported = imports.entry(file.part()).or_default();
        if file.module().is_empty() {
            imported.extend(parts.iter().cloned());
        } else {
            imported.extend(file.imported_names().into_iter().filter_map(|name| owning_part(name, root, &parts)));
        }
        imported.remove(&file.part());
    }
    imports
}

/// The shortest chain of imports that leads from `start` back to it.
fn cycle_through<'a>(start: &'a str, imports: &'a Imports) -> Option<Vec<&'a str>> {
    let mut chains = std::collections::VecDeque::from([vec![start]]);
    let mut visited = BTreeSet::new();
    while let Some(chain) = chains.pop_front() {
        for next in &imports[*chain.last()?] {
            let longer = [&chain[..], &[next.as_str()]].concat();
            if next == start {
                return Some(longer);
            }
            if visited.insert(next) {
                chains.push_back(longer);
            }
        }
    }
    None
}

#[test]
fn no_directory_is_in_a_cycle_of_imports() {
    let files = product_files();
    let mut crates: BTreeMap<&Path, Vec<&ProductFile>> = BTreeMap::new();
    for file in &files {
        crates.entry(&file.source_directory).or_default().push(file);
    }
    let mut cycles = Vec::new();
    for (source_directory, files) in crates {
        let imports = imports(&files);
        let directories = imports.keys().filter(|part| Path::new(ROOT).join(source_directory).join(part).is_dir());
        for cycle in directories.filter_map(|directory| cycle_through(directory, &imports)) {
            cycles.push(format!("{}: {}", source_directory.display(), cycle.join(" -> ")));
        }
    }
    assert!(cycles.is_empty(), "move what both sides need below them:\n{}", cycles.join("\n"));
}

#[test]
fn a_cycle_is_found_through_lists_parents_and_the_names_of_the_root() {
    let file = |path: &str, code: &str| ProductFile {
        source_directory: PathBuf::new(),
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
    assert_eq!(cycle_through("a", &imports), Some(vec!["a", "b", "c", "a"]));
    assert_eq!(cycle_through("d", &imports), None);
}

#[test]
fn no_directory_has_more_than_20_files_beside_its_tests() {
    let mut counts: BTreeMap<PathBuf, usize> = BTreeMap::new();
    for file in product_files() {
        *counts.entry(file.source_directory.join(file.path.parent().unwrap())).or_default() += 1;
    }
    counts.retain(|_, count| *count > MAX_FILES_IN_A_DIRECTORY);
    assert!(counts.is_empty(), "group files by their subject: {counts:#?}");
}
