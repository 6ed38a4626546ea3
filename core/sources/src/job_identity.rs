//! Requests and verifies the identity tokens of CI jobs (OIDC). The CI system signs such a token for one job, and
//! publishes its public keys over HTTPS.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::BoxFuture;
use http::{Request, Uri};
use hyper::body::Bytes;
use jsonwebtoken::errors::ErrorKind as JwtError;
use jsonwebtoken::jwk::{AlgorithmParameters, Jwk};
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::http_client::{HttpClient, percent_encode_path};
use crate::{SourceError, sanitize};

/// The path at which every issuer publishes its configuration.
const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";
/// How far the clocks of an issuer and a manager may differ.
const CLOCK_SKEW_SECONDS: i64 = 60;
/// How long the keys of an issuer are used before they are fetched again.
const KEY_CACHE_LIFETIME: Duration = Duration::from_secs(600);
/// The shortest time between two attempts to fetch the keys of an issuer.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(10);
const UNTRUSTED_CA_HINT: &str = "an admin can specify that CA with --ca-file when adding the runner";
/// The signature algorithms that a token may use: one for RSA keys, and one for elliptic-curve keys. Since each kind of
/// key has only one algorithm, a forged token cannot pick a weaker algorithm for the same key.
const ALGORITHMS: [Algorithm; 2] = [Algorithm::RS256, Algorithm::ES256];
/// The environment variables that GitHub sets in a job that may request its identity token.
const REQUEST_URL_VARIABLE: &str = "ACTIONS_ID_TOKEN_REQUEST_URL";
const REQUEST_TOKEN_VARIABLE: &str = "ACTIONS_ID_TOKEN_REQUEST_TOKEN";

/// The document that an issuer publishes at [`DISCOVERY_PATH`].
#[derive(Deserialize)]
struct IssuerConfiguration {
    issuer: String,
    /// The address of the issuer's public keys.
    jwks_uri: String,
}

/// A CI system that signs identity tokens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Issuer {
    pub url: String,
    /// CA certificates in PEM that are trusted for this issuer in addition to the machine's CAs. It may be empty.
    pub extra_roots: String,
}

#[derive(Deserialize)]
struct KeysResponse {
    keys: Vec<Value>,
}

/// The public keys of an issuer.
struct Keys {
    keys: Vec<Jwk>,
}

impl Keys {
    /// Returns the keys with this id, or all keys if the id is empty.
    fn with_id(&self, id: &str) -> impl Iterator<Item = &Jwk> {
        self.keys.iter().filter(move |key| id.is_empty() || key.common.key_id.as_deref() == Some(id))
    }
}

/// The claims that say who has issued a token, for whom, and when it is valid (RFC 7519).
#[derive(Deserialize)]
struct StandardClaims {
    iss: String,
    /// The audience, which is one string or a list of strings.
    aud: Value,
    /// When the token expires, in seconds since 1970. The number may have a fraction.
    exp: f64,
    /// When the token becomes valid, in seconds since 1970.
    #[serde(default)]
    nbf: f64,
}

/// The values of each claim of a token, by the claim's name. A claim that is a list has several values.
pub type Claims = BTreeMap<String, Vec<String>>;

/// Requests the identity token of the CI job in which this process runs. Returns `None` if the CI system does not offer
/// one. `read_variable` reads an environment variable.
pub fn request_job_token<'a>(
    audience: &'a str,
    read_variable: &'a dyn Fn(&str) -> Option<String>,
) -> BoxFuture<'a, Result<Option<SecretBytes>, SourceError>> {
    #[derive(Deserialize)]
    struct TokenResponse {
        value: Zeroizing<String>,
    }

    let url = read_variable(REQUEST_URL_VARIABLE);
    let request_token = read_variable(REQUEST_TOKEN_VARIABLE).map(Zeroizing::new);
    Box::pin(async move {
        let (Some(url), Some(request_token)) = (url, request_token) else { return Ok(None) };
        let request = Request::get(format!("{url}&audience={}", percent_encode_path(audience)))
            .header("authorization", format!("bearer {}", request_token.as_str()));
        let response = HttpClient::with_system_roots()?.send(request.body(Bytes::new())).await?;
        if response.status != 200 {
            return Err(SourceError::from_status(response.status));
        }
        let token: TokenResponse = serde_json::from_slice(response.body.expose()).map_err(|_| "it sent no token")?;
        Ok(Some(SecretBytes::new(token.value.as_bytes().to_vec())))
    })
}

