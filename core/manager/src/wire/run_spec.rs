//! Converts run specs, restart policies and update settings in both directions.

use prost::Message as _;
use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::service::{
    Executor, FailureAction, HealthCheck, Mount, MountKind, Port, Protocol, Reload, RestartCondition, RestartPolicy,
    RollOrder, RollSettings, RunSpec, UpdateStatus,
};

use super::enums::{SameNames, executor};
use crate::wire::error::Failure;

pub(crate) fn requested_run(run: v1::RunSpec) -> Result<RunSpec, Failure> {
    let rest = rest(&run);
    let executor = match run.executor() {
        other if run.take_over && other != v1::Executor::Swarm => {
            return Err(Failure::invalid(
                "only a service with the swarm executor can take over secrets; omit that option",
            ));
        }
        v1::Executor::Container if rest == v1::RunSpec::default() => Executor::Container,
        v1::Executor::Container => Executor::ContainerWith(rest.encode_to_vec()),
        _ if rest.options.as_ref().is_some_and(|options| options.job) => {
            return Err(Failure::invalid(
                "only a container can be a job; to run a process once, use the mode replicated or global with \
                 --restart-condition on-failure",
            ));
        }
        _ if rest != v1::RunSpec::default() => {
            return Err(Failure::invalid(format!("only containers support {}; omit that setting", set_options(&rest))));
        }
        v1::Executor::Files => Executor::Files,
        v1::Executor::Swarm => Executor::Swarm { take_over: run.take_over },
        v1::Executor::Process | v1::Executor::Unspecified => Executor::Process,
    };
    Ok(copied!(run => RunSpec [
        image entrypoint command env user groups dir hostname init read_only networks container_labels stop_grace_ms
        force
    ] {
        executor,
        mounts: run.mounts.into_iter().map(requested_mount).collect::<Result<_, _>>()?,
        ports: run.ports.iter().map(requested_port).collect::<Result<_, _>>()?,
        stop_signal: signal_name(&run.stop_signal),
        health: run.health.map(|check| copied!(check => HealthCheck [
            test interval_ms timeout_ms start_period_ms retries
        ] {})),
        reload: run.reload.map(requested_reload).transpose()?,
    }))
}

/// The options that the state has no fields for. The state stores them in their encoded form, so that new options need
/// no new fields.
fn rest(run: &v1::RunSpec) -> v1::RunSpec {
    let is_plain_mount = |mount: &v1::Mount| {
        let plain = v1::Mount {
            kind: mount.kind,
            source: mount.source.clone(),
            target: mount.target.clone(),
            read_only: mount.read_only,
            ..v1::Mount::default()
        };
        *mount == plain
    };
    v1::RunSpec {
        mounts: if run.mounts.iter().all(is_plain_mount) { Vec::new() } else { run.mounts.clone() },
        ports: if run.ports.iter().all(|port| port.address.is_empty() && !port.on_host) {
            Vec::new()
        } else {
            run.ports.clone()
        },
        health: run.health.clone().filter(|check| check.start_interval_ms > 0),
        options: run.options.clone().filter(|options| **options != v1::ContainerOptions::default()),
        ..v1::RunSpec::default()
    }
}

/// The names of the options that [`rest`] separated, as in the API.
fn set_options(rest: &v1::RunSpec) -> String {
    fn is_set<T: Default + PartialEq>(value: &T) -> bool {
        *value != T::default()
    }
    // All fields are listed, so that a new one cannot be forgotten here.
    macro_rules! set {
        ($options:expr, $($field:ident)*) => {{
            let v1::ContainerOptions { $($field),* } = $options;
            [$((stringify!($field), is_set($field))),*]
        }};
    }
    let options = rest.options.as_deref().cloned().unwrap_or_default();
    let options = set!(&options, networks nano_cpus memory_bytes memory_reserved_bytes pids log_driver log_options hosts
        dns dns_search dns_options cap_add cap_drop sysctls ulimits tty stdin shm_bytes privileged security devices
        platform pid_mode ipc_mode userns_mode cgroup_parent runtime domainname no_entrypoint job credentials tuning);
    let others = [
        ("mount options", is_set(&rest.mounts)),
        ("port addresses", is_set(&rest.ports)),
        ("start_interval_ms", is_set(&rest.health)),
    ];
    let names = options.into_iter().chain(others).filter(|(_, is_set)| *is_set).map(|(name, _)| name);
    names.collect::<Vec<_>>().join(", ")
}

