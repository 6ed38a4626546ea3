//! Converts run specs, restart policies and update settings in both directions.

use prost::Message as _;
use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::service::{
    Executor, FailureAction, HealthCheck, Mount, MountKind, Port, Protocol, Reload, RestartCondition, RestartPolicy,
    RollOrder, RollSettings, RunSpec, ServiceSpec, UpdateStatus,
};

use super::enums::{SameNames, executor_to_proto};
use super::networks::network_to_proto;
use crate::wire::error::Failure;

pub(crate) fn requested_run(run: v1::RunSpec) -> Result<RunSpec, Failure> {
    let executor = requested_executor(&run)?;
    Ok(copy_fields!(run => RunSpec [
        image entrypoint command env user groups dir hostname init read_only networks container_labels stop_grace_ms
        force
    ] {
        executor,
        mounts: run.mounts.into_iter().map(requested_mount).collect::<Result<_, _>>()?,
        ports: run.ports.iter().map(requested_port).collect::<Result<_, _>>()?,
        stop_signal: normalize_signal(&run.stop_signal),
        health: run.health.map(|check| copy_fields!(check => HealthCheck [
            test interval_ms timeout_ms start_period_ms retries
        ] {})),
        reload: run.reload.map(requested_reload).transpose()?,
    }))
}

/// Converts the executor of a run spec, which says whether tasks run as containers, as processes, and so on.
///
/// Many container options have no field in the state's `RunSpec`, so they are stored inside the container executor in
/// encoded form. Setting such an option for any other executor is an error.
fn requested_executor(run: &v1::RunSpec) -> Result<Executor, Failure> {
    if run.take_over && run.executor() != v1::Executor::Swarm {
        return Err(Failure::invalid("only a service with the swarm executor can take over secrets; omit that option"));
    }
    let other_options = extract_other_options(run);
    let has_other_options = other_options != v1::RunSpec::default();
    let executor = match run.executor() {
        v1::Executor::Container if has_other_options => {
            return Ok(Executor::ContainerWith(other_options.encode_to_vec()));
        }
        v1::Executor::Container => return Ok(Executor::Container),
        v1::Executor::Files => Executor::Files,
        v1::Executor::Swarm => Executor::Swarm { take_over: run.take_over },
        v1::Executor::Process | v1::Executor::Unspecified => Executor::Process,
    };

    if other_options.options.as_ref().is_some_and(|options| options.job) {
        return Err(Failure::invalid(
            "only a container can be a job; to run a process once, use the mode replicated or global with \
             --restart-condition on-failure",
        ));
    }
    if has_other_options {
        let names = list_set_options(&other_options);
        return Err(Failure::invalid(format!("only containers support {names}; omit that setting")));
    }
    Ok(executor)
}

/// Returns a copy of `run` with only the container options for which the state's `RunSpec` has no fields. The state
/// stores that copy as protobuf bytes, so that a new option needs no change to the state's format.
fn extract_other_options(run: &v1::RunSpec) -> v1::RunSpec {
    let mut other_options = v1::RunSpec::default();
    if !run.mounts.iter().all(is_plain_mount) {
        other_options.mounts.clone_from(&run.mounts);
    }
    if run.ports.iter().any(|port| !port.address.is_empty() || port.on_host) {
        other_options.ports.clone_from(&run.ports);
    }
    if run.health.as_ref().is_some_and(|check| check.start_interval_ms > 0) {
        other_options.health.clone_from(&run.health);
    }
    if run.options.as_deref().is_some_and(|options| *options != v1::ContainerOptions::default()) {
        other_options.options.clone_from(&run.options);
    }
    other_options
}

/// Whether the state's [`Mount`] can hold all settings of this mount.
fn is_plain_mount(mount: &v1::Mount) -> bool {
    let plain = v1::Mount {
        kind: mount.kind,
        source: mount.source.clone(),
        target: mount.target.clone(),
        read_only: mount.read_only,
        ..v1::Mount::default()
    };
    *mount == plain
}