/// Verifies the identity tokens of CI jobs, and caches the public keys of the CI systems that issue them.
///
/// Anybody can send a token to a manager. Without the cache, each such token would make the manager send requests to
/// the issuer.
#[derive(Default)]
pub struct Issuers(Mutex<BTreeMap<Issuer, SharedKeyCache>>);

type SharedKeyCache = Arc<tokio::sync::Mutex<KeyCache>>;

/// The results of fetching the keys of one issuer. A failed attempt does not discard the keys that were fetched before.
#[derive(Default)]
struct KeyCache {
    /// When the token issuer's public keys were last fetched successfully, and those keys.
    last_success: Option<(Instant, Arc<Keys>)>,
    /// When wardroom last tried to fetch the token issuer's public keys, and the result.
    last_attempt: Option<(Instant, Result<Arc<Keys>, SourceError>)>,
}

impl Issuers {
    /// Verifies a token with the keys of this issuer, and returns its claims.
    pub fn verify_token<'a>(
        &'a self,
        issuer: Issuer,
        audience: &'a str,
        token: &'a SecretBytes,
        now_ms: i64,
    ) -> BoxFuture<'a, Result<Claims, SourceError>> {
        Box::pin(async move {
            let key_id = decode_header(token)?.kid.unwrap_or_default();
            let cache = self.key_cache(&issuer);
            // Fetch the keys in a task of their own, which keeps running if the client disconnects. Otherwise a client
            // could cancel each fetch before the cache has recorded the attempt, and so get around the limit on how
            // often the issuer is contacted.
            let keys = tokio::spawn(cached_or_fetched_keys(cache, issuer.clone(), key_id)).await;
            let keys = keys.map_err(|error| error.to_string())??;
            Ok(verify(&issuer.url, audience, token, &keys, now_ms / 1_000)?)
        })
    }

    fn key_cache(&self, issuer: &Issuer) -> SharedKeyCache {
        let mut caches = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(caches.entry(issuer.clone()).or_default())
    }
}

/// Returns the cached keys of an issuer if they are recent and include `key_id`. Otherwise fetches the keys again, but
/// at most once in [`FETCH_INTERVAL_MIN`]. Within that interval, returns the result of the last attempt.
async fn cached_or_fetched_keys(
    cache: SharedKeyCache,
    issuer: Issuer,
    key_id: String,
) -> Result<Arc<Keys>, SourceError> {
    // Hold the lock while fetching. Concurrent callers then wait and use this result, instead of sending requests of
    // their own.
    let mut cache = cache.lock().await;
    if let Some((fetched_at, keys)) = &cache.last_success
        && fetched_at.elapsed() < KEY_CACHE_LIFETIME
        && keys.with_id(&key_id).next().is_some()
    {
        return Ok(Arc::clone(keys));
    }
    if let Some((attempted_at, result)) = &cache.last_attempt
        && attempted_at.elapsed() < FETCH_INTERVAL_MIN
    {
        return result.clone();
    }

    let result = fetch_keys(&issuer).await.map(Arc::new);
    if let Ok(keys) = &result {
        cache.last_success = Some((Instant::now(), Arc::clone(keys)));
    }
    cache.last_attempt = Some((Instant::now(), result.clone()));
    result
}

/// Checks that the issuer identifies itself with exactly this URL, and that it publishes at least one key.
pub fn check_issuer(issuer: Issuer) -> BoxFuture<'static, Result<(), SourceError>> {
    Box::pin(async move {
        if fetch_keys(&issuer).await?.keys.is_empty() {
            return Err(format!("{} publishes no keys", issuer.url).into());
        }
        Ok(())
    })
}

