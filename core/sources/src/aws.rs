//! Reads secrets from AWS Secrets Manager and the AWS Parameter Store.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use http::{Method, Request, Uri};
use hyper::body::Bytes;
use jiff::Timestamp;
use serde::Deserialize;
use sha2::{Digest, Sha256};
use wardroom_keys::{SecretBytes, hex};
use zeroize::Zeroizing;

use crate::field::pick_field;
use crate::http_client::HttpResponse;
use crate::instance_role::{self, Keys};
use crate::{Definition, Key, Kind, LISTED_MAX, SourceError, SourceRequest, sanitize};

const JSON: &str = "application/x-amz-json-1.1";
/// A name that does not exist. The error for it shows whether the login is valid.
const MISSING_NAME: &str = "wardroom/is-the-login-good";
/// The errors that AWS returns only after it has accepted the login.
const AFTER_LOGIN: [&str; 3] = ["ResourceNotFoundException", "ParameterNotFound", "AccessDeniedException"];

struct AwsService {
    host: &'static str,
    /// The action that reads one value, and the name of its parameter.
    read: (&'static str, &'static str),
    list: &'static str,
}

const SECRETS_MANAGER: AwsService = AwsService {
    host: "secretsmanager",
    read: ("secretsmanager.GetSecretValue", "SecretId"),
    list: "secretsmanager.ListSecrets",
};
const PARAMETER_STORE: AwsService = AwsService {
    host: "ssm",
    read: ("AmazonSSM.GetParameter", "Name"),
    // `DescribeParameters` is another way to list, but AWS allows only about one call a second for the whole account.
    list: "AmazonSSM.GetParametersByPath",
};

impl AwsService {
    fn of(definition: &Definition) -> &'static Self {
        if definition.kind == Kind::AwsSsm { &PARAMETER_STORE } else { &SECRETS_MANAGER }
    }
}

async fn keys(request: &SourceRequest<'_>) -> Result<Keys, SourceError> {
    let definition = request.definition;
    if let Some(role) = definition.get(Key::Role) {
        return instance_role::aws(request, role).await;
    }
    Ok(Keys {
        access_key_id: definition.need(Key::AccessKey)?.to_owned(),
        secret_access_key: Zeroizing::new(definition.need(Key::SecretKey)?.to_owned()),
        token: Zeroizing::new(definition.get(Key::SessionToken).unwrap_or_default().to_owned()),
        expiration: String::new(),
    })
}

/// The response of either service.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ValueResponse {
    secret_string: Option<Zeroizing<String>>,
    secret_binary: Option<Zeroizing<String>>,
    parameter: Option<Parameter>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Parameter {
    value: Zeroizing<String>,
}

#[derive(Default, Deserialize)]
struct Refused {
    #[serde(rename = "__type", default)]
    kind: String,
    #[serde(default)]
    message: String,
    /// Some services use this spelling, and some send both.
    #[serde(rename = "Message", default)]
    also_message: String,
}

pub(crate) async fn read(
    request: &SourceRequest<'_>,
    path: &str,
    field: Option<&str>,
) -> Result<SecretBytes, SourceError> {
    let service = AwsService::of(request.definition);
    let name = if path.is_empty() { MISSING_NAME } else { path };
    let is_store = service.host == "ssm";
    // The Parameter Store refuses a name with a slash that does not begin with one.
    let lacks_slash = is_store && name.contains('/') && !name.starts_with('/') && !name.starts_with("arn:");
    let name = format!("{}{name}", if lacks_slash { "/" } else { "" });
    let (target, called) = service.read;
    let mut query = serde_json::json!({ called: &name });
    if is_store {
        query["WithDecryption"] = true.into();
    }
    let response = ask(request, service, target, &query).await?;
    if response.status != 200 {
        let refused = Refused::of(&response);
        let is_good_login = path.is_empty() && AFTER_LOGIN.contains(&refused.kind.as_str());
        return if is_good_login {
            Ok(SecretBytes::default())
        } else {
            Err(refused.error(response.status, &name, request.definition))
        };
    }
    let found: ValueResponse =
        serde_json::from_slice(response.body.expose()).map_err(|_| foreign(200, request.definition))?;
    if let Some(binary) = found.secret_binary {
        let bytes = STANDARD.decode(binary.as_bytes());
        let bytes = SecretBytes::new(bytes.map_err(|_| "its binary value is not base64")?);
        return pick_field(bytes.expose(), field);
    }
    let text = found.secret_string.or(found.parameter.map(|parameter| parameter.value));
    pick_field(text.as_ref().map_or("", |text| text.as_str()), field)
}

