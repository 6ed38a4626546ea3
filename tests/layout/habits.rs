//! Checks rules for all source files: their header, width and name, unsafe code, and which folders may use certain
//! libraries.

use std::path::Path;

use crate::sources::{ROOT, sources};

#[test]
fn every_file_begins_with_a_header() {
    for (path, text) in sources() {
        assert!(text.starts_with("//!"), "{} does not begin with a //! header", path.display());
        let first = text.lines().next().unwrap_or_default();
        assert!(!first.contains('?'), "{} begins with a question: say what the file does", path.display());
    }
}

/// rustfmt breaks neither comments nor strings, and leaves a statement with a longer line as it is.
#[test]
fn no_line_is_wider_than_120_columns() {
    let mut wide = Vec::new();
    for (path, text) in sources() {
        let lines = (1..).zip(text.lines()).filter(|(_, line)| line.chars().count() > 120);
        wide.extend(lines.map(|(number, _)| format!("{}:{number}", path.strip_prefix(ROOT).unwrap().display())));
    }
    assert!(wide.is_empty(), "break these lines:\n{}", wide.join("\n"));
}

#[test]
fn unsafe_code_is_allowed_in_four_files_only() {
    let homes = [
        "agent/src/executor/shim.rs",
        "agent/src/files/open_files.rs",
        "app/src/c_library.rs",
        "core/keys/src/protected_memory.rs",
    ];
    for (path, text) in sources() {
        let home = homes.iter().any(|home| path.ends_with(home));
        let opens = text.contains(concat!("allow(uns", "afe_code)"));
        assert!(!opens || home, "{} allows unsafe code outside {homes:?}", path.display());
    }
}

#[test]
fn openraft_is_used_in_one_folder_only() {
    for (path, text) in sources() {
        let outside =
            !path.to_string_lossy().contains("core/manager/src/raft") && !path.to_string_lossy().contains("/tests/");
        let names = text.lines().any(|line| !line.trim_start().starts_with("//") && line.contains("openraft::"));
        assert!(!(outside && names), "{} uses openraft; only core/manager/src/raft may", path.display());
    }
}

#[test]
fn the_engines_client_is_used_by_executors_only() {
    for (path, text) in sources() {
        let path = path.to_string_lossy();
        let inside = path.contains("agent/src/executor") || path.contains("agent/src/one_off");
        assert!(
            inside || !path.contains("agent/src") || !text.contains("wardroom_engine::"),
            "{path} uses the engine's client; only the executors may"
        );
    }
}

#[test]
fn yaml_is_read_in_one_folder_only() {
    for (path, text) in sources() {
        let outside = !path.to_string_lossy().contains("app/spec/src/compose/");
        let names =
            text.lines().any(|line| !line.trim_start().starts_with("//") && line.contains(concat!("sap", "hyr")));
        let fence = path.ends_with("tests/layout/arrows.rs");
        assert!(!(outside && names) || fence, "{} reads YAML; only app/spec/src/compose/ may", path.display());
    }
}

#[test]
fn code_for_stack_files_and_settings_does_no_io() {
    for (path, text) in sources() {
        if path.to_string_lossy().contains("app/spec/src/") {
            for word in ["tokio::", "std::fs", "std::env", "SystemTime::now", "Instant::now"] {
                assert!(!text.contains(word), "{} must do no I/O, but contains {word}", path.display());
            }
        }
    }
}

#[test]
fn the_core_of_the_console_does_no_io() {
    for (path, text) in sources() {
        let text_path = path.to_string_lossy();
        let pure = [
            "console/src/model",
            "console/src/rows",
            "console/src/update",
            "console/src/screens",
            "/operations/",
            "core/view/",
        ];
        if pure.iter().any(|part| text_path.contains(part)) {
            for word in ["tokio::", "std::fs", "SystemTime::now", "Instant::now", "std::env"] {
                assert!(!text.contains(word), "{text_path} must do no I/O, but contains {word}");
            }
        }
    }
}

#[test]
fn no_file_refers_to_a_path_outside_the_repository() {
    for name in ["README.md", "ARCHITECTURE.md", "Cargo.toml", ".ci/run"] {
        let text =
            std::fs::read_to_string(Path::new(ROOT).join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(!text.contains(concat!("../sha", "red")), "{name} refers to a path outside the repository");
    }
    for (path, text) in sources() {
        assert!(
            !text.contains(concat!("work/sha", "red")),
            "{} refers to a path outside the repository",
            path.display()
        );
    }
}

/// Checks the paths in backquotes, including `a/{b,c}.rs` and `a/*`.
#[test]
fn every_path_in_architecture_md_and_the_design_pages_exists() {
    let pages = [
        "ARCHITECTURE.md",
        "agent/DESIGN.md",
        "core/keys/DESIGN.md",
        "core/manager/DESIGN.md",
        "core/state/DESIGN.md",
        "tests/README.md",
    ];
    let map = pages.map(|page| std::fs::read_to_string(Path::new(ROOT).join(page)).unwrap()).concat();
    let tops = ["app/", "core/", "agent/", "tests/", "assets/"];
    let quoted = map.split('`').skip(1).step_by(2);
    let mut count = 0;
    for path in quoted.filter(|path| tops.iter().any(|top| path.starts_with(top))) {
        let path = path.split_once('*').map_or(path, |(folder, _)| folder);
        let (before, choices, after) = match path.split_once('{') {
            Some((before, rest)) => {
                let (choices, after) = rest.split_once('}').unwrap();
                (before, choices, after)
            }
            None => (path, "", ""),
        };
        for choice in choices.split(',') {
            let path = Path::new(ROOT).join(format!("{before}{choice}{after}"));
            assert!(path.exists(), "a page names {}, which does not exist", path.display());
            count += 1;
        }
    }
    assert!(count > 30, "too few paths were found: {count}");
}

#[test]
fn no_file_has_a_name_without_meaning() {
    for (path, _) in sources() {
        let name = path.file_stem().unwrap().to_string_lossy().into_owned();
        assert!(
            !["utils", "util", "common", "helpers", "helper", "misc", "types2"].contains(&name.as_str()),
            "{}",
            path.display()
        );
    }
}

/// Every entry point of a manager uses `auth` and `wire`, so these two must not depend on any of them.
#[test]
fn auth_and_wire_use_no_other_part_of_the_manager() {
    let mut seen = 0;
    for (path, text) in sources() {
        let path = path.to_string_lossy().into_owned();
        let leaves = ["auth", "wire"].into_iter();
        for leaf in leaves.filter(|leaf| path.contains(&format!("manager/src/{leaf}/"))) {
            seen += 1;
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            let mut used = code.split("crate::").skip(1);
            assert!(used.all(|after| after.starts_with(leaf)), "{path} uses another part of the manager");
        }
    }
    assert!(seen > 5, "the folders have moved: update their names here");
}
