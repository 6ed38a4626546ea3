//! Gets and checks the identity tokens of CI jobs (OIDC). The CI system signs such a token for one job, and
//! publishes its keys over HTTPS.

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

use crate::http_client::{HttpClient, encoded as escaped};
use crate::{SourceError, sanitize};

/// Where each issuer describes itself.
const DISCOVERY: &str = "/.well-known/openid-configuration";
/// How far the clocks of issuer and manager may differ, in seconds.
const CLOCK_DIFFERENCE: i64 = 60;
/// How long the keys of an issuer are used before they are read again.
const KEYS_KEPT: Duration = Duration::from_secs(600);
/// The shortest time between two requests to an issuer.
const REQUESTS_APART: Duration = Duration::from_secs(10);
/// What to do if the CA of an issuer is unknown.
const UNTRUSTED: &str = "an admin can specify that CA with --ca-file when adding the runner";
/// The algorithms of CI systems. Each belongs to one kind of public key, so a token cannot choose a weaker one.
const ALGORITHMS: [Algorithm; 2] = [Algorithm::RS256, Algorithm::ES256];
/// The variables of a GitHub job that may request its identity token.
const REQUEST_URL: &str = "ACTIONS_ID_TOKEN_REQUEST_URL";
const REQUEST_TOKEN: &str = "ACTIONS_ID_TOKEN_REQUEST_TOKEN";

#[derive(Deserialize)]
struct Configuration {
    issuer: String,
    jwks_uri: String,
}

/// A CI system that signs identity tokens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Issuer {
    pub url: String,
    /// CA certificates in PEM that are trusted for this issuer, besides those of the machine. May be empty.
    pub extra_roots: String,
}

#[derive(Deserialize)]
struct Published {
    keys: Vec<Value>,
}

struct Keys {
    keys: Vec<Jwk>,
}

#[derive(Deserialize)]
struct Limits {
    iss: String,
    aud: Value,
    /// Seconds, perhaps with a fraction (RFC 7519, `NumericDate`).
    exp: f64,
    #[serde(default)]
    nbf: f64,
}

/// The values of each claim. A list has several.
pub type Claims = BTreeMap<String, Vec<String>>;

/// The job's own token, if the CI system offers one to this process. `variable` reads the environment.
pub fn own_token<'a>(
    audience: &'a str,
    variable: &'a dyn Fn(&str) -> Option<String>,
) -> BoxFuture<'a, Result<Option<SecretBytes>, SourceError>> {
    #[derive(Deserialize)]
    struct Issued {
        value: Zeroizing<String>,
    }
    let asked = variable(REQUEST_URL).zip(variable(REQUEST_TOKEN).map(Zeroizing::new));
    Box::pin(async move {
        let Some((url, token)) = asked else { return Ok(None) };
        let request = Request::get(format!("{url}&audience={}", escaped(audience)))
            .header("authorization", format!("bearer {}", token.as_str()));
        let response = HttpClient::with(None, None)?.ask(request.body(Bytes::new())).await?;
        if response.status != 200 {
            return Err(SourceError::status(response.status));
        }
        let issued: Issued = serde_json::from_slice(response.body.expose()).map_err(|_| "it sent no token")?;
        Ok(Some(SecretBytes::new(issued.value.as_bytes().to_vec())))
    })
}

/// Checks identity tokens. Remembers the keys of their issuers, because anybody can send tokens, and must not make a
/// manager send as many requests.
#[derive(Default)]
pub struct Issuers(Mutex<BTreeMap<Issuer, Arc<tokio::sync::Mutex<KnownKeys>>>>);

/// What one issuer has sent. A failed request leaves its keys valid until they are old.
#[derive(Default)]
struct KnownKeys {
    keys: Option<(Instant, Arc<Keys>)>,
    last_answer: Option<(Instant, Result<Arc<Keys>, SourceError>)>,
}

impl Issuers {
    /// Checks a token with the keys of this issuer, and returns its claims.
    pub fn claims<'a>(
        &'a self,
        issuer: Issuer,
        audience: &'a str,
        token: &'a SecretBytes,
        now_ms: i64,
    ) -> BoxFuture<'a, Result<Claims, SourceError>> {
        Box::pin(async move {
            let key = header(token)?.kid.unwrap_or_default();
            let known =
                Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(issuer.clone()).or_default());
            // In its own task: if a caller that disconnects ended the request, the next one would begin another.
            let keys = tokio::spawn(keys(known, issuer.clone(), key)).await;
            let keys = keys.map_err(|error| error.to_string())??;
            Ok(checked(&issuer.url, audience, token, &keys, now_ms / 1_000)?)
        })
    }
}

