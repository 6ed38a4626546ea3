//! Tests that only missing changes are made, and that objects of other stacks are not changed.

use wardroom_spec::compose::{DeployContext, convert_to_stack, parse_file, read_compose};
use wardroom_view::testing;

use super::*;

fn stack(text: &str) -> Stack {
    let mut problems = Problems::default();
    let tree = parse_file("c.yml", text.as_bytes(), &mut problems).unwrap();
    let compose = read_compose(&tree, &mut problems);
    let context =
        DeployContext { stack: "shop", directory: "/", lookup_variable: &|_| None, read_env_file: &|_| Ok(Vec::new()) };
    let stack = convert_to_stack(&compose, &context, &mut problems);
    assert_eq!(problems.all_error_lines(), Vec::<String>::new());
    stack
}

const TEXT: &str =
    "services: {web: {image: x, secrets: [db, out]}}\nsecrets: {db: {file: db}, out: {external: true}}\n";

/// The objects in the cluster after a deployment.
fn deployed(stack: &Stack) -> (Vec<v1::Service>, Vec<v1::Secret>) {
    let services = stack.services.iter().map(|spec| {
        let mut spec = spec.value.clone();
        for grant in &mut spec.grants {
            grant.secret_id = "id".into();
        }
        if let Some(run) = &mut spec.run {
            run.force = 3;
        }
        v1::Service { version_index: 40, ..testing::service("s1", spec) }
    });
    let secrets = stack.secrets.iter().map(|secret| {
        let external = secret.origin == Origin::External;
        v1::Secret {
            name: secret.name.clone(),
            labels: if external { BTreeMap::new() } else { secret.labels.clone() },
            ..v1::Secret::default()
        }
    });
    (services.collect(), secrets.collect())
}

fn steps_and_problems(
    text: &str,
    services: &[v1::Service],
    secrets: &[v1::Secret],
    prune: bool,
) -> (Vec<Step>, Vec<String>) {
    let mut problems = Problems::default();
    let existing = ExistingObjects { services, secrets };
    let steps = list_steps(&mut stack(text), "shop", &existing, prune, &mut problems);
    (steps, problems.all_error_lines())
}

#[test]
fn the_first_deployment_creates_everything() {
    let out = v1::Secret { name: "out".into(), ..v1::Secret::default() };
    let (steps, problems) = steps_and_problems(TEXT, &[], &[out], false);
    assert_eq!(problems, Vec::<String>::new());
    assert_eq!(steps, [Step::CreateSecret(1), Step::CreateService(0)]);
    let (_, problems) = steps_and_problems(TEXT, &[], &[], false);
    assert_eq!(
        problems,
        ["c.yml:2:27: secret not found: out; it is external, so create it before you deploy the stack"]
    );
}

#[test]
fn an_unchanged_deployment_restarts_nothing() {
    let (services, secrets) = deployed(&stack(TEXT));
    let (steps, problems) = steps_and_problems(TEXT, &services, &secrets, true);
    assert_eq!(problems, Vec::<String>::new());
    let unchanged = [Step::CompareSecret(1), Step::KeepService(0, services[0].id.clone())];
    assert_eq!(steps, unchanged);

    let mut earlier = services.clone();
    let options = earlier[0].spec.as_mut().unwrap().run.as_mut().unwrap().options.as_mut().unwrap();
    assert!(options.networks[0].own.as_mut().unwrap().labels.remove(NAMESPACE_LABEL).is_some());
    assert_eq!(steps_and_problems(TEXT, &earlier, &secrets, false).0, unchanged, "an earlier release has deployed it");
}

#[test]
fn changed_services_are_updated_from_their_current_version() {
    let (services, secrets) = deployed(&stack(TEXT));
    let changed = TEXT.replace("image: x", "image: y").replace("file: db", "file: db, labels: {a: b}");
    let (steps, _) = steps_and_problems(&changed, &services, &secrets, false);
    let label = LabelChange { add: BTreeMap::from([("a".into(), "b".into())]), remove: Vec::new() };
    let update = Step::UpdateService { index: 0, id: "s1".into(), expected_version: 40, previous_update: None };
    assert_eq!(steps, [Step::CompareSecret(1), Step::LabelSecret(1, label), update]);
}

