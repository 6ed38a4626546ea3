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
use crate::instance_role::{self, AwsCredentials};
use crate::{Definition, Key, Kind, LISTED_MAX, SourceError, SourceRequest, sanitize};

const CONTENT_TYPE: &str = "application/x-amz-json-1.1";
/// The name of a secret that is not expected to exist. To test a source's credentials, wardroom requests this secret,
/// and the kind of error that AWS returns shows whether the credentials were accepted.
const NONEXISTENT_SECRET_NAME: &str = "wardroom/is-the-login-good";
/// The errors that AWS returns only after it has accepted the credentials.
const ERRORS_AFTER_AUTHENTICATION: [&str; 3] =
    ["ResourceNotFoundException", "ParameterNotFound", "AccessDeniedException"];

/// The API names for one of the two AWS services that store secrets: Secrets Manager or the Parameter Store.
struct AwsService {
    /// The service's name in host names and in signatures.
    name: &'static str,
    read_action: &'static str,
    /// The parameter of the read action that holds the name of the secret.
    name_parameter: &'static str,
    list_action: &'static str,
}

const SECRETS_MANAGER: AwsService = AwsService {
    name: "secretsmanager",
    read_action: "secretsmanager.GetSecretValue",
    name_parameter: "SecretId",
    list_action: "secretsmanager.ListSecrets",
};
const PARAMETER_STORE: AwsService = AwsService {
    name: "ssm",
    read_action: "AmazonSSM.GetParameter",
    name_parameter: "Name",
    // `DescribeParameters` is another way to list, but AWS allows only about one call a second for the whole account.
    list_action: "AmazonSSM.GetParametersByPath",
};

impl AwsService {
    fn for_source(definition: &Definition) -> &'static Self {
        if definition.kind == Kind::AwsSsm { &PARAMETER_STORE } else { &SECRETS_MANAGER }
    }

    /// The address of the service in a region. It is used if the source has no endpoint of its own.
    fn default_endpoint(&self, region: &str) -> String {
        let china_suffix = if region.starts_with("cn-") { ".cn" } else { "" };
        format!("https://{}.{region}.amazonaws.com{china_suffix}", self.name)
    }
}

/// Returns the AWS credentials with which to sign a request. If the source is set up to use this machine's role, they
/// are the role's temporary credentials. Otherwise they are the keys that are stored in the source's definition.
async fn credentials(request: &SourceRequest<'_>) -> Result<AwsCredentials, SourceError> {
    let definition = request.definition;
    if let Some(cloud_role_holder) = definition.cloud_role_holder() {
        return instance_role::aws_credentials(request, cloud_role_holder).await;
    }
    Ok(AwsCredentials {
        access_key_id: definition.require(Key::AccessKey)?.to_owned(),
        secret_access_key: Zeroizing::new(definition.require(Key::SecretKey)?.to_owned()),
        token: Zeroizing::new(definition.get(Key::SessionToken).unwrap_or_default().to_owned()),
        expiration: String::new(),
    })
}

/// The response to a read. Secrets Manager sets one of the first two fields, and the Parameter Store sets the third.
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

/// Reads the secret or parameter at `path`, or one field of it. If `path` is empty, only tests the credentials.
pub(crate) async fn read(
    request: &SourceRequest<'_>,
    path: &str,
    field: Option<&str>,
) -> Result<SecretBytes, SourceError> {
    let service = AwsService::for_source(request.definition);
    let is_parameter_store = request.definition.kind == Kind::AwsSsm;
    let is_credentials_test = path.is_empty();
    let name = if is_credentials_test { NONEXISTENT_SECRET_NAME } else { path };
    let name = if is_parameter_store { parameter_name(name) } else { name.to_owned() };
    let mut query = serde_json::json!({ service.name_parameter: &name });
    if is_parameter_store {
        query["WithDecryption"] = true.into();
    }

    let response = call_action(request, service, service.read_action, &query).await?;
    if response.status == 200 {
        return extract_value(&response, field, request.definition);
    }

    let error = ErrorResponse::parse(&response);
    let has_passed_test = is_credentials_test && ERRORS_AFTER_AUTHENTICATION.contains(&error.kind.as_str());
    if has_passed_test {
        return Ok(SecretBytes::default());
    }
    Err(error.to_source_error(response.status, &name, request.definition))
}

/// Adds a leading slash to a name such as `prod/db`, because the Parameter Store refuses it without one.
fn parameter_name(name: &str) -> String {
    let lacks_slash = name.contains('/') && !name.starts_with('/') && !name.starts_with("arn:");
    if lacks_slash { format!("/{name}") } else { name.to_owned() }
}