fn decode_other_options(run: &RunSpec) -> v1::RunSpec {
    match &run.executor {
        // This cannot fail, because the same code encoded the options.
        Executor::ContainerWith(rest) => v1::RunSpec::decode(rest.as_slice()).unwrap_or_default(),
        _ => v1::RunSpec::default(),
    }
}

/// Names of the networks that workers create for a service.
pub(crate) fn own_networks(run: &RunSpec) -> Vec<String> {
    let networks = decode_other_options(run).options.unwrap_or_default().networks;
    let own = networks.into_iter().filter(|network| network.own.is_some());
    own.map(|network| network.name).collect()
}

/// The settings of a network, if the service has them.
pub(super) fn own_network(run: &RunSpec, name: &str) -> Option<v1::Network> {
    if !run.networks.iter().any(|used| used == name) {
        return None;
    }
    let networks = decode_other_options(run).options.unwrap_or_default().networks;
    networks.into_iter().find(|used| used.name == name)?.own
}

/// Whether the tasks can control the machine on which they run.
pub(crate) fn controls_machine(run: &RunSpec) -> bool {
    control_of_machine(run).is_some()
}

/// The setting that lets the tasks control their machine. Processes can, because they run as the worker's user, and so
/// can reload hooks, and containers with access to the machine's files, devices or processes.
fn control_of_machine(run: &RunSpec) -> Option<&'static str> {
    let rest = decode_other_options(run);
    let options = rest.options.unwrap_or_default();
    let modes = [&options.pid_mode, &options.ipc_mode, &options.userns_mode];
    first_given([
        ("the process executor", run.executor == Executor::Process),
        ("a reload hook", run.reload.is_some()),
        ("a bind mount", run.mounts.iter().any(|mount| mount.kind == MountKind::Bind)),
        // They can name any directory.
        ("driver options of a volume", rest.mounts.iter().any(|mount| !mount.driver_options.is_empty())),
        ("privileged", options.privileged),
        ("cap_add", !options.cap_add.is_empty()),
        ("devices", !options.devices.is_empty()),
        ("the host's pid, ipc or user namespace", modes.into_iter().any(|mode| mode == "host")),
        ("security_opt", options.security.iter().any(|option| !option.starts_with("no-new-privileges"))),
    ])
}

/// The setting that lets the tasks reach their machine or other containers on it. That is more than controlling the
/// machine.
pub(crate) fn way_out_of_container(state: &State, run: &RunSpec) -> Option<&'static str> {
    let rest = decode_other_options(run);
    let options = rest.options.unwrap_or_default();
    let is_shared = |mode: &String| mode == "host" || mode.starts_with("container:");
    let is_other = |driver: &str, plain: &[&str]| !driver.is_empty() && !plain.contains(&driver);
    let networks = || options.networks.iter().filter_map(|used| Some((&used.name, used.own.as_ref()?)));
    // A subnet becomes a route of the machine. No member can create a network of the cluster with one.
    let has_own_subnet = |(name, own): (&String, &v1::Network)| {
        let stored = state.networks().get(name).and_then(|stored| super::networks::network(stored).network);
        !own.subnets.is_empty() && stored.is_none_or(|stored| stored.subnets != own.subnets)
    };
    control_of_machine(run).or(first_given([
        ("the network of the host or of another container", run.networks.iter().any(is_shared)),
        (
            "the pid or ipc namespace of another container",
            [&options.pid_mode, &options.ipc_mode].into_iter().any(is_shared),
        ),
        ("the driver of a network", networks().any(|(_, it)| is_other(&it.driver, &["bridge", "overlay"]))),
        ("driver options of a network", networks().any(|(_, it)| !it.driver_options.is_empty())),
        ("a subnet of its own", networks().any(has_own_subnet)),
        ("the driver of a volume", rest.mounts.iter().any(|mount| is_other(&mount.driver, &["local"]))),
        (
            "a logging driver other than json-file, local or none",
            is_other(&options.log_driver, &["json-file", "local", "none"]),
        ),
        ("a runtime", !options.runtime.is_empty()),
        ("cgroup_parent", !options.cgroup_parent.is_empty()),
    ]))
}

