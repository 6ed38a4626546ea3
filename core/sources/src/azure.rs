//! Reads secrets from an Azure Key Vault.

use std::time::Duration;

use http::{Request, Uri};
use hyper::body::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::field::pick_field;
use crate::http_client::{HttpResponse, encoded};
use crate::token_cache::Token;
use crate::{Key, LISTED_MAX, SourceError, SourceRequest, instance_role, sanitize};

/// The hosts of vaults in each national cloud, and the server that issues their tokens.
const CLOUDS: [(&str, &str); 3] = [
    ("vault.azure.net", "https://login.microsoftonline.com"),
    ("vault.azure.cn", "https://login.chinacloudapi.cn"),
    ("vault.usgovcloudapi.net", "https://login.microsoftonline.us"),
];
const VERSION: &str = "7.4";
/// A name that does not exist. The error for it shows whether the vault accepts the token.
const MISSING_NAME: &str = "wardroom-is-the-login-good";

#[derive(Deserialize)]
struct LoggedIn {
    access_token: Zeroizing<String>,
    /// The lifetime in seconds: a number for an application, a string for an instance.
    expires_in: serde_json::Value,
}

#[derive(Deserialize)]
struct Page {
    #[serde(default)]
    value: Vec<Listed>,
    #[serde(rename = "nextLink")]
    next: Option<String>,
}

#[derive(Deserialize)]
struct Listed {
    id: String,
    /// Whether the secret belongs to a certificate.
    #[serde(default)]
    managed: bool,
}

#[derive(Deserialize)]
struct SecretResponse {
    value: Zeroizing<String>,
}

#[derive(Default, Deserialize)]
struct Refused {
    #[serde(default)]
    error: Reason,
}

#[derive(Default, Deserialize)]
struct Reason {
    #[serde(default)]
    code: String,
    #[serde(default)]
    message: String,
    innererror: Option<Box<Reason>>,
}

pub(crate) async fn read(
    request: &SourceRequest<'_>,
    path: &str,
    field: Option<&str>,
) -> Result<SecretBytes, SourceError> {
    let endpoint = request.definition.need(Key::Endpoint)?.trim_end_matches('/');
    let address = |name: &str| format!("{endpoint}/secrets/{name}?api-version={VERSION}");
    if request.is_test {
        let response = get(request, &address(MISSING_NAME)).await?;
        return match (response.status, inner_code(&refused(&response))) {
            (403, "ForbiddenByFirewall" | "ForbiddenByConnection") => Err(words(&response, "the vault")),
            // The login may still have permissions for single secrets.
            (200 | 403 | 404, _) => Ok(SecretBytes::default()),
            _ => Err(words(&response, "the vault")),
        };
    }
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-/".contains(&byte);
    if !path.bytes().all(fits) {
        return Err(
            format!("{} is not a valid name; names can contain only letters, digits and -", sanitize(path)).into()
        );
    }
    let found: SecretResponse = ask(request, &address(path), path).await?;
    pick_field(&found.value, field)
}

async fn get(request: &SourceRequest<'_>, query: &str) -> Result<HttpResponse, SourceError> {
    let token = log_in(request).await?;
    let http_request = Request::get(query).header("authorization", format!("Bearer {}", token.as_str()));
    let response = request.http.ask(http_request.body(Bytes::new())).await?;
    if response.status == 401 {
        request.token_cache.forget(request.definition);
    }
    Ok(response)
}

async fn ask<T: DeserializeOwned>(request: &SourceRequest<'_>, query: &str, about: &str) -> Result<T, SourceError> {
    let response = get(request, query).await?;
    if response.status != 200 {
        return Err(words(&response, about));
    }
    serde_json::from_slice(response.body.expose()).map_err(|_| SourceError::foreign(response.status, "Azure"))
}

pub(crate) async fn list(request: &SourceRequest<'_>, prefix: &str) -> Result<Vec<String>, SourceError> {
    let endpoint = request.definition.need(Key::Endpoint)?.trim_end_matches('/');
    let mut query = format!("{endpoint}/secrets?api-version={VERSION}");
    let mut names = Vec::new();
    loop {
        let page: Page = ask(request, &query, "the list").await?;
        let own = page.value.into_iter().filter(|listed| !listed.managed);
        let own = own.filter_map(|listed| listed.id.rsplit('/').next().map(str::to_owned));
        names.extend(own.filter(|name| name.starts_with(prefix)));
        match page.next.filter(|next| !next.is_empty() && names.len() <= LISTED_MAX) {
            None => return Ok(names),
            // Sends the token only to the vault, even if the next page has another address.
            Some(next) if !is_same_host(&next, endpoint) => {
                return Err(
                    "the next page of the list is on another host, and wardroom does not send the credentials there"
                        .into(),
                );
            }
            Some(next) => query = next,
        }
    }
}