/// Lists the options that are set in the result of [`extract_other_options`], by their names in the API.
fn list_set_options(other_options: &v1::RunSpec) -> String {
    fn is_set<T: Default + PartialEq>(value: &T) -> bool {
        *value != T::default()
    }
    let mut names = Vec::new();
    // The macro's pattern has no `..`, so that a new field cannot be forgotten here.
    macro_rules! push_set_fields {
        ($options:expr, $($field:ident)*) => {
            let v1::ContainerOptions { $($field),* } = $options;
            $(if is_set($field) {
                names.push(stringify!($field));
            })*
        };
    }
    let options = other_options.options.as_deref().cloned().unwrap_or_default();
    push_set_fields!(&options, networks nano_cpus memory_bytes memory_reserved_bytes pids log_driver log_options hosts
        dns dns_search dns_options cap_add cap_drop sysctls ulimits tty stdin shm_bytes privileged security devices
        platform pid_mode ipc_mode userns_mode cgroup_parent runtime domainname no_entrypoint job credentials tuning);
    if is_set(&other_options.mounts) {
        names.push("mount options");
    }
    if is_set(&other_options.ports) {
        names.push("port addresses");
    }
    if is_set(&other_options.health) {
        names.push("start_interval_ms");
    }
    names.join(", ")
}

/// Decodes the options that [`extract_other_options`] has separated from a container's run spec.
fn decode_other_options(run: &RunSpec) -> v1::RunSpec {
    match &run.executor {
        // This cannot fail, because the same code encoded the options.
        Executor::ContainerWith(other_options) => v1::RunSpec::decode(other_options.as_slice()).unwrap_or_default(),
        _ => v1::RunSpec::default(),
    }
}

/// Whether the service's program runs once, so that a new value must not restart it.
pub(crate) fn runs_once(spec: &ServiceSpec) -> bool {
    match spec.restart.condition {
        RestartCondition::None => spec.run.executor != Executor::Files && !spec.run.executor.is_swarm(),
        RestartCondition::OnFailure => decode_other_options(&spec.run).options.is_some_and(|options| options.job),
        RestartCondition::Any => false,
    }
}

/// Names of the networks that workers create for a service.
pub(crate) fn networks_created_by_workers(run: &RunSpec) -> Vec<String> {
    let networks = decode_other_options(run).options.unwrap_or_default().networks;
    networks.into_iter().filter(|network| network.own.is_some()).map(|network| network.name).collect()
}

/// Returns the settings of a network, if the service uses that network and defines it.
pub(super) fn own_network_settings(run: &RunSpec, name: &str) -> Option<v1::Network> {
    if !run.networks.iter().any(|network| network == name) {
        return None;
    }
    let networks = decode_other_options(run).options.unwrap_or_default().networks;
    networks.into_iter().find(|network| network.name == name)?.own
}

/// Whether the tasks can control the machine on which they run.
pub(crate) fn controls_machine(run: &RunSpec) -> bool {
    setting_that_controls_machine(run).is_some()
}

/// Names the first setting that would let a service's tasks take over their host, or returns `None` if there is none.
///
/// Plain processes and reload hooks count, because they run as the worker's user. So do containers with access to the
/// host's files, devices or processes.
fn setting_that_controls_machine(run: &RunSpec) -> Option<&'static str> {
    let other_options = decode_other_options(run);
    let options = other_options.options.unwrap_or_default();
    if run.executor == Executor::Process {
        Some("the process executor")
    } else if run.reload.is_some() {
        Some("a reload hook")
    } else if run.mounts.iter().any(|mount| mount.kind == MountKind::Bind) {
        Some("a bind mount")
    } else if other_options.mounts.iter().any(|mount| !mount.driver_options.is_empty()) {
        // Driver options can make a volume refer to any directory of the machine.
        Some("driver options of a volume")
    } else if options.privileged {
        Some("privileged")
    } else if !options.cap_add.is_empty() {
        Some("cap_add")
    } else if !options.devices.is_empty() {
        Some("devices")
    } else if options.pid_mode == "host" || options.ipc_mode == "host" || options.userns_mode == "host" {
        Some("the host's pid, ipc or user namespace")
    } else if options.security.iter().any(|option| !option.starts_with("no-new-privileges")) {
        Some("security_opt")
    } else {
        None
    }
}

