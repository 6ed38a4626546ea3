//! Tests that credentials are found where the store's own client finds them.

use std::fs;

use clap::Parser;

use super::*;
use crate::nouns::grammar::Arguments;
use crate::nouns::grammar::Noun;
use crate::nouns::source::Sources;

fn add(line: &str) -> SourceAdd {
    let args = ["wardroom", "source", "add"].into_iter().chain(line.split(' '));
    match Arguments::try_parse_from(args).unwrap().command {
        Some(Noun::Source(Sources::Add(add))) => *add,
        _ => panic!("{line} adds a source"),
    }
}

fn definition_for(line: &str, set: &[(&str, &str)]) -> Result<Definition, String> {
    let variable = |names: &[&str]| {
        let mut definition = names.iter().filter_map(|name| set.iter().find(|(set_name, _)| set_name == name));
        definition.next().map(|(_, value)| Zeroizing::new((*value).to_owned()))
    };
    build_definition(&add(line), &variable, &Input::Standard).map_err(|report| report.message)
}

#[test]
fn vault_logins_come_from_its_variables_and_files() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join(".vault-token"), "from-home\n").unwrap();
    let home = ("HOME", home.path().to_str().unwrap());
    let definition = definition_for("v vault", &[home, ("VAULT_ADDR", "https://v:8200")]).unwrap();
    assert_eq!(
        (definition.get(Key::Endpoint), definition.get(Key::Token)),
        (Some("https://v:8200"), Some("from-home"))
    );
    let definition = definition_for("v vault --endpoint https://w --kv 1", &[home, ("BAO_TOKEN", "t")]).unwrap();
    assert_eq!((definition.get(Key::KvVersion), definition.get(Key::Token)), (Some("1"), Some("t")));
    let line = "v vault --endpoint https://w --token-file F --cert-file F --key-file F";
    let definition = definition_for(&line.replace('F', &format!("{}/.vault-token", home.1)), &[]).unwrap();
    assert!(definition.get(Key::Token).is_some() && definition.get(Key::Certificate).is_some());
    let file = format!("{}/.vault-token", home.1);
    let tls = [("BAO_CLIENT_CERT", &*file), ("BAO_CLIENT_KEY", &file), ("BAO_TOKEN", "t"), ("VAULT_TOKEN", "stale")];
    assert_eq!(definition_for("v vault --endpoint https://w", &tls[..3]).unwrap().get(Key::Token), Some("t"));
    let saved = definition_for("v vault --endpoint https://w", &[tls[0], tls[1], ("BAO_TOKEN_PATH", &file)]).unwrap();
    assert_eq!(saved.get(Key::Token), Some("from-home"));
    assert_eq!(definition_for("v vault", &tls).err().unwrap(), "VAULT_TOKEN and BAO_TOKEN differ");
    assert_eq!(definition_for("v vault", &[home]).err().unwrap(), "--endpoint is required");
    assert_eq!(definition_for("v vault --endpoint https://w", &[]).err().unwrap(), "no Vault credentials were found");
    for (line, address) in [("v vault --endpoint http://u:PW@w", "x"), ("v vault", "https://u:PW@w")] {
        let refused = definition_for(line, &[("VAULT_ADDR", address), ("VAULT_TOKEN", "t")]).err().unwrap();
        assert!(refused.contains("contains credentials") && !refused.contains("PW"), "{refused}");
    }
    assert!(definition_for("v vault --endpoint w:8200", &[]).err().unwrap().contains("not a valid address"));
}