/// The keys of the issuer: those that it sent last, unless they are old or lack the key with that id.
async fn keys(known: Arc<tokio::sync::Mutex<KnownKeys>>, issuer: Issuer, id: String) -> Result<Arc<Keys>, SourceError> {
    // Others wait here for the same answer.
    let mut known = known.lock().await;
    if let Some((at, keys)) = &known.keys
        && at.elapsed() < KEYS_KEPT
        && keys.with_id(&id).next().is_some()
    {
        return Ok(Arc::clone(keys));
    }
    if let Some((at, response)) = &known.last_answer
        && at.elapsed() < REQUESTS_APART
    {
        return response.clone();
    }
    let response = read_keys(&issuer).await.map(Arc::new);
    if let Ok(keys) = &response {
        known.keys = Some((Instant::now(), Arc::clone(keys)));
    }
    known.last_answer = Some((Instant::now(), response.clone()));
    response
}

/// Checks that the issuer has exactly this address, and publishes keys.
pub fn check_issuer(issuer: Issuer) -> BoxFuture<'static, Result<(), SourceError>> {
    Box::pin(async move {
        let is_empty = read_keys(&issuer).await?.keys.is_empty();
        if is_empty { Err(format!("{} publishes no keys", issuer.url).into()) } else { Ok(()) }
    })
}

async fn read_keys(Issuer { url, extra_roots }: &Issuer) -> Result<Keys, SourceError> {
    let http = HttpClient::with_extra_roots(extra_roots)?.advising(UNTRUSTED);
    let configuration: Configuration = get(&http, &format!("{}{DISCOVERY}", url.trim_end_matches('/'))).await?;
    if configuration.issuer != *url {
        return Err(format!("{url} identifies itself as {}", sanitize(&configuration.issuer)).into());
    }
    let published: Published = get(&http, &configuration.jwks_uri).await?;
    // A key of an unknown kind does not make the others useless.
    Ok(Keys { keys: published.keys.into_iter().filter_map(|key| serde_json::from_value(key).ok()).collect() })
}

/// Whether keys may be read from this address: over HTTPS, or from this machine.
pub fn is_issuer(url: &str) -> bool {
    let uri: Result<Uri, _> = url.parse();
    let is_loopback = |host: &str| ["127.0.0.1", "[::1]", "localhost"].contains(&host);
    uri.is_ok_and(|uri| uri.scheme_str() == Some("https") || uri.host().is_some_and(is_loopback))
}

async fn get<T: DeserializeOwned>(http: &HttpClient, url: &str) -> Result<T, SourceError> {
    if !is_issuer(url) {
        return Err(format!("{} is not an https:// address", sanitize(url)).into());
    }
    let response = http.ask(Request::get(url).body(Bytes::new())).await?;
    if response.status != 200 {
        return Err(SourceError::status(response.status).map_text(|text| format!("{}: {text}", sanitize(url))));
    }
    serde_json::from_slice(response.body.expose())
        .map_err(|_| format!("{} sent an unexpected response", sanitize(url)).into())
}

/// Why an identity token is refused. The errors of the parser are left out, because they may quote the token.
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

fn header(token: &SecretBytes) -> Result<Header, TokenError> {
    let header = jsonwebtoken::decode_header(token.expose().trim_ascii());
    header.map_err(|_| TokenError::NotAToken)
}

fn decoding_key(key: &Jwk) -> Option<DecodingKey> {
    let AlgorithmParameters::RSA(rsa) = &key.algorithm else { return DecodingKey::from_jwk(key).ok() };
    // Jenkins publishes a modulus with a leading zero, which aws-lc refuses (see RFC 7518, 6.3.1.1).
    let modulus: Vec<u8> = URL_SAFE_NO_PAD.decode(&rsa.n).ok()?.into_iter().skip_while(|byte| *byte == 0).collect();
    Some(DecodingKey::from_rsa_raw_components(&modulus, &URL_SAFE_NO_PAD.decode(&rsa.e).ok()?))
}