/// Names the first setting that gives the tasks any access to their machine or to other containers on it, if there is
/// one. This includes all settings that let them control the machine.
pub(crate) fn setting_that_leaves_container(state: &State, run: &RunSpec) -> Option<&'static str> {
    if let Some(setting) = setting_that_controls_machine(run) {
        return Some(setting);
    }
    let other_options = decode_other_options(run);
    let options = other_options.options.unwrap_or_default();
    let networks_with_settings: Vec<(&String, &v1::Network)> =
        options.networks.iter().filter_map(|network| Some((&network.name, network.own.as_ref()?))).collect();

    if run.networks.iter().any(|network| is_shared_namespace(network)) {
        Some("the network of the host or of another container")
    } else if is_shared_namespace(&options.pid_mode) || is_shared_namespace(&options.ipc_mode) {
        Some("the pid or ipc namespace of another container")
    } else if networks_with_settings.iter().any(|(_, network)| is_other_driver(&network.driver, &["bridge", "overlay"]))
    {
        Some("the driver of a network")
    } else if networks_with_settings.iter().any(|(_, network)| !network.driver_options.is_empty()) {
        Some("driver options of a network")
    } else if networks_with_settings.iter().any(|(name, network)| has_own_subnet(state, name, network)) {
        Some("a subnet of its own")
    } else if other_options.mounts.iter().any(|mount| is_other_driver(&mount.driver, &["local"])) {
        Some("the driver of a volume")
    } else if is_other_driver(&options.log_driver, &["json-file", "local", "none"]) {
        Some("a logging driver other than json-file, local or none")
    } else if !options.runtime.is_empty() {
        Some("a runtime")
    } else if !options.cgroup_parent.is_empty() {
        Some("cgroup_parent")
    } else {
        None
    }
}

/// Whether a network, pid or ipc mode joins the namespace of the host or of another container.
fn is_shared_namespace(mode: &str) -> bool {
    mode == "host" || mode.starts_with("container:")
}

/// Whether a driver is specified, and is not one of `safe_drivers`.
fn is_other_driver(driver: &str, safe_drivers: &[&str]) -> bool {
    !driver.is_empty() && !safe_drivers.contains(&driver)
}

/// Whether the service picks its own subnets for a network. That affects the host, because each subnet becomes a route
/// there.
///
/// Subnets that equal those of the cluster-wide network with the same name do not count, because a team member cannot
/// choose the subnets of such a network.
fn has_own_subnet(state: &State, name: &str, network: &v1::Network) -> bool {
    let cluster_network = state.networks().get(name).and_then(|stored| network_to_proto(stored).network);
    !network.subnets.is_empty() && cluster_network.is_none_or(|stored| stored.subnets != network.subnets)
}

/// Returns the encrypted credentials for the registry of the service's image. They are empty if there are none.
pub(crate) fn registry_credentials(run: &RunSpec) -> Vec<u8> {
    decode_other_options(run).options.unwrap_or_default().credentials
}

/// Normalizes `TERM` and `sigterm` to `SIGTERM`, as Docker does.
fn normalize_signal(signal: &str) -> String {
    let name = signal.to_ascii_uppercase();
    if name.is_empty() || name.starts_with("SIG") { name } else { format!("SIG{name}") }
}

fn requested_mount(mount: v1::Mount) -> Result<Mount, Failure> {
    let Some(kind) = MountKind::from_proto(mount.kind()) else {
        let target = mount.target.escape_default();
        return Err(Failure::invalid(format!("mount {target} has no type; use bind, volume or tmpfs")));
    };
    Ok(Mount { kind, source: mount.source, target: mount.target, read_only: mount.read_only })
}

fn requested_port(port: &v1::Port) -> Result<Port, Failure> {
    let protocol = Protocol::from_proto(port.protocol()).unwrap_or(Protocol::Tcp);
    Ok(Port {
        published: requested_port_number(port.published)?,
        target: requested_port_number(port.target)?,
        protocol,
    })
}

fn requested_port_number(number: u32) -> Result<u16, Failure> {
    u16::try_from(number).map_err(|_| Failure::invalid(format!("port {number} is out of range; use 1 to 65535")))
}