#[test]
fn aws_logins_come_from_variables_and_profiles() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join(".aws")).unwrap();
    let credentials = "\u{feff}[default]\r\naws_access_key_id = A\r\naws_secret_access_key=B\r\n[ci]\n\
                       aws_access_key_id=C\n\
                       aws_secret_access_key=D=\naws_session_token=E\n";
    fs::write(home.path().join(".aws/credentials"), credentials).unwrap();
    fs::write(home.path().join(".aws/config"), "[profile ci]\ns3 =\n  region = fr-par\nregion = eu-west-1\n").unwrap();
    let home = ("HOME", home.path().to_str().unwrap());
    let keys = |definition: &Definition| {
        let text = |key| definition.get(key).unwrap_or("-").to_owned();
        [Key::Region, Key::AccessKey, Key::SecretKey, Key::SessionToken].map(text).join(" ")
    };
    let environment = [home, ("AWS_ACCESS_KEY_ID", "X"), ("AWS_SECRET_ACCESS_KEY", "Y"), ("AWS_REGION", "r")];
    assert_eq!(keys(&definition_for("a aws-sm", &[home, ("AWS_REGION", "r")]).unwrap()), "r A B -");
    assert_eq!(keys(&definition_for("a aws-sm", &environment).unwrap()), "r X Y -");
    assert_eq!(keys(&definition_for("a aws-sm --profile ci", &[home]).unwrap()), "eu-west-1 C D= E");
    assert_eq!(keys(&definition_for("a aws-ssm --profile ci --region q", &environment).unwrap()), "q C D= E");
    let chosen = [home, ("AWS_DEFAULT_PROFILE", "ci"), ("AWS_SESSION_TOKEN", "stale")];
    assert_eq!(keys(&definition_for("a aws-sm", &chosen).unwrap()), "eu-west-1 C D= E");
    assert_eq!(keys(&definition_for("a aws-sm", &[&chosen[..2], &environment].concat()).unwrap()), "r X Y -");
    assert_eq!(definition_for("a aws-sm", &[home]).err().unwrap(), "--region is required");
    let endpoints = [home, ("AWS_ENDPOINT_URL", "https://all"), ("AWS_ENDPOINT_URL_SSM", "https://ssm")];
    for (kind, expected) in [("aws-ssm", "https://ssm"), ("aws-sm", "https://all")] {
        let definition = definition_for(&format!("a {kind} --profile ci"), &endpoints).unwrap();
        assert_eq!(definition.get(Key::Endpoint), Some(expected));
    }
}

#[test]
fn aws_profiles_without_permanent_keys_are_named_as_not_supported() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join(".aws")).unwrap();
    let config = "[profile role]\nrole_arn = arn:x\naws_access_key_id = A\naws_secret_access_key = B\n\
                  [profile sso]\nsso_session = corp\n[profile tool]\ncredential_process = /bin/x\n\
                  aws_access_key_id = old\naws_secret_access_key = old\n";
    fs::write(home.path().join(".aws/config"), config).unwrap();
    let set = [("HOME", home.path().to_str().unwrap()), ("AWS_REGION", "r")];
    for (profile, key) in [("role", "role_arn"), ("sso", "sso_session"), ("tool", "credential_process")] {
        let why = definition_for(&format!("a aws-sm --profile {profile}"), &set).err().unwrap();
        assert_eq!(why, format!("profile {profile} gets its credentials through {key}, which is not supported"));
    }
    let why = definition_for("a aws-sm --profile none", &set).err().unwrap();
    assert_eq!(why, "no AWS credentials were found in the environment or in profile none");
    let environment =
        [set[0], set[1], ("AWS_PROFILE", "role"), ("AWS_ACCESS_KEY_ID", "X"), ("AWS_SECRET_ACCESS_KEY", "Y")];
    assert_eq!(definition_for("a aws-sm", &environment).unwrap().get(Key::AccessKey), Some("X"));
}

#[test]
fn mariadb_logins_come_from_its_option_file() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join(".my.cnf"), "[client]\nhost=db\nuser=ada # admin\npassword=\"a#b\"\n").unwrap();
    let definition = definition_for("m mariadb", &[("HOME", home.path().to_str().unwrap())]).unwrap();
    let credentials = [Key::Endpoint, Key::User, Key::Password].map(|key| definition.get(key).unwrap_or("-"));
    assert_eq!(credentials, ["db", "ada", "a#b"]);
}

#[test]
fn errors_for_azure_and_programs_name_the_missing_option() {
    assert_eq!(definition_for("a azure-kv", &[]).err().unwrap(), "--endpoint is required");
    let missing = definition_for("a azure-kv --endpoint https://n.vault.azure.net", &[("AZURE_TENANT_ID", "t")]);
    assert_eq!(missing.err().unwrap(), "AZURE_CLIENT_ID is not set");
    assert_eq!(definition_for("a exec", &[]).err().unwrap(), "--program is required");
    assert_eq!(definition_for("a exec --program sops", &[]).unwrap().get(Key::Program), Some("sops"));
}
