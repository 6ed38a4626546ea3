//! Logs in to Vault with a token, an AppRole or a client certificate, and keeps the token valid.

use std::io::ErrorKind;
use std::time::Duration;

use http::Method;
use jiff::Timestamp;
use serde::Deserialize;
use zeroize::Zeroizing;

use super::api::{Credentials, ErrorResponse, call_api, describe_error, parse, parse_data, parse_error_message};
use crate::http_client::HttpResponse;
use crate::token_cache::Token;
use crate::{Key, SourceError, SourceRequest};

/// The longest time between two checks and renewals of a Vault token from the source's definition. Renewing the token
/// only when a value is read would let it expire, because the next read may come a day later.
const TOKEN_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// The longest time that a token stays cached after Vault has denied it access to a path.
///
/// An admin may fix that by adding a policy to the role, but existing tokens do not get new policies. Dropping the
/// token makes wardroom log in again and get one that has the policy.
const DENIED_TOKEN_LIFETIME: Duration = Duration::from_secs(3_600);
/// If a token cannot be renewed, the operator is warned this long before it expires.
const EXPIRY_WARNING_PERIOD: Duration = Duration::from_hours(7 * 24);

/// The response to a login, or to the renewal of a token.
#[derive(Deserialize)]
struct AuthResponse {
    auth: Auth,
}

#[derive(Deserialize)]
struct Auth {
    client_token: Zeroizing<String>,
    lease_duration: u64,
}

/// What Vault reports about a token.
#[derive(Deserialize)]
struct TokenInfo {
    /// The remaining lifetime in seconds, or 0 for a token that never expires.
    ttl: u64,
    /// The initial lifetime in seconds, which a full renewal restores.
    #[serde(default)]
    creation_ttl: u64,
    #[serde(default)]
    renewable: bool,
    /// In Unix seconds.
    #[serde(default)]
    creation_time: i64,
    /// The lifetime in seconds that no renewal extends, or 0.
    #[serde(default)]
    explicit_max_ttl: i64,
}

/// How long a token stays valid.
struct TokenLifetime {
    /// The time until the token expires unless it is renewed. It is zero for a token that never expires.
    remaining: Duration,
    /// When the token will expire even if it keeps being renewed. `None` if no such limit is known.
    expires_at: Option<Timestamp>,
}