/// Returns the value in the response to a successful read, or one field of that value.
fn extract_value(
    response: &HttpResponse,
    field: Option<&str>,
    definition: &Definition,
) -> Result<SecretBytes, SourceError> {
    let body: ValueResponse =
        serde_json::from_slice(response.body.expose()).map_err(|_| not_aws_error(200, definition))?;
    if let Some(base64) = body.secret_binary {
        let bytes = STANDARD.decode(base64.as_bytes()).map_err(|_| "its binary value is not base64")?;
        return pick_field(SecretBytes::new(bytes).expose(), field);
    }
    let text = match (body.secret_string, body.parameter) {
        (Some(text), _) => text,
        (None, Some(parameter)) => parameter.value,
        (None, None) => Zeroizing::default(),
    };
    pick_field(text.as_str(), field)
}

/// Sends a signed request for one action of a service. The caller checks the status of the response.
async fn call_action(
    request: &SourceRequest<'_>,
    service: &AwsService,
    action: &str,
    query: &serde_json::Value,
) -> Result<HttpResponse, SourceError> {
    let credentials = credentials(request).await?;
    let region = request.definition.require(Key::Region)?;
    let endpoint = match request.definition.get(Key::Endpoint) {
        Some(endpoint) => endpoint.to_owned(),
        None => service.default_endpoint(region),
    };
    let uri: Uri = format!("{}/", endpoint.trim_end_matches('/'))
        .parse()
        .map_err(|_| format!("{} is not a valid address", sanitize(&endpoint)))?;

    let time = Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
    let host = uri.authority().map_or_default(ToString::to_string);
    // The signature requires the headers to be sorted by name.
    let mut headers = vec![("content-type", CONTENT_TYPE), ("host", &host), ("x-amz-date", &time)];
    if !credentials.token.is_empty() {
        headers.push(("x-amz-security-token", &credentials.token));
    }
    headers.push(("x-amz-target", action));

    let body = query.to_string();
    let signer = Signer { credentials: &credentials, region, service: service.name, time: &time };
    let authorization = signer.authorization_header(&Method::POST, &headers, body.as_bytes());

    let mut http_request = Request::post(uri).header("authorization", authorization);
    for (name, value) in headers {
        http_request = http_request.header(name, value);
    }
    request.http.send(http_request.body(Bytes::from(body))).await
}

/// One page of a list of secrets or parameters. An empty page may be followed by more pages.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    #[serde(default, alias = "Parameters")]
    secret_list: Vec<ListEntry>,
    next_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListEntry {
    name: String,
}

/// Lists the names below a prefix. Requests no further page once there are more than [`LISTED_MAX`] names.
pub(crate) async fn list(request: &SourceRequest<'_>, prefix: &str) -> Result<Vec<String>, SourceError> {
    let service = AwsService::for_source(request.definition);
    let mut query = if request.definition.kind == Kind::AwsSsm {
        // The Parameter Store lists by path, which must begin with a slash: `/prod` lists `/prod/db`.
        let path = format!("/{}", prefix.trim_matches('/'));
        serde_json::json!({ "Path": path, "Recursive": true, "MaxResults": 10 })
    } else if prefix.is_empty() {
        serde_json::json!({ "MaxResults": 100 })
    } else {
        serde_json::json!({ "MaxResults": 100, "Filters": [{ "Key": "name", "Values": [prefix] }] })
    };

    let mut names = Vec::new();
    loop {
        let response = call_action(request, service, service.list_action, &query).await?;
        if response.status != 200 {
            return Err(ErrorResponse::parse(&response).to_source_error(response.status, prefix, request.definition));
        }
        let page: Page = serde_json::from_slice(response.body.expose())
            .map_err(|_| not_aws_error(response.status, request.definition))?;
        names.extend(page.secret_list.into_iter().map(|entry| entry.name));
        match page.next_token {
            Some(next_token) if names.len() <= LISTED_MAX => query["NextToken"] = next_token.into(),
            _ => return Ok(names),
        }
    }
}

/// The error for a response that does not look like one from AWS. If the source has a custom endpoint, the error says
/// that the endpoint is wrong. If it uses the default address of AWS, the error points to a proxy instead.
fn not_aws_error(status: u16, definition: &Definition) -> SourceError {
    match definition.get(Key::Endpoint) {
        Some(_) => SourceError::wrong_endpoint(status, "AWS"),
        None => SourceError::from_another_server(status, "AWS", "a proxy may have sent it"),
    }
}

/// The body of an error response. It is needed to tell errors apart, because nearly all of them have the status 400.
#[derive(Default, Deserialize)]
struct ErrorResponse {
    #[serde(rename = "__type", default)]
    kind: String,
    #[serde(default)]
    message: String,
    /// Some services capitalize the name of the `message` field, and some send both spellings.
    #[serde(rename = "Message", default)]
    capitalized_message: String,
}

