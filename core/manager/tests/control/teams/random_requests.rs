//! Lets the members of random teams make random requests, between those of an admin who shares secrets and takes them
//! away. No request of a member may widen what `secret access` lists, or change what the team does not own.

use std::collections::{BTreeMap, BTreeSet};

use tonic::Status;
use wardroom_api::teams::owns;
use wardroom_api::v1::{self, OperatorRole};
use wardroom_api::{CONFIG, ClusterView};
use wardroom_keys::{Random, SeededRandom};
use wardroom_view::access::{self, OperatorAccess};
use wardroom_view::format::service_name;

use super::{Control, container, create, create_team, person, secret, start, view};

const STEPS: usize = 250;
const SEEDS: [u64; 4] = [1, 2, 3, 4];
const PREFIXES: [&str; 4] = ["a_", "b_", "ab_", "c."];

/// The methods that operators may call and that change something.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Method {
    CreateSecret,
    RotateSecret,
    UpdateSecret,
    RevokeSecret,
    RemoveSecret,
    PruneVersions,
    SteerRotation,
    CreateService,
    ReplaceSpec,
    UpdateService,
    UpdateGrants,
    RollbackService,
    RemoveService,
    DeployStack,
    ChangeNetworks,
}

use Method as M;
/// The methods to draw from. Those that grant or create are listed more often, so that enough objects remain.
const METHODS: [Method; 22] = [
    M::CreateSecret,
    M::CreateSecret,
    M::CreateSecret,
    M::RotateSecret,
    M::UpdateSecret,
    M::RevokeSecret,
    M::RemoveSecret,
    M::PruneVersions,
    M::SteerRotation,
    M::CreateService,
    M::CreateService,
    M::ReplaceSpec,
    M::ReplaceSpec,
    M::UpdateService,
    M::UpdateService,
    M::UpdateGrants,
    M::UpdateGrants,
    M::RollbackService,
    M::RollbackService,
    M::RemoveService,
    M::DeployStack,
    M::ChangeNetworks,
];

struct Dice(SeededRandom);

impl Dice {
    fn below(&self, count: usize) -> usize {
        usize::try_from(self.0.next_u64() % count as u64).unwrap()
    }

    fn of<T: Clone>(&self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }

    fn name(&self) -> String {
        let name = format!("{}{}", self.of(&PREFIXES), self.below(3));
        if self.below(6) == 0 { name.to_uppercase() } else { name }
    }

    /// A name, an id, the start of an id, or the name of a version.
    fn secret(&self, view: &ClusterView) -> String {
        let mut all: Vec<&v1::Secret> = view.secrets.values().collect();
        all.sort_by_key(|secret| &secret.name);
        if all.is_empty() {
            return self.name();
        }
        let secret = self.of(&all);
        let version = secret.versions.last().map_or_default(|version| version.name.clone());
        self.of(&[secret.name.clone(), secret.name.to_uppercase(), secret.id.clone(), secret.id[..12].into(), version])
    }

    fn service(&self, view: &ClusterView) -> String {
        let mut all: Vec<&v1::Service> = view.services.values().collect();
        all.sort_by_key(|service| service_name(service));
        if all.is_empty() {
            return self.name();
        }
        let service = self.of(&all);
        self.of(&[service_name(service), &service.id]).to_owned()
    }

    fn grant(&self, view: &ClusterView) -> v1::Grant {
        let target = format!("file{}", self.below(3));
        let grant = v1::Grant { target, pinned: self.of(&[0, 0, 1]), mode: 0o444, ..Default::default() };
        let reference = self.secret(view);
        if view.secrets.contains_key(&reference) {
            v1::Grant { secret_id: reference, ..grant }
        } else {
            v1::Grant { secret_name: reference, ..grant }
        }
    }

    fn spec(&self, view: &ClusterView, name: &str) -> v1::ServiceSpec {
        v1::ServiceSpec { grants: vec![self.grant(view)], ..container(name, &[]) }
    }
}