/// Makes a call with the source's token. If the call is denied and used a cached token that may no longer be valid,
/// logs in again and calls once more.
pub(super) async fn with_token<T, F>(request: &SourceRequest<'_>, call: impl Fn(Token) -> F) -> Result<T, SourceError>
where
    F: Future<Output = Result<T, SourceError>>,
{
    let is_token_cached = request.token_cache.get(request.definition).is_some();
    let token = log_in(request).await?;
    let denial = match call(token.clone()).await {
        Err(error) if is_token_cached && error.kind == ErrorKind::PermissionDenied => error,
        result => return result,
    };
    if can_look_up_itself(request, &token).await {
        // The token is still valid, so it really lacks the permission. Logging in again now would probably not help.
        // But a later token may get more policies, so do not keep this one for too long.
        request.token_cache.limit_time_left(request.definition, DENIED_TOKEN_LIFETIME);
        return Err(denial);
    }

    // The cached token may have been revoked or used up.
    request.token_cache.remove(request.definition);
    call(log_in(request).await?).await
}

/// Checks that a source with an AppRole can log in more than once, by logging in a second time.
///
/// A secret ID that works only once would otherwise pass the source's test, and then fail as soon as the first token
/// expires.
pub(super) async fn check_secret_id_is_reusable(request: &SourceRequest<'_>) -> Result<(), SourceError> {
    if request.definition.get(Key::RoleId).is_none() {
        return Ok(());
    }
    request.token_cache.remove(request.definition);
    match log_in(request).await {
        Ok(_) => Ok(()),
        Err(error) => Err(error.map_text(|cause| format!("the source can log in only once: {cause}"))),
    }
}

/// The warning about a token that cannot be renewed. It is empty if the token does not expire soon.
pub(crate) fn expiry_warning(expires_at: Timestamp) -> String {
    if expires_at > Timestamp::now() + EXPIRY_WARNING_PERIOD {
        return String::new();
    }
    let day = expires_at.strftime("%Y-%m-%d");
    format!("its token expires on {day} and cannot be renewed; add the source again with a new one (--replace)")
}

/// Renews the token that is stored in the source if that is due, and returns the time until the next renewal. Returns
/// `None` for a source with other credentials, which simply logs in again when its token expires.
pub(crate) async fn renew(request: &SourceRequest<'_>) -> Result<Option<Duration>, SourceError> {
    if request.definition.get(Key::Token).is_none() {
        return Ok(None);
    }
    // `log_in` renews the stored token whenever it has dropped out of the cache.
    log_in(request).await?;
    Ok(request.token_cache.time_left(request.definition))
}

/// Returns the cached token of the source. If there is none, gets a token with the source's credentials and caches it.
pub(super) async fn log_in(request: &SourceRequest<'_>) -> Result<Token, SourceError> {
    let definition = request.definition;
    if let Some(token) = request.token_cache.get(definition) {
        return Ok(token);
    }

    let (api_path, body) = if let Some(role_id) = definition.get(Key::RoleId) {
        let secret_id = definition.require(Key::SecretId)?;
        let body = serde_json::json!({ "role_id": role_id, "secret_id": secret_id });
        ("auth/approle/login", body.to_string())
    } else if definition.get(Key::Token).is_none() && definition.get(Key::Certificate).is_some() {
        ("auth/cert/login", "{}".to_owned())
    } else {
        return use_stored_token(request).await;
    };
    let response = call_api(request, Credentials::LoginBody(body), Method::POST, api_path).await?;
    if response.status != 200 {
        return Err(describe_login_error(request, &response));
    }

    let AuthResponse { auth } = parse(&response)?;
    request.token_cache.insert(definition, &auth.client_token, Duration::from_secs(auth.lease_duration));
    Ok(auth.client_token)
}

/// Describes a failed login with an AppRole or a certificate, with a hint for the common causes.
fn describe_login_error(request: &SourceRequest<'_>, response: &HttpResponse) -> SourceError {
    let error = describe_error(response);
    // A server that is sealed or overloaded has not checked the credentials at all.
    if error.kind == ErrorKind::NotConnected {
        return error;
    }
    let Ok(vault_message) = parse_error_message(response) else { return error };

    let hint = if vault_message.contains("client certificate must be supplied") {
        "; a proxy in front of the server may be terminating TLS"
    } else if response.status == 400 && request.definition.get(Key::RoleId).is_some() {
        "; the secret ID may be expired or used up; add the source with one that has secret_id_num_uses=0"
    } else {
        ""
    };
    SourceError::denied(format!("the credentials were rejected: {error}{hint}"))
}

/// Whether the token can look up its own details in Vault, which proves that it is still valid. False does not prove
/// the opposite, since a valid token may lack that permission.
async fn can_look_up_itself(request: &SourceRequest<'_>, token: &Token) -> bool {
    let response = call_api(request, Credentials::Token(token), Method::GET, "auth/token/lookup-self").await;
    response.is_ok_and(|response| response.status == 200)
}

/// Checks the token that is stored in the source, renews it if Vault allows that, and caches it until the next check.
async fn use_stored_token(request: &SourceRequest<'_>) -> Result<Token, SourceError> {
    let token = Zeroizing::new(request.definition.require(Key::Token)?.to_owned());
    let response = call_api(request, Credentials::Token(&token), Method::GET, "auth/token/lookup-self").await?;

    let lifetime = if let Ok(info) = parse_data::<TokenInfo>(&response) {
        renew_if_allowed(request, &token, &info).await?
    } else if response.status == 403 {
        // The lookup was denied, either because the token is invalid or because it may not look itself up. In the
        // second case, use the token without renewing it, although it may expire at some point.
        reject_invalid_token(request, &token, &response).await?;
        TokenLifetime { remaining: TOKEN_CHECK_INTERVAL, expires_at: None }
    } else {
        return Err(describe_error(&response));
    };

    let never_expires = lifetime.remaining.is_zero();
    let cache_lifetime =
        if never_expires { TOKEN_CHECK_INTERVAL } else { lifetime.remaining.min(TOKEN_CHECK_INTERVAL) };
    request.token_cache.insert_with_expiry(request.definition, &token, cache_lifetime, lifetime.expires_at);
    Ok(token)
}

/// Renews a token if it is renewable, and returns how long it is valid afterwards.
async fn renew_if_allowed(
    request: &SourceRequest<'_>,
    token: &Token,
    info: &TokenInfo,
) -> Result<TokenLifetime, SourceError> {
    let mut remaining = Duration::from_secs(info.ttl);
    let mut will_expire = info.ttl != 0; // A token that never expires has a TTL of 0.
    if info.renewable {
        let response = call_api(request, Credentials::Token(token), Method::POST, "auth/token/renew-self").await?;
        if let Ok(AuthResponse { auth }) = parse(&response) {
            remaining = Duration::from_secs(auth.lease_duration);
            // Near the end of a token's maximum lifetime, a renewal still succeeds but grants less time than at first.
            // That is the sign that the token is going to expire.
            will_expire = auth.lease_duration < info.creation_ttl;
        }
    }

    let expires_at = if will_expire {
        Timestamp::now().checked_add(remaining).ok()
    } else if info.explicit_max_ttl > 0 {
        Timestamp::from_second(info.creation_time.saturating_add(info.explicit_max_ttl)).ok()
    } else {
        None
    };
    Ok(TokenLifetime { remaining, expires_at })
}

/// Fails if Vault has refused to look up a token because the token is invalid.
///
/// If the reason for the refusal cannot be determined, this fails only while the source is being tested. At other times
/// the token is used anyway, because it may still be able to read values.
async fn reject_invalid_token(
    request: &SourceRequest<'_>,
    token: &Token,
    lookup_refusal: &HttpResponse,
) -> Result<(), SourceError> {
    match is_token_valid(request, token, lookup_refusal).await {
        Ok(false) => Err(SourceError::denied(
            "its token is no longer valid; add the source again with a new one (--replace)".to_owned(),
        )),
        Err(error) if request.is_credentials_test => {
            Err(error.map_text(|cause| format!("cannot check whether its token is valid: {cause}")))
        }
        Ok(true) | Err(_) => Ok(()),
    }
}

/// Finds out whether a token is valid, after the server has refused to look it up.
async fn is_token_valid(
    request: &SourceRequest<'_>,
    token: &Token,
    lookup_refusal: &HttpResponse,
) -> Result<bool, SourceError> {
    if parse_error_message(lookup_refusal).is_ok_and(|message| message.contains("invalid token")) {
        return Ok(false);
    }
    // Unlike Vault, OpenBao gives the same error for an invalid token as for a missing permission. To tell them apart,
    // request the list of mounts, which any valid token may read.
    let response = call_api(request, Credentials::Token(token), Method::GET, "sys/internal/ui/mounts").await?;
    match response.status {
        200 => Ok(true),
        // Only a 403 in Vault's own format shows that the token is invalid. Any other 403 may come from a proxy that
        // blocks this path.
        403 if parse::<ErrorResponse>(&response).is_ok() => Ok(false),
        _ => Err(describe_error(&response)),
    }
}