impl ErrorResponse {
    /// Parses the body of a response. All fields are empty if the body has another format.
    fn parse(response: &HttpResponse) -> Self {
        let mut error: Self = serde_json::from_slice(response.body.expose()).unwrap_or_default();
        // The kind may have a namespace, as in `com.amazon#ThrottlingException`.
        if let Some((_, kind)) = error.kind.rsplit_once('#') {
            error.kind = kind.to_owned();
        }
        error
    }

    /// Describes the error for the operator. `name` is the secret or the prefix that was requested.
    fn to_source_error(&self, status: u16, name: &str, definition: &Definition) -> SourceError {
        let message = if self.message.is_empty() { &self.capitalized_message } else { &self.message };
        let name = sanitize(name);
        let message = sanitize(message);
        match self.kind.as_str() {
            "ResourceNotFoundException" | "ParameterNotFound" => SourceError::missing(format!("{name} does not exist")),
            "AccessDeniedException" => {
                SourceError::denied(format!("the credentials are not allowed to read {name}: {message}"))
            }
            "ThrottlingException" | "TooManyUpdates" => SourceError::from_status(429),
            "ExpiredTokenException" => SourceError::denied(
                "its credentials have expired; add the source again with new credentials (--replace)".to_owned(),
            ),
            "UnrecognizedClientException" | "InvalidSignatureException" | "InvalidClientTokenId" => {
                SourceError::denied(format!("the credentials were rejected: {message}"))
            }
            // The kind is empty if the body is not in the format of AWS.
            "" if status == 403 => SourceError::denied("the credentials were rejected".to_owned()),
            "" => not_aws_error(status, definition),
            kind => format!("{}: {message}", sanitize(kind)).into(),
        }
    }
}

/// Signs requests with AWS Signature Version 4.
struct Signer<'a> {
    credentials: &'a AwsCredentials,
    region: &'a str,
    service: &'a str,
    /// The time of the request, such as `20150830T123600Z`.
    time: &'a str,
}

impl Signer<'_> {
    /// Returns the `authorization` header for a request to the path `/`. `headers` must be sorted by name.
    fn authorization_header(&self, method: &Method, headers: &[(&str, &str)], body: &[u8]) -> String {
        let header_lines = headers.iter().flat_map(|&(name, value)| [name, ":", value, "\n"]).collect::<String>();
        let header_names = headers.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let body_digest = hex(&Sha256::digest(body));
        let canonical_request = format!("{method}\n/\n\n{header_lines}\n{header_names}\n{body_digest}");

        let date = &self.time[.."YYYYMMDD".len()];
        let scope = format!("{date}/{}/{}/aws4_request", self.region, self.service);
        let request_digest = hex(&Sha256::digest(canonical_request.as_bytes()));
        let string_to_sign = format!("AWS4-HMAC-SHA256\n{}\n{scope}\n{request_digest}", self.time);

        // Derive the signing key as AWS specifies: start with the secret key, and apply HMAC with the date, the region,
        // the service and `aws4_request` in turn.
        let secret_key = Zeroizing::new(format!("AWS4{}", self.credentials.secret_access_key.as_str()));
        let mut signing_key = hmac_sha256(secret_key.as_bytes(), date);
        for part in [self.region, self.service, "aws4_request"] {
            signing_key = hmac_sha256(&signing_key, part);
        }
        let signature = hex(&hmac_sha256(&signing_key, &string_to_sign));

        let key_id = &self.credentials.access_key_id;
        format!("AWS4-HMAC-SHA256 Credential={key_id}/{scope}, SignedHeaders={header_names}, Signature={signature}")
    }
}

fn hmac_sha256(key: &[u8], message: &str) -> Vec<u8> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    mac.update(message.as_bytes());
    mac.finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_given_endpoint_is_named_in_an_error() {
        let mut definition = Definition::new(Kind::AwsSm);
        let text = |definition: &Definition| ErrorResponse::default().to_source_error(404, "x", definition).text;
        assert_eq!(text(&definition), "the response (status 404) is not from AWS; a proxy may have sent it");
        definition.set(Key::Endpoint, Zeroizing::default());
        assert!(text(&definition).ends_with("check the address after --endpoint"));
    }

    /// The first example that AWS publishes for signature version 4.
    #[test]
    fn a_signature_matches_the_example_of_aws() {
        let credentials = AwsCredentials {
            access_key_id: "AKIDEXAMPLE".to_owned(),
            secret_access_key: Zeroizing::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY".to_owned()),
            token: Zeroizing::default(),
            expiration: String::new(),
        };
        let signer =
            Signer { credentials: &credentials, region: "us-east-1", service: "service", time: "20150830T123600Z" };
        let headers = [("host", "example.amazonaws.com"), ("x-amz-date", signer.time)];
        let header = signer.authorization_header(&Method::GET, &headers, b"");
        let signature = "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31";
        assert!(header.ends_with(signature), "{header}");
    }
}
