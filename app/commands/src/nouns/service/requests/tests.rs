//! Tests which specs the command lines of `service create` make.

use clap::FromArgMatches;
use wardroom_api::v1::{self, Executor};
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::{self, Problems};

use super::create_spec;
use crate::nouns::grammar::Arguments;
use crate::nouns::grammar::Noun;
use crate::nouns::grammar::parser;
use crate::nouns::service::Service;

fn made(line: &str) -> Result<v1::ServiceSpec, Report> {
    let line = format!("wardroom service create {line}");
    let matches = parser().try_get_matches_from(line.split(' ')).unwrap();
    match Arguments::from_arg_matches(&matches).unwrap().command {
        Some(Noun::Service(Service::Create(create))) => create_spec::build_spec(&create),
        _ => panic!("another command"),
    }
}

fn run(line: &str) -> v1::RunSpec {
    made(line).unwrap().run.unwrap()
}

#[test]
fn an_image_with_arguments_makes_a_container() {
    let spec = made("--name web --secret db redis:7 redis-server --appendonly yes").unwrap();
    let run = spec.run.clone().unwrap();
    assert_eq!((run.executor(), run.image.as_str()), (Executor::Container, "redis:7"));
    assert_eq!(run.command, ["redis-server", "--appendonly", "yes"]);
    assert_eq!((spec.replicas, spec.global, spec.name.as_str()), (1, false, "web"));
    // All arguments after the image belong to the container, even if they look like options.
    assert_eq!(super::tests::run("--name web redis:7 --name x -d").command, ["--name", "x", "-d"]);
}

#[test]
fn a_command_after_two_dashes_makes_a_process() {
    let run = self::run("--name web --replicas 4 -- sleep --format 1000");
    assert_eq!((run.executor(), run.image.as_str()), (Executor::Process, ""));
    assert_eq!(run.command, ["sleep", "--format", "1000"]);
    let with_image = self::run("--image busybox -- sleep 1000");
    assert_eq!((with_image.executor(), with_image.image.as_str()), (Executor::Container, "busybox"));
    assert_eq!(with_image.command, ["sleep", "1000"]);
    let explicit = self::run("--executor process sleep 1000");
    assert_eq!((explicit.executor(), explicit.command.len()), (Executor::Process, 2));
}

#[test]
fn a_service_has_one_replica_by_default() {
    let made = self::made("--secret source=db_password,target=db --constraint node.role==worker -- x").unwrap();
    assert_eq!((made.replicas, made.global), (1, false));
    assert_eq!(made.grants[0].secret_name, "db_password");
    assert_eq!(made.grants[0].target, "db");
    assert_eq!(made.constraints, ["node.role==worker"]);
    assert!(made.name.contains('_'), "the name is generated: {}", made.name);
    assert_eq!(made.update, None, "the manager applies Docker's defaults");
    let global = self::made("--mode global -- x").unwrap();
    assert_eq!((global.replicas, global.global), (0, true));
}

#[test]
fn contradictory_options_are_usage_errors() {
    for line in [
        "",
        "--name web",
        "--executor files -- x",
        "--executor process",
        "--executor container",
        "--replicas 2 --mode global -- x",
        "--publish 80 -- x",
        "--hostname a -- x",
        "--nmae web redis",
        "--mount type=bind redis",
    ] {
        let report = made(line.trim()).map(|_| ()).unwrap_err();
        assert_eq!(report.exit, Exit::Usage, "{line}");
    }
    let report = made("--nmae web redis").unwrap_err();
    assert_eq!(report.message, "unexpected argument '--nmae' found");
    assert_eq!(report.hint.as_deref(), Some("a similar argument exists: --name"));
}

#[test]
fn the_files_executor_runs_no_command() {
    let run = run("--executor files --reload-unit nginx");
    assert_eq!((run.executor(), run.command.len()), (Executor::Files, 0));
    assert!(run.reload.is_some());
}

#[test]
fn every_docker_option_sets_its_field() {
    let spec = made(
        "-l a=b --container-label c=d -e X=1 -u 10:20 --group audio -w /w --hostname h --entrypoint /bin/sh --init \
         --read-only --network front --mount type=tmpfs,target=/t -p 8080:80 --stop-signal int --stop-grace-period 3s \
         --health-cmd true --health-interval 1s --constraint node.id==x --replicas-max-per-node 2 --restart-condition \
         on-failure --restart-delay 1s --restart-max-attempts 3 --restart-window 1m --update-delay 2s \
         --update-failure-action rollback --update-max-failure-ratio 0.1 --rollback-order start-first -d -q img arg",
    )
    .unwrap();
    let run = spec.run.unwrap();
    assert_eq!((run.user.as_str(), run.dir.as_str(), run.hostname.as_str()), ("10:20", "/w", "h"));
    assert_eq!((run.init, run.read_only, run.stop_signal.as_str()), (true, true, "SIGINT"));
    assert_eq!((run.stop_grace_ms, run.entrypoint.len()), (Some(3_000), 1));
    assert_eq!((run.ports.len(), run.mounts.len(), run.networks.len(), run.groups.len()), (1, 1, 1, 1));
    assert_eq!(run.health.unwrap().interval_ms, 1_000);
    assert_eq!((run.image.as_str(), run.command.len(), run.env.len()), ("img", 1, 1));
    let restart = spec.restart.unwrap();
    assert_eq!((restart.condition(), restart.window_ms), (v1::RestartCondition::OnFailure, 60_000));
    let update = spec.update.unwrap();
    assert_eq!((update.on_failure(), update.max_failure_ppm), (v1::FailureAction::Rollback, 100_000));
    assert_eq!((update.delay_ms, update.monitor_ms), (2_000, 5_000));
    assert_eq!(spec.rollback.unwrap().order(), v1::RollOrder::StartFirst);
    assert_eq!(spec.max_per_node, 2);
}

#[test]
fn a_share_of_the_processors_reaches_the_engine() {
    let file = b"services: {web: {image: busybox, cpu_shares: 512}}";
    let mut problems = Problems::default();
    let tree = compose::parse_file("c.yml", file, &mut problems).unwrap();
    let of_file = compose::read_compose(&tree, &mut problems).services["web"].spec.run.clone().unwrap();
    for run in [run("--cpu-shares 512 busybox"), of_file] {
        assert_eq!(wardroom_engine::settings::container_request(&run)["HostConfig"]["CpuShares"], 512);
    }
    assert!(problems.has_no_errors() && problems.warnings().next().is_none());
}