async fn about_secret(method: Method, control: &mut Control, dice: &Dice, view: &ClusterView) -> Result<(), Status> {
    let reference = dice.secret(view);
    match method {
        M::CreateSecret => {
            let mut request = secret(&format!("{}{}", dice.of(&["", "", CONFIG]), dice.name()));
            if dice.below(4) == 0 {
                request.template_driver = "golang".into();
                request.value = Some(v1::Value::from_bytes(b"{{secret \"file0\"}}".to_vec()));
            }
            control.create_secret(request).await.map(drop)
        }
        M::RotateSecret => {
            let value = Some(v1::Value::generated(16));
            control.rotate_secret(v1::RotateSecretRequest { reference, value, ..Default::default() }).await.map(drop)
        }
        M::UpdateSecret => {
            let label_add = [("mark".to_owned(), dice.below(1_000).to_string())].into();
            control
                .update_secret(v1::UpdateSecretRequest { reference, label_add, ..Default::default() })
                .await
                .map(drop)
        }
        M::RevokeSecret => control
            .revoke_secret(v1::RevokeSecretRequest { reference, version: 1, ..Default::default() })
            .await
            .map(drop),
        M::RemoveSecret => control.remove_secret(v1::RemoveSecretRequest { reference }).await.map(drop),
        M::PruneVersions => {
            let references = dice.of(&[vec![], vec![reference]]);
            control.prune_versions(v1::PruneVersionsRequest { references, ..Default::default() }).await.map(drop)
        }
        _ => {
            let action = v1::RotationAction::Cancel.into();
            control.steer_rotation(v1::SteerRotationRequest { reference, action }).await.map(drop)
        }
    }
}

async fn send(method: Method, control: &mut Control, dice: &Dice, view: &ClusterView) -> Result<(), Status> {
    let reference = dice.service(view);
    let update = v1::UpdateServiceRequest { reference: reference.clone(), ..Default::default() };
    let name = dice.name().replace('.', "-");
    match method {
        M::CreateService => create(control, dice.spec(view, &name)).await,
        M::ReplaceSpec => control
            .update_service(v1::UpdateServiceRequest { spec: Some(dice.spec(view, "")), ..update })
            .await
            .map(drop),
        M::UpdateService => {
            control.update_service(v1::UpdateServiceRequest { add: vec![dice.grant(view)], ..update }).await.map(drop)
        }
        M::UpdateGrants => {
            let changes = vec![v1::GrantChange { service: reference, add: vec![dice.grant(view)], remove: vec![] }];
            control.update_grants(v1::UpdateGrantsRequest { changes, ..Default::default() }).await.map(drop)
        }
        M::RollbackService => {
            control.rollback_service(v1::RollbackServiceRequest { reference, ..Default::default() }).await.map(drop)
        }
        M::RemoveService => control.remove_service(v1::RemoveServiceRequest { reference }).await.map(drop),
        M::DeployStack => {
            let spec = dice.spec(view, &name);
            let planned = v1::CheckDeploymentRequest { secrets: vec![], services: vec![spec.clone()] };
            let checked = control.check_deployment(planned).await;
            // A client may go on although the check has refused it.
            let created = create(control, spec).await;
            assert!(checked.is_ok() || created.is_err(), "the check refuses what the deployment allows: {checked:?}");
            created
        }
        M::ChangeNetworks => {
            let network_add = vec![v1::ClusterNetwork { name, ..Default::default() }];
            control.update_cluster(v1::UpdateClusterRequest { network_add, ..Default::default() }).await.map(drop)
        }
        _ => about_secret(method, control, dice, view).await,
    }
}

/// Describes the objects that the team does not own, without the fields that the leader changes by itself.
fn foreign(view: &ClusterView, team: &v1::Team) -> BTreeMap<String, String> {
    let secrets = view.secrets.values().map(|secret| {
        let newest = secret.versions.iter().rev().take(secret.keep_versions as usize);
        let values: Vec<bool> = newest.map(|version| version.key_check.is_empty()).collect();
        (
            secret.name.as_str(),
            format!("secret {}", secret.id),
            format!("{} {:?} {values:?}", secret.current, secret.labels),
        )
    });
    // The revocation of a team's own secret removes its grants everywhere.
    let services = view.services.values().map(|service| {
        let grants = service.spec.iter().flat_map(|spec| &spec.grants);
        let grants: Vec<&v1::Grant> = grants.filter(|grant| !owns(&team.patterns, &grant.secret_name)).collect();
        (service_name(service), format!("service {}", service.id), format!("{grants:?}"))
    });
    let networks = view.cluster.iter().flat_map(|cluster| &cluster.networks);
    let networks = networks.map(|network| (network.name.as_str(), format!("network {}", network.name), String::new()));
    let all = secrets.chain(services).chain(networks);
    all.filter(|(name, ..)| !owns(&team.patterns, name)).map(|(_, key, facts)| (key, facts)).collect()
}

