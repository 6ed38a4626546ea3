//! Tests where the tasks of services with networks are placed.

use std::collections::BTreeSet;

use wardroom_api::teams::STACK_LABEL;
use wardroom_api::v1;
use wardroom_state::command::Command;
use wardroom_state::model::ids::ServiceId;

use crate::reconcile::cluster_fixture::TestCluster;
use crate::wire;

fn create(cluster: &mut TestCluster, name: &str, replicas: u32, stack: Option<&str>) {
    let network = v1::NetworkUse { name: "net".into(), own: Some(v1::Network::default()), ..Default::default() };
    let run = v1::RunSpec {
        executor: v1::Executor::Container.into(),
        image: "x".into(),
        networks: vec!["net".into()],
        options: Some(v1::ContainerOptions { networks: vec![network], ..Default::default() }.into()),
        ..Default::default()
    };
    let labels = stack.into_iter().map(|stack| (STACK_LABEL.to_owned(), stack.to_owned())).collect();
    let spec = v1::ServiceSpec { name: name.into(), replicas, labels, run: Some(run), ..Default::default() };
    let spec = wire::requested_service_spec(&cluster.state, spec, &[]).expect("the spec is valid");
    cluster.apply(Command::CreateService { id: ServiceId::new(name), spec });
    cluster.settle();
}

/// The number of live tasks, and of their nodes.
fn tasks_and_nodes(cluster: &TestCluster) -> (usize, usize) {
    let live = cluster.live();
    (live.len(), live.iter().map(|task| &task.node).collect::<BTreeSet<_>>().len())
}

#[test]
fn the_only_service_of_a_stack_is_spread() {
    let mut cluster = TestCluster::with_workers(3);
    create(&mut cluster, "web", 3, Some("shop"));
    assert_eq!(tasks_and_nodes(&cluster), (1, 1));
    cluster.settle_in_time();
    assert_eq!(tasks_and_nodes(&cluster), (3, 3));
}

#[test]
fn a_stack_that_shares_a_network_stays_together_whichever_service_comes_first() {
    let mut cluster = TestCluster::with_workers(3);
    create(&mut cluster, "web", 3, Some("shop"));
    cluster.wait_ms(1_000);
    create(&mut cluster, "db", 1, Some("shop"));
    cluster.settle_in_time();
    assert_eq!(tasks_and_nodes(&cluster), (4, 1));
}

#[test]
fn spread_replicas_join_a_later_service_only_when_they_are_replaced() {
    let mut cluster = TestCluster::with_workers(2);
    create(&mut cluster, "web", 4, None);
    assert_eq!(tasks_and_nodes(&cluster), (4, 2));
    create(&mut cluster, "db", 1, None);
    cluster.settle_in_time();
    assert_eq!(tasks_and_nodes(&cluster), (5, 2));
    cluster.update("web", |spec| spec.run.force += 1);
    cluster.settle_in_time();
    assert_eq!(tasks_and_nodes(&cluster), (5, 1));
}
