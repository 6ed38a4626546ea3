//! Tests sources against a local server that sends fixed responses, based on their documentation and on users' reports.

use std::io::ErrorKind;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use zeroize::Zeroizing;

use crate::{Definition, Key, Kind, Sources};

/// One request and its response: text that the request must contain, the response's status, and the response's body.
pub(crate) type Exchange = (&'static str, u16, &'static str);

/// Reads a value from a local server that sends these responses, each over its own connection.
async fn read_from_server(
    kind: Kind,
    settings: &[(Key, &str)],
    path: &str,
    exchanges: &'static [Exchange],
) -> Result<String, String> {
    let (definition, server) = start_server(kind, settings, exchanges).await;
    let value = Sources::default().read(&definition, path).await;
    server.await.unwrap();
    value.map(|result| String::from_utf8(result.value.expose().to_vec()).unwrap()).map_err(|error| error.text)
}

async fn list_from_server(
    kind: Kind,
    settings: &[(Key, &str)],
    prefix: &str,
    exchanges: &'static [Exchange],
) -> Result<Vec<String>, String> {
    let (definition, server) = start_server(kind, settings, exchanges).await;
    let paths = Sources::default().list(&definition, prefix).await;
    server.await.unwrap();
    paths.map_err(|error| error.text)
}

/// The response of the Parameter Store to a name with a slash that does not begin with one. `API_PutParameter.html` of
/// its reference has the rule: "you must include a leading forward slash character (/) when you create or reference a
/// parameter".
fn refusal_of_name(request: &str) -> Option<(u16, &'static str)> {
    let (_, name) = request.split_once("AmazonSSM.GetParameter")?.1.split_once(r#""Name":""#)?;
    let (name, _) = name.split_once('"')?;
    let refused = r#"{"__type":"ValidationException","message":"Parameter name: can't be prefixed with \"ssm\""}"#;
    (name.contains('/') && !name.starts_with('/')).then_some((400, refused))
}

/// Whether these bytes contain the headers and the whole body of an HTTP request.
fn is_complete_request(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request).to_lowercase();
    let Some((head, body)) = text.split_once("\r\n\r\n") else {
        return false;
    };
    match head.lines().find_map(|line| line.strip_prefix("content-length: ")) {
        Some(length) => body.len() >= length.parse().unwrap(),
        None => true,
    }
}

