//! Gets cloud credentials through the role of the instance or container that a manager runs in. Only used if the source
//! names a role: wardroom never looks for an instance's metadata by itself.

use std::time::Duration;

use http::{Method, Request};
use hyper::body::Bytes;
use jiff::Timestamp;
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::http_client::HttpResponse;
use crate::token_cache::Token;
use crate::{Key, SourceError, SourceRequest};

/// Metadata services respond at once, but an instance's may be unreachable from a container.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The metadata service of AWS and Azure instances.
const INSTANCE: &str = "http://169.254.169.254";
/// The credentials service of AWS containers. Environment variables name its path.
const CONTAINER: &str = "http://169.254.170.2";
const OF_AWS: &str = "latest/meta-data/iam/security-credentials/";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Keys {
    pub(crate) access_key_id: String,
    pub(crate) secret_access_key: Zeroizing<String>,
    /// Empty for keys that do not expire.
    pub(crate) token: Zeroizing<String>,
    pub(crate) expiration: String,
}

/// Returns the credentials of the role, and caches them until they expire.
pub(crate) async fn aws(request: &SourceRequest<'_>, role: &str) -> Result<Keys, SourceError> {
    let read =
        |text: &str| serde_json::from_str::<Keys>(text).map_err(|_| "the response contains no role credentials".into());
    if let Some(known) = request.token_cache.get(request.definition) {
        return read(&known);
    }
    let response = if role == "container" {
        container(request).await?
    } else {
        let at = request.definition.get(Key::RoleEndpoint).unwrap_or(INSTANCE);
        let life = [("X-aws-ec2-metadata-token-ttl-seconds", "21600")];
        let token = text(&ask(request, Method::PUT, &format!("{at}/latest/api/token"), &life).await?)?;
        let by = [("X-aws-ec2-metadata-token", token.as_str())];
        let name = text(&ask(request, Method::GET, &format!("{at}/{OF_AWS}"), &by).await?)?;
        let name = name.lines().next().unwrap_or_default();
        ask(request, Method::GET, &format!("{at}/{OF_AWS}{name}"), &by).await?
    };
    let response = text(&response)?;
    let keys = read(&response)?;
    let end: Timestamp = keys.expiration.parse().map_err(|_| "the role credentials have no expiry time")?;
    let left = u64::try_from(end.as_second().saturating_sub(Timestamp::now().as_second())).unwrap_or(0);
    request.token_cache.keep(request.definition, &response, Duration::from_secs(left), None);
    Ok(keys)
}

/// Uses the environment variables of an AWS container. Reads the token's file each time, because it changes.
async fn container(request: &SourceRequest<'_>) -> Result<HttpResponse, SourceError> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let relative = || Some(format!("{CONTAINER}{}", variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")?));
    let at = request.definition.get(Key::RoleEndpoint).map(str::to_owned);
    let at = at.or_else(|| variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")).or_else(relative);
    let at = at.ok_or("the manager does not run in an AWS container with a role")?;
    let file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").and_then(|path| std::fs::read_to_string(path).ok());
    let token = file.or_else(|| variable("AWS_CONTAINER_AUTHORIZATION_TOKEN")).map(Zeroizing::new);
    let by = token.as_ref().map(|token| ("authorization", token.trim()));
    ask(request, Method::GET, &at, by.as_slice()).await
}

/// Returns a token for the identity of an Azure instance.
pub(crate) async fn azure(request: &SourceRequest<'_>, scope: &str) -> Result<HttpResponse, SourceError> {
    let at = request.definition.get(Key::RoleEndpoint).unwrap_or(INSTANCE);
    let query = format!("{at}/metadata/identity/oauth2/token?api-version=2018-02-01&resource={scope}");
    ask(request, Method::GET, &query, &[("metadata", "true")]).await
}

async fn ask(
    request: &SourceRequest<'_>,
    method: Method,
    at: &str,
    headers: &[(&str, &str)],
) -> Result<HttpResponse, SourceError> {
    let mut http_request = Request::builder().method(method).uri(at);
    for (name, value) in headers {
        http_request = http_request.header(*name, *value);
    }
    let response = tokio::time::timeout(TIMEOUT, request.http.ask(http_request.body(Bytes::new()))).await;
    let response = response.map_err(|_elapsed| {
        "the credentials service for this manager's role is not responding; if the manager runs in a container on an \
         instance, set the instance's hop limit to 2"
    })??;
    match response.status {
        200 => Ok(response),
        404 => Err("this manager's machine has no role".into()),
        status => Err(format!("the credentials of this manager's role were refused with status {status}").into()),
    }
}

fn text(response: &HttpResponse) -> Result<Token, SourceError> {
    let text = std::str::from_utf8(response.body.expose()).map_err(|_| "the response is not text")?;
    Ok(Zeroizing::new(text.to_owned()))
}
