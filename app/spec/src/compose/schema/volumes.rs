//! Reads `volumes:` and `tmpfs:` of a service, and the top-level `volumes:`.

use wardroom_api::v1::{self, MountKind};
use wardroom_engine::settings::MOUNT;

use super::{Declaration, NameAndExternal, read_name_and_external};
use crate::compose::fields::{Fields, KeyReason, KeyReasons, Located, read_text, read_text_or_list};
use crate::compose::problem::Problems;
use crate::compose::settings::KeyTable;
use crate::compose::yaml_tree::{Entry, Node, Value};
use crate::mounts::{parse_short_mount, trim_trailing_slashes};
use crate::size;

const IGNORED_MOUNT_KEYS: KeyReasons<'static> = &[
    KeyReason { keys: "consistency bind.recursive", reason: "" },
    KeyReason { keys: "bind.create_host_path", reason: "the directory must already exist" },
];
const REFUSED_MOUNT_KEYS: KeyReasons<'static> = &[
    KeyReason { keys: "image", reason: "mount a volume or a directory" },
    KeyReason { keys: "volume.subpath", reason: "mount the whole volume" },
];

/// Reads an entry under the top-level `volumes:`. Its settings are returned as a mount, because the API stores the
/// settings of a volume in each mount that uses it.
pub fn read_declaration(entry: &Entry, problems: &mut Problems) -> Declaration<v1::Mount> {
    let mut fields = Fields::top_level(&entry.node, format!("volume {}", entry.key), problems);
    let NameAndExternal { name, is_external } = read_name_and_external(&mut fields);
    let mut settings = v1::Mount {
        driver: fields.take_text("driver").unwrap_or_default(),
        driver_options: fields.take_labels("driver_opts"),
        volume_labels: fields.take_labels("labels"),
        ..v1::Mount::default()
    };
    // In the API, the default driver is the empty one.
    if settings.driver == "default" {
        settings.driver.clear();
    }
    fields.refuse_remaining();
    Declaration { name, is_external, settings }
}

/// Reads `volumes:` of a service. The `source` of each mount is left as written: it may be a relative path on the host,
/// or a key of the top-level `volumes:` and not yet the volume's name in the cluster.
pub fn read_mounts(elements: &[Node], service_key: &str, problems: &mut Problems) -> Vec<Located<v1::Mount>> {
    let subject = format!("service {service_key}: volume");
    let mut mounts = Vec::new();
    for element in elements {
        let mount = match &element.value {
            Value::Scalar(_) => read_short_form(element, &subject, problems),
            _ => read_long_form(element, &subject, problems),
        };
        if let Some(mount) = mount {
            add_mount(Located::new(element.location.clone(), mount), &mut mounts, service_key, problems);
        }
    }
    mounts
}

/// Reads `tmpfs:` of a service, which has one or more `TARGET[:OPTIONS]`, and adds those mounts to `mounts`.
pub fn read_tmpfs_mounts(
    node: &Node,
    service_key: &str,
    mounts: &mut Vec<Located<v1::Mount>>,
    problems: &mut Problems,
) {
    let subject = format!("service {service_key}: tmpfs");
    for text in read_text_or_list(node, &subject, problems) {
        let mount = parse_tmpfs(&text, &subject, problems);
        add_mount(Located::new(text.location, mount), mounts, service_key, problems);
    }
}

/// Parses a tmpfs mount such as `/tmp:size=64m,mode=1777`. Options other than `size`, `mode` and `ro` are ignored.
fn parse_tmpfs(text: &Located<String>, subject: &str, problems: &mut Problems) -> v1::Mount {
    let (target, options) = text.value.split_once(':').unwrap_or((&text.value, ""));
    let mut mount =
        v1::Mount { kind: MountKind::Tmpfs.into(), target: trim_trailing_slashes(target), ..v1::Mount::default() };
    for option in options.split(',') {
        match option.split_once('=') {
            Some(("size", size)) => match size::parse_bytes(size) {
                Ok(bytes) => mount.tmpfs_bytes = bytes,
                Err(error) => problems.refuse(&text.location, format!("{subject}: {error}")),
            },
            Some(("mode", mode)) => match u32::from_str_radix(mode, 8) {
                Ok(mode) => mount.tmpfs_mode = mode,
                Err(_) => problems.refuse(&text.location, format!("{subject}: mode must be octal, such as 1777")),
            },
            None if option == "ro" => mount.read_only = true,
            _ => {}
        }
    }
    mount
}

/// Adds a mount to `mounts`, or reports an error if its target is relative or is already used by another mount.
fn add_mount(
    mount: Located<v1::Mount>,
    mounts: &mut Vec<Located<v1::Mount>>,
    service_key: &str,
    problems: &mut Problems,
) {
    let subject = format!("service {service_key}: volume");
    let target = &mount.value.target;
    if !target.starts_with('/') {
        problems.refuse(&mount.location, format!("{subject}: the target must be an absolute path"));
    } else if let Some(earlier) = mounts.iter().find(|earlier| earlier.value.target == *target) {
        let message = format!("{subject}: {target} is mounted twice; the other entry is at {}", earlier.location);
        problems.refuse(&mount.location, message);
    } else {
        mounts.push(mount);
    }
}

/// Reads a mount that is written as `SOURCE:TARGET[:OPTIONS]`, or as `TARGET` alone.
fn read_short_form(node: &Node, subject: &str, problems: &mut Problems) -> Option<v1::Mount> {
    let text = read_text(node, subject, problems)?;
    let (mount, unknown_options) = match parse_short_mount(&text) {
        Ok(parsed) => parsed,
        Err(error) => {
            problems.refuse(&node.location, format!("{subject}: {error}"));
            return None;
        }
    };
    for option in unknown_options {
        problems.warn(&node.location, format!("{subject}: the option `{option}` is unknown and ignored"));
    }
    Some(mount)
}

/// Reads a mount that is written as a map, with keys such as `type`, `source` and `target`.
fn read_long_form(node: &Node, subject: &str, problems: &mut Problems) -> Option<v1::Mount> {
    let mut mount = v1::Mount::default();
    let table = KeyTable::new(MOUNT, IGNORED_MOUNT_KEYS, REFUSED_MOUNT_KEYS);
    table.read_whole_map(Fields::nested(node, subject, problems), &mut mount);
    mount.target = trim_trailing_slashes(&mount.target);

    let reason = if mount.kind() == MountKind::Unspecified || mount.target.is_empty() {
        "type (bind, volume or tmpfs) and target are required"
    } else if mount.kind() == MountKind::Bind && mount.source.is_empty() {
        "a bind mount requires a source, which is the directory on the host"
    } else if mount.kind() == MountKind::Tmpfs && !mount.source.is_empty() {
        "a tmpfs cannot have a source; omit the source"
    } else {
        return Some(mount);
    };
    problems.refuse(&node.location, format!("{subject}: {reason}"));
    None
}
