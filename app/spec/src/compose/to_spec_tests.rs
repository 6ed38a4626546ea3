//! Tests the names, labels, references and order of a converted stack.

use super::*;
use crate::compose::{interpolate, merge, parse_file, read_compose};

fn lookup_variable(name: &str) -> Option<String> {
    match name {
        "HOME" => Some("/home/ada".into()),
        "FROM_CALLER" => Some("yes".into()),
        _ => None,
    }
}

fn convert_text(text: &str) -> (Stack, Problems) {
    let mut problems = Problems::default();
    let tree = parse_file("c.yml", text.as_bytes(), &mut problems).unwrap();
    let tree = merge(vec![interpolate(tree, &lookup_variable, &mut problems)], &mut problems).unwrap();
    let compose = read_compose(&tree, &mut problems);
    let context = DeployContext {
        stack: "shop",
        directory: "/srv/shop",
        lookup_variable: &lookup_variable,
        read_env_file: &|path| match path {
            "a.env" => Ok(b"A=file\nB=file\n".to_vec()),
            "key.env" => Ok(b"KEY=MIICdwIB\nADANBgkq\nhkiG9w0B\n".to_vec()),
            _ => Err(crate::compose::EnvFileError::Read {
                path: path.to_owned(),
                source: std::io::Error::other("no such file"),
            }),
        },
    };
    let stack = convert_to_stack(&compose, &context, &mut problems);
    (stack, problems)
}

#[track_caller]
fn convert_valid(text: &str) -> Stack {
    let (stack, problems) = convert_text(text);
    assert_eq!(problems.all_error_lines(), Vec::<String>::new());
    stack
}

const STACK: &str = "\
services:
  web:
    image: nginx
    env_file: a.env
    environment: {B: own, FROM_CALLER: , NOBODY: }
    networks: [front, host]
    volumes: ['../data:/d', '~/x:/x', 'v:/v', 'w:/w']
    secrets: [{source: key, target: z}, db]
  api: {image: api, secrets: [shared]}
secrets:
  db: {file: db.txt, labels: {team: a}}
  key: {environment: KEY, name: the_key}
  shared: {external: true}
networks: {front: {external: true, name: edge}}
volumes: {v: , w: {external: true}}
";

#[test]
fn names_begin_with_the_stack() {
    let stack = convert_valid(STACK);
    let secrets: Vec<&str> = stack.secrets.iter().map(|secret| secret.name.as_str()).collect();
    assert_eq!(secrets, ["shared", "shop_db", "the_key"]);
    assert_eq!(stack.secrets[1].labels.get(NAMESPACE_LABEL).map(String::as_str), Some("shop"));
    assert_eq!(stack.secrets[1].labels.get("team").map(String::as_str), Some("a"));
    let services: Vec<&str> = stack.services.iter().map(|service| service.value.name.as_str()).collect();
    assert_eq!(services, ["shop_api", "shop_web"]);
    let web = &stack.services[1].value;
    assert_eq!(web.labels.get(NAMESPACE_LABEL).map(String::as_str), Some("shop"));
    let grants: Vec<(&str, &str)> =
        web.grants.iter().map(|grant| (grant.secret_name.as_str(), grant.target.as_str())).collect();
    assert_eq!(grants, [("shop_db", "db"), ("the_key", "z")]);
    assert_eq!(stack.services[0].value.grants[0].secret_name, "shared");
}

#[test]
fn references_outside_of_the_file_are_resolved() {
    let stack = convert_valid(STACK);
    let run = stack.services[1].value.run.clone().unwrap();
    assert_eq!(run.env, ["A=file", "B=own", "FROM_CALLER=yes"]);
    assert_eq!(run.networks, ["edge", "host"]);
    let mounts: Vec<(&str, &str)> =
        run.mounts.iter().map(|mount| (mount.source.as_str(), mount.target.as_str())).collect();
    assert_eq!(mounts, [("/srv/data", "/d"), ("shop_v", "/v"), ("w", "/w"), ("/home/ada/x", "/x")]);
}

