//! Tests that a service can be edited as a stack file, whatever options created it.

use clap::Parser;
use wardroom_api::v1::{Service, ServiceSpec};
use wardroom_commands::nouns::grammar::Arguments;
use wardroom_commands::nouns::grammar::Noun;
use wardroom_commands::nouns::service::requests::create_spec;
use wardroom_spec::compose;

use super::begin_edit;

/// The spec that the command line creates.
fn spec(line: &str) -> ServiceSpec {
    let words = shlex::split(&format!("wardroom service create {line}")).unwrap();
    let Some(Noun::Service(wardroom_commands::nouns::service::Service::Create(create))) =
        Arguments::try_parse_from(words).unwrap().command
    else {
        panic!("{line}")
    };
    create_spec::build_spec(&create).unwrap()
}

#[test]
fn every_option_of_a_service_is_written_and_read_back() {
    for line in [
        "--name web nginx",
        "--name web --replicas 3 --env B=2 --env A='$x # y' --label a=b --constraint node.role==worker nginx:1 -g \
         'daemon off;'",
        "--name web --secret source=db,target=b,mode=0400,uid=5 --secret a --secret \
         source=c,target=/x,on-change=signal:hup nginx",
        "--name web --mount type=volume,source=v,target=/v --mount type=bind,source=/a,target=/a,readonly --mount \
         type=tmpfs,target=/t nginx",
        "--name web --publish 8080:80 --publish published=53,target=53,protocol=udp --network front --network host \
         nginx",
        "--name web --mode global --user 5:6 --group 7 --workdir /w --hostname h --init --read-only nginx",
        "--name web --stop-signal INT --stop-grace-period 90s --health-cmd 'true || false' --health-interval 1m30s \
         --health-retries 2 nginx",
        "--name web --no-healthcheck --entrypoint 'sh -c' --container-label com.x=y nginx",
        "--name web --update-parallelism 0 --update-delay 1500ms --update-failure-action rollback \
         --update-max-failure-ratio .25 --update-order start-first nginx",
        "--name web --rollback-monitor 2h --restart-condition on-failure --restart-max-attempts 3 --restart-window \
         1m --replicas-max-per-node 2 nginx",
        "--name web --limit-memory 64M --limit-cpu 0.5 --cap-add NET_ADMIN --ulimit nofile=5:6 --sysctl a.b=c \
         --host-add x:::1 --tty nginx",
        "--name web --network name=a,alias=b --config c --config source=d,target=/etc/d --publish 80-81:80-81 --mode \
         global-job nginx",
        "--name web --mount type=tmpfs,target=/t,tmpfs-size=1m --mount \
         type=volume,source=v,target=/v,volume-driver=nfs,volume-opt=a=b --log-driver json-file --log-opt \
         max-size=1m nginx",
        "--name web --env TEXT='yes' --env EMPTY= --label on=true --label v=1.10 --label n=1_000 -- sleep 1000",
        "--name web --executor files --secret db",
    ] {
        let spec = spec(line);
        let service = Service { spec: Some(spec), ..Service::default() };
        let begun = begin_edit(&service);
        assert!(
            begun.is_ok(),
            "{line}: {begun:?}\n{}",
            compose::to_yaml(&compose::write_service(service.spec.as_ref().unwrap()))
        );
    }
}

#[test]
fn a_service_that_a_stack_file_cannot_contain_is_not_edited() {
    let service = Service { spec: Some(spec("--name web --secret source=db@2,target=db nginx")), ..Service::default() };
    let refused = begin_edit(&service).unwrap_err().to_string();
    assert!(refused.contains("a stack file cannot contain"), "{refused}");
}