async fn ask(
    request: &SourceRequest<'_>,
    service: &AwsService,
    target: &str,
    query: &serde_json::Value,
) -> Result<HttpResponse, SourceError> {
    let keys = keys(request).await?;
    let region = request.definition.need(Key::Region)?;
    let usual = || {
        let china = if region.starts_with("cn-") { ".cn" } else { "" };
        format!("https://{}.{region}.amazonaws.com{china}", service.host)
    };
    let endpoint = request.definition.get(Key::Endpoint).map_or_else(usual, str::to_owned);
    let uri: Uri = format!("{}/", endpoint.trim_end_matches('/'))
        .parse()
        .map_err(|_| format!("{} is not a valid address", sanitize(&endpoint)))?;
    let time = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let host = uri.authority().map_or("", |authority| authority.as_str()).to_owned();
    // Sorted by name, because the signature requires that.
    let mut headers = vec![("content-type", JSON), ("host", &host), ("x-amz-date", &time)];
    if !keys.token.is_empty() {
        headers.push(("x-amz-security-token", &keys.token));
    }
    headers.push(("x-amz-target", target));
    let query = query.to_string();
    let signed = Signed { keys: &keys, region, service: service.host, time: &time };
    let signature = signed.header(&Method::POST, &headers, query.as_bytes());
    let mut http_request = Request::post(uri).header("authorization", signature);
    for (name, value) in headers {
        http_request = http_request.header(name, value);
    }
    request.http.ask(http_request.body(Bytes::from(query))).await
}

/// A page of either service's list. An empty page may be followed by others.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    #[serde(default, alias = "Parameters")]
    secret_list: Vec<Named>,
    next_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Named {
    name: String,
}

pub(crate) async fn list(request: &SourceRequest<'_>, prefix: &str) -> Result<Vec<String>, SourceError> {
    let service = AwsService::of(request.definition);
    let mut query = if service.host == "ssm" {
        // The Parameter Store's prefix: `/prod` for `/prod/db`.
        let path = format!("/{}", prefix.trim_matches('/'));
        serde_json::json!({ "Path": path, "Recursive": true, "MaxResults": 10 })
    } else if prefix.is_empty() {
        serde_json::json!({ "MaxResults": 100 })
    } else {
        serde_json::json!({ "MaxResults": 100, "Filters": [{ "Key": "name", "Values": [prefix] }] })
    };
    let mut names = Vec::new();
    loop {
        let response = ask(request, service, service.list, &query).await?;
        if response.status != 200 {
            return Err(Refused::of(&response).error(response.status, prefix, request.definition));
        }
        let page: Page =
            serde_json::from_slice(response.body.expose()).map_err(|_| foreign(200, request.definition))?;
        names.extend(page.secret_list.into_iter().map(|named| named.name));
        match page.next_token {
            Some(next) if names.len() <= LISTED_MAX => query["NextToken"] = next.into(),
            _ => return Ok(names),
        }
    }
}

/// The error for a response of another server. At AWS's own address, that can only be a proxy.
fn foreign(status: u16, definition: &Definition) -> SourceError {
    match definition.get(Key::Endpoint) {
        Some(_) => SourceError::foreign(status, "AWS"),
        None => SourceError::of_another_server(status, "AWS", "a proxy may have sent it"),
    }
}