#[test]
fn no_text_of_an_env_file_is_in_a_message() {
    let (_, problems) = convert_text("services: {a: {image: x, env_file: key.env, environment: [NOBODY]}}");
    let text = "service a: this line has no =, and your environment has no variable with this name";
    assert_eq!(
        problems.warnings().collect::<Vec<_>>(),
        [
            "c.yml:1:59: service a: NOBODY has no value in the file or in your environment; it stays unset".to_owned(),
            format!("key.env:2:1: {text}"),
            format!("key.env:3:1: {text}"),
        ]
    );
}

#[test]
fn the_same_services_in_any_order_give_the_same_specs() {
    let one = convert_valid(
        "services: {a: {image: x, secrets: [p, q], environment: {B: 1, A: 2}}}\nsecrets: {p: {file: p}, q: {file: q}}",
    );
    let two = convert_valid(
        "secrets: {q: {file: q}, p: {file: p}}\nservices: {a: {environment: [A=2, B=1], secrets: [q, p], image: x}}",
    );
    assert_eq!(one.services[0].value, two.services[0].value);
    assert!(one.services[0].value.update.is_some() && one.services[0].value.restart.is_some());
}

#[test]
fn undeclared_references_are_refused_by_name() {
    let (_, problems) = convert_text(
        "services:\n  a:\n    image: x\n    secrets: [db]\n    networks: [nett]\n    volumes: ['u:/u']\n    \
         env_file: b.env\n\
         secrets: {dbx: {file: x}}\nnetworks: {net: {external: true}}\n",
    );
    assert_eq!(
        problems.all_error_lines(),
        [
            "c.yml:4:15: service a: undefined secret \"db\"; did you mean dbx?",
            "c.yml:5:16: service a: undefined network \"nett\"; did you mean net?",
            "c.yml:6:15: service a: undefined volume \"u\"; declare it under the top-level `volumes:`",
            "c.yml:7:15: service a: env_file: cannot read b.env: no such file",
        ]
    );
}

#[test]
fn a_file_of_another_kind_is_named_instead_of_its_keys() {
    for (text, expected) in [
        ("apiVersion: v1\nkind: Secret\n", "c.yml:1:1: this is a Kubernetes manifest"),
        ("web: {image: x}\n", "c.yml:1:1: this looks like a service; indent it under"),
    ] {
        let lines = convert_text(text).1.all_error_lines();
        assert!(lines[0].starts_with(expected) && !lines.concat().contains("remove it"), "{lines:?}");
    }
}

#[test]
fn invalid_and_duplicate_names_are_refused() {
    let (_, problems) = convert_text(
        "name: other\nservices: {a.b: {image: x}, Web: {image: x}, web: {image: x}}\n\
         secrets: {a: {file: a, name: 'x y'}, b: {file: \
         b, name: same}, c: {file: c, name: SAME}}\n",
    );
    let lines = problems.all_error_lines();
    assert!(lines[0].starts_with("c.yml:2:12: service a.b: shop_a.b is not a valid name"), "{lines:?}");
    assert!(lines[1].contains("duplicate service shop_web"), "{lines:?}");
    assert!(lines[2].contains("secret a: x y is not a valid name"), "{lines:?}");
    assert!(lines[3].contains("duplicate secret") && lines[3].contains("the first is at c.yml:3:"), "{lines:?}");
    let warnings: Vec<String> = problems.warnings().collect();
    assert!(
        warnings.iter().any(|remark| remark.contains("the stack name other in the file is ignored")),
        "{warnings:?}"
    );
}