/// The claims of a token that one of the keys has signed.
fn signed_claims(issuer: &str, token: &SecretBytes, keys: &Keys) -> Result<Value, TokenError> {
    let Header { alg, kid, .. } = header(token)?;
    // The caller checks the claims: with the manager's clock, and with errors that say what the token has.
    let mut validation = Validation::new(alg);
    validation.required_spec_claims.clear();
    validation.validate_exp = false;
    validation.validate_aud = false;
    let named = keys.with_id(kid.as_deref().unwrap_or_default()).filter(|_| ALGORITHMS.contains(&alg));
    for key in named.filter_map(decoding_key) {
        match jsonwebtoken::decode(token.expose().trim_ascii(), &key, &validation) {
            Ok(decoded) => return Ok(decoded.claims),
            Err(error) if matches!(error.kind(), JwtError::Base64(_) | JwtError::Json(_)) => {
                return Err(TokenError::Damaged);
            }
            Err(_) => {}
        }
    }
    Err(TokenError::NotSigned { issuer: issuer.to_owned() })
}

fn checked(issuer: &str, audience: &str, token: &SecretBytes, keys: &Keys, now: i64) -> Result<Claims, TokenError> {
    let claims = signed_claims(issuer, token, keys)?;
    let limits = Limits::deserialize(&claims).map_err(|_| TokenError::Damaged)?;
    let is_for_us = match &limits.aud {
        Value::Array(all) => all.iter().any(|one| one == audience),
        one => one == audience,
    };
    if limits.iss != issuer {
        return Err(TokenError::OtherIssuer(limits.iss));
    }
    if !is_for_us {
        return Err(TokenError::OtherAudience { actual: text(limits.aud), expected: audience.to_owned() });
    }
    #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 need fewer than 53 bits")]
    let accepted = (now - CLOCK_DIFFERENCE) as f64..(now + CLOCK_DIFFERENCE) as f64;
    if limits.exp < accepted.start || limits.nbf > accepted.end {
        return Err(TokenError::NotValidNow);
    }
    let Value::Object(claims) = claims else { return Err(TokenError::Damaged) };
    Ok(claims.into_iter().map(|(name, value)| (name, values(value))).collect())
}

/// The elements of a list, and the claim as a whole, which a pattern such as `*"org/team"*` matches.
fn values(claim: Value) -> Vec<String> {
    let mut values: Vec<String> = claim.as_array().into_iter().flatten().cloned().map(text).collect();
    values.push(text(claim));
    values
}

fn text(claim: Value) -> String {
    match claim {
        Value::String(text) => text,
        other => other.to_string(),
    }
}

impl Keys {
    /// The keys with this id, or all if a token names none.
    fn with_id(&self, id: &str) -> impl Iterator<Item = &Jwk> {
        self.keys.iter().filter(move |key| id.is_empty() || key.common.key_id.as_deref() == Some(id))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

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
        let check = |token: &SecretBytes| checked(ISSUER, "wardroom", token, &signer.keys(), 1_000);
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
        assert!(is_issuer("https://gitlab.com") && is_issuer("http://127.0.0.1:80") && !is_issuer("http://gitlab.com"));
    }

    #[test]
    fn a_published_symmetric_key_signs_nothing() {
        let key = serde_json::json!({ "kid": "k1", "kty": "oct", "k": encoded("known to everybody") });
        let keys = Keys { keys: vec![serde_json::from_value(key).unwrap()] };
        let claims = format!(r#"{{"iss":"{ISSUER}","aud":"wardroom","exp":2000}}"#);
        let signed = format!("{}.{}", encoded(r#"{"alg":"HS256","kid":"k1"}"#), encoded(claims));
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"known to everybody"), signed.as_bytes());
        let token = SecretBytes::new(format!("{signed}.{}", encoded(tag)).into_bytes());
        assert!(checked(ISSUER, "wardroom", &token, &keys, 1_000).unwrap_err().to_string().starts_with("no key of"));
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
                .claims(Issuer { url: issuer.clone(), extra_roots: String::new() }, "wardroom", token, 1_000_000)
                .await
        };
        let (one, other) = tokio::join!(claims(&good), claims(&good));
        assert!(one.is_ok() && other.is_ok(), "{one:?}");
        server.await.unwrap();
        assert!(claims(&good).await.is_ok());
        assert!(claims(&unknown).await.unwrap_err().text.starts_with("no key of"), "it is not asked in vain");

        tokio::time::pause();
        tokio::time::advance(REQUESTS_APART).await;
        tokio::time::resume();
        assert_eq!(claims(&unknown).await.unwrap_err().kind, ErrorKind::NotConnected, "it is asked, and has gone");
        assert!(claims(&good).await.is_ok(), "the keys that it sent stay valid");
    }
}
