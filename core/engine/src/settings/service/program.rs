//! Lists the settings of a task's program: its command, files, user and health check.

use super::{health, run};
use crate::settings::{Form, Part, Setting};

pub(super) const ROWS: &[Setting] = &[
    Setting {
        key: "image",
        field: container_spec!("Image"),
        container: "/Image",
        ..Setting::new(Form::Text(|spec| &mut run(spec).image))
    },
    Setting {
        key: "entrypoint",
        option: "entrypoint",
        value: "COMMAND",
        help: "Replace the entrypoint of the image",
        field: container_spec!("Command"),
        container: "/Entrypoint",
        ..Setting::new(Form::Command(|spec| &mut run(spec).entrypoint))
    },
    Setting {
        key: "command",
        field: container_spec!("Args"),
        container: "/Cmd",
        ..Setting::new(Form::Command(|spec| &mut run(spec).command))
    },
    Setting {
        key: "secrets",
        option: "secret",
        value: "SPEC",
        help: "Grant a secret: NAME or source=,target=,mode=,on-change=",
        ..Setting::new(Form::Part(Part::Secrets))
    },
    Setting {
        key: "configs",
        option: "config",
        value: "SPEC",
        help: "Grant a config; same syntax as for secrets, but the target is relative to /",
        ..Setting::new(Form::Part(Part::Configs))
    },
    Setting {
        key: "environment",
        option: "env",
        value: "NAME=VALUE",
        help: "Set an environment variable; omit =VALUE to use the value from your shell",
        field: container_spec!("Env"),
        container: "/Env",
        ..Setting::new(Form::Environment(|spec| &mut run(spec).env))
    },
    Setting {
        key: "networks",
        option: "network",
        value: "NAME",
        help: "Attach a network: NAME or name=NAME,alias=OTHER",
        ..Setting::new(Form::Part(Part::Networks))
    },
    Setting {
        key: "volumes",
        option: "mount",
        value: "MOUNT",
        help: "Add a mount: type=bind|volume|tmpfs,source=,target=,readonly",
        ..Setting::new(Form::Part(Part::Mounts))
    },
    Setting {
        key: "ports",
        option: "publish",
        value: "PORT",
        help: "Publish a port: TARGET or PUBLISHED:TARGET, e.g. 8080:80",
        ..Setting::new(Form::Part(Part::Ports))
    },
    Setting {
        key: "user",
        option: "user",
        value: "USER",
        help: "Run as this user or user:group, by name or id",
        field: container_spec!("User"),
        container: "/User",
        ..Setting::new(Form::Text(|spec| &mut run(spec).user))
    },
    Setting {
        key: "group_add",
        option: "group",
        value: "GROUP",
        help: "Add a supplementary group, by name or id",
        field: container_spec!("Groups"),
        container: "/HostConfig/GroupAdd",
        ..Setting::new(Form::Texts(|spec| &mut run(spec).groups))
    },
    Setting {
        key: "working_dir",
        option: "workdir",
        value: "DIR",
        help: "Set the working directory",
        field: container_spec!("Dir"),
        container: "/WorkingDir",
        ..Setting::new(Form::Text(|spec| &mut run(spec).dir))
    },
    Setting {
        key: "hostname",
        option: "hostname",
        value: "NAME",
        help: "Set the hostname of the containers",
        field: container_spec!("Hostname"),
        container: "/Hostname",
        ..Setting::new(Form::Text(|spec| &mut run(spec).hostname))
    },
    Setting {
        key: "init",
        option: "init",
        value: "BOOL",
        help: "Run an init process that forwards signals and reaps processes",
        field: container_spec!("Init"),
        container: "/HostConfig/Init",
        ..Setting::new(Form::Switch(|spec| &mut run(spec).init))
    },
    Setting {
        key: "read_only",
        option: "read-only",
        value: "BOOL",
        help: "Mount the container's root file system as read-only",
        field: container_spec!("ReadOnly"),
        container: "/HostConfig/ReadonlyRootfs",
        ..Setting::new(Form::Switch(|spec| &mut run(spec).read_only))
    },
    Setting {
        key: "labels",
        option: "container-label",
        value: "k=v",
        help: "Set a container label",
        field: container_spec!("Labels"),
        ..Setting::new(Form::Labels(|spec| &mut run(spec).container_labels))
    },
    Setting {
        key: "stop_signal",
        option: "stop-signal",
        value: "SIGNAL",
        help: "Set the signal that stops a task, e.g. SIGINT",
        field: container_spec!("StopSignal"),
        container: "/StopSignal",
        ..Setting::new(Form::Signal(|spec| &mut run(spec).stop_signal))
    },
    Setting {
        key: "stop_grace_period",
        option: "stop-grace-period",
        value: "DURATION",
        help: "Set how long to wait for a task to stop before killing it (default 10s)",
        field: container_spec!("StopGracePeriod"),
        ..Setting::new(Form::OptionalSpan(|spec| &mut run(spec).stop_grace_ms))
    },
    Setting {
        key: "healthcheck.disable",
        option: "no-healthcheck",
        value: "BOOL",
        help: "Disable health checks, including the image's own",
        ..Setting::new(Form::NoHealthCheck(|spec| &mut run(spec).health))
    },
    Setting {
        key: "healthcheck.test",
        option: "health-cmd",
        value: "COMMAND",
        help: "Set the command that checks the health of a task",
        field: container_spec!("Healthcheck/Test"),
        container: "/Healthcheck/Test",
        ..Setting::new(Form::Test(|spec| &mut health(spec).test))
    },
    Setting {
        key: "healthcheck.interval",
        option: "health-interval",
        value: "DURATION",
        help: "Set the time between health checks (default 30s)",
        field: container_spec!("Healthcheck/Interval"),
        container: "/Healthcheck/Interval",
        ..Setting::new(Form::Span(|spec| &mut health(spec).interval_ms))
    },
    Setting {
        key: "healthcheck.timeout",
        option: "health-timeout",
        value: "DURATION",
        help: "Set the timeout of a health check (default 30s)",
        field: container_spec!("Healthcheck/Timeout"),
        container: "/Healthcheck/Timeout",
        ..Setting::new(Form::Span(|spec| &mut health(spec).timeout_ms))
    },
    Setting {
        key: "healthcheck.start_period",
        option: "health-start-period",
        value: "DURATION",
        help: "Ignore failed health checks for this long after a task starts",
        field: container_spec!("Healthcheck/StartPeriod"),
        container: "/Healthcheck/StartPeriod",
        ..Setting::new(Form::Span(|spec| &mut health(spec).start_period_ms))
    },
    Setting {
        key: "healthcheck.start_interval",
        option: "health-start-interval",
        value: "DURATION",
        help: "Set the time between health checks during the start period",
        field: container_spec!("Healthcheck/StartInterval"),
        container: "/Healthcheck/StartInterval",
        ..Setting::new(Form::Span(|spec| &mut health(spec).start_interval_ms))
    },
    Setting {
        key: "healthcheck.retries",
        option: "health-retries",
        value: "N",
        help: "Mark a task unhealthy after N consecutive failed checks (default 3)",
        field: container_spec!("Healthcheck/Retries"),
        container: "/Healthcheck/Retries",
        ..Setting::new(Form::Count(|spec| &mut health(spec).retries))
    },
];
