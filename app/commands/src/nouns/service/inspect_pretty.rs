//! `wardroom service inspect --pretty`: prints a service in Docker's layout, plus the settings that only wardroom has.

use std::fmt::Write as _;

use wardroom_api::Labeled;
use wardroom_api::v1::{self, Executor};
use wardroom_docker::is_internal_label;
use wardroom_engine::settings::{Form, SETTINGS, Setting};
use wardroom_report::{Report, sanitize};
use wardroom_spec::config_name::{CONFIG_PREFIX, display_name};
use wardroom_spec::enum_names;
use wardroom_spec::setting_text::{format_unless_default, format_values};

use crate::batch;
use crate::session::Session;
use crate::time;

pub async fn services(references: &[String], session: &mut Session) -> Result<(), Report> {
    let mut separator = "";
    batch::for_each(references, session, async |session, reference| {
        let service = session.look_up::<v1::Service>(reference).await?;
        session.output.text(&format!("{separator}{}", render_page(&service, time::now_ms())))?;
        separator = "\n";
        Ok(())
    })
    .await
}

/// The output of `service inspect --pretty`, while it is being built. Values are stripped of control characters as they
/// are added.
#[derive(Default)]
struct Page {
    text: String,
}

impl Page {
    /// Adds a line with a name and its value, using tabs to align the values. Adds nothing if the value is empty.
    fn field(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            const TAB_WIDTH: usize = 8;
            let tabs = if name.len() + ":".len() < TAB_WIDTH { "\t\t" } else { "\t" };
            // Writing to a string cannot fail.
            let _ = writeln!(self.text, "{name}:{tabs}{}", sanitize(value));
        }
    }

    fn heading(&mut self, text: &str) {
        let _ = writeln!(self.text, "{text}:");
    }
}

fn render_page(service: &v1::Service, now_ms: i64) -> String {
    let spec = service.spec.clone().unwrap_or_default();
    let run = spec.run.clone().unwrap_or_default();
    let mut page = Page::default();
    page.field("ID", &service.id);
    page.field("Name", &spec.name);
    let mut user_labels = spec.labels.clone();
    user_labels.retain(|label, _| !is_internal_label(label));
    add_labels(&mut page, "Labels", &user_labels);
    let mode = if spec.global { "Global" } else { "Replicated" };
    page.field("Service Mode", &format!("{mode}{}", if spec.is_job() { " Job" } else { "" }));
    if !spec.global {
        page.field(" Replicas", &spec.replicas.to_string());
    }
    if let Some(status) = &service.update_status {
        add_update_status(&mut page, status, now_ms);
    }
    add_placement(&mut page, &spec);
    if spec.restart.is_some() {
        add_policy(&mut page, "RestartPolicy", &spec);
    }
    if spec.update.is_some() {
        add_policy(&mut page, "UpdateConfig", &spec);
    }
    if spec.rollback.is_some() {
        add_policy(&mut page, "RollbackConfig", &spec);
    }
    add_task_settings(&mut page, &spec, &run);
    add_mounts(&mut page, &run);
    let (configs, secrets): (Vec<_>, Vec<_>) =
        spec.grants.iter().partition(|grant| grant.secret_name.starts_with(CONFIG_PREFIX));
    add_grants(&mut page, "Secrets", &secrets);
    add_grants(&mut page, "Configs", &configs);
    page.field("Networks", &run.networks.join(" "));
    add_ports(&mut page, &run);
    add_health_check(&mut page, &spec);
    page.text
}

fn add_labels(page: &mut Page, heading: &str, labels: &std::collections::BTreeMap<String, String>) {
    if labels.is_empty() {
        return;
    }
    page.heading(heading);
    for (key, value) in labels {
        let _ = writeln!(page.text, " {}={}", sanitize(key), sanitize(value));
    }
}

fn add_update_status(page: &mut Page, status: &v1::UpdateStatus, now_ms: i64) {
    page.heading("UpdateStatus");
    page.field(" State", status.state().label());
    page.field(" Started", &time::ago(status.started_at_ms, now_ms).to_lowercase());
    page.field(" Completed", &time::ago(status.completed_at_ms, now_ms).to_lowercase());
    page.field(" Message", &status.message);
}