/// Reads the issuer's configuration, and then the public keys at the address that the configuration lists.
async fn fetch_keys(Issuer { url, extra_roots }: &Issuer) -> Result<Keys, SourceError> {
    let http = HttpClient::with_extra_roots(extra_roots)?.with_untrusted_ca_hint(UNTRUSTED_CA_HINT);
    let discovery_url = format!("{}{DISCOVERY_PATH}", url.trim_end_matches('/'));
    let configuration: IssuerConfiguration = get_json(&http, &discovery_url).await?;
    if configuration.issuer != *url {
        return Err(format!("{url} identifies itself as {}", sanitize(&configuration.issuer)).into());
    }

    let response: KeysResponse = get_json(&http, &configuration.jwks_uri).await?;
    // A key of an unknown type is skipped, so that the other keys can still be used.
    let keys = response.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok()).collect();
    Ok(Keys { keys })
}

/// Whether it is safe to fetch an issuer's keys from this URL. It must use HTTPS, or point to this machine.
pub fn is_secure_url(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    let is_loopback = matches!(uri.host(), Some("127.0.0.1" | "[::1]" | "localhost"));
    uri.scheme_str() == Some("https") || is_loopback
}

async fn get_json<T: DeserializeOwned>(http: &HttpClient, url: &str) -> Result<T, SourceError> {
    if !is_secure_url(url) {
        return Err(format!("{} is not an https:// address", sanitize(url)).into());
    }
    let response = http.send(Request::get(url).body(Bytes::new())).await?;
    if response.status != 200 {
        return Err(SourceError::from_status(response.status).map_text(|text| format!("{}: {text}", sanitize(url))));
    }
    serde_json::from_slice(response.body.expose())
        .map_err(|_| format!("{} sent an unexpected response", sanitize(url)).into())
}

/// Why an identity token is refused. The JWT parser's own errors are not included, because they may quote the token.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum TokenError {
    #[error("it is not a signed identity token")]
    NotAToken,
    #[error("it is damaged")]
    Damaged,
    #[error("no key of {issuer} has signed it")]
    NotSigned { issuer: String },
    #[error("it is from {}", sanitize(.0))]
    OtherIssuer(String),
    #[error("its audience is {}, not {expected}", sanitize(.actual))]
    OtherAudience { actual: String, expected: String },
    #[error("it is not valid now; if it is new, a clock is wrong")]
    NotValidNow,
}

impl From<TokenError> for SourceError {
    fn from(error: TokenError) -> Self {
        Self::denied(error.to_string())
    }
}

fn decode_header(token: &SecretBytes) -> Result<Header, TokenError> {
    jsonwebtoken::decode_header(token.expose().trim_ascii()).map_err(|_| TokenError::NotAToken)
}

/// Converts a published key into one that can verify signatures. Returns `None` if the key is malformed.
fn decoding_key(key: &Jwk) -> Option<DecodingKey> {
    let AlgorithmParameters::RSA(rsa) = &key.algorithm else { return DecodingKey::from_jwk(key).ok() };
    let modulus = URL_SAFE_NO_PAD.decode(&rsa.n).ok()?;
    let exponent = URL_SAFE_NO_PAD.decode(&rsa.e).ok()?;
    // Jenkins publishes a modulus with a leading zero, which aws-lc refuses (see RFC 7518, 6.3.1.1).
    let modulus: Vec<u8> = modulus.into_iter().skip_while(|byte| *byte == 0).collect();
    Some(DecodingKey::from_rsa_raw_components(&modulus, &exponent))
}

/// Checks that one of the issuer's keys has signed the token, and returns its claims without checking them.
fn verify_signature(issuer: &str, token: &SecretBytes, keys: &Keys) -> Result<Value, TokenError> {
    let Header { alg: algorithm, kid: key_id, .. } = decode_header(token)?;
    if !ALGORITHMS.contains(&algorithm) {
        return Err(TokenError::NotSigned { issuer: issuer.to_owned() });
    }

    // Have the library check only the signature. `verify` checks the claims itself, so that it can use the manager's
    // clock, and can say in its errors which values the token has.
    let mut validation = Validation::new(algorithm);
    validation.required_spec_claims.clear();
    validation.validate_exp = false;
    validation.validate_aud = false;

    for key in keys.with_id(key_id.as_deref().unwrap_or_default()).filter_map(decoding_key) {
        match jsonwebtoken::decode(token.expose().trim_ascii(), &key, &validation) {
            Ok(decoded) => return Ok(decoded.claims),
            Err(error) if matches!(error.kind(), JwtError::Base64(_) | JwtError::Json(_)) => {
                return Err(TokenError::Damaged);
            }
            // Another key may have signed the token.
            Err(_) => {}
        }
    }
    Err(TokenError::NotSigned { issuer: issuer.to_owned() })
}

