//! Reads secrets from an Azure Key Vault.

use std::time::Duration;

use http::{Request, Uri};
use hyper::body::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::field::pick_field;
use crate::http_client::{HttpResponse, percent_encode};
use crate::token_cache::Token;
use crate::{Key, LISTED_MAX, SourceError, SourceRequest, instance_role, sanitize};

/// One of Azure's clouds, each of which has its own vaults and its own server for tokens.
#[derive(Clone, Copy)]
struct Cloud {
    /// The domain with which the host names of the cloud's vaults end.
    vault_domain: &'static str,
    /// The address of the server that issues tokens.
    authority: &'static str,
}

/// The public cloud, followed by the national clouds.
const CLOUDS: [Cloud; 3] = [
    Cloud { vault_domain: "vault.azure.net", authority: "https://login.microsoftonline.com" },
    Cloud { vault_domain: "vault.azure.cn", authority: "https://login.chinacloudapi.cn" },
    Cloud { vault_domain: "vault.usgovcloudapi.net", authority: "https://login.microsoftonline.us" },
];
const API_VERSION: &str = "7.4";
/// The name of a secret that is not expected to exist. To test a source's credentials, wardroom requests this secret,
/// and the kind of error that the vault returns shows whether the token was accepted.
const NONEXISTENT_SECRET_NAME: &str = "wardroom-is-the-login-good";

#[derive(Deserialize)]
struct TokenResponse {
    access_token: Zeroizing<String>,
    /// The token's lifetime in seconds. It is a JSON number if the token was requested with a client secret, and a
    /// string if it comes from the metadata service of a virtual machine.
    expires_in: serde_json::Value,
}

impl TokenResponse {
    /// The token's lifetime, or zero if the response has no valid one.
    fn lifetime(&self) -> Duration {
        let seconds = match &self.expires_in {
            serde_json::Value::String(text) => text.parse().ok(),
            number => number.as_u64(),
        };
        Duration::from_secs(seconds.unwrap_or(0))
    }
}

#[derive(Default, Deserialize)]
struct TokenErrorResponse {
    #[serde(default)]
    error_description: String,
}

/// One page of the list of a vault's secrets.
#[derive(Deserialize)]
struct Page {
    #[serde(default)]
    value: Vec<ListEntry>,
    #[serde(rename = "nextLink")]
    next_url: Option<String>,
}

#[derive(Deserialize)]
struct ListEntry {
    /// The secret's URL, which ends with its name.
    id: String,
    /// Whether the vault manages this secret as a part of a certificate.
    #[serde(default, rename = "managed")]
    belongs_to_certificate: bool,
}

#[derive(Deserialize)]
struct SecretResponse {
    value: Zeroizing<String>,
}

#[derive(Default, Deserialize)]
struct ErrorResponse {
    #[serde(default)]
    error: VaultError,
}

#[derive(Default, Deserialize)]
struct VaultError {
    #[serde(default)]
    code: String,
    #[serde(default)]
    message: String,
    innererror: Option<Box<VaultError>>,
}

impl VaultError {
    /// Parses the body of an error response. All fields are empty if the body has another format.
    fn parse(response: &HttpResponse) -> Self {
        serde_json::from_slice::<ErrorResponse>(response.body.expose()).unwrap_or_default().error
    }

    /// The code of the more specific error inside this one, or an empty string if there is none.
    fn inner_code(&self) -> &str {
        match &self.innererror {
            Some(inner) => &inner.code,
            None => "",
        }
    }
}

/// Reads the secret at `path`, or one field of it. If `request.is_credentials_test` is set, only checks that the vault
/// accepts the credentials.
pub(crate) async fn read(
    request: &SourceRequest<'_>,
    path: &str,
    field: Option<&str>,
) -> Result<SecretBytes, SourceError> {
    let endpoint = request.definition.require(Key::Endpoint)?.trim_end_matches('/');
    if request.is_credentials_test {
        test_credentials(request, endpoint).await?;
        return Ok(SecretBytes::default());
    }

    // The path becomes part of a URL. It may contain a slash, with which `NAME/VERSION` selects one version.
    let is_valid_name = path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-/".contains(&byte));
    if !is_valid_name {
        let path = sanitize(path);
        return Err(format!("{path} is not a valid name; names can contain only letters, digits and -").into());
    }
    let secret: SecretResponse = get_json(request, &secret_url(endpoint, path), path).await?;
    pick_field(&secret.value, field)
}

