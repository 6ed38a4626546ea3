//! Parses the short form of a mount, in `--volume` and in stack files.

use wardroom_api::v1::{self, MountKind};

/// How mounts within a bind mount are propagated.
const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("SOURCE:TARGET is expected, with :ro for a read-only mount")]
pub struct MountSyntax;

/// Parses `SOURCE:TARGET[:OPTIONS]`, or `TARGET` alone. Also returns the options that it does not know.
pub fn short_mount(text: &str) -> Result<(v1::Mount, Vec<&str>), MountSyntax> {
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, options) = match parts.as_slice() {
        [target] => ("", *target, ""),
        [source, target] => (*source, *target, ""),
        [source, target, options] => (*source, *target, *options),
        _ => return Err(MountSyntax),
    };
    let kind = if source.starts_with(['/', '.', '~']) { MountKind::Bind } else { MountKind::Volume };
    let source = source.to_owned();
    let target = normal(target);
    let mut mount = v1::Mount { kind: kind.into(), source, target, ..v1::Mount::default() };
    let mut unknown = Vec::new();
    for option in options.split(',').filter(|option| !option.is_empty()) {
        match option {
            "ro" => mount.read_only = true,
            "rw" | "cached" | "delegated" | "consistent" => {}
            "nocopy" => mount.no_copy = true,
            "z" | "Z" => option.clone_into(&mut mount.relabel),
            _ if PROPAGATIONS.contains(&option) => option.clone_into(&mut mount.propagation),
            _ => unknown.push(option),
        }
    }
    Ok((mount, unknown))
}

/// Removes a trailing slash, so that each folder has only one name.
pub(crate) fn normal(target: &str) -> String {
    let trimmed = target.trim_end_matches('/');
    if trimmed.is_empty() { target.to_owned() } else { trimmed.to_owned() }
}
