//! Reads `volumes:` and `tmpfs:` of a service, and the top-level `volumes:`.

use wardroom_api::v1::{self, MountKind};
use wardroom_engine::settings::MOUNT;

use super::{Declared, standing};
use crate::compose::fields::{At, Fields, KeyReason, Reasons, at, text_or_texts};
use crate::compose::problem::Problems;
use crate::compose::settings::Keys;
use crate::compose::yaml_tree::{Entry, Node, Value};
use crate::mounts::{normal, short_mount};
use crate::size;

const IGNORED: Reasons<'static> = &[
    KeyReason { keys: "consistency bind.recursive", reason: "" },
    KeyReason { keys: "bind.create_host_path", reason: "the directory must already exist" },
];
const REFUSED: Reasons<'static> = &[
    KeyReason { keys: "image", reason: "mount a volume or a directory" },
    KeyReason { keys: "volume.subpath", reason: "mount the whole volume" },
];

/// Reads an entry under the top-level `volumes:`, whose settings are those of its mounts.
pub fn declared(entry: &Entry, problems: &mut Problems) -> Declared<v1::Mount> {
    let mut fields = Fields::of(&entry.node, format!("volume {}", entry.key), problems);
    let (name, external) = standing(&mut fields);
    let own = v1::Mount {
        driver: fields.text("driver").filter(|driver| driver != "default").unwrap_or_default(),
        driver_options: fields.labels("driver_opts"),
        volume_labels: fields.labels("labels"),
        ..v1::Mount::default()
    };
    fields.refuse_rest(&[]);
    Declared { name, external, own }
}

/// Reads `volumes:` of a service. The source of a bind mount may be relative or below `~`, that of a volume is a key
/// under the top-level `volumes:`. Two mounts with the same target are refused with both locations.
pub fn used(nodes: &[Node], service: &str, problems: &mut Problems) -> Vec<At<v1::Mount>> {
    let mut mounts = Vec::new();
    for node in nodes {
        let found = match &node.value {
            Value::Scalar(_) => short(node, service, problems),
            _ => long(node, service, problems),
        };
        if let Some(mount) = found {
            put(mount, &mut mounts, service, problems);
        }
    }
    mounts
}

/// Reads `tmpfs:` of a service: one path or several, each with options after a colon.
pub fn tmpfs(node: &Node, service: &str, mounts: &mut Vec<At<v1::Mount>>, problems: &mut Problems) {
    let what = format!("service {service}: tmpfs");
    for written in text_or_texts(node, &what, problems) {
        let (target, options) = written.value.split_once(':').unwrap_or((&written.value, ""));
        let mut mount = v1::Mount { kind: MountKind::Tmpfs.into(), target: normal(target), ..v1::Mount::default() };
        for option in options.split(',').filter(|option| !option.is_empty()) {
            match option.split_once('=') {
                Some(("size", size)) => match size::bytes(size) {
                    Ok(bytes) => mount.tmpfs_bytes = bytes,
                    Err(error) => problems.refuse(&written.place, format!("{what}: {error}")),
                },
                Some(("mode", mode)) => match u32::from_str_radix(mode, 8) {
                    Ok(mode) => mount.tmpfs_mode = mode,
                    Err(_) => problems.refuse(&written.place, format!("{what}: mode must be octal, such as 1777")),
                },
                _ if option == "ro" => mount.read_only = true,
                _ => {}
            }
        }
        put(At { place: written.place, value: mount }, mounts, service, problems);
    }
}

fn put(mount: At<v1::Mount>, mounts: &mut Vec<At<v1::Mount>>, service: &str, problems: &mut Problems) {
    let what = format!("service {service}: volume");
    let target = &mount.value.target;
    if !target.starts_with('/') {
        problems.refuse(&mount.place, format!("{what}: the target must be an absolute path"));
    } else if let Some(other) = mounts.iter().find(|other| other.value.target == *target) {
        let text = format!("{what}: {target} is mounted twice; the other entry is at {}", other.place);
        problems.refuse(&mount.place, text);
    } else {
        mounts.push(mount);
    }
}

/// Reads `SOURCE:TARGET[:OPTIONS]`, or `TARGET` alone.
fn short(node: &Node, service: &str, problems: &mut Problems) -> Option<At<v1::Mount>> {
    let what = format!("service {service}: volume");
    let written = at(node, &what, problems)?;
    let (mount, unknown) = match short_mount(&written.value) {
        Ok(parsed) => parsed,
        Err(error) => {
            problems.refuse(&node.place, format!("{what}: {error}"));
            return None;
        }
    };
    for option in unknown {
        problems.warn(&node.place, format!("{what}: the option `{option}` is unknown and ignored"));
    }
    Some(At { place: node.place.clone(), value: mount })
}

fn long(node: &Node, service: &str, problems: &mut Problems) -> Option<At<v1::Mount>> {
    let what = format!("service {service}: volume");
    let mut mount = v1::Mount::default();
    Keys::of(MOUNT, IGNORED, REFUSED).read_all(Fields::of(node, what.clone(), problems), &mut mount);
    mount.target = normal(&mount.target);
    let invalid = match (mount.kind(), mount.source.is_empty()) {
        (kind, _) if kind == MountKind::Unspecified || mount.target.is_empty() => {
            "type (bind, volume or tmpfs) and target are required"
        }
        (MountKind::Bind, true) => "a bind mount requires a source, which is the directory on the host",
        (MountKind::Tmpfs, false) => "a tmpfs cannot have a source; omit the source",
        _ => return Some(At { place: node.place.clone(), value: mount }),
    };
    problems.refuse(&node.place, format!("{what}: {invalid}"));
    None
}