/// Checks that the vault accepts the source's token, by requesting a secret that does not exist.
async fn test_credentials(request: &SourceRequest<'_>, endpoint: &str) -> Result<(), SourceError> {
    let response = get(request, &secret_url(endpoint, NONEXISTENT_SECRET_NAME)).await?;
    match (response.status, VaultError::parse(&response).inner_code()) {
        // The vault has refused the request because of where it came from, so no read would succeed.
        (403, "ForbiddenByFirewall" | "ForbiddenByConnection") => Err(describe_error(&response, "the vault")),
        // Any other 403 counts as success. The token was accepted, and may simply be allowed to read only certain
        // secrets.
        (200 | 403 | 404, _) => Ok(()),
        _ => Err(describe_error(&response, "the vault")),
    }
}

fn secret_url(endpoint: &str, name: &str) -> String {
    format!("{endpoint}/secrets/{name}?api-version={API_VERSION}")
}

/// Sends a GET request with the source's access token. If the vault rejects the token, it is removed from the cache, so
/// that the next request logs in again.
async fn get(request: &SourceRequest<'_>, url: &str) -> Result<HttpResponse, SourceError> {
    let token = log_in(request).await?;
    let http_request = Request::get(url).header("authorization", format!("Bearer {}", token.as_str()));
    let response = request.http.send(http_request.body(Bytes::new())).await?;
    if response.status == 401 {
        request.token_cache.remove(request.definition);
    }
    Ok(response)
}

/// Sends a GET request and parses the response. `subject` is how an error refers to what was requested.
async fn get_json<T: DeserializeOwned>(
    request: &SourceRequest<'_>,
    url: &str,
    subject: &str,
) -> Result<T, SourceError> {
    let response = get(request, url).await?;
    if response.status != 200 {
        return Err(describe_error(&response, subject));
    }
    serde_json::from_slice(response.body.expose()).map_err(|_| SourceError::wrong_endpoint(response.status, "Azure"))
}

/// Lists the names of the vault's secrets that begin with `prefix`, except those that Azure manages as part of a
/// certificate. Requests no further page once there are more than [`LISTED_MAX`] names.
pub(crate) async fn list(request: &SourceRequest<'_>, prefix: &str) -> Result<Vec<String>, SourceError> {
    let endpoint = request.definition.require(Key::Endpoint)?.trim_end_matches('/');
    let mut url = format!("{endpoint}/secrets?api-version={API_VERSION}");
    let mut names = Vec::new();
    loop {
        let page: Page = get_json(request, &url, "the list").await?;
        for entry in page.value {
            let name = entry.id.rsplit('/').next().unwrap_or_default();
            if !entry.belongs_to_certificate && name.starts_with(prefix) {
                names.push(name.to_owned());
            }
        }

        url = page.next_url.unwrap_or_default();
        if url.is_empty() || names.len() > LISTED_MAX {
            return Ok(names);
        }
        // The URL of the next page comes from the response, and requesting it sends the access token along. Make sure
        // that the token goes only to the vault itself.
        if !is_same_host(&url, endpoint) {
            return Err(
                "the next page of the list is on another host, and wardroom does not send the credentials there".into(),
            );
        }
    }
}

/// Whether two URLs are valid, and have the same scheme, host and port.
fn is_same_host(url: &str, other_url: &str) -> bool {
    let origin = Origin::parse(url);
    origin.is_some() && origin == Origin::parse(other_url)
}

/// The parts of a URL that identify a server.
#[derive(PartialEq)]
struct Origin {
    scheme: String,
    host: String,
    port: Option<u16>,
}

impl Origin {
    /// Extracts the scheme, host and port of a URL, or returns `None` if the URL is invalid.
    ///
    /// The host is converted to lower case, and HTTPS without a port gets port 443. Azure's links to further pages
    /// spell out that port, and must still match the configured endpoint.
    fn parse(url: &str) -> Option<Self> {
        let uri: Uri = url.parse().ok()?;
        let scheme = uri.scheme_str()?;
        let port = match uri.port_u16() {
            None if scheme == "https" => Some(443),
            port => port,
        };
        Some(Self { scheme: scheme.to_owned(), host: uri.host()?.to_lowercase(), port })
    }
}

/// Finds the cloud of a vault by its address. An unknown address is assumed to be in the public cloud.
fn find_cloud(endpoint: &str) -> Cloud {
    let uri: Uri = endpoint.parse().unwrap_or_default();
    let host = uri.host().unwrap_or_default().to_lowercase();
    CLOUDS.into_iter().find(|cloud| host.ends_with(cloud.vault_domain)).unwrap_or(CLOUDS[0])
}

/// Returns the cached token of the source, or requests a new one and caches it.
async fn log_in(request: &SourceRequest<'_>) -> Result<Token, SourceError> {
    if let Some(token) = request.token_cache.get(request.definition) {
        return Ok(token);
    }

    let cloud = find_cloud(request.definition.require(Key::Endpoint)?);
    let resource = format!("https://{}", cloud.vault_domain);
    let uses_managed_identity = request.definition.cloud_role_holder().is_some();
    let response = if uses_managed_identity {
        instance_role::request_azure_token(request, &percent_encode(&resource)).await?
    } else {
        request_application_token(request, &resource, cloud.authority).await?
    };

    let Ok(token) = serde_json::from_slice::<TokenResponse>(response.body.expose()) else {
        return Err(describe_token_error(&response));
    };
    request.token_cache.insert(request.definition, &token.access_token, token.lifetime());
    Ok(token.access_token)
}

