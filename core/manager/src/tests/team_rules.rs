//! Tests the team rule of every method that members can call. `tests/control/matrix.rs` tests the roles.

use wardroom_api::rights::Callers;
use wardroom_api::{Rpc, RpcRequest, v1};
use wardroom_state::State;
use wardroom_state::command::{Command, TeamChange};
use wardroom_state::model::ids::OperatorId;
use wardroom_state::model::node::Certificate;
use wardroom_state::model::operator::{Operator, OperatorRole};
use wardroom_state::model::service::{Mode, OnChange};

use crate::auth::caller::{Caller, Identity};
use crate::auth::team_rules;
use crate::reconcile::cluster_fixture::TestCluster;

/// ben is in the team shop. `shop_x` and `bank_x` each name a secret, a config and a service.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::with_workers(1);
    for team in ["shop", "bank"] {
        let patterns = vec![format!("{team}_*"), format!("vault:{team}_*")];
        cluster.apply(Command::Team(TeamChange::Create { name: team.into(), patterns }));
        cluster.secret(&format!("{team}_x"));
        cluster.secret(&format!("config/{team}_x"));
        cluster.service(&format!("{team}_x"), Mode::Replicated(1), Vec::new());
    }
    let operator = Operator {
        id: OperatorId::new("o1"),
        name: "ben".into(),
        role: OperatorRole::Operator,
        certificate: Certificate::default(),
        created_at_ms: 0,
        created_by: String::new(),
        version_index: 0,
    };
    cluster.apply(Command::AddOperator { operator });
    cluster.apply(Command::Team(TeamChange::SetTeam { operator: OperatorId::new("o1"), team: Some("shop".into()) }));
    cluster
}

fn decide(state: &State, request: &impl RpcRequest) -> String {
    let ben = Caller::certified(Identity::Operator(OperatorRole::Operator, "ben".into()), "o1", "local");
    match team_rules::check(state, &ben, request) {
        Ok(()) => "allowed".to_owned(),
        Err(stop) => stop.to_string().replace("Permission denied: ben of team shop ", ""),
    }
}

const EXPECTED: &str = "\
CheckDeployment   may not deploy secret bank_x: team bank owns it
CheckDeployment   may not deploy service bank_x: team bank owns it
ConfirmErasure    may not confirm the erasure of secret bank_x: team bank owns it
CreateSecret      may not create secret bank_x: team bank owns it
CreateSecret      may not use the path vault:bank_x: team bank owns it
CreateService     may not create service bank_x: team bank owns it
List              allowed
Logs              may not read the output of service bank_x: team bank owns it
PruneVersions     may not prune secret bank_x: team bank owns it
ReadConfig        may not read config bank_x: team bank owns it
Rehearse          allowed
RemoveSecret      may not remove secret bank_x: team bank owns it
RemoveService     may not remove service bank_x: team bank owns it
ReportForwarding  allowed
RevokeSecret      may not revoke secret bank_x: team bank owns it
RollbackService   may not change service bank_x: team bank owns it
RotateSecret      may not rotate secret bank_x: team bank owns it
Scan              allowed
Status            allowed
SteerRotation     may not steer the rotation of secret bank_x: team bank owns it
TestSource        may not use the path vault:bank_x: team bank owns it
UpdateCluster     may not create network bank_x: team bank owns it
UpdateCluster     may not remove network bank_x: team bank owns it
UpdateGrants      may not change service bank_x: team bank owns it
UpdateSecret      may not change secret bank_x: team bank owns it
UpdateService     may not change service bank_x: team bank owns it
Watch             allowed
";

/// Collects the decisions on requests that name an object of the other team.
struct Decisions {
    state: State,
    methods: Vec<Rpc>,
    rows: Vec<String>,
}

impl Decisions {
    fn add<R: RpcRequest>(&mut self, request_for: impl Fn(String) -> R) {
        let method = format!("{:?}", R::RPC);
        assert_eq!(decide(&self.state, &request_for("shop_x".into())), "allowed", "{method} for the team's own");
        let decision = decide(&self.state, &request_for("bank_x".into()));
        self.rows.push(format!("{method:18}{decision}"));
        self.methods.push(R::RPC);
    }
}

