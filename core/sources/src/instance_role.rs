//! Gets AWS or Azure credentials from the metadata service of the virtual machine or container in which a manager runs.
//!
//! This happens only for a source that the operator has set up to use the machine's role. wardroom does not contact a
//! metadata service otherwise.

use std::time::Duration;

use http::{Method, Request};
use hyper::body::Bytes;
use jiff::Timestamp;
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::definition::CloudRoleHolder;
use crate::http_client::HttpResponse;
use crate::token_cache::Token;
use crate::{Key, SourceError, SourceRequest};

/// The timeout for a request to a metadata service. It is short, because such a service either responds at once or not
/// at all. For example, a virtual machine's service may be unreachable from inside a container.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The address of the metadata service on AWS and Azure instances.
const INSTANCE_ENDPOINT: &str = "http://169.254.169.254";
/// The address of the credentials service in AWS containers. The path comes from an environment variable.
const CONTAINER_ENDPOINT: &str = "http://169.254.170.2";
/// The path at which the metadata service of an AWS instance lists the instance's role.
const AWS_ROLES_PATH: &str = "latest/meta-data/iam/security-credentials/";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct AwsCredentials {
    pub(crate) access_key_id: String,
    pub(crate) secret_access_key: Zeroizing<String>,
    /// The session token of temporary credentials. It is empty for credentials that do not expire.
    pub(crate) token: Zeroizing<String>,
    pub(crate) expiration: String,
}

impl AwsCredentials {
    fn parse(json: &str) -> Result<Self, SourceError> {
        serde_json::from_str(json).map_err(|_| "the response contains no role credentials".into())
    }

    /// The time until the credentials expire, or zero if they have expired already.
    fn remaining_lifetime(&self) -> Result<Duration, SourceError> {
        let expires_at: Timestamp = self.expiration.parse().map_err(|_| "the role credentials have no expiry time")?;
        let seconds = expires_at.as_second().saturating_sub(Timestamp::now().as_second());
        Ok(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
    }
}

/// Returns the AWS credentials of the manager's instance or container. They are cached for most of their lifetime.
pub(crate) async fn aws_credentials(
    request: &SourceRequest<'_>,
    cloud_role_holder: CloudRoleHolder,
) -> Result<AwsCredentials, SourceError> {
    if let Some(cached_json) = request.token_cache.get(request.definition) {
        return AwsCredentials::parse(&cached_json);
    }

    let response = match cloud_role_holder {
        CloudRoleHolder::Container => request_container_credentials(request).await?,
        CloudRoleHolder::Instance => request_instance_credentials(request).await?,
    };
    let json = body_text(&response)?;
    let credentials = AwsCredentials::parse(&json)?;
    request.token_cache.insert(request.definition, &json, credentials.remaining_lifetime()?);
    Ok(credentials)
}

/// Requests the credentials of an AWS instance in three steps: a session token for the metadata service, the name of
/// the instance's role, and the credentials of that role.
async fn request_instance_credentials(request: &SourceRequest<'_>) -> Result<HttpResponse, SourceError> {
    let endpoint = request.definition.get(Key::RoleEndpoint).unwrap_or(INSTANCE_ENDPOINT);

    let token_url = format!("{endpoint}/latest/api/token");
    let lifetime_header = [("X-aws-ec2-metadata-token-ttl-seconds", "21600")];
    let token = body_text(&call_metadata_service(request, Method::PUT, &token_url, &lifetime_header).await?)?;
    let token_header = [("X-aws-ec2-metadata-token", token.as_str())];

    let roles_url = format!("{endpoint}/{AWS_ROLES_PATH}");
    let role_names = body_text(&call_metadata_service(request, Method::GET, &roles_url, &token_header).await?)?;
    let role_name = role_names.lines().next().unwrap_or_default();

    call_metadata_service(request, Method::GET, &format!("{endpoint}/{AWS_ROLES_PATH}{role_name}"), &token_header).await
}

async fn request_container_credentials(request: &SourceRequest<'_>) -> Result<HttpResponse, SourceError> {
    let url = container_credentials_url(request).ok_or("the manager does not run in an AWS container with a role")?;
    let token = container_authorization_token();
    let token_header = token.as_ref().map(|token| ("authorization", token.trim()));
    call_metadata_service(request, Method::GET, &url, token_header.as_slice()).await
}

/// The URL of an AWS container's credentials, from the source's definition or else from the environment.
fn container_credentials_url(request: &SourceRequest<'_>) -> Option<String> {
    if let Some(url) = request.definition.get(Key::RoleEndpoint) {
        return Some(url.to_owned());
    }
    if let Some(url) = non_empty_variable("AWS_CONTAINER_CREDENTIALS_FULL_URI") {
        return Some(url);
    }
    let path = non_empty_variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")?;
    Some(format!("{CONTAINER_ENDPOINT}{path}"))
}

/// The token that an AWS container must send to get its credentials, if it has one. The token's file is read again for
/// each request, because AWS replaces it.
fn container_authorization_token() -> Option<Token> {
    if let Some(path) = non_empty_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
        && let Ok(token) = std::fs::read_to_string(path)
    {
        return Some(Zeroizing::new(token));
    }
    non_empty_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN").map(Zeroizing::new)
}

fn non_empty_variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    (!value.is_empty()).then_some(value)
}

/// Requests a token for the managed identity of an Azure instance. `resource` must be percent-encoded.
pub(crate) async fn request_azure_token(
    request: &SourceRequest<'_>,
    resource: &str,
) -> Result<HttpResponse, SourceError> {
    let endpoint = request.definition.get(Key::RoleEndpoint).unwrap_or(INSTANCE_ENDPOINT);
    let url = format!("{endpoint}/metadata/identity/oauth2/token?api-version=2018-02-01&resource={resource}");
    call_metadata_service(request, Method::GET, &url, &[("metadata", "true")]).await
}

/// Sends a request to a metadata service. Any status other than 200 is an error.
async fn call_metadata_service(
    request: &SourceRequest<'_>,
    method: Method,
    url: &str,
    headers: &[(&str, &str)],
) -> Result<HttpResponse, SourceError> {
    let mut http_request = Request::builder().method(method).uri(url);
    for (name, value) in headers {
        http_request = http_request.header(*name, *value);
    }

    let result = tokio::time::timeout(TIMEOUT, request.http.send(http_request.body(Bytes::new()))).await;
    let response = result.map_err(|_elapsed| {
        "the credentials service for this manager's role is not responding; if the manager runs in a container on an \
         instance, set the instance's hop limit to 2"
    })??;
    match response.status {
        200 => Ok(response),
        404 => Err("this manager's machine has no role".into()),
        status => Err(format!("the credentials of this manager's role were refused with status {status}").into()),
    }
}

fn body_text(response: &HttpResponse) -> Result<Zeroizing<String>, SourceError> {
    let text = std::str::from_utf8(response.body.expose()).map_err(|_| "the response is not text")?;
    Ok(Zeroizing::new(text.to_owned()))
}
