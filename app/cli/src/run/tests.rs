//! Tests the grants and variables of a run, and the spec of its service.

use wardroom_api::v1;
use wardroom_report::Exit;

use super::grants::{Variable, required_secrets};
use super::user::User;
use super::*;

const CALLER: User = User { uid: 1000, gid: 100, switch_groups: None, variables: Vec::new() };

fn arguments(secrets: &[&str], env: &[&str]) -> Run {
    let owned = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect();
    Run { secrets: owned(secrets), env: owned(env), ..Run::default() }
}

#[test]
fn only_the_caller_can_read_the_files() {
    let required =
        required_secrets(&arguments(&["db", "source=api,target=key,uid=5,mode=0440"], &[]), &CALLER, &[]).unwrap();
    let owners: Vec<_> =
        required.grants.iter().map(|grant| (grant.target.as_str(), grant.uid, grant.gid, grant.mode)).collect();
    assert_eq!(owners, [("db", 1000, 100, 0o400), ("key", 5, 100, 0o440)]);
}

#[test]
fn an_empty_user_is_refused() {
    for text in ["", ":0"] {
        assert_eq!(user::resolve(Some(text)).err().unwrap().exit, Exit::Usage, "{text}");
    }
}

#[test]
fn a_secret_with_several_variables_is_granted_once() {
    let required =
        required_secrets(&arguments(&["source=db,target=pw"], &["PASSWORD=db", "KEY=api", "PW=pw"]), &CALLER, &[])
            .unwrap();
    let variable = |name: &str, target: &str| Variable { name: name.into(), target: target.into(), is_path: false };
    assert_eq!(required.variables, [variable("PASSWORD", "pw"), variable("KEY", "api"), variable("PW", "env-PW")]);
    let names: Vec<_> = required.grants.iter().map(|grant| grant.secret_name.as_str()).collect();
    assert_eq!(names, ["db", "api", "pw"]);
}

#[test]
fn a_prefix_sets_a_variable_for_every_matching_secret() {
    let secret_names =
        ["app.db-password", "app.token", "app.TF_VAR_db", "app.KEY", "dev.TOKEN", "other"].map(str::to_owned);
    let prefix = |prefix: &str, env: &[&str]| {
        let run = Run {
            env_prefix: prefix.split(' ').map(str::to_owned).collect(),
            env_path: vec!["TOKEN_FILE=app.token".into()],
            ..arguments(&[], env)
        };
        required_secrets(&run, &CALLER, &secret_names)
    };
    let required = prefix("app.", &[]).unwrap();
    let variables = required.variables.iter();
    let variables: Vec<_> =
        variables.map(|variable| (variable.name.as_str(), variable.target.as_str(), variable.is_path)).collect();
    assert_eq!(
        variables,
        [
            ("TOKEN_FILE", "app.token", true),
            ("DB_PASSWORD", "app.db-password", false),
            ("TOKEN", "app.token", false),
            ("TF_VAR_DB", "app.TF_VAR_db", false),
            ("KEY", "app.KEY", false),
            ("db-password", "app.db-password", false),
            ("token", "app.token", false),
            ("TF_VAR_db", "app.TF_VAR_db", false),
        ]
    );
    let token = |prefixes, env| {
        let variables = prefix(prefixes, env).unwrap().variables;
        variables.into_iter().find(|variable| variable.name == "TOKEN").unwrap().target
    };
    assert_eq!([token("app.", &["TOKEN=other"]), token("app. dev.", &[])], ["other", "dev.TOKEN"]);
    let twice = prefix("app.", &["TOKEN=other", "TOKEN=app.token"]).unwrap_err();
    assert_eq!(twice.message, "variable TOKEN is set twice, by other and app.token");
    assert_eq!(prefix("shop.", &[]).unwrap_err().exit, Exit::NotFound);
}

#[test]
fn more_secrets_than_the_managers_accept_are_refused() {
    let run = |count| Run { secrets: (0..count).map(|number| format!("s{number}")).collect(), ..Run::default() };
    assert!(required_secrets(&run(1_000), &CALLER, &[]).is_ok());
    assert!(required_secrets(&run(1_001), &CALLER, &[]).unwrap_err().message.contains("at most 1,000"));
}

#[test]
fn invalid_arguments_are_refused() {
    for (secrets, env) in [
        (&["source=db,on-change=restart"][..], &[][..]),
        (&["db", "source=x,target=/run/secrets/db"], &[]),
        (&["source=db,target=/etc/passwd"], &[]),
        (&[], &["PASSWORD"]),
        (&[], &["=db"]),
        (&[], &["A B=db"]),
        (&[], &["A=db", "A=api"]),
    ] {
        let report = required_secrets(&arguments(secrets, env), &CALLER, &[]).unwrap_err();
        assert_eq!(report.exit, Exit::Usage, "{secrets:?} {env:?}");
    }
    let no_command = check_arguments(&arguments(&["db"], &[])).unwrap_err();
    assert_eq!(no_command.message, "a command is required");
    assert!(check_arguments(&Run { command: vec!["true".to_owned()], ..Run::default() }).is_err());
}

#[test]
fn a_process_is_identified_by_its_id_and_start_time() {
    let identity = temporary_service::process_identity().unwrap();
    let (pid, start) = identity.split_once(':').unwrap();
    assert_eq!(pid, std::process::id().to_string());
    assert!(start.parse::<u64>().unwrap() > 0);
}

#[test]
fn a_run_creates_a_service_with_one_task_without_a_process() {
    let spec = temporary_service::service_spec("/usr/bin/psql", Vec::new(), Some("n1")).unwrap();
    assert!(spec.name.starts_with("run-") && spec.one_off, "{}", spec.name);
    assert_eq!(spec.labels["wardroom.run"], "psql");
    assert_eq!(spec.constraints, ["node.id==n1"]);
    assert_eq!(spec.restart.unwrap().condition(), v1::RestartCondition::None);
    let run = spec.run.unwrap();
    assert!(run.command.is_empty() && run.env[0].starts_with("WARDROOM_RUN_PID="), "{:?}", run.env);
}
