//! Checks that the documents which describe the repository agree with its files and directories.

use std::path::Path;

use crate::sources::ROOT;

fn read(page: &str) -> String {
    std::fs::read_to_string(Path::new(ROOT).join(page)).unwrap()
}

/// The paths that a pattern stands for: `a/b.rs` and `a/c.rs` for `a/{b,c}.rs`, and the directory `a/` for `a/*`.
fn expand(pattern: &str) -> Vec<String> {
    let path = pattern.split('*').next().unwrap_or_default();
    let Some((prefix, after_brace)) = path.split_once('{') else { return vec![path.to_owned()] };
    let (choices, suffix) = after_brace.split_once('}').unwrap();
    choices.split(',').map(|choice| format!("{prefix}{choice}{suffix}")).collect()
}

/// Checks the paths in backquotes that begin at the top of the repository.
#[test]
fn every_path_in_architecture_md_and_the_design_pages_exists() {
    let pages = [
        "ARCHITECTURE.md",
        ".github/CONTRIBUTING.md",
        "agent/DESIGN.md",
        "core/keys/DESIGN.md",
        "core/manager/DESIGN.md",
        "core/state/DESIGN.md",
        "tests/README.md",
    ];
    let text = pages.map(read).concat();
    let tops = ["app/", "core/", "agent/", "tests/", "assets/"];
    let quoted = text.split('`').skip(1).step_by(2);
    let patterns = quoted.filter(|pattern| tops.iter().any(|top| pattern.starts_with(top)));
    let paths: Vec<String> = patterns.flat_map(expand).collect();
    for path in &paths {
        assert!(Path::new(ROOT).join(path).exists(), "a page names {path}, which does not exist");
    }
    assert!(paths.len() > 30, "too few paths were found: {}", paths.len());
}

#[test]
fn every_directory_in_tests_has_a_row_in_its_readme() {
    let readme = read("tests/README.md");
    for entry in std::fs::read_dir(Path::new(ROOT).join("tests")).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().into_string().unwrap();
        if entry.path().is_dir() && !name.starts_with('.') && name != "target" {
            assert!(readme.contains(&format!("\n| `tests/{name}/` |")), "add a row for {name}/ to tests/README.md");
        }
    }
}