/// Checks the signature, the issuer, the audience and the period of validity of a token, and returns its claims.
fn verify(
    issuer: &str,
    audience: &str,
    token: &SecretBytes,
    keys: &Keys,
    now_seconds: i64,
) -> Result<Claims, TokenError> {
    let claims = verify_signature(issuer, token, keys)?;
    let standard = StandardClaims::deserialize(&claims).map_err(|_| TokenError::Damaged)?;
    if standard.iss != issuer {
        return Err(TokenError::OtherIssuer(standard.iss));
    }

    let has_audience = match &standard.aud {
        Value::Array(audiences) => audiences.iter().any(|candidate| candidate == audience),
        only_audience => only_audience == audience,
    };
    if !has_audience {
        return Err(TokenError::OtherAudience { actual: claim_text(standard.aud), expected: audience.to_owned() });
    }

    #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 need fewer than 53 bits")]
    let possible_issuer_times = (now_seconds - CLOCK_SKEW_SECONDS) as f64..(now_seconds + CLOCK_SKEW_SECONDS) as f64;
    let has_expired = standard.exp < possible_issuer_times.start;
    let is_not_yet_valid = standard.nbf > possible_issuer_times.end;
    if has_expired || is_not_yet_valid {
        return Err(TokenError::NotValidNow);
    }

    let Value::Object(claims) = claims else { return Err(TokenError::Damaged) };
    Ok(claims.into_iter().map(|(name, claim)| (name, claim_values(claim))).collect())
}

/// Returns the texts against which an operator's patterns for this claim are matched.
///
/// For a list, these are its elements, followed by the whole list as JSON. The latter is what a pattern such as
/// `*"org/team"*` matches.
fn claim_values(claim: Value) -> Vec<String> {
    let mut values = Vec::new();
    if let Value::Array(elements) = &claim {
        values.extend(elements.iter().cloned().map(claim_text));
    }
    values.push(claim_text(claim));
    values
}

