//! Checks rules for all source files: their header, width and name, unsafe code, and which directories may use certain
//! libraries.

use std::path::Path;

use crate::sources::{ROOT, sources};

/// Whether the text occurs in a line that is not a comment.
fn code_contains(source: &str, text: &str) -> bool {
    source.lines().any(|line| !line.trim_start().starts_with("//") && line.contains(text))
}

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
    let allowed_files = [
        "agent/src/executor/shim.rs",
        "agent/src/files/open_files.rs",
        "app/src/c_library.rs",
        "core/keys/src/protected_memory.rs",
    ];
    for (path, text) in sources() {
        let is_allowed = allowed_files.iter().any(|file| path.ends_with(file));
        let has_unsafe_code = text.contains(concat!("allow(uns", "afe_code)"));
        assert!(is_allowed || !has_unsafe_code, "{} allows unsafe code outside {allowed_files:?}", path.display());
    }
}

#[test]
fn openraft_is_used_in_one_directory_only() {
    for (path, text) in sources() {
        let path = path.to_string_lossy();
        let is_allowed = path.contains("core/manager/src/raft") || path.contains("/tests/");
        let uses_openraft = code_contains(&text, "openraft::");
        assert!(is_allowed || !uses_openraft, "{path} uses openraft; only core/manager/src/raft may");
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
fn yaml_is_read_in_one_directory_only() {
    for (path, text) in sources() {
        let is_allowed =
            path.to_string_lossy().contains("app/spec/src/compose/") || path.ends_with("tests/layout/dependencies.rs");
        let reads_yaml = code_contains(&text, concat!("sap", "hyr"));
        assert!(is_allowed || !reads_yaml, "{} reads YAML; only app/spec/src/compose/ may", path.display());
    }
}

#[test]
fn code_for_stack_files_and_settings_does_no_io() {
    for (path, text) in sources() {
        if path.to_string_lossy().contains("app/spec/src/") {
            for io_name in ["tokio::", "std::fs", "std::env", "SystemTime::now", "Instant::now"] {
                assert!(!text.contains(io_name), "{} must do no I/O, but contains {io_name}", path.display());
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
            for io_name in ["tokio::", "std::fs", "SystemTime::now", "Instant::now", "std::env"] {
                assert!(!text.contains(io_name), "{text_path} must do no I/O, but contains {io_name}");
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
    let mut checked_files = 0;
    for (path, text) in sources() {
        let path = path.to_string_lossy().into_owned();
        for module in ["auth", "wire"] {
            if !path.contains(&format!("manager/src/{module}/")) {
                continue;
            }
            checked_files += 1;
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            let mut imports = code.split("crate::").skip(1);
            assert!(imports.all(|import| import.starts_with(module)), "{path} uses another part of the manager");
        }
    }
    assert!(checked_files > 5, "the folders have moved: update their names here");
}