/// What a member's request has broken, if anything.
fn breach(before: &ClusterView, after: &ClusterView, member: &str) -> Option<String> {
    let operator = before.operators.values().find(|operator| operator.name == member).unwrap();
    let team = access::team_of(before, operator).unwrap();
    let listed = OperatorAccess::new(before, operator);
    let grants =
        access::team_services(after, team).into_iter().flat_map(|service| &service.spec).flat_map(|spec| &spec.grants);
    let mut received = grants.filter_map(|grant| before.secrets.get(&grant.secret_id));
    if let Some(secret) = received.find(|secret| listed.reason_for(secret).is_none()) {
        return Some(format!("a service of {} receives {}", team.name, secret.name));
    }
    (foreign(before, team) != foreign(after, team)).then(|| format!("{member} has changed what others own"))
}

/// Plays random requests. If `hole` is set, that method skips the team rules. Returns the first breach as an error, or
/// else the methods that members were allowed and those that they were denied.
async fn play(seed: u64, hole: Option<Method>) -> Result<[BTreeSet<Method>; 2], String> {
    let dice = Dice(SeededRandom::new(seed));
    let (fleet, mut admin) = start().await;
    let mut members = Vec::new();
    for team in ["red", "green", "blue", "grey", "pink"] {
        let patterns = [dice.of(&["a_*", "A*", "b_*", "ab_*", "c*", "*_1"]), dice.of(&["b_*", "c.*", "ab_2", team])];
        // Most draws overlap an earlier one.
        if create_team(&mut admin, team, &patterns).await.is_ok() {
            members.push((team, person(&fleet, team, OperatorRole::Operator, team).await));
        }
    }
    let mut outcomes = [BTreeSet::new(), BTreeSet::new()];
    let mut before = view(&mut admin).await;
    for step in 0..STEPS {
        let method = dice.of(&METHODS);
        let (name, mut member) = dice.of(&members);
        let is_admins = step < 30 || dice.below(4) == 0;
        let control = if is_admins || hole == Some(method) { &mut admin } else { &mut member };
        let answer = send(method, control, &dice, &before).await;
        let after = view(&mut admin).await;
        if !is_admins {
            if let Some(breach) = breach(&before, &after, name) {
                fleet.stop().await;
                return Err(format!("seed {seed}, step {step}, {method:?}: {breach}"));
            }
            match answer {
                Ok(()) => _ = outcomes[0].insert(method),
                Err(status) if status.code() == tonic::Code::PermissionDenied => _ = outcomes[1].insert(method),
                Err(_) => {}
            }
        }
        before = after;
    }
    fleet.stop().await;
    Ok(outcomes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_of_a_member_reaches_further_than_the_list_of_access() {
    let mut allowed = BTreeSet::new();
    let mut denied = BTreeSet::new();
    for seed in SEEDS {
        let [by_seed, refused] = play(seed, None).await.unwrap();
        allowed.extend(by_seed);
        denied.extend(refused);
    }
    assert_eq!(denied, METHODS.into(), "each rule was tried");
    assert!(allowed.len() > 10, "members were allowed only {allowed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planted_hole_is_found() {
    for hole in [M::UpdateGrants, M::RollbackService, M::RotateSecret] {
        let mut breach = None;
        for seed in SEEDS {
            breach = play(seed, Some(hole)).await.err();
            if breach.is_some() {
                break;
            }
        }
        assert!(breach.as_ref().is_some_and(|text| text.contains(&format!("{hole:?}"))), "{hole:?}: {breach:?}");
    }
}