/// Requests a token with the client id and the client secret of an application. `resource` is the URL of the service
/// that will accept the token. `default_authority` is the server that issues it, if the source names no other.
async fn request_application_token(
    request: &SourceRequest<'_>,
    resource: &str,
    default_authority: &str,
) -> Result<HttpResponse, SourceError> {
    let definition = request.definition;
    let body = format!(
        "grant_type=client_credentials&client_id={}&client_secret={}&scope={}",
        percent_encode(definition.require(Key::Client)?),
        percent_encode(definition.require(Key::ClientSecret)?),
        percent_encode(&format!("{resource}/.default")),
    );
    let authority = definition.get(Key::Authority).unwrap_or(default_authority).trim_end_matches('/');
    let tenant = percent_encode(definition.require(Key::Tenant)?);
    let http_request = Request::post(format!("{authority}/{tenant}/oauth2/v2.0/token"))
        .header("content-type", "application/x-www-form-urlencoded");
    request.http.send(http_request.body(Bytes::from(body))).await
}

/// The error for a login whose response contains no token.
fn describe_token_error(response: &HttpResponse) -> SourceError {
    // A server that is overloaded or failing has not rejected the credentials.
    if matches!(response.status, 429 | 500..) {
        return SourceError::from_status(response.status);
    }
    let body: TokenErrorResponse = serde_json::from_slice(response.body.expose()).unwrap_or_default();
    let reason = sanitize(body.error_description.lines().next().unwrap_or_default());
    SourceError::denied(format!("the credentials were rejected with status {}: {reason}", response.status))
}

/// Describes an error response of the vault. `subject` is how the message refers to what was requested.
fn describe_error(response: &HttpResponse, subject: &str) -> SourceError {
    let error = VaultError::parse(response);
    let subject = sanitize(subject);
    if error.inner_code() == "SecretDisabled" {
        return SourceError::missing(format!("{subject} is disabled"));
    }
    let message = sanitize(&error.message);
    match response.status {
        404 => SourceError::missing(format!("{subject} does not exist")),
        403 => SourceError::denied(format!("the credentials are not allowed to read {subject}: {message}")),
        429 => SourceError::from_status(429),
        status if error.code.is_empty() => SourceError::wrong_endpoint(status, "Azure"),
        _ => format!("{}: {message}", sanitize(&error.code)).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server_tests::{Exchange, start_server};
    use crate::{Kind, Sources};

    /// The scopes are from Microsoft's list of national clouds, `AzureKeyVaultServiceEndpointResourceId`.
    #[tokio::test]
    async fn a_token_is_for_the_cloud_of_the_vault() {
        const GIVEN: &str = r#"{"access_token":"tok","expires_in":3600}"#;
        let clouds: [(&str, &'static [Exchange]); 3] = [
            ("https://shop.vault.azure.net", &[("scope=https%3A%2F%2Fvault.azure.net%2F.default", 200, GIVEN)]),
            ("https://Shop.vault.azure.cn/", &[("scope=https%3A%2F%2Fvault.azure.cn%2F.default", 200, GIVEN)]),
            (
                "https://shop.vault.usgovcloudapi.net",
                &[("scope=https%3A%2F%2Fvault.usgovcloudapi.net%2F.default", 200, GIVEN)],
            ),
        ];
        for (endpoint, exchanges) in clouds {
            let with = [(Key::Endpoint, endpoint), (Key::Tenant, "t"), (Key::Client, "c"), (Key::ClientSecret, "s")];
            let (definition, server) = start_server(Kind::AzureKv, &with, exchanges).await;
            log_in(&Sources::default().request(&definition).unwrap()).await.unwrap();
            server.await.unwrap();
        }
        assert_eq!(find_cloud("https://shop.vault.azure.cn").authority, "https://login.chinacloudapi.cn");
    }

    #[test]
    fn the_next_page_may_write_the_same_host_in_another_way() {
        let vault = "https://Shop.vault.azure.net";
        for (next, is_same) in [
            ("https://shop.vault.azure.net:443/secrets?$skiptoken=x", true),
            ("https://shop.vault.azure.net/secrets", true),
            ("http://shop.vault.azure.net/secrets", false),
            ("https://shop.vault.azure.net:8443/secrets", false),
            ("https://shop.vault.azure.net.example/secrets", false),
            ("/secrets", false),
        ] {
            assert_eq!(is_same_host(next, vault), is_same, "{next}");
        }
    }
}
