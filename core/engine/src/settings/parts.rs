//! The tables of what a service has several of: mounts, networks and their subnets.

use wardroom_api::Word;
use wardroom_api::v1::{Mount, MountKind, Network, NetworkUse, Subnet};

use super::{Form, Setting};

/// The settings of a mount.
pub const MOUNT: &[Setting<Mount>] = &[
    Setting {
        key: "type",
        option: "type",
        field: "/Type",
        ..Setting::new(Form::Choice(|it| &mut it.kind, MountKind::WORDS))
    },
    Setting { key: "source", option: "source", field: "/Source", ..Setting::new(Form::Text(|it| &mut it.source)) },
    Setting { key: "target", option: "target", field: "/Target", ..Setting::new(Form::Text(|it| &mut it.target)) },
    Setting {
        key: "read_only",
        option: "readonly",
        field: "/ReadOnly",
        ..Setting::new(Form::Switch(|it| &mut it.read_only))
    },
    Setting {
        key: "bind.propagation",
        option: "bind-propagation",
        field: "/BindOptions/Propagation",
        ..Setting::new(Form::Text(|it| &mut it.propagation))
    },
    Setting { key: "bind.selinux", ..Setting::new(Form::Text(|it| &mut it.relabel)) },
    Setting {
        key: "volume.nocopy",
        option: "volume-nocopy",
        field: "/VolumeOptions/NoCopy",
        ..Setting::new(Form::Switch(|it| &mut it.no_copy))
    },
    Setting {
        option: "volume-label",
        field: "/VolumeOptions/Labels",
        ..Setting::new(Form::Labels(|it| &mut it.volume_labels))
    },
    Setting {
        option: "volume-driver",
        field: "/VolumeOptions/DriverConfig/Name",
        ..Setting::new(Form::Text(|it| &mut it.driver))
    },
    Setting {
        option: "volume-opt",
        field: "/VolumeOptions/DriverConfig/Options",
        ..Setting::new(Form::Labels(|it| &mut it.driver_options))
    },
    Setting {
        key: "tmpfs.size",
        option: "tmpfs-size",
        field: "/TmpfsOptions/SizeBytes",
        ..Setting::new(Form::Bytes(|it| &mut it.tmpfs_bytes))
    },
    Setting {
        key: "tmpfs.mode",
        option: "tmpfs-mode",
        field: "/TmpfsOptions/Mode",
        ..Setting::new(Form::Permissions(|it| &mut it.tmpfs_mode))
    },
];

/// The settings of a service's place on a network.
pub const NETWORK_USE: &[Setting<NetworkUse>] = &[
    Setting { option: "name", ..Setting::new(Form::Text(|it| &mut it.name)) },
    Setting { key: "aliases", option: "alias", field: "/Aliases", ..Setting::new(Form::Texts(|it| &mut it.aliases)) },
    Setting { key: "ipv4_address", option: "ip", ..Setting::new(Form::Text(|it| &mut it.ipv4_address)) },
    Setting { key: "ipv6_address", option: "ip6", ..Setting::new(Form::Text(|it| &mut it.ipv6_address)) },
    Setting {
        key: "driver_opts",
        option: "driver-opt",
        field: "/DriverOpts",
        ..Setting::new(Form::Labels(|it| &mut it.driver_options))
    },
];

/// The settings of a network.
pub const NETWORK: &[Setting<Network>] = &[
    Setting { key: "driver", field: "/Driver", ..Setting::new(Form::Text(|it| &mut it.driver)) },
    Setting { key: "driver_opts", field: "/Options", ..Setting::new(Form::Labels(|it| &mut it.driver_options)) },
    Setting { key: "internal", field: "/Internal", ..Setting::new(Form::Switch(|it| &mut it.internal)) },
    Setting { key: "enable_ipv6", field: "/EnableIPv6", ..Setting::new(Form::Switch(|it| &mut it.ipv6)) },
    Setting { key: "labels", field: "/Labels", ..Setting::new(Form::Labels(|it| &mut it.labels)) },
];

/// The settings of one of a network's subnets.
pub const SUBNET: &[Setting<Subnet>] = &[
    Setting { key: "subnet", field: "/Subnet", ..Setting::new(Form::Text(|it| &mut it.subnet)) },
    Setting { key: "gateway", field: "/Gateway", ..Setting::new(Form::Text(|it| &mut it.gateway)) },
    Setting { key: "ip_range", field: "/IPRange", ..Setting::new(Form::Text(|it| &mut it.ip_range)) },
];