#[test]
fn services_of_a_stack_find_each_other_on_its_own_network() {
    let stack = convert_valid("services: {a: {image: x}, b: {image: y, networks: {default: {aliases: [c]}}}}");
    let on = |at: usize| stack.services[at].value.run.clone().unwrap().options.unwrap().networks.remove(0);
    assert_eq!(on(0).name, "shop_default");
    assert_eq!(on(0).own.unwrap().labels, [(NAMESPACE_LABEL.to_owned(), "shop".to_owned())].into());
    assert_eq!((on(0).aliases, on(1).aliases), (vec!["a".to_owned()], vec!["b".to_owned(), "c".to_owned()]));
    let shared = "services: {a: {image: x}, b: {image: y}}\nnetworks: {default: {external: true, name: edge}}";
    let stack = convert_valid(shared);
    assert_eq!(stack.services[0].value.run.as_ref().unwrap().networks, ["edge"]);
}

#[test]
fn a_mounted_socket_of_the_engine_is_reported() {
    let (_, problems) =
        convert_text("services: {a: {image: x, volumes: ['/var/run/docker.sock:/var/run/docker.sock:ro']}}");
    let warnings: Vec<String> = problems.warnings().collect();
    assert!(warnings.iter().any(|remark| remark.contains("use unix:///run/wardroom/readonly/")), "{warnings:?}");
}

#[test]
fn a_mount_that_reaches_other_secrets_is_reported() {
    let is_reported = |path: &str| {
        let (_, problems) = convert_text(&format!("services: {{a: {{image: x, volumes: ['{path}:/host:ro']}}}}"));
        problems.warnings().any(|warning| warning.contains("gives service a access"))
    };
    for path in ["/", "/var/run", "/run/wardroom/", "/run/wardroom/docker.sock", "/run/wardroom/files/b", "/var/lib"] {
        assert!(is_reported(path), "{path}");
    }
    assert!(!["/run/wardroom/readonly", "/run/wardroom2", "/var/log"].into_iter().any(is_reported));
}

#[test]
fn services_that_may_not_find_each_other_are_reported() {
    let (_, problems) = convert_text("services: {a: {image: x, deploy: {mode: global}}, b: {image: y}}");
    let warnings: Vec<String> = problems.warnings().collect();
    assert!(
        warnings.iter().any(|remark| remark.contains("shop_a may run on a different machine than shop_b")),
        "{warnings:?}"
    );
}

#[test]
fn a_config_is_mounted_at_the_root_and_a_job_ends() {
    let stack = convert_valid(
        "services: {a: {image: x, configs: [c, {source: c, target: etc/d}], deploy: {mode: replicated-job}}}\n\
         configs: {c: {content: 'listen: 80'}}",
    );
    let spec = &stack.services[0].value;
    let grants: Vec<(&str, &str)> =
        spec.grants.iter().map(|grant| (grant.secret_name.as_str(), grant.target.as_str())).collect();
    assert_eq!(grants, [("config/shop_c", "/c"), ("config/shop_c", "/etc/d")]);
    assert_eq!(spec.restart.unwrap().condition(), v1::RestartCondition::OnFailure);
}

#[test]
fn what_variables_and_files_insert_into_all_services_is_limited() {
    let long = "a".repeat(200_000);
    let lookup = &|_: &str| Some(long.clone());
    let context = DeployContext {
        stack: "s",
        directory: "/",
        lookup_variable: lookup,
        read_env_file: &|_| Ok(format!("A={long}").into_bytes()),
    };
    for setting in ["env_file: a.env", "environment: [A]", "environment: [A=$A]"] {
        let services = (0..100).map(|number| format!("  s{number}: {{image: a, {setting}}}\n")).collect::<Vec<_>>();
        let mut problems = Problems::default();
        let tree =
            crate::compose::parse_file("c.yml", format!("services:\n{}", services.concat()).as_bytes(), &mut problems);
        let tree = crate::compose::interpolate(tree.unwrap(), lookup, &mut problems);
        convert_to_stack(&crate::compose::read_compose(&tree, &mut problems), &context, &mut problems);
        let lines = problems.all_error_lines();
        assert!(lines.len() == 1 && lines[0].ends_with(InsertionBudget::EXCEEDED_MESSAGE), "{setting}: {lines:?}");
    }
}