#[test]
fn objects_of_other_stacks_are_not_changed() {
    let (mut services, mut secrets) = deployed(&stack(TEXT));
    services[0].spec.as_mut().unwrap().labels.clear();
    secrets[1].labels.clear();
    let (steps, problems) = steps_and_problems(TEXT, &services, &secrets, true);
    assert_eq!(steps, []);
    assert_eq!(problems.len(), 2);
    assert!(problems[0].contains("service shop_web exists and does not belong to this stack"), "{problems:?}");
    assert!(problems[1].contains("secret shop_db exists and does not belong to this stack"), "{problems:?}");
}

#[test]
fn pruning_removes_only_unnamed_and_unused_objects() {
    let old = "services: {web: {image: x, secrets: [db, kept]}, old: {image: x, secrets: [gone]}}\n\
               secrets: {db: {file: db}, kept: \
               {file: k}, gone: {file: g}}\n";
    let (mut services, secrets) = deployed(&stack(old));
    services.push(testing::service(
        "s9",
        v1::ServiceSpec {
            name: "elsewhere".into(),
            grants: vec![v1::Grant { secret_name: "shop_kept".into(), ..v1::Grant::default() }],
            ..v1::ServiceSpec::default()
        },
    ));
    let new = "services: {web: {image: x, secrets: [db]}}\nsecrets: {db: {file: db}}\n";
    let (steps, problems) = steps_and_problems(new, &services, &secrets, true);
    assert_eq!(problems, Vec::<String>::new());
    let removals: Vec<&Step> =
        steps.iter().filter(|step| matches!(step, Step::RemoveService(_) | Step::RemoveSecret(_))).collect();
    assert_eq!(removals, [&Step::RemoveService("shop_old".into()), &Step::RemoveSecret("shop_gone".into())]);
    let (steps, _) = steps_and_problems(new, &services, &secrets, false);
    assert!(!steps.iter().any(|step| matches!(step, Step::RemoveService(_) | Step::RemoveSecret(_))));
}

#[test]
fn external_networks_that_the_cluster_lacks_are_listed() {
    let own = stack(
        "services:\n  api: {image: x, networks: [edge, default]}\n  web: {image: x, networks: [edge, host]}\n\
         networks: {edge: {external: true}}",
    );
    let unknown = |existing: &[v1::Service], cluster: &v1::Cluster| {
        unknown_networks(&own, existing, cluster).into_iter().collect::<Vec<_>>()
    };
    let empty = v1::Cluster { format: Feature::Networks as u32, ..v1::Cluster::default() };
    assert_eq!(unknown(&[], &empty), ["edge"]);

    let created = v1::ClusterNetwork { name: "edge".into(), ..v1::ClusterNetwork::default() };
    assert_eq!(unknown(&[], &v1::Cluster { networks: vec![created], ..empty.clone() }), [""; 0]);
    let other = stack("services: {proxy: {image: x, networks: [edge]}}\nnetworks: {edge: {name: edge}}");
    let other = v1::Service { spec: Some(other.services[0].value.clone()), ..v1::Service::default() };
    assert_eq!(unknown(&[other], &empty), [""; 0], "another stack defines it");
    assert_eq!(unknown(&[], &v1::Cluster::default()), [""; 0], "a network of the engines may exist");
}

#[test]
fn an_external_secret_that_no_service_uses_need_not_exist() {
    let text = "services: {web: {image: x}}\nsecrets: {out: {external: true}}\nconfigs: {site: {external: true}}\n";
    assert_eq!(steps_and_problems(text, &[], &[], false), (vec![Step::CreateService(0)], Vec::new()));
}

#[test]
fn a_secret_is_not_pruned_while_an_update_takes_it_away() {
    let (services, secrets) = deployed(&stack(TEXT));
    let (steps, _) = steps_and_problems("services: {web: {image: x}}", &services, &secrets, true);
    assert_eq!(steps.last(), Some(&Step::KeepSecret("shop_db".into(), STILL_IN_USE_REASON)));
}