/// Returns a string without its quotes, and any other value as JSON.
fn claim_text(claim: Value) -> String {
    match claim {
        Value::String(text) => text,
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use aws_lc_rs::hmac;
    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const ISSUER: &str = "https://ci.example";

    fn encoded(bytes: impl AsRef<[u8]>) -> String {
        URL_SAFE_NO_PAD.encode(bytes)
    }

    struct Signer(EcdsaKeyPair);

    impl Signer {
        fn new() -> Self {
            Self(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
        }

        fn keys(&self) -> Keys {
            let point = &self.0.public_key().as_ref()[1..];
            let x = encoded(&point[..32]);
            let y = encoded(&point[32..]);
            let key = serde_json::json!({ "kid": "k1", "kty": "EC", "crv": "P-256", "x": x, "y": y });
            Keys { keys: vec![serde_json::from_value(key).unwrap()] }
        }

        fn token(&self, header: &str, payload: &str) -> SecretBytes {
            let signed = format!("{}.{}", encoded(header), encoded(payload));
            let signature = self.0.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
            SecretBytes::new(format!("{signed}.{}", encoded(signature)).into_bytes())
        }
    }

    #[test]
    fn only_a_valid_token_of_the_issuer_for_this_audience_is_accepted() {
        let signer = Signer::new();
        let header = r#"{"alg":"ES256","kid":"k1"}"#;
        let check = |token: &SecretBytes| verify(ISSUER, "wardroom", token, &signer.keys(), 1_000);
        let payload = |issuer: &str, audience: &str, exp: i64| {
            format!(r#"{{"iss":"{issuer}","aud":{audience},"exp":{exp},"repository":"org/app","run":7}}"#)
        };
        let good = payload(ISSUER, r#"["x","wardroom"]"#, 1_300);
        let claims = check(&signer.token(header, &good)).unwrap();
        assert_eq!((claims["repository"].concat(), claims["run"].concat()), ("org/app".into(), "7".into()));
        let listed = format!(r#"{{"iss":"{ISSUER}","aud":"wardroom","exp":1300.5,"nbf":0.5,"groups":["a","b"]}}"#);
        assert_eq!(check(&signer.token(header, &listed)).unwrap()["groups"], ["a", "b", r#"["a","b"]"#]);
        for (header, payload, reason) in [
            (header, payload("https://other.example", r#""wardroom""#, 1_300), "it is from https://other.example"),
            (header, payload(ISSUER, r#""x""#, 1_300), "its audience is"),
            (header, payload(ISSUER, r#""wardroom""#, 900), "it is not valid now"),
            (r#"{"alg":"none"}"#, good.clone(), "it is not a signed"),
            (r#"{"alg":"RS256","kid":"k1"}"#, good.clone(), "no key of"),
            (r#"{"alg":"ES256","kid":"k2"}"#, good.clone(), "no key of"),
        ] {
            let refused = check(&signer.token(header, &payload)).unwrap_err();
            assert!(refused.to_string().starts_with(reason), "{refused}");
        }
        let other = Signer::new().token(header, &good);
        assert!(check(&other).unwrap_err().to_string().starts_with("no key of"));
        assert!(check(&SecretBytes::new(b"a.b".to_vec())).is_err());
        assert!(
            is_secure_url("https://gitlab.com")
                && is_secure_url("http://127.0.0.1:80")
                && !is_secure_url("http://gitlab.com")
        );
    }

    #[test]
    fn a_published_symmetric_key_signs_nothing() {
        let key = serde_json::json!({ "kid": "k1", "kty": "oct", "k": encoded("known to everybody") });
        let keys = Keys { keys: vec![serde_json::from_value(key).unwrap()] };
        let claims = format!(r#"{{"iss":"{ISSUER}","aud":"wardroom","exp":2000}}"#);
        let signed = format!("{}.{}", encoded(r#"{"alg":"HS256","kid":"k1"}"#), encoded(claims));
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"known to everybody"), signed.as_bytes());
        let token = SecretBytes::new(format!("{signed}.{}", encoded(tag)).into_bytes());
        assert!(verify(ISSUER, "wardroom", &token, &keys, 1_000).unwrap_err().to_string().starts_with("no key of"));
    }

    #[tokio::test]
    async fn an_issuer_is_not_asked_again_for_each_token() {
        let signer = Signer::new();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let key = signer.keys().keys.remove(0);
        let described = serde_json::json!({ "issuer": issuer, "jwks_uri": format!("{issuer}/keys") });
        let server = tokio::spawn(async move {
            for body in [described, serde_json::json!({ "keys": [{ "kty": 7 }, key] })] {
                let (mut stream, _) = listener.accept().await.unwrap();
                let body = body.to_string();
                let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                stream.write_all(response.as_bytes()).await.unwrap();
                stream.read_to_end(&mut Vec::new()).await.unwrap();
            }
        });
        let payload = format!(r#"{{"iss":"{issuer}","aud":"wardroom","exp":2000}}"#);
        let good = signer.token(r#"{"alg":"ES256","kid":"k1"}"#, &payload);
        let unknown = signer.token(r#"{"alg":"ES256","kid":"k2"}"#, &payload);
        let issuers = Issuers::default();
        let claims = async |token| {
            issuers
                .verify_token(Issuer { url: issuer.clone(), extra_roots: String::new() }, "wardroom", token, 1_000_000)
                .await
        };
        let (one, other) = tokio::join!(claims(&good), claims(&good));
        assert!(one.is_ok() && other.is_ok(), "{one:?}");
        server.await.unwrap();
        assert!(claims(&good).await.is_ok());
        assert!(claims(&unknown).await.unwrap_err().text.starts_with("no key of"), "it is not asked in vain");

        tokio::time::pause();
        tokio::time::advance(FETCH_INTERVAL_MIN).await;
        tokio::time::resume();
        assert_eq!(claims(&unknown).await.unwrap_err().kind, ErrorKind::NotConnected, "it is asked, and has gone");
        assert!(claims(&good).await.is_ok(), "the keys that it sent stay valid");
    }
}
