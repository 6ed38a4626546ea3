//! Lists the settings of a task's program: its command, files, user and health check.

use super::{health, run};
use crate::settings::{Form, Part, Setting};

pub(super) const ROWS: &[Setting] = &[
    Setting {
        key: "image",
        field: container_spec!("Image"),
        container_field: "/Image",
        ..Setting::new(Form::Text(|spec| &mut run(spec).image))
    },
    Setting {
        key: "entrypoint",
        option: "entrypoint",
        value_name: "COMMAND",
        help: "Replace the entrypoint of the image",
        field: container_spec!("Command"),
        container_field: "/Entrypoint",
        ..Setting::new(Form::Command(|spec| &mut run(spec).entrypoint))
    },
    Setting {
        key: "command",
        field: container_spec!("Args"),
        container_field: "/Cmd",
        ..Setting::new(Form::Command(|spec| &mut run(spec).command))
    },
    Setting {
        key: "secrets",
        option: "secret",
        value_name: "SPEC",
        help: "Grant a secret: NAME or source=,target=,mode=,on-change=",
        ..Setting::new(Form::Part(Part::Secrets))
    },
    Setting {
        key: "configs",
        option: "config",
        value_name: "SPEC",
        help: "Grant a config; same syntax as for secrets, but the target is relative to /",
        ..Setting::new(Form::Part(Part::Configs))
    },
    Setting {
        key: "environment",
        option: "env",
        value_name: "NAME=VALUE",
        help: "Set an environment variable; omit =VALUE to use the value from your shell",
        field: container_spec!("Env"),
        container_field: "/Env",
        ..Setting::new(Form::Environment(|spec| &mut run(spec).env))
    },
    Setting {
        key: "networks",
        option: "network",
        value_name: "NAME",
        help: "Attach a network: NAME or name=NAME,alias=OTHER",
        ..Setting::new(Form::Part(Part::Networks))
    },
    Setting {
        key: "volumes",
        option: "mount",
        value_name: "MOUNT",
        help: "Add a mount: type=bind|volume|tmpfs,source=,target=,readonly",
        ..Setting::new(Form::Part(Part::Mounts))
    },
    Setting {
        key: "ports",
        option: "publish",
        value_name: "PORT",
        help: "Publish a port: TARGET or PUBLISHED:TARGET, e.g. 8080:80",
        ..Setting::new(Form::Part(Part::Ports))
    },
    Setting {
        key: "user",
        option: "user",
        value_name: "USER",
        help: "Run as this user or user:group, by name or id",
        field: container_spec!("User"),
        container_field: "/User",
        ..Setting::new(Form::Text(|spec| &mut run(spec).user))
    },
    Setting {
        key: "group_add",
        option: "group",
        value_name: "GROUP",
        help: "Add a supplementary group, by name or id",
        field: container_spec!("Groups"),
        container_field: "/HostConfig/GroupAdd",
        ..Setting::new(Form::Texts(|spec| &mut run(spec).groups))
    },
    Setting {
        key: "working_dir",
        option: "workdir",
        value_name: "DIR",
        help: "Set the working directory",
        field: container_spec!("Dir"),
        container_field: "/WorkingDir",
        ..Setting::new(Form::Text(|spec| &mut run(spec).dir))
    },
    Setting {
        key: "hostname",
        option: "hostname",
        value_name: "NAME",
        help: "Set the hostname of the containers",
        field: container_spec!("Hostname"),
        container_field: "/Hostname",
        ..Setting::new(Form::Text(|spec| &mut run(spec).hostname))
    },
    Setting {
        key: "init",
        option: "init",
        value_name: "BOOL",
        help: "Run an init process that forwards signals and reaps processes",
        field: container_spec!("Init"),
        container_field: "/HostConfig/Init",
        ..Setting::new(Form::Switch(|spec| &mut run(spec).init))
    },
    Setting {
        key: "read_only",
        option: "read-only",
        value_name: "BOOL",
        help: "Mount the container's root file system as read-only",
        field: container_spec!("ReadOnly"),
        container_field: "/HostConfig/ReadonlyRootfs",
        ..Setting::new(Form::Switch(|spec| &mut run(spec).read_only))
    },
    Setting {
        key: "labels",
        option: "container-label",
        value_name: "k=v",
        help: "Set a container label",
        field: container_spec!("Labels"),
        ..Setting::new(Form::Labels(|spec| &mut run(spec).container_labels))
    },
    Setting {
        key: "stop_signal",
        option: "stop-signal",
        value_name: "SIGNAL",
        help: "Set the signal that stops a task, e.g. SIGINT",
        field: container_spec!("StopSignal"),
        container_field: "/StopSignal",
        ..Setting::new(Form::Signal(|spec| &mut run(spec).stop_signal))
    },
    Setting {
        key: "stop_grace_period",
        option: "stop-grace-period",
        value_name: "DURATION",
        help: "Set how long to wait for a task to stop before killing it (default 10s)",
        field: container_spec!("StopGracePeriod"),
        ..Setting::new(Form::OptionalDuration(|spec| &mut run(spec).stop_grace_ms))
    },
    Setting {
        key: "healthcheck.disable",
        option: "no-healthcheck",
        value_name: "BOOL",
        help: "Disable health checks, including the image's own",
        ..Setting::new(Form::NoHealthCheck(|spec| &mut run(spec).health))
    },
    Setting {
        key: "healthcheck.test",
        option: "health-cmd",
        value_name: "COMMAND",
        help: "Set the command that checks the health of a task",
        field: container_spec!("Healthcheck/Test"),
        container_field: "/Healthcheck/Test",
        ..Setting::new(Form::HealthCommand(|spec| &mut health(spec).test))
    },
    Setting {
        key: "healthcheck.interval",
        option: "health-interval",
        value_name: "DURATION",
        help: "Set the time between health checks (default 30s)",
        field: container_spec!("Healthcheck/Interval"),
        container_field: "/Healthcheck/Interval",
        ..Setting::new(Form::Duration(|spec| &mut health(spec).interval_ms))
    },
    Setting {
        key: "healthcheck.timeout",
        option: "health-timeout",
        value_name: "DURATION",
        help: "Set the timeout of a health check (default 30s)",
        field: container_spec!("Healthcheck/Timeout"),
        container_field: "/Healthcheck/Timeout",
        ..Setting::new(Form::Duration(|spec| &mut health(spec).timeout_ms))
    },
    Setting {
        key: "healthcheck.start_period",
        option: "health-start-period",
        value_name: "DURATION",
        help: "Ignore failed health checks for this long after a task starts",
        field: container_spec!("Healthcheck/StartPeriod"),
        container_field: "/Healthcheck/StartPeriod",
        ..Setting::new(Form::Duration(|spec| &mut health(spec).start_period_ms))
    },
    Setting {
        key: "healthcheck.start_interval",
        option: "health-start-interval",
        value_name: "DURATION",
        help: "Set the time between health checks during the start period",
        field: container_spec!("Healthcheck/StartInterval"),
        container_field: "/Healthcheck/StartInterval",
        ..Setting::new(Form::Duration(|spec| &mut health(spec).start_interval_ms))
    },
    Setting {
        key: "healthcheck.retries",
        option: "health-retries",
        value_name: "N",
        help: "Mark a task unhealthy after N consecutive failed checks (default 3)",
        field: container_spec!("Healthcheck/Retries"),
        container_field: "/Healthcheck/Retries",
        ..Setting::new(Form::Count(|spec| &mut health(spec).retries))
    },
];