fn first_given<const N: usize>(settings: [(&'static str, bool); N]) -> Option<&'static str> {
    settings.into_iter().find(|(_, is_given)| *is_given).map(|(name, _)| name)
}

/// The encrypted login to the registry of the service's image, or nothing.
pub(crate) fn registry_credentials(run: &RunSpec) -> Vec<u8> {
    decode_other_options(run).options.unwrap_or_default().credentials
}

/// Normalizes `TERM` and `sigterm` to `SIGTERM`, as Docker does.
fn signal_name(given: &str) -> String {
    let name = given.to_ascii_uppercase();
    if name.is_empty() || name.starts_with("SIG") { name } else { format!("SIG{name}") }
}

fn requested_mount(mount: v1::Mount) -> Result<Mount, Failure> {
    let missing = || format!("mount {} has no type; use bind, volume or tmpfs", mount.target.escape_default());
    let kind = MountKind::from_wire(mount.kind()).ok_or_else(|| Failure::invalid(missing()))?;
    Ok(Mount { kind, source: mount.source, target: mount.target, read_only: mount.read_only })
}

fn requested_port(port: &v1::Port) -> Result<Port, Failure> {
    let number = |given: u32| {
        u16::try_from(given).map_err(|_| Failure::invalid(format!("port {given} is out of range; use 1 to 65535")))
    };
    let protocol = Protocol::from_wire(port.protocol()).unwrap_or(Protocol::Tcp);
    Ok(Port { published: number(port.published)?, target: number(port.target)?, protocol })
}

fn requested_reload(reload: v1::Reload) -> Result<Reload, Failure> {
    match reload.how {
        Some(v1::reload::How::Pidfile(pidfile)) => {
            Ok(Reload::Pidfile { path: pidfile.path, signal: signal_name(&pidfile.signal) })
        }
        Some(v1::reload::How::Unit(unit)) => Ok(Reload::Unit(unit)),
        Some(v1::reload::How::Command(command)) => Ok(Reload::Command(command.words)),
        None => Err(Failure::invalid("the reload hook is empty; specify a pidfile, a unit or a command")),
    }
}

/// Converts a restart policy, with Docker's defaults.
pub(crate) fn requested_restart(policy: Option<v1::RestartPolicy>) -> RestartPolicy {
    let Some(policy) = policy else {
        return RestartPolicy::default();
    };
    copied!(policy => RestartPolicy [delay_ms max_attempts window_ms] {
        condition: RestartCondition::from_wire(policy.condition()).unwrap_or(RestartCondition::Any),
    })
}

/// Converts update settings, with Docker's defaults.
pub(crate) fn requested_roll(settings: Option<v1::RollSettings>) -> RollSettings {
    let Some(settings) = settings else {
        return RollSettings::default();
    };
    copied!(settings => RollSettings [parallelism delay_ms monitor_ms max_failure_ppm] {
        on_failure: FailureAction::from_wire(settings.on_failure()).unwrap_or(FailureAction::Pause),
        order: RollOrder::from_wire(settings.order()).unwrap_or(RollOrder::StopFirst),
    })
}

/// The run spec for clients, without the registry login, even in its encrypted form, and without the settings of
/// networks that the user only named.
pub(crate) fn shown_run(run: &RunSpec) -> v1::RunSpec {
    let mut shown = self::run(run);
    if let Some(options) = &mut shown.options {
        options.credentials.clear();
        options.networks.retain_mut(|used| {
            if !std::mem::take(&mut used.external) {
                return true;
            }
            used.own = None;
            *used != v1::NetworkUse { name: used.name.clone(), ..v1::NetworkUse::default() }
        });
    }
    shown.options.take_if(|options| **options == v1::ContainerOptions::default());
    shown
}

pub(crate) fn run(run: &RunSpec) -> v1::RunSpec {
    let rest = decode_other_options(run);
    let or = |rest: Vec<v1::Mount>| {
        if rest.is_empty() { run.mounts.iter().map(mount).collect() } else { rest }
    };
    copied!(run => v1::RunSpec [
        image entrypoint command env user groups dir hostname init read_only networks container_labels stop_signal
        stop_grace_ms force
    ] {
        executor: executor(&run.executor).into(),
        mounts: or(rest.mounts),
        ports: if rest.ports.is_empty() { run.ports.iter().copied().map(port).collect() } else { rest.ports },
        health: rest.health.or_else(|| run.health.as_ref().map(health)),
        reload: run.reload.as_ref().map(reload),
        options: rest.options,
        take_over: run.executor == Executor::Swarm { take_over: true },
    })
}

fn health(check: &HealthCheck) -> v1::HealthCheck {
    v1::HealthCheck {
        test: check.test.clone(),
        interval_ms: check.interval_ms,
        timeout_ms: check.timeout_ms,
        start_period_ms: check.start_period_ms,
        retries: check.retries,
        ..v1::HealthCheck::default()
    }
}

fn mount(mount: &Mount) -> v1::Mount {
    v1::Mount {
        kind: mount.kind.wire().into(),
        source: mount.source.clone(),
        target: mount.target.clone(),
        read_only: mount.read_only,
        ..v1::Mount::default()
    }
}

fn port(port: Port) -> v1::Port {
    v1::Port {
        published: port.published.into(),
        target: port.target.into(),
        protocol: port.protocol.wire().into(),
        ..v1::Port::default()
    }
}

fn reload(reload: &Reload) -> v1::Reload {
    let how = match reload {
        Reload::Pidfile { path, signal } => {
            v1::reload::How::Pidfile(v1::PidfileSignal { path: path.clone(), signal: signal.clone() })
        }
        Reload::Unit(unit) => v1::reload::How::Unit(unit.clone()),
        Reload::Command(words) => v1::reload::How::Command(v1::ReloadCommand { words: words.clone() }),
    };
    v1::Reload { how: Some(how) }
}

pub(crate) fn restart(policy: &RestartPolicy) -> v1::RestartPolicy {
    copied!(policy => v1::RestartPolicy [delay_ms max_attempts window_ms] {
        condition: policy.condition.wire().into(),
    })
}

pub(crate) fn roll(settings: &RollSettings) -> v1::RollSettings {
    copied!(settings => v1::RollSettings [parallelism delay_ms monitor_ms max_failure_ppm] {
        on_failure: settings.on_failure.wire().into(),
        order: settings.order.wire().into(),
    })
}

pub(crate) fn update_status(status: &UpdateStatus) -> v1::UpdateStatus {
    copied!(status => v1::UpdateStatus [started_at_ms completed_at_ms message] {
        state: status.state.wire().into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_that_only_containers_have_is_named() {
        let options = v1::ContainerOptions { cap_add: vec!["NET_ADMIN".into()], pids: 9, ..Default::default() };
        let run = v1::RunSpec { options: Some(options.into()), ..Default::default() };
        let refused = requested_run(run).expect_err("a process has no capabilities to add").to_string();
        assert!(refused.contains("only containers support pids, cap_add;"), "{refused}");
        let job = v1::ContainerOptions { job: true, ..Default::default() };
        let refused = requested_run(v1::RunSpec { options: Some(job.into()), ..Default::default() });
        assert!(refused.is_err_and(|refused| refused.to_string().starts_with("only a container can be a job;")));
    }
}
