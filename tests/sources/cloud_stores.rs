//! Checks the sources for AWS and Azure against local stand-ins, which check signatures and tokens. The vendors' own
//! libraries write the values, or read the same ones.

use std::path::Path;
use std::process::Command;

use harness::ports::reserved_port;
use harness::process::{CommandOutput, Demo};
use harness::servers::{aws_or_skip, cloud_mock, start_server};

use crate::binary;

fn stdout_of(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// Creates a certificate for a server on loopback. Returns the files with the certificate and its CA.
pub(crate) fn loopback_certificate(demo: &Demo, dir: &Path) -> [String; 2] {
    let [pem, root] = ["server.pem", "ca.pem"].map(|name| dir.join(name).display().to_string());
    demo.run(&["source", "add", "services", "certificate"]).ok();
    std::fs::write(&root, demo.run(&["source", "ca", "services"]).ok()).unwrap();
    demo.run(&["secret", "create", "tls", "--from", "services:127.0.0.1", "--max-age", "1d"]).ok();
    std::fs::write(&pem, held(demo, "tls")).unwrap();
    [pem, root]
}

/// The value that a program of the cluster receives.
fn held(demo: &Demo, secret: &str) -> String {
    let show = format!("cat $WARDROOM_SECRETS_DIR/{secret}");
    demo.run(&["run", "--secret", secret, "--", "sh", "-c", &show]).ok()
}

#[test]
fn secrets_follow_aws_and_azure() {
    let Some(aws) = aws_or_skip("the stores of AWS and Azure") else {
        return;
    };
    let demo = Demo::empty(&binary());
    let url = format!("http://{}", aws.address());
    let login = |id: &str, key: &str, mut command: Command| {
        command.env("AWS_ACCESS_KEY_ID", id).env("AWS_SECRET_ACCESS_KEY", key);
        command
    };
    let keys = stdout_of(login("any", "any", cloud_mock("aws_store", &[&url, "login"])));
    let (id, key) = keys.split_once(' ').unwrap();
    let put = |deed: &str, name: &str, value: &str| {
        stdout_of(login(id, key, cloud_mock("aws_store", &[&url, deed, name, value])))
    };
    put("secret", "shop/db", r#"{"password":"one","port":5432}"#);
    put("parameter", "/shop/token", "t0ken");
    let add = |name: &str, kind: &str, key: &str| {
        let args = ["source", "add", name, kind, "--endpoint", &url, "--region", "eu-west-1"];
        CommandOutput::from(login(id, key, demo.command(&args)).output().unwrap())
    };
    add("aws", "aws-sm", "wrong").refused(4, &["the credentials were rejected", "the source was not added"]);
    add("aws", "aws-sm", key).ok();
    add("ssm", "aws-ssm", key).ok();
    demo.run(&["secret", "create", "db", "--from", "aws:shop/db#password"]).ok();
    let imported = demo.run(&["source", "import", "ssm:/shop", "--prefix", "shop_", "--yes"]);
    assert_eq!(imported.ok(), "shop_token\n");
    assert_eq!((held(&demo, "db").as_str(), held(&demo, "shop_token").as_str()), ("one", "t0ken"));
    put("secret", "shop/db", r#"{"password":"two"}"#);
    demo.run(&["secret", "rotate", "db", "--yes"]).ok();
    assert_eq!(held(&demo, "db"), "two");
    demo.run(&["source", "test", "aws:shop/none"]).refused(3, &["shop/none does not exist"]);

    // Azure's library requires TLS, so the vault gets a certificate of the cluster's CA for services.
    let dir = tempfile::tempdir().unwrap();
    let [pem, root] = loopback_certificate(&demo, dir.path());
    let port = reserved_port();
    let azure = start_server(cloud_mock("key_vault", &[&port.to_string(), &pem]), port);
    let read = cloud_mock("key_vault", &[&port.to_string(), &root, "db-password"]);
    assert_eq!(stdout_of(read), "one db-password other");
    let url = format!("https://{}", azure.address());
    let add = |secret: &str| {
        let args = ["source", "add", "azure", "azure-kv", "--endpoint", &url, "--ca-file", &root];
        let mut command = demo.command(&args);
        command.env("AZURE_TENANT_ID", "tenant").env("AZURE_CLIENT_ID", "app");
        command.env("AZURE_CLIENT_SECRET", secret).env("AZURE_AUTHORITY_HOST", &url);
        CommandOutput::from(command.output().unwrap())
    };
    add("wrong").refused(4, &["AADSTS7000215"]);
    add("s3cret/+").ok();
    let plan = demo.run(&["source", "import", "azure:", "--plan"]).ok();
    assert!(plan.contains("db-password") && plan.contains("other"), "{plan}");
    demo.run(&["secret", "create", "pw", "--from", "azure:db-password"]).ok();
    assert_eq!(held(&demo, "pw"), "one");
}