impl Refused {
    /// AWS names the error in the response. The status is 400 for nearly all of them.
    fn of(response: &HttpResponse) -> Self {
        let mut error: Self = serde_json::from_slice(response.body.expose()).unwrap_or_default();
        if let Some((_, kind)) = error.kind.rsplit_once('#') {
            error.kind = kind.to_owned();
        }
        error
    }

    fn error(&self, status: u16, name: &str, definition: &Definition) -> SourceError {
        let message = if self.message.is_empty() { &self.also_message } else { &self.message };
        let name = sanitize(name);
        let message = sanitize(message);
        match self.kind.as_str() {
            "ResourceNotFoundException" | "ParameterNotFound" => SourceError::missing(format!("{name} does not exist")),
            "AccessDeniedException" => {
                SourceError::denied(format!("the credentials are not allowed to read {name}: {message}"))
            }
            "ThrottlingException" | "TooManyUpdates" => SourceError::status(429),
            "ExpiredTokenException" => SourceError::denied(
                "its credentials have expired; add the source again with new credentials (--replace)".to_owned(),
            ),
            "UnrecognizedClientException" | "InvalidSignatureException" | "InvalidClientTokenId" => {
                SourceError::denied(format!("the credentials were rejected: {message}"))
            }
            "" if status == 403 => SourceError::denied("the credentials were rejected".to_owned()),
            "" => foreign(status, definition),
            kind => format!("{}: {message}", sanitize(kind)).into(),
        }
    }
}

/// Signature version 4.
struct Signed<'a> {
    keys: &'a Keys,
    region: &'a str,
    service: &'a str,
    time: &'a str,
}

impl Signed<'_> {
    fn header(&self, method: &Method, headers: &[(&str, &str)], body: &[u8]) -> String {
        let lines = headers.iter().fold(String::new(), |lines, (name, value)| lines + name + ":" + value + "\n");
        let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
        let names = names.join(";");
        let http_request = format!("{method}\n/\n\n{lines}\n{names}\n{}", hex(&Sha256::digest(body)));
        let date = &self.time[..8];
        let scope = format!("{date}/{}/{}/aws4_request", self.region, self.service);
        let text =
            format!("AWS4-HMAC-SHA256\n{}\n{scope}\n{}", self.time, hex(&Sha256::digest(http_request.as_bytes())));
        let first = Zeroizing::new(format!("AWS4{}", self.keys.secret_access_key.as_str()));
        let parts = [date, self.region, self.service, "aws4_request", &text];
        let signature = parts.iter().fold(first.as_bytes().to_vec(), |key, part| {
            let mut mac = Hmac::<Sha256>::new_from_slice(&key).expect("HMAC accepts keys of any length");
            mac.update(part.as_bytes());
            mac.finalize().into_bytes().to_vec()
        });
        format!(
            "AWS4-HMAC-SHA256 Credential={}/{scope}, SignedHeaders={names}, Signature={}",
            self.keys.access_key_id,
            hex(&signature)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_given_endpoint_is_named_in_an_error() {
        let mut definition = Definition::new(Kind::AwsSm);
        let text = |definition: &Definition| Refused::default().error(404, "x", definition).text;
        assert_eq!(text(&definition), "the response (status 404) is not from AWS; a proxy may have sent it");
        definition.set(Key::Endpoint, Zeroizing::default());
        assert!(text(&definition).ends_with("check the address after --endpoint"));
    }

    /// The first example that AWS publishes for signature version 4.
    #[test]
    fn a_signature_matches_the_example_of_aws() {
        let keys = Keys {
            access_key_id: "AKIDEXAMPLE".to_owned(),
            secret_access_key: Zeroizing::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned()),
            token: Zeroizing::default(),
            expiration: String::new(),
        };
        let signed = Signed { keys: &keys, region: "us-east-1", service: "service", time: "20150830T123600Z" };
        let headers = [("host", "example.amazonaws.com"), ("x-amz-date", signed.time)];
        let header = signed.header(&Method::GET, &headers, b"");
        let signature = "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31";
        assert!(header.ends_with(signature), "{header}");
    }
}
