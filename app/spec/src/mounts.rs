//! Parses the short form of a mount, in `--volume` and in stack files.

use wardroom_api::v1::{self, MountKind};

/// The options of a bind mount that select its propagation: whether file systems mounted below it later become visible
/// on the other side, that is, on the host or in the container.
const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("SOURCE:TARGET is expected, with :ro for a read-only mount")]
pub struct MountSyntax;

/// Parses `SOURCE:TARGET[:OPTIONS]`, or `TARGET` alone. Returns the mount and the options that were not recognized.
pub fn parse_short_mount(text: &str) -> Result<(v1::Mount, Vec<&str>), MountSyntax> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, options) = match parts[..] {
        [target] => ("", target, ""),
        [source, target] => (source, target, ""),
        [source, target, options] => (source, target, options),
        _ => return Err(MountSyntax),
    };
    let kind = if source.starts_with(['/', '.', '~']) { MountKind::Bind } else { MountKind::Volume };
    let mut mount = v1::Mount {
        kind: kind.into(),
        source: source.to_owned(),
        target: trim_trailing_slashes(target),
        ..v1::Mount::default()
    };

    let mut unknown_options = Vec::new();
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option {
            "ro" => mount.read_only = true,
            // `rw` is the default, and the others only affect Docker Desktop.
            "rw" | "cached" | "delegated" | "consistent" => {}
            "nocopy" => mount.no_copy = true,
            // These ask the engine to relabel the files for SELinux.
            "z" | "Z" => option.clone_into(&mut mount.relabel),
            _ if PROPAGATIONS.contains(&option) => option.clone_into(&mut mount.propagation),
            _ => unknown_options.push(option),
        }
    }
    Ok((mount, unknown_options))
}

/// Removes trailing slashes, so that `/data/` and `/data` compare as equal. The root directory is left unchanged.
pub(crate) fn trim_trailing_slashes(path: &str) -> String {
    let trimmed = path.trim_end_matches('/');
    if trimmed.is_empty() { path.to_owned() } else { trimmed.to_owned() }
}
