//! Lists the settings of mounts, networks and subnets. Each has a table of its own, because a service can have several
//! of them.

use wardroom_api::Labeled;
use wardroom_api::v1::{Mount, MountKind, Network, NetworkUse, Subnet};

use super::{Form, Setting};

/// The settings of a mount.
pub const MOUNT: &[Setting<Mount>] = &[
    Setting {
        key: "type",
        option: "type",
        field: "/Type",
        ..Setting::new(Form::Choice(|mount| &mut mount.kind, MountKind::LABELS))
    },
    Setting {
        key: "source",
        option: "source",
        field: "/Source",
        ..Setting::new(Form::Text(|mount| &mut mount.source))
    },
    Setting {
        key: "target",
        option: "target",
        field: "/Target",
        ..Setting::new(Form::Text(|mount| &mut mount.target))
    },
    Setting {
        key: "read_only",
        option: "readonly",
        field: "/ReadOnly",
        ..Setting::new(Form::Switch(|mount| &mut mount.read_only))
    },
    Setting {
        key: "bind.propagation",
        option: "bind-propagation",
        field: "/BindOptions/Propagation",
        ..Setting::new(Form::Text(|mount| &mut mount.propagation))
    },
    Setting { key: "bind.selinux", ..Setting::new(Form::Text(|mount| &mut mount.relabel)) },
    Setting {
        key: "volume.nocopy",
        option: "volume-nocopy",
        field: "/VolumeOptions/NoCopy",
        ..Setting::new(Form::Switch(|mount| &mut mount.no_copy))
    },
    Setting {
        option: "volume-label",
        field: "/VolumeOptions/Labels",
        ..Setting::new(Form::Labels(|mount| &mut mount.volume_labels))
    },
    Setting {
        option: "volume-driver",
        field: "/VolumeOptions/DriverConfig/Name",
        ..Setting::new(Form::Text(|mount| &mut mount.driver))
    },
    Setting {
        option: "volume-opt",
        field: "/VolumeOptions/DriverConfig/Options",
        ..Setting::new(Form::Labels(|mount| &mut mount.driver_options))
    },
    Setting {
        key: "tmpfs.size",
        option: "tmpfs-size",
        field: "/TmpfsOptions/SizeBytes",
        ..Setting::new(Form::Bytes(|mount| &mut mount.tmpfs_bytes))
    },
    Setting {
        key: "tmpfs.mode",
        option: "tmpfs-mode",
        field: "/TmpfsOptions/Mode",
        ..Setting::new(Form::Permissions(|mount| &mut mount.tmpfs_mode))
    },
];

/// The settings with which a service is attached to a network.
pub const NETWORK_USE: &[Setting<NetworkUse>] = &[
    Setting { option: "name", ..Setting::new(Form::Text(|network_use| &mut network_use.name)) },
    Setting {
        key: "aliases",
        option: "alias",
        field: "/Aliases",
        ..Setting::new(Form::Texts(|network_use| &mut network_use.aliases))
    },
    Setting {
        key: "ipv4_address",
        option: "ip",
        ..Setting::new(Form::Text(|network_use| &mut network_use.ipv4_address))
    },
    Setting {
        key: "ipv6_address",
        option: "ip6",
        ..Setting::new(Form::Text(|network_use| &mut network_use.ipv6_address))
    },
    Setting {
        key: "driver_opts",
        option: "driver-opt",
        field: "/DriverOpts",
        ..Setting::new(Form::Labels(|network_use| &mut network_use.driver_options))
    },
];

/// The settings of a network.
pub const NETWORK: &[Setting<Network>] = &[
    Setting { key: "driver", field: "/Driver", ..Setting::new(Form::Text(|network| &mut network.driver)) },
    Setting {
        key: "driver_opts",
        field: "/Options",
        ..Setting::new(Form::Labels(|network| &mut network.driver_options))
    },
    Setting { key: "internal", field: "/Internal", ..Setting::new(Form::Switch(|network| &mut network.internal)) },
    Setting { key: "enable_ipv6", field: "/EnableIPv6", ..Setting::new(Form::Switch(|network| &mut network.ipv6)) },
    Setting { key: "labels", field: "/Labels", ..Setting::new(Form::Labels(|network| &mut network.labels)) },
];

/// The settings of one of a network's subnets.
pub const SUBNET: &[Setting<Subnet>] = &[
    Setting { key: "subnet", field: "/Subnet", ..Setting::new(Form::Text(|subnet| &mut subnet.subnet)) },
    Setting { key: "gateway", field: "/Gateway", ..Setting::new(Form::Text(|subnet| &mut subnet.gateway)) },
    Setting { key: "ip_range", field: "/IPRange", ..Setting::new(Form::Text(|subnet| &mut subnet.ip_range)) },
];
