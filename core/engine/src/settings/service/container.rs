//! Lists the settings that only a container has: its log driver, limits, privileges and namespaces.

use super::{options, tuning};
use crate::settings::{Form, Setting};

pub(super) const ROWS: &[Setting] = &[
    Setting {
        key: "logging.driver",
        option: "log-driver",
        value_name: "DRIVER",
        help: "Set the container log driver, e.g. json-file",
        field: "/TaskTemplate/LogDriver/Name",
        container_field: "/HostConfig/LogConfig/Type",
        ..Setting::new(Form::Text(|spec| &mut options(spec).log_driver))
    },
    Setting {
        key: "logging.options",
        option: "log-opt",
        value_name: "NAME=VALUE",
        help: "Set a log driver option",
        field: "/TaskTemplate/LogDriver/Options",
        container_field: "/HostConfig/LogConfig/Config",
        ..Setting::new(Form::LogOptions(|spec| &mut options(spec).log_options))
    },
    Setting {
        key: "cpus",
        option: "limit-cpu",
        value_name: "N",
        help: "Limit the number of CPUs per task, e.g. 0.5",
        field: "/TaskTemplate/Resources/Limits/NanoCPUs",
        container_field: "/HostConfig/NanoCpus",
        ..Setting::new(Form::Cpus(|spec| &mut options(spec).nano_cpus))
    },
    Setting {
        key: "mem_limit",
        option: "limit-memory",
        value_name: "SIZE",
        help: "Limit the memory per task, e.g. 512M",
        field: "/TaskTemplate/Resources/Limits/MemoryBytes",
        container_field: "/HostConfig/Memory",
        ..Setting::new(Form::Bytes(|spec| &mut options(spec).memory_bytes))
    },
    Setting {
        key: "pids_limit",
        option: "limit-pids",
        value_name: "N",
        help: "Limit the number of processes per task",
        field: "/TaskTemplate/Resources/Limits/Pids",
        container_field: "/HostConfig/PidsLimit",
        ..Setting::new(Form::Number(|spec| &mut options(spec).pids, &(-1..=i64::MAX)))
    },
    Setting {
        key: "mem_reservation",
        option: "reserve-memory",
        value_name: "SIZE",
        help: "Reserve memory for a task",
        field: "/TaskTemplate/Resources/Reservations/MemoryBytes",
        container_field: "/HostConfig/MemoryReservation",
        ..Setting::new(Form::Bytes(|spec| &mut options(spec).memory_reserved_bytes))
    },
    Setting {
        key: "oom_score_adj",
        option: "oom-score-adj",
        value_name: "N",
        help: "Adjust each task's OOM score, from -1000 to 1000",
        field: container_spec!("OomScoreAdj"),
        container_field: "/HostConfig/OomScoreAdj",
        ..Setting::new(Form::Number(|spec| tuning(spec, "oom_score_adj"), &(-1000..=1000)))
    },
    Setting {
        key: "cpu_shares",
        option: "cpu-shares",
        value_name: "N",
        help: "Set the relative CPU weight of a task (default 1024)",
        container_field: "/HostConfig/CpuShares",
        ..Setting::new(Form::Number(|spec| tuning(spec, "cpu_shares"), &(0..=262_144)))
    },
    Setting {
        key: "cap_add",
        option: "cap-add",
        value_name: "CAP",
        help: "Add a Linux capability",
        field: container_spec!("CapabilityAdd"),
        container_field: "/HostConfig/CapAdd",
        ..Setting::new(Form::ListWithOpposite(|spec| &mut options(spec).cap_add, |spec| &mut options(spec).cap_drop))
    },
    Setting {
        key: "cap_drop",
        option: "cap-drop",
        value_name: "CAP",
        help: "Drop a Linux capability",
        field: container_spec!("CapabilityDrop"),
        container_field: "/HostConfig/CapDrop",
        ..Setting::new(Form::ListWithOpposite(|spec| &mut options(spec).cap_drop, |spec| &mut options(spec).cap_add))
    },
    Setting {
        key: "dns",
        option: "dns",
        value_name: "ADDRESS",
        help: "Set a DNS server for the containers",
        field: container_spec!("DNSConfig/Nameservers"),
        container_field: "/HostConfig/Dns",
        ..Setting::new(Form::Texts(|spec| &mut options(spec).dns))
    },
    Setting {
        key: "dns_opt",
        option: "dns-option",
        value_name: "OPTION",
        help: "Set a DNS option",
        field: container_spec!("DNSConfig/Options"),
        container_field: "/HostConfig/DnsOptions",
        ..Setting::new(Form::Texts(|spec| &mut options(spec).dns_options))
    },
    Setting {
        key: "dns_search",
        option: "dns-search",
        value_name: "DOMAIN",
        help: "Set a DNS search domain",
        field: container_spec!("DNSConfig/Search"),
        container_field: "/HostConfig/DnsSearch",
        ..Setting::new(Form::Texts(|spec| &mut options(spec).dns_search))
    },
    Setting {
        key: "extra_hosts",
        option: "host-add",
        value_name: "NAME:ADDRESS",
        help: "Add an entry to /etc/hosts",
        field: container_spec!("Hosts"),
        container_field: "/HostConfig/ExtraHosts",
        ..Setting::new(Form::Hosts(|spec| &mut options(spec).hosts))
    },
    Setting {
        key: "sysctls",
        option: "sysctl",
        value_name: "NAME=VALUE",
        help: "Set a kernel parameter",
        field: container_spec!("Sysctls"),
        container_field: "/HostConfig/Sysctls",
        ..Setting::new(Form::Pairs(|spec| &mut options(spec).sysctls))
    },
    Setting {
        key: "ulimits",
        option: "ulimit",
        value_name: "NAME=SOFT[:HARD]",
        help: "Set a ulimit, e.g. nofile=1024:4096",
        field: container_spec!("Ulimits"),
        container_field: "/HostConfig/Ulimits",
        ..Setting::new(Form::Ulimits(|spec| &mut options(spec).ulimits))
    },
    Setting {
        key: "tty",
        option: "tty",
        value_name: "BOOL",
        help: "Allocate a terminal",
        field: container_spec!("TTY"),
        container_field: "/Tty",
        ..Setting::new(Form::Switch(|spec| &mut options(spec).tty))
    },
    Setting {
        key: "stdin_open",
        field: container_spec!("OpenStdin"),
        container_field: "/OpenStdin",
        ..Setting::new(Form::Switch(|spec| &mut options(spec).stdin))
    },
    Setting {
        key: "cgroup_parent",
        container_field: "/HostConfig/CgroupParent",
        ..Setting::new(Form::Text(|spec| &mut options(spec).cgroup_parent))
    },
    Setting {
        key: "devices",
        container_field: "/HostConfig/Devices",
        ..Setting::new(Form::Devices(|spec| &mut options(spec).devices))
    },
    Setting {
        key: "domainname",
        container_field: "/Domainname",
        ..Setting::new(Form::Text(|spec| &mut options(spec).domainname))
    },
    Setting {
        key: "ipc",
        container_field: "/HostConfig/IpcMode",
        ..Setting::new(Form::Text(|spec| &mut options(spec).ipc_mode))
    },
    Setting {
        key: "pid",
        container_field: "/HostConfig/PidMode",
        ..Setting::new(Form::Text(|spec| &mut options(spec).pid_mode))
    },
    Setting { key: "platform", ..Setting::new(Form::Text(|spec| &mut options(spec).platform)) },
    Setting {
        key: "privileged",
        container_field: "/HostConfig/Privileged",
        ..Setting::new(Form::Switch(|spec| &mut options(spec).privileged))
    },
    Setting {
        key: "runtime",
        container_field: "/HostConfig/Runtime",
        ..Setting::new(Form::Text(|spec| &mut options(spec).runtime))
    },
    Setting {
        key: "security_opt",
        container_field: "/HostConfig/SecurityOpt",
        ..Setting::new(Form::Texts(|spec| &mut options(spec).security))
    },
    Setting {
        key: "shm_size",
        container_field: "/HostConfig/ShmSize",
        ..Setting::new(Form::Bytes(|spec| &mut options(spec).shm_bytes))
    },
    Setting {
        key: "userns_mode",
        container_field: "/HostConfig/UsernsMode",
        ..Setting::new(Form::Text(|spec| &mut options(spec).userns_mode))
    },
];