fn requested_reload(reload: v1::Reload) -> Result<Reload, Failure> {
    match reload.how {
        Some(v1::reload::How::Pidfile(pidfile)) => {
            Ok(Reload::Pidfile { path: pidfile.path, signal: normalize_signal(&pidfile.signal) })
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
    copy_fields!(policy => RestartPolicy [delay_ms max_attempts window_ms] {
        condition: RestartCondition::from_proto(policy.condition()).unwrap_or(RestartCondition::Any),
    })
}

/// Converts update settings, with Docker's defaults.
pub(crate) fn requested_roll(settings: Option<v1::RollSettings>) -> RollSettings {
    let Some(settings) = settings else {
        return RollSettings::default();
    };
    copy_fields!(settings => RollSettings [parallelism delay_ms monitor_ms max_failure_ppm] {
        on_failure: FailureAction::from_proto(settings.on_failure()).unwrap_or(FailureAction::Pause),
        order: RollOrder::from_proto(settings.order()).unwrap_or(RollOrder::StopFirst),
    })
}

/// Converts a run spec for clients. It leaves out the registry credentials, even though they are encrypted, and the
/// network settings that [`add_shared_network_settings`](super::add_shared_network_settings) has added.
pub(crate) fn run_spec_for_clients(run: &RunSpec) -> v1::RunSpec {
    let mut proto = self::run_spec_to_proto(run);
    if let Some(options) = &mut proto.options {
        options.credentials.clear();
        options.networks.retain_mut(|network| {
            // `own` holds a network's settings, and `external` marks those that were copied from elsewhere.
            let has_copied_settings = network.external;
            if !has_copied_settings {
                return true;
            }
            network.external = false;
            network.own = None;
            // Keep the entry only if the user has set something in it, such as aliases.
            *network != v1::NetworkUse { name: network.name.clone(), ..v1::NetworkUse::default() }
        });
    }
    proto.options.take_if(|options| **options == v1::ContainerOptions::default());
    proto
}

/// Converts a complete run spec, as a worker needs it.
pub(crate) fn run_spec_to_proto(run: &RunSpec) -> v1::RunSpec {
    // Mounts, ports and the health check may be stored twice: in the state's own fields, and in more detail in the
    // encoded options. Prefer the detailed form if it exists.
    let v1::RunSpec { mounts, ports, health, options, .. } = decode_other_options(run);
    copy_fields!(run => v1::RunSpec [
        image entrypoint command env user groups dir hostname init read_only networks container_labels stop_signal
        stop_grace_ms force
    ] {
        executor: executor_to_proto(&run.executor).into(),
        mounts: if mounts.is_empty() { run.mounts.iter().map(mount_to_proto).collect() } else { mounts },
        ports: if ports.is_empty() { run.ports.iter().copied().map(port_to_proto).collect() } else { ports },
        health: if health.is_none() { run.health.as_ref().map(health_check_to_proto) } else { health },
        reload: run.reload.as_ref().map(reload_to_proto),
        options,
        take_over: run.executor == Executor::Swarm { take_over: true },
    })
}

fn health_check_to_proto(check: &HealthCheck) -> v1::HealthCheck {
    v1::HealthCheck {
        test: check.test.clone(),
        interval_ms: check.interval_ms,
        timeout_ms: check.timeout_ms,
        start_period_ms: check.start_period_ms,
        retries: check.retries,
        ..v1::HealthCheck::default()
    }
}

fn mount_to_proto(mount: &Mount) -> v1::Mount {
    v1::Mount {
        kind: mount.kind.to_proto().into(),
        source: mount.source.clone(),
        target: mount.target.clone(),
        read_only: mount.read_only,
        ..v1::Mount::default()
    }
}

fn port_to_proto(port: Port) -> v1::Port {
    v1::Port {
        published: port.published.into(),
        target: port.target.into(),
        protocol: port.protocol.to_proto().into(),
        ..v1::Port::default()
    }
}

fn reload_to_proto(reload: &Reload) -> v1::Reload {
    let how = match reload {
        Reload::Pidfile { path, signal } => {
            v1::reload::How::Pidfile(v1::PidfileSignal { path: path.clone(), signal: signal.clone() })
        }
        Reload::Unit(unit) => v1::reload::How::Unit(unit.clone()),
        Reload::Command(args) => v1::reload::How::Command(v1::ReloadCommand { words: args.clone() }),
    };
    v1::Reload { how: Some(how) }
}

pub(crate) fn restart_policy_to_proto(policy: &RestartPolicy) -> v1::RestartPolicy {
    copy_fields!(policy => v1::RestartPolicy [delay_ms max_attempts window_ms] {
        condition: policy.condition.to_proto().into(),
    })
}

pub(crate) fn roll_settings_to_proto(settings: &RollSettings) -> v1::RollSettings {
    copy_fields!(settings => v1::RollSettings [parallelism delay_ms monitor_ms max_failure_ppm] {
        on_failure: settings.on_failure.to_proto().into(),
        order: settings.order.to_proto().into(),
    })
}

pub(crate) fn update_status_to_proto(status: &UpdateStatus) -> v1::UpdateStatus {
    copy_fields!(status => v1::UpdateStatus [started_at_ms completed_at_ms message] {
        state: status.state.to_proto().into(),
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