fn add_placement(page: &mut Page, spec: &v1::ServiceSpec) {
    if spec.constraints.is_empty() && spec.max_per_node == 0 {
        return;
    }
    page.heading("Placement");
    if !spec.constraints.is_empty() {
        page.field(" Constraints", &format!("[{}]", spec.constraints.join(" ")));
    }
    if spec.max_per_node > 0 {
        page.field(" Max Replicas Per Node", &spec.max_per_node.to_string());
    }
}

/// Adds the settings of the restart, update or rollback policy. `heading` is the policy's name in Docker's JSON.
fn add_policy(page: &mut Page, heading: &str, spec: &v1::ServiceSpec) {
    // `format_values` needs mutable access even to read a setting, so it gets a copy.
    let mut spec = spec.clone();
    page.heading(heading);
    let settings = SETTINGS.iter().filter(|setting| setting.field.split('/').any(|part| part == heading));
    for setting in settings {
        // The label comes from the last part of the stack file key, so `max_attempts` becomes `Max attempts`.
        let key = setting.key.rsplit('.').next().unwrap_or_default();
        let name = match key {
            "failure_action" => "On failure".to_owned(),
            "monitor" => "Monitoring Period".to_owned(),
            "order" => format!("{} order", heading.trim_end_matches("Config")),
            _ => format!("{}{}", key[..1].to_uppercase(), key[1..].replace('_', " ")),
        };
        let is_zero_duration = match &setting.form {
            Form::Duration(field) => *field(&mut spec) == 0,
            Form::OptionalDuration(field) => *field(&mut spec) == Some(0),
            _ => false,
        };
        if !is_zero_duration {
            let value = format_values(&setting.form, &mut spec).concat();
            page.field(&format!(" {name}"), &value);
        }
    }
}

/// Adds the section that says what each task runs, with every setting that differs from its default.
fn add_task_settings(page: &mut Page, spec: &v1::ServiceSpec, run: &v1::RunSpec) {
    let heading = match spec.executor() {
        Executor::Container => "ContainerSpec",
        Executor::Files => "FilesSpec",
        Executor::Swarm => "SwarmSpec",
        _ => "ProcessSpec",
    };
    page.heading(heading);
    if spec.executor() == Executor::Swarm {
        page.field(" Take over", if run.take_over { "yes" } else { "no" });
    }
    if let Some(reload) = &run.reload {
        page.field(" Reload", &reload_text(reload));
    }
    for setting in SETTINGS.iter().filter(|setting| !has_own_heading(setting)) {
        // A direct field of Docker's `ContainerSpec` gets Docker's name. Other settings get their stack file key.
        let name = match (setting.key, setting.field.strip_prefix("/TaskTemplate/ContainerSpec/")) {
            // Docker's JSON calls the entrypoint `Command`, which would be misleading here.
            ("entrypoint", _) => "Entrypoint",
            (_, Some(name)) if !name.contains('/') => name,
            (key, _) => key,
        };
        page.field(&format!(" {name}"), &format_unless_default(&setting.form, &mut spec.clone()).join(" "));
    }
    add_labels(page, " Labels", &run.container_labels);
}

fn has_own_heading(setting: &Setting) -> bool {
    let section = setting.key.split('.').next().unwrap_or_default();
    matches!(section, "labels" | "healthcheck" | "deploy")
}

fn reload_text(reload: &v1::Reload) -> String {
    match &reload.how {
        Some(v1::reload::How::Pidfile(pidfile)) => format!("{} to the process of {}", pidfile.signal, pidfile.path),
        Some(v1::reload::How::Unit(unit)) => format!("systemctl reload {unit}"),
        Some(v1::reload::How::Command(command)) => command.words.join(" "),
        None => String::new(),
    }
}

fn add_mounts(page: &mut Page, run: &v1::RunSpec) {
    if run.mounts.is_empty() {
        return;
    }
    page.heading("Mounts");
    for mount in &run.mounts {
        page.field(" Target", &mount.target);
        page.field("  Source", &mount.source);
        page.field("  ReadOnly", if mount.read_only { "true" } else { "false" });
        page.field("  Type", mount.kind().label());
    }
}

