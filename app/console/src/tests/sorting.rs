//! Tests the order of lists: by the values of a column, and names in natural order.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Change, Changes, Node, OperatorRole, Secret, Service, Team, Teams, change, watch_message};
use wardroom_view::testing;

use super::fixture::{DAY, MINUTE, NOW, cluster, operator};
use super::play::{Play, empty};
use crate::model::{ListId, ScreenId};

fn showing(view: ClusterView) -> Play {
    let mut play = empty((120, 40));
    play.show(view);
    play
}

fn secret(name: String) -> Secret {
    testing::secret(name.clone(), name)
}

fn with_secrets(names: impl IntoIterator<Item = String>) -> ClusterView {
    let mut view = cluster();
    for name in names {
        view.secrets.insert(name.clone(), secret(name));
    }
    view
}

fn team(name: &str) -> Team {
    Team { name: name.into(), patterns: vec![format!("{name}_*")] }
}

#[test]
fn operators_sort_by_the_time_at_which_their_access_expires() {
    let mut view = cluster();
    let left = [("a", 2 * DAY), ("b", 330 * MINUTE), ("c", 100 * DAY)];
    let operators = left.map(|(name, left)| operator(name, OperatorRole::Viewer, left));
    view.operators = operators.into_iter().map(|operator| (operator.id.clone(), operator)).collect();
    let mut play = showing(view);
    play.open(ScreenId::People).shows("in 5 hours");
    assert_eq!(play.sort_by("EXPIRES").rows(), ["b", "a", "c"]);
    assert_eq!(play.sort_by("EXPIRES").rows(), ["c", "a", "b"]);
}

#[test]
fn names_are_in_natural_order_unless_another_is_chosen() {
    let names = ["x1", "x10", "x2"];
    let mut view = with_secrets(names.map(str::to_owned));
    view.teams = Some(Teams { teams: names.map(team).to_vec(), history: None });
    for name in names {
        let mut variable = secret(format!("prod.{name}"));
        variable.labels.insert(wardroom_view::environments::LABEL.into(), "prod".into());
        view.secrets.insert(variable.id.clone(), variable);
        let node = Node { id: name.into(), hostname: name.into(), ..view.nodes["id-wrk-1"].clone() };
        view.nodes.insert(name.into(), node);
        let mut service = Service { id: name.into(), ..view.services["v-api"].clone() };
        let spec = service.spec.as_mut().unwrap();
        spec.name = name.into();
        spec.labels.insert(wardroom_spec::compose::NAMESPACE_LABEL.into(), name.into());
        view.services.insert(name.into(), service);
        view.operators.insert(format!("o-{name}"), operator(name, OperatorRole::Viewer, DAY));
    }
    let mut play = showing(view);
    for screen in [
        ScreenId::Secrets,
        ScreenId::Environments,
        ScreenId::Services,
        ScreenId::Grants,
        ScreenId::Nodes,
        ScreenId::People,
    ] {
        let mut rows = play.open(screen.clone()).rows();
        rows.retain(|name| name.starts_with('x'));
        assert_eq!(rows, ["x1", "x2", "x10"], "{screen:?}");
    }
    for (screen, kind) in [(ScreenId::People, "Team"), (ScreenId::Services, "Stack")] {
        let mut rows = play.open(screen).rows();
        rows.retain(|name| name.starts_with(kind));
        assert_eq!(rows, ["x1", "x2", "x10"].map(|name| format!("{kind} {name}")));
    }
}

#[test]
fn secrets_that_arrive_together_are_put_between_the_others() {
    let mut play = showing(with_secrets(["x2", "x10", "x30"].map(str::to_owned)));
    let put = |name: &str| Change { action: Some(change::Action::Put(secret(name.to_owned()).into())) };
    let changes = ["x100", "x1", "x9", "x3", "x20"].map(put).to_vec();
    let index = play.model.cluster.index + 1;
    play.feed(watch_message::Body::Changes(Changes { changes }), index);
    let rows = play.open(ScreenId::Secrets).filter("name=x").rows();
    assert_eq!(rows, ["x1", "x2", "x3", "x9", "x10", "x20", "x30", "x100"]);
}

#[test]
fn secrets_are_found_by_a_prefix_that_ends_within_a_number() {
    let names = ["x1", "x1_a", "x2", "x10", "x19", "x20", "x100", "y007", "y008", "y010"];
    let play = showing(with_secrets(names.map(str::to_owned)));
    let found = |prefix| play.model.secrets.ids_with_prefix(prefix).map(String::as_str).collect::<Vec<_>>();
    assert_eq!(found("x1"), ["x1", "x1_a", "x10", "x19", "x100"]);
    assert_eq!(found("y00"), ["y007", "y008"]);
    assert_eq!(found("x"), names[..7]);
}

#[test]
fn tasks_sort_by_age_newest_first() {
    let mut view = cluster();
    for (id, age) in [("t-api.1", 2 * DAY), ("t-api.2", 9 * MINUTE), ("t-api.3", 120 * MINUTE)] {
        view.tasks.get_mut(id).unwrap().state_since_ms = NOW - age;
    }
    let mut play = showing(view);
    let mut rows = play.open(ScreenId::Tasks).focus(ListId::Tasks).sort_by("SINCE").rows();
    rows.retain(|name| name.starts_with("api."));
    assert_eq!(rows, ["api.2", "api.3", "api.1"]);
}