/// Compares hosts without case. Azure's addresses include the default port.
fn is_same_host(one: &str, other: &str) -> bool {
    let place = |address: &str| {
        let address: Uri = address.parse().ok()?;
        let port = address.port_u16().or((address.scheme_str() == Some("https")).then_some(443));
        Some((address.scheme_str()?.to_owned(), address.host()?.to_lowercase(), port))
    };
    place(one).is_some() && place(one) == place(other)
}

/// The resource that tokens for a vault name, and the server that issues them. Both depend on the vault's cloud.
fn cloud(endpoint: &str) -> (String, &'static str) {
    let uri: Uri = endpoint.parse().unwrap_or_default();
    let host = uri.host().unwrap_or_default().to_lowercase();
    let (vaults, authority) = CLOUDS.into_iter().find(|(vaults, _)| host.ends_with(vaults)).unwrap_or(CLOUDS[0]);
    (format!("https://{vaults}"), authority)
}

async fn log_in(request: &SourceRequest<'_>) -> Result<Token, SourceError> {
    if let Some(token) = request.token_cache.get(request.definition) {
        return Ok(token);
    }
    let (resource, authority) = cloud(request.definition.need(Key::Endpoint)?);
    let response = match request.definition.get(Key::Role) {
        Some(_) => instance_role::azure(request, &encoded(&resource).replace('/', "%2F")).await?,
        None => as_application(request, &resource, authority).await?,
    };
    let logged_in: Result<LoggedIn, _> = serde_json::from_slice(response.body.expose());
    let Ok(logged_in) = logged_in else {
        #[derive(Default, Deserialize)]
        struct Said {
            #[serde(default)]
            error_description: String,
        }
        let said: Said = serde_json::from_slice(response.body.expose()).unwrap_or_default();
        let said = said.error_description.lines().next().map(sanitize).unwrap_or_default();
        return Err(SourceError::denied(format!(
            "the credentials were rejected with status {}: {said}",
            response.status
        )));
    };
    let life = &logged_in.expires_in;
    let life = life.as_u64().or_else(|| life.as_str()?.parse().ok()).unwrap_or(0);
    request.token_cache.keep(request.definition, &logged_in.access_token, Duration::from_secs(life), None);
    Ok(logged_in.access_token)
}

async fn as_application(
    request: &SourceRequest<'_>,
    resource: &str,
    authority: &str,
) -> Result<HttpResponse, SourceError> {
    let definition = request.definition;
    let authority = definition.get(Key::Authority).unwrap_or(authority).trim_end_matches('/');
    let text = |key| definition.need(key).map(|text| encoded(text).replace('/', "%2F"));
    let body = format!(
        "grant_type=client_credentials&client_id={}&client_secret={}&scope={}",
        text(Key::Client)?,
        text(Key::ClientSecret)?,
        encoded(&format!("{resource}/.default")).replace('/', "%2F"),
    );
    let http_request = Request::post(format!("{authority}/{}/oauth2/v2.0/token", text(Key::Tenant)?))
        .header("content-type", "application/x-www-form-urlencoded");
    request.http.ask(http_request.body(Bytes::from(body))).await
}

fn refused(response: &HttpResponse) -> Reason {
    serde_json::from_slice::<Refused>(response.body.expose()).unwrap_or_default().error
}

fn inner_code(error: &Reason) -> &str {
    error.innererror.as_ref().map_or("", |inner| inner.code.as_str())
}

fn words(response: &HttpResponse, path: &str) -> SourceError {
    let error = refused(response);
    let path = sanitize(path);
    match (response.status, inner_code(&error)) {
        (_, "SecretDisabled") => SourceError::missing(format!("{path} is disabled")),
        (404, _) => SourceError::missing(format!("{path} does not exist")),
        (403, _) => {
            SourceError::denied(format!("the credentials are not allowed to read {path}: {}", sanitize(&error.message)))
        }
        (429, _) => SourceError::status(429),
        (status, _) if error.code.is_empty() => SourceError::foreign(status, "Azure"),
        _ => format!("{}: {}", sanitize(&error.code), sanitize(&error.message)).into(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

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
        assert_eq!(cloud("https://shop.vault.azure.cn").1, "https://login.chinacloudapi.cn");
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