fn add_grants(page: &mut Page, heading: &str, grants: &[&v1::Grant]) {
    if grants.is_empty() {
        return;
    }
    page.heading(heading);
    for grant in grants {
        page.field(" Target", &grant.target);
        page.field("  Source", display_name(&grant.secret_name));
        if grant.pinned > 0 {
            page.field("  Version", &grant.pinned.to_string());
        }
        page.field("  Owner", &format!("{}:{}", grant.uid, grant.gid));
        page.field("  Mode", &format!("{:04o}", grant.mode));
        page.field("  On change", &enum_names::format_on_change(grant));
    }
}

fn add_ports(page: &mut Page, run: &v1::RunSpec) {
    if run.ports.is_empty() {
        return;
    }
    page.heading("Ports");
    for port in &run.ports {
        let protocol = enum_names::protocol_name(port.protocol);
        let mode = if port.on_host { "host" } else { "ingress" };
        let _ = writeln!(
            page.text,
            " PublishedPort = {}\n  Protocol = {protocol}\n  TargetPort = {}\n  PublishMode = {mode}",
            port.published, port.target
        );
    }
}

fn add_health_check(page: &mut Page, spec: &v1::ServiceSpec) {
    if spec.run.as_ref().is_none_or(|run| run.health.is_none()) {
        return;
    }
    page.heading("Healthcheck");
    for setting in SETTINGS {
        let value = format_unless_default(&setting.form, &mut spec.clone()).join(" ");
        if let Some((_, name)) = setting.field.split_once("/Healthcheck/")
            && !value.is_empty()
        {
            let _ = writeln!(page.text, "  {name} = {}", sanitize(&value));
        }
    }
}

#[cfg(test)]
mod tests {
    use wardroom_view::testing;

    use super::*;

    #[test]
    fn the_layout_is_the_same_as_in_docker() {
        let service = v1::Service {
            update_status: Some(v1::UpdateStatus {
                state: v1::UpdateState::Paused.into(),
                started_at_ms: 1_000,
                message: "update paused due to failure or early termination of task x".into(),
                ..v1::UpdateStatus::default()
            }),
            ..testing::service(
                "abc",
                v1::ServiceSpec {
                    labels: [("tier".to_owned(), "front\u{1b}[2J".to_owned())].into(),
                    grants: vec![v1::Grant {
                        secret_name: "db_password".into(),
                        target: "pw".into(),
                        mode: 0o444,
                        on_change: v1::OnChange::Swap.into(),
                        ..v1::Grant::default()
                    }],
                    update: Some(v1::RollSettings { parallelism: 1, monitor_ms: 5_000, ..v1::RollSettings::default() }),
                    run: Some(v1::RunSpec {
                        executor: Executor::Container.into(),
                        image: "redis:7".into(),
                        ports: vec![v1::Port { published: 80, target: 6379, ..v1::Port::default() }],
                        ..v1::RunSpec::default()
                    }),
                    ..testing::spec("web", 2)
                },
            )
        };
        assert_eq!(
            render_page(&service, 361_000),
            "ID:\t\tabc\nName:\t\tweb\nLabels:\n tier=front\u{fffd}[2J\nService Mode:\tReplicated\n Replicas:\t2\n\
             UpdateStatus:\n State:\t\tpaused\n Started:\t6 minutes ago\n \
             Message:\tupdate paused due to failure or early termination of task x\n\
             UpdateConfig:\n Parallelism:\t1\n On failure:\tpause\n Monitoring Period:\t5s\n Max failure ratio:\t0\n \
             Update order:\tstop-first\nContainerSpec:\n Image:\t\tredis:7\n\
             Secrets:\n Target:\tpw\n  Source:\tdb_password\n  Owner:\t0:0\n  Mode:\t\t0444\n  On change:\tswap\n\
             Ports:\n PublishedPort = 80\n  Protocol = tcp\n  TargetPort = 6379\n  PublishMode = ingress\n"
        );
    }
}