#[test]
fn a_member_may_name_only_what_the_team_owns() {
    let spec = |name| v1::ServiceSpec { name, ..Default::default() };
    let mut decisions = Decisions { state: cluster().state, methods: Vec::new(), rows: Vec::new() };
    decisions.add(|name| v1::CheckDeploymentRequest {
        secrets: vec![v1::PlannedSecret { name, ..Default::default() }],
        services: Vec::new(),
    });
    decisions.add(|name| v1::CheckDeploymentRequest { secrets: Vec::new(), services: vec![spec(name)] });
    decisions.add(|name| v1::ConfirmErasureRequest { file_records: vec![format!("node/task/{name}/1/file")] });
    decisions.add(|name| v1::CreateSecretRequest { name, ..Default::default() });
    decisions.add(|name| {
        let mut value = v1::Value::generated(1);
        value.source = Some(v1::value::Source::From(format!("vault:{name}")));
        v1::CreateSecretRequest { name: "shop_new".into(), value: Some(value), ..Default::default() }
    });
    decisions.add(|name| v1::CreateServiceRequest { spec: Some(spec(name)), ..Default::default() });
    decisions.add(|_| v1::ListRequest::default());
    decisions.add(|name| v1::LogsRequest { references: vec![name], ..Default::default() });
    decisions.add(|name| v1::PruneVersionsRequest { references: vec![name], ..Default::default() });
    decisions.add(|name| v1::ReadConfigRequest { reference: format!("config/{name}"), ..Default::default() });
    decisions.add(|_| v1::RehearseRequest::default());
    decisions.add(|reference| v1::RemoveSecretRequest { reference });
    decisions.add(|reference| v1::RemoveServiceRequest { reference });
    decisions.add(|_| v1::ReportForwardingRequest::default());
    decisions.add(|reference| v1::RevokeSecretRequest { reference, ..Default::default() });
    decisions.add(|reference| v1::RollbackServiceRequest { reference, ..Default::default() });
    decisions.add(|reference| v1::RotateSecretRequest { reference, ..Default::default() });
    decisions.add(|_| v1::ScanRequest::default());
    decisions.add(|_| v1::StatusRequest::default());
    decisions.add(|reference| v1::SteerRotationRequest { reference, ..Default::default() });
    decisions.add(|name| v1::TestSourceRequest { from: format!("vault:{name}"), ..Default::default() });
    decisions.add(|name| v1::UpdateClusterRequest {
        network_add: vec![v1::ClusterNetwork { name, ..Default::default() }],
        ..Default::default()
    });
    decisions.add(|name| v1::UpdateClusterRequest { network_rm: vec![name], ..Default::default() });
    decisions.add(|service| v1::UpdateGrantsRequest {
        changes: vec![v1::GrantChange { service, ..Default::default() }],
        ..Default::default()
    });
    decisions.add(|reference| v1::UpdateSecretRequest { reference, ..Default::default() });
    decisions.add(|reference| v1::UpdateServiceRequest { reference, ..Default::default() });
    decisions.add(|_| v1::WatchRequest::default());
    assert_eq!(decisions.rows, EXPECTED.lines().collect::<Vec<_>>());

    for rpc in Rpc::ALL {
        let is_for_members = matches!(rpc.rights().callers, Callers::Viewers(_) | Callers::Operators(_));
        assert_eq!(decisions.methods.contains(rpc), is_for_members, "{rpc:?} needs a case here if members can call it");
    }
}

#[test]
fn a_method_without_a_team_rule_is_denied_to_members() {
    let decision = decide(&cluster().state, &v1::CreateTeamRequest::default());
    assert_eq!(decision, "may not make this call: no team may");
}

#[test]
fn a_member_reads_a_config_of_others_only_while_a_service_of_the_team_has_it() {
    let mut cluster = cluster();
    let read = v1::ReadConfigRequest { reference: "config/bank_x".into(), ..Default::default() };
    let mut grant = TestCluster::grant("config/bank_x", OnChange::Swap);
    grant.target = "settings".into();
    cluster.update("bank_x", |spec| spec.grants.push(grant.clone()));
    assert_eq!(decide(&cluster.state, &read), "may not read config bank_x: team bank owns it");
    cluster.update("shop_x", |spec| spec.grants.push(grant));
    assert_eq!(decide(&cluster.state, &read), "allowed");
    cluster.update("shop_x", |spec| spec.grants.clear());
    assert_eq!(decide(&cluster.state, &read), "may not read config bank_x: team bank owns it");
}