/// Starts a local server that expects these exchanges in order. Returns a source that points to it, and its task.
pub(crate) async fn start_server(
    kind: Kind,
    settings: &[(Key, &str)],
    exchanges: &'static [Exchange],
) -> (Definition, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let server = tokio::spawn(async move {
        for (expected, status, body) in exchanges {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !is_complete_request(&request) {
                assert!(stream.read_buf(&mut request).await.unwrap() > 0, "the request is whole");
            }
            let request = String::from_utf8(request).unwrap();
            assert!(request.contains(expected), "{expected} in {request}");
            let (status, body) = refusal_of_name(&request).unwrap_or((*status, *body));
            let response = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    let mut definition = Definition::new(kind);
    definition.set(Key::Endpoint, Zeroizing::new(endpoint.clone()));
    definition.set(Key::Authority, Zeroizing::new(endpoint.clone()));
    for (key, value) in settings {
        // Keeps all requests of the tests on the local server.
        let value = if *key == Key::RoleEndpoint { endpoint.as_str() } else { *value };
        definition.set(*key, Zeroizing::new(value.to_owned()));
    }
    (definition, server)
}

const TOKEN: &[(Key, &str)] = &[(Key::Token, "t0ken")];
const TOKEN_LOOKUP: Exchange = ("GET /v1/auth/token/lookup-self", 200, r#"{"data":{"ttl":0}}"#);
const FORBIDDEN: &str = r#"{"errors":["permission denied"]}"#;
const MOUNT_2: Exchange =
    ("GET /v1/sys/internal/ui/mounts/team/kv/app", 200, r#"{"data":{"path":"team/kv/","options":{"version":"2"}}}"#);

#[tokio::test]
async fn both_versions_of_a_kv_store_are_read() {
    let versioned =
        &[TOKEN_LOOKUP, MOUNT_2, ("GET /v1/team/kv/data/app ", 200, r#"{"data":{"data":{"pw":"x1"},"metadata":{}}}"#)];
    assert_eq!(read_from_server(Kind::Vault, TOKEN, "team/kv/app#pw", versioned).await, Ok("x1".into()));
    let first = &[
        TOKEN_LOOKUP,
        ("mounts/kv/app", 200, r#"{"data":{"path":"kv/","options":null}}"#),
        ("GET /v1/kv/app ", 200, r#"{"data":{"pw":"x2"}}"#),
    ];
    assert_eq!(read_from_server(Kind::Vault, TOKEN, "kv/app#pw", first).await, Ok("x2".into()));
}

#[tokio::test]
async fn a_login_with_few_rights_can_still_read() {
    let exchanges = &[
        ("lookup-self", 403, FORBIDDEN),
        ("GET /v1/sys/internal/ui/mounts ", 200, r#"{"data":{"auth":{},"secret":{}}}"#),
        ("mounts/secret/data/app", 403, FORBIDDEN),
        // The path contains `data` once, also if the user has written it.
        (
            "GET /v1/secret/data/app ",
            200,
            r#"{"data":{"data":{"pw":"x"},"metadata":{"deletion_time":"2999-01-01T00:00:00Z"}}}"#,
        ),
    ];
    assert_eq!(read_from_server(Kind::Vault, TOKEN, "secret/data/app#pw", exchanges).await, Ok("x".into()));
}

/// OpenBao refuses an invalid token with the same message as a missing permission (see `fetchACLTokenEntryAndEntity` in
/// its `vault/request_handling.go`). It does so at every path, also at those that all valid tokens may read.
#[tokio::test]
async fn an_invalid_token_of_openbao_is_not_a_missing_permission() {
    let invalid = &[("lookup-self", 403, FORBIDDEN), ("GET /v1/sys/internal/ui/mounts ", 403, FORBIDDEN)];
    for path in ["", "kv/app#pw"] {
        let why = read_from_server(Kind::Vault, TOKEN, path, invalid).await.unwrap_err();
        assert_eq!(why, "its token is no longer valid; add the source again with a new one (--replace)");
    }
    let valid = &[("lookup-self", 403, FORBIDDEN), ("ui/mounts ", 200, r#"{"data":{"auth":{},"secret":{}}}"#)];
    assert_eq!(read_from_server(Kind::Vault, TOKEN, "", valid).await, Ok(String::new()));
    let blocked = &[("lookup-self", 403, FORBIDDEN), ("ui/mounts ", 403, "<h1>Forbidden</h1>")];
    let why = read_from_server(Kind::Vault, TOKEN, "", blocked).await.unwrap_err();
    assert!(why.starts_with("cannot check whether its token is valid: the response (status 403)"), "{why}");
}

#[tokio::test]
async fn a_server_that_is_not_the_expected_store_is_reported() {
    let role: &[(Key, &str)] = &[(Key::RoleId, "r"), (Key::SecretId, "s")];
    let page = &[("", 200, "<h1>It works!</h1>")];
    let missing = &[("", 404, "<h1>Not Found</h1>")];
    for (kind, settings, store) in
        [(Kind::Vault, TOKEN, "Vault or OpenBao"), (Kind::Vault, role, "Vault or OpenBao"), (Kind::AwsSm, KEYS, "AWS")]
    {
        for (exchanges, status) in [(page, 200), (missing, 404)] {
            let why = read_from_server(kind, settings, "", exchanges).await.unwrap_err();
            let expected =
                format!("the response (status {status}) is not from {store}; check the address after --endpoint");
            assert_eq!(why, expected);
        }
    }
}

#[tokio::test]
async fn a_secret_id_that_works_only_once_is_refused() {
    const LOGIN: Exchange =
        ("POST /v1/auth/approle/login", 200, r#"{"auth":{"client_token":"t","lease_duration":60}}"#);
    let settings = &[(Key::RoleId, "r"), (Key::SecretId, "s")];
    let used_up = &[LOGIN, ("POST", 400, r#"{"errors":["invalid role or secret ID"]}"#)];
    let why = read_from_server(Kind::Vault, settings, "", used_up).await.unwrap_err();
    assert!(why.starts_with("the source can log in only once") && why.contains("secret_id_num_uses=0"), "{why}");
    assert_eq!(read_from_server(Kind::Vault, settings, "", &[LOGIN, LOGIN]).await, Ok(String::new()));
}

#[tokio::test]
async fn a_token_is_renewed_without_reading_a_value() {
    let renewed = &[
        ("lookup-self", 200, r#"{"data":{"ttl":20,"creation_ttl":40,"renewable":true}}"#),
        ("POST /v1/auth/token/renew-self", 200, r#"{"auth":{"client_token":"t0ken","lease_duration":40}}"#),
    ];
    let (definition, server) = start_server(Kind::Vault, TOKEN, renewed).await;
    let sources = Sources::default();
    let next = sources.renew(&definition).await.unwrap();
    assert!(next.is_some_and(|next| next <= Duration::from_secs(30)), "{next:?}");
    server.await.unwrap();
    // The server has stopped, so a second request would fail.
    sources.renew(&definition).await.unwrap();
}

#[tokio::test]
async fn deleted_and_forbidden_values_have_different_errors() {
    let gone = &[
        TOKEN_LOOKUP,
        MOUNT_2,
        ("GET", 404, r#"{"data":{"data":null,"metadata":{"deletion_time":"2026-12-01T00:00:00Z"}}}"#),
    ];
    let why = read_from_server(Kind::Vault, TOKEN, "team/kv/app", gone).await.unwrap_err();
    assert_eq!(why, "the latest version of team/kv/data/app was deleted on 2026-12-01T00:00:00Z");
    let forbidden = &[TOKEN_LOOKUP, ("mounts", 403, FORBIDDEN), ("GET", 403, FORBIDDEN)];
    let why = read_from_server(Kind::Vault, TOKEN, "kv/app", forbidden).await.unwrap_err();
    assert!(why.contains("are not allowed to read kv/data/app, or the mount does not exist"), "{why}");
    let sealed = &[("GET", 503, r#"{"errors":["Vault is sealed"]}"#)];
    let why = read_from_server(Kind::Vault, TOKEN, "kv/app", sealed).await.unwrap_err();
    assert_eq!(why, "the server is sealed or in maintenance: Vault is sealed");
}

#[tokio::test]
async fn an_error_tells_whether_another_attempt_can_help() {
    let refused: &[(&[Exchange], ErrorKind)] = &[
        (&[("GET", 503, r#"{"errors":["Vault is sealed"]}"#)], ErrorKind::NotConnected),
        (&[("GET", 429, "")], ErrorKind::NotConnected),
        (&[TOKEN_LOOKUP, ("mounts", 403, FORBIDDEN), ("GET", 502, "<h1>Bad Gateway</h1>")], ErrorKind::NotConnected),
        (&[TOKEN_LOOKUP, ("mounts", 403, FORBIDDEN), ("GET", 404, r#"{"errors":[]}"#)], ErrorKind::NotFound),
        (
            &[TOKEN_LOOKUP, ("mounts", 403, FORBIDDEN), ("GET", 200, r#"{"data":{"data":{"user":"x"}}}"#)],
            ErrorKind::NotFound,
        ),
        (&[TOKEN_LOOKUP, ("mounts", 403, FORBIDDEN), ("GET", 403, FORBIDDEN)], ErrorKind::PermissionDenied),
        (&[TOKEN_LOOKUP, ("mounts", 403, FORBIDDEN), ("GET", 200, "x")], ErrorKind::Other),
    ];
    for (exchanges, kind) in refused {
        let (definition, server) = start_server(Kind::Vault, TOKEN, exchanges).await;
        let error = Sources::default().read(&definition, "kv/app#pw").await.err().unwrap();
        server.await.unwrap();
        assert_eq!(error.kind, *kind, "{error}");
    }
    // The server has stopped.
    let (definition, server) = start_server(Kind::Vault, TOKEN, &[]).await;
    server.await.unwrap();
    let error = Sources::default().read(&definition, "kv/app").await.err().unwrap();
    assert_eq!((error.kind, error.text.contains("cannot be reached")), (ErrorKind::NotConnected, true));
}

const KEYS: &[(Key, &str)] = &[(Key::Region, "eu-west-1"), (Key::AccessKey, "AKID"), (Key::SecretKey, "key")];

#[tokio::test]
async fn aws_values_can_be_text_or_bytes() {
    let text = &[("secretsmanager.GetSecretValue", 200, r#"{"SecretString":"{\"pw\":\"x\"}"}"#)];
    assert_eq!(read_from_server(Kind::AwsSm, KEYS, "app#pw", text).await, Ok("x".into()));
    let bytes = &[(r#"{"SecretId":"app"}"#, 200, r#"{"SecretBinary":"aGVsbG8="}"#)];
    assert_eq!(read_from_server(Kind::AwsSm, KEYS, "app", bytes).await, Ok("hello".into()));
    // {"pw":"x"}
    let fields = &[("POST", 200, r#"{"SecretBinary":"eyJwdyI6IngifQ=="}"#)];
    assert_eq!(read_from_server(Kind::AwsSm, KEYS, "app#pw", fields).await, Ok("x".into()));
    let parameter = &[(r#""WithDecryption":true"#, 200, r#"{"Parameter":{"Value":"v"}}"#)];
    for name in ["/prod/app", "prod/app", "app"] {
        assert_eq!(read_from_server(Kind::AwsSsm, KEYS, name, parameter).await, Ok("v".into()), "{name}");
    }
}

#[tokio::test]
async fn errors_of_aws_are_read_from_the_response() {
    let throttled = &[("POST", 400, r#"{"__type":"com.amazon#ThrottlingException"}"#)];
    let why = read_from_server(Kind::AwsSm, KEYS, "app", throttled).await.unwrap_err();
    assert_eq!(why, "the server is rate-limiting requests");
    let known = &[("POST", 400, r#"{"__type":"ParameterNotFound","message":"x","Message":"x"}"#)];
    assert_eq!(read_from_server(Kind::AwsSsm, KEYS, "", known).await, Ok(String::new()), "the login is valid");
    let unknown = &[("POST", 400, r#"{"__type":"UnrecognizedClientException","message":"invalid"}"#)];
    let why = read_from_server(Kind::AwsSm, KEYS, "", unknown).await.unwrap_err();
    assert_eq!(why, "the credentials were rejected: invalid");
}

const LOGIN: Exchange = ("client_secret=a%2Fb&", 200, r#"{"access_token":"tok","expires_in":3600}"#);

#[tokio::test]
async fn an_application_can_read_from_azure() {
    let settings = &[(Key::Tenant, "t"), (Key::Client, "c"), (Key::ClientSecret, "a/b")];
    let found = &[LOGIN, ("authorization: Bearer tok", 200, r#"{"value":"x","attributes":{"enabled":true}}"#)];
    assert_eq!(read_from_server(Kind::AzureKv, settings, "db-pw", found).await, Ok("x".into()));
    let disabled = &[LOGIN, ("GET", 403, r#"{"error":{"code":"Forbidden","innererror":{"code":"SecretDisabled"}}}"#)];
    let why = read_from_server(Kind::AzureKv, settings, "db-pw", disabled).await.unwrap_err();
    assert_eq!(why, "db-pw is disabled");
    let elsewhere =
        &[LOGIN, ("GET", 401, r#"{"error":{"code":"Unauthorized","message":"AKV10022: Invalid audience"}}"#)];
    let why = read_from_server(Kind::AzureKv, settings, "", elsewhere).await.unwrap_err();
    assert_eq!(why, "Unauthorized: AKV10022: Invalid audience", "the vault refuses the token");
    let missing = &[LOGIN, ("GET", 404, r#"{"error":{"code":"SecretNotFound"}}"#)];
    assert_eq!(
        read_from_server(Kind::AzureKv, settings, "", missing).await,
        Ok(String::new()),
        "the vault accepts the token"
    );
    let empty = &[LOGIN, ("GET", 200, r#"{"value":""}"#)];
    assert_eq!(
        read_from_server(Kind::AzureKv, settings, "db-pw", empty).await,
        Err("the value of db-pw is empty".into())
    );
}

#[tokio::test]
async fn lists_are_read_to_their_last_page() {
    let directories = &[
        TOKEN_LOOKUP,
        ("mounts/kv/shop", 200, r#"{"data":{"path":"kv/","options":{"version":"2"}}}"#),
        ("LIST /v1/kv/metadata/shop/ ", 200, r#"{"data":{"keys":["app","app/"]}}"#),
        ("LIST /v1/kv/metadata/shop/app/ ", 200, r#"{"data":{"keys":["db"]}}"#),
    ];
    let paths = list_from_server(Kind::Vault, TOKEN, "kv/shop/", directories).await;
    assert_eq!(paths, Ok(vec!["kv/shop/app".into(), "kv/shop/app/db".into()]));
    let empty = &[TOKEN_LOOKUP, ("mounts", 403, FORBIDDEN), ("LIST", 404, r#"{"errors":[]}"#)];
    assert_eq!(list_from_server(Kind::Vault, TOKEN, "kv/none", empty).await, Ok(vec![]));

    let pages = &[
        (r#""Path":"/prod""#, 200, r#"{"Parameters":[],"NextToken":"n1"}"#),
        (r#""NextToken":"n1""#, 200, r#"{"Parameters":[{"Name":"/prod/db"}]}"#),
    ];
    assert_eq!(list_from_server(Kind::AwsSsm, KEYS, "prod", pages).await, Ok(vec!["/prod/db".into()]));

    let settings = &[(Key::Tenant, "t"), (Key::Client, "c"), (Key::ClientSecret, "a/b")];
    let elsewhere =
        &[LOGIN, ("GET", 200, r#"{"value":[{"id":"https://v/secrets/a"}],"nextLink":"http://127.0.0.1:1/steal"}"#)];
    let why = list_from_server(Kind::AzureKv, settings, "", elsewhere).await.unwrap_err();
    assert!(why.contains("is on another host"), "{why}");
}

#[tokio::test]
async fn a_directory_named_data_is_listed_with_the_path_that_reads_it() {
    let directories = &[
        TOKEN_LOOKUP,
        ("mounts/kv", 200, r#"{"data":{"path":"kv/","options":{"version":"2"}}}"#),
        ("LIST /v1/kv/metadata/ ", 200, r#"{"data":{"keys":["db","data/"]}}"#),
        ("LIST /v1/kv/metadata/data/ ", 200, r#"{"data":{"keys":["db"]}}"#),
    ];
    let paths = list_from_server(Kind::Vault, TOKEN, "kv", directories).await;
    assert_eq!(paths, Ok(vec!["kv/db".into(), "kv/data/data/db".into()]));
}

#[tokio::test]
async fn a_list_logs_in_again_if_the_cached_token_was_revoked() {
    const LOG_IN: Exchange = ("approle/login", 200, r#"{"auth":{"client_token":"t","lease_duration":3600}}"#);
    const MOUNT: Exchange = ("mounts", 403, FORBIDDEN);
    const KEYS: Exchange = ("LIST", 200, r#"{"data":{"keys":["db"]}}"#);
    let exchanges =
        &[LOG_IN, MOUNT, KEYS, MOUNT, ("LIST", 403, FORBIDDEN), ("lookup-self", 403, FORBIDDEN), LOG_IN, MOUNT, KEYS];
    let (definition, server) = start_server(Kind::Vault, &[(Key::RoleId, "r"), (Key::SecretId, "s")], exchanges).await;
    let sources = Sources::default();
    for _ in 0..2 {
        assert_eq!(sources.list(&definition, "kv").await.unwrap(), ["kv/db"]);
    }
    server.await.unwrap();
}

#[tokio::test]
async fn the_value_of_a_static_role_has_no_countdown() {
    let exchanges = &[
        TOKEN_LOOKUP,
        ("mounts/db/static-creds/app", 200, r#"{"data":{"path":"db/","type":"database","options":null}}"#),
        ("GET /v1/db/static-creds/app ", 200, r#"{"data":{"password":"x","ttl":86390,"username":"app"}}"#),
    ];
    let value = read_from_server(Kind::Vault, TOKEN, "db/static-creds/app", exchanges).await;
    assert_eq!(value, Ok(r#"{"password":"x","username":"app"}"#.into()));
}

#[tokio::test]
async fn the_role_of_a_machine_can_log_in() {
    let settings = &[(Key::Region, "eu-west-1"), (Key::Role, "instance"), (Key::RoleEndpoint, "")];
    let aws = &[
        ("PUT /latest/api/token", 200, "t0k"),
        ("x-aws-ec2-metadata-token: t0k", 200, "shop-role"),
        (
            "GET /latest/meta-data/iam/security-credentials/shop-role",
            200,
            r#"{"AccessKeyId":"AK","SecretAccessKey":"s","Token":"sess","Expiration":"2999-01-01T00:00:00Z"}"#,
        ),
        ("x-amz-security-token: sess", 200, r#"{"SecretString":"x"}"#),
    ];
    assert_eq!(read_from_server(Kind::AwsSm, settings, "app", aws).await, Ok("x".into()));
    let azure = &[
        ("metadata: true", 200, r#"{"access_token":"tok","expires_in":"3599"}"#),
        ("authorization: Bearer tok", 200, r#"{"value":"y"}"#),
    ];
    assert_eq!(read_from_server(Kind::AzureKv, settings, "app", azure).await, Ok("y".into()));
}

#[tokio::test]
async fn a_token_that_expires_soon_is_reported() {
    let ending = &[
        ("lookup-self", 200, r#"{"data":{"ttl":7200,"creation_ttl":86400,"renewable":true}}"#),
        ("renew-self", 200, r#"{"auth":{"client_token":"t0ken","lease_duration":7100}}"#),
        ("mounts", 403, FORBIDDEN),
        ("GET", 200, r#"{"data":{"data":{"pw":"x"},"metadata":{}}}"#),
    ];
    let limited = &[
        ("lookup-self", 200, r#"{"data":{"ttl":9,"renewable":true,"creation_time":1700000000,"explicit_max_ttl":99}}"#),
        ("renew-self", 200, r#"{"auth":{"client_token":"t0ken","lease_duration":60}}"#),
        ("mounts", 403, FORBIDDEN),
        ("GET", 200, r#"{"data":{"data":{"pw":"x"},"metadata":{}}}"#),
    ];
    for exchanges in [ending, limited] {
        let (definition, server) = start_server(Kind::Vault, TOKEN, exchanges).await;
        let found = Sources::default().read(&definition, "kv/app#pw").await.unwrap();
        server.await.unwrap();
        assert!(found.warnings.contains("cannot be renewed"), "{}", found.warnings);
    }
}

#[tokio::test]
async fn a_test_of_the_login_ignores_the_cached_token() {
    let taken_back = &[TOKEN_LOOKUP, ("lookup-self", 403, r#"{"errors":["permission denied","invalid token"]}"#)];
    let (definition, server) = start_server(Kind::Vault, TOKEN, taken_back).await;
    let sources = Sources::default();
    assert!(sources.read(&definition, "").await.is_ok());
    let why = sources.read(&definition, "").await.err();
    assert!(why.is_some_and(|why| why.kind == ErrorKind::PermissionDenied && why.text.contains("no longer valid")));
    server.await.unwrap();
}

#[tokio::test]
async fn a_login_that_a_server_repeats_in_its_error_is_masked() {
    let with_token: &[Exchange] = &[("c4n/4ry", 500, r#"{"errors":["bad token c4n\/4ry"]}"#)];
    let error = read_from_server(Kind::Vault, &[(Key::Token, "c4n/4ry")], "", with_token).await.unwrap_err();
    assert!(error.contains("bad token ***"), "{error}");
    let with_role: &[Exchange] = &[("c4n4ry", 500, r#"{"errors":["bad secret id c4n4ry"]}"#)];
    let error = read_from_server(Kind::Vault, &[(Key::RoleId, "r"), (Key::SecretId, "c4n4ry")], "", with_role)
        .await
        .unwrap_err();
    assert!(error.contains("bad secret id ***"), "{error}");
}

#[tokio::test]
async fn a_token_can_have_any_lifetime() {
    const ENDLESS: Exchange = ("POST", 200, r#"{"auth":{"client_token":"t","lease_duration":18446744073709551615}}"#);
    let settings = &[(Key::RoleId, "r"), (Key::SecretId, "s")];
    assert_eq!(read_from_server(Kind::Vault, settings, "", &[ENDLESS, ENDLESS]).await, Ok(String::new()));
}

#[tokio::test]
async fn a_client_secret_is_masked_as_it_was_sent_in_the_form() {
    let settings = &[(Key::Tenant, "t"), (Key::Client, "c"), (Key::ClientSecret, "c4n/4ry=")];
    let repeated = &[("=c4n%2F4ry%3D&", 400, r#"{"error_description":"bad client_secret=c4n%2F4ry%3D"}"#)];
    let why = read_from_server(Kind::AzureKv, settings, "", repeated).await.unwrap_err();
    assert!(why.ends_with("bad client_secret=***"), "{why}");
}

#[tokio::test]
async fn an_unavailable_server_has_not_rejected_the_credentials() {
    let role = &[(Key::RoleId, "r"), (Key::SecretId, "s")];
    let sealed = &[("POST", 503, r#"{"errors":["Vault is sealed"]}"#)];
    let why = read_from_server(Kind::Vault, role, "", sealed).await.unwrap_err();
    assert_eq!(why, "the server is sealed or in maintenance: Vault is sealed");
    let application = &[(Key::Tenant, "t"), (Key::Client, "c"), (Key::ClientSecret, "s")];
    let why = read_from_server(Kind::AzureKv, application, "", &[("POST", 503, "")]).await.unwrap_err();
    assert_eq!(why, "the server responded with status 503");
}
