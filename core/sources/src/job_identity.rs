//! Gets and checks the identity tokens of CI jobs (OIDC). The CI system signs such a token for one job, and
//! publishes its keys over HTTPS.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey,
};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::BoxFuture;
use http::{Request, Uri};
use hyper::body::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::http_client::{Web, encoded as escaped};
use crate::{SourceError, shown};

/// Where each issuer describes itself.
const DISCOVERY: &str = "/.well-known/openid-configuration";
/// How far the clocks of issuer and manager may differ, in seconds.
const CLOCK_DIFFERENCE: i64 = 60;
/// How long the keys of an issuer are used before they are read again.
const KEYS_KEPT: Duration = Duration::from_secs(600);
/// The shortest time between two requests to an issuer.
const REQUESTS_APART: Duration = Duration::from_secs(10);
/// What to do if the CA of an issuer is unknown.
const UNTRUSTED: &str =
    "add that CA to the CAs of each manager's machine, or to the file in SSL_CERT_FILE, and restart them";
/// The variables of a GitHub job that may request its identity token.
const REQUEST_URL: &str = "ACTIONS_ID_TOKEN_REQUEST_URL";
const REQUEST_TOKEN: &str = "ACTIONS_ID_TOKEN_REQUEST_TOKEN";

#[derive(Deserialize)]
struct Configuration {
    issuer: String,
    jwks_uri: String,
}

#[derive(Deserialize)]
struct Keys {
    keys: Vec<Key>,
}

/// A key in the form of RFC 7517. Its numbers are in base64.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Key {
    kid: String,
    kty: String,
    crv: String,
    n: String,
    e: String,
    x: String,
    y: String,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    kid: String,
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
        let answer = Web::with(None, None)?.ask(request.body(Bytes::new())).await?;
        if answer.status != 200 {
            return Err(SourceError::status(answer.status));
        }
        let issued: Issued = serde_json::from_slice(answer.body.expose()).map_err(|_| "it sent no token")?;
        Ok(Some(SecretBytes::new(issued.value.as_bytes().to_vec())))
    })
}

/// Checks identity tokens. Remembers the keys of their issuers, because anybody can send tokens, and must not make a
/// manager send as many requests.
#[derive(Default)]
pub struct Issuers(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<KnownKeys>>>>);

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
        issuer: &'a str,
        audience: &'a str,
        token: &'a SecretBytes,
        now_ms: i64,
    ) -> BoxFuture<'a, Result<Claims, SourceError>> {
        Box::pin(async move {
            let key = header(token).map_err(SourceError::denied)?.kid;
            let known =
                Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(issuer.to_owned()).or_default());
            // In its own task: if a caller that disconnects ended the request, the next one would begin another.
            let keys = tokio::spawn(keys(known, issuer.to_owned(), key)).await;
            let keys = keys.map_err(|error| error.to_string())??;
            checked(issuer, audience, token, &keys, now_ms / 1_000).map_err(SourceError::denied)
        })
    }
}

/// The keys of the issuer: those that it sent last, unless they are old or lack the key with that id.
async fn keys(known: Arc<tokio::sync::Mutex<KnownKeys>>, issuer: String, id: String) -> Result<Arc<Keys>, SourceError> {
    // Others wait here for the same answer.
    let mut known = known.lock().await;
    if let Some((at, keys)) = &known.keys
        && at.elapsed() < KEYS_KEPT
        && keys.with_id(&id).next().is_some()
    {
        return Ok(Arc::clone(keys));
    }
    if let Some((at, answer)) = &known.last_answer
        && at.elapsed() < REQUESTS_APART
    {
        return answer.clone();
    }
    let answer = read_keys(&issuer).await.map(Arc::new);
    if let Ok(keys) = &answer {
        known.keys = Some((Instant::now(), Arc::clone(keys)));
    }
    known.last_answer = Some((Instant::now(), answer.clone()));
    answer
}

/// Checks that the issuer has exactly this address, and publishes keys.
pub fn check_issuer(issuer: &str) -> BoxFuture<'_, Result<(), SourceError>> {
    Box::pin(async move {
        let is_empty = read_keys(issuer).await?.keys.is_empty();
        if is_empty { Err(format!("{issuer} publishes no keys").into()) } else { Ok(()) }
    })
}

async fn read_keys(issuer: &str) -> Result<Keys, SourceError> {
    let web = Web::with(None, None)?.advising(UNTRUSTED);
    let configuration: Configuration = get(&web, &format!("{}{DISCOVERY}", issuer.trim_end_matches('/'))).await?;
    if configuration.issuer != issuer {
        return Err(format!("{issuer} says that it is {}", shown(&configuration.issuer)).into());
    }
    get(&web, &configuration.jwks_uri).await
}

/// Whether keys may be read from this address: over HTTPS, or from this machine.
pub fn is_issuer(url: &str) -> bool {
    let uri: Result<Uri, _> = url.parse();
    let is_loopback = |host: &str| ["127.0.0.1", "[::1]", "localhost"].contains(&host);
    uri.is_ok_and(|uri| uri.scheme_str() == Some("https") || uri.host().is_some_and(is_loopback))
}

async fn get<T: DeserializeOwned>(web: &Web, url: &str) -> Result<T, SourceError> {
    if !is_issuer(url) {
        return Err(format!("{} is not an https:// address", shown(url)).into());
    }
    let answer = web.ask(Request::get(url).body(Bytes::new())).await?;
    if answer.status != 200 {
        return Err(SourceError::status(answer.status).within(|text| format!("{}: {text}", shown(url))));
    }
    serde_json::from_slice(answer.body.expose()).map_err(|_| format!("{} has an unexpected answer", shown(url)).into())
}

fn text_of(token: &SecretBytes) -> Result<&str, String> {
    std::str::from_utf8(token.expose()).map(str::trim).map_err(|_| "it is not text".to_owned())
}

fn header(token: &SecretBytes) -> Result<Header, String> {
    part(text_of(token)?.split('.').next().unwrap_or_default())
}

fn checked(issuer: &str, audience: &str, token: &SecretBytes, keys: &Keys, now: i64) -> Result<Claims, String> {
    let header = header(token)?;
    let (signed, signature) = text_of(token)?.rsplit_once('.').ok_or("it is no identity token")?;
    let (_, payload) = signed.split_once('.').ok_or("it is no identity token")?;
    let signature = decoded(signature)?;
    if !keys.with_id(&header.kid).any(|key| key.has_signed(&header.alg, signed.as_bytes(), &signature)) {
        return Err(format!("no key of {issuer} has signed it"));
    }
    let limits: Limits = part(payload)?;
    let is_for_us = match &limits.aud {
        Value::Array(all) => all.iter().any(|one| one == audience),
        one => one == audience,
    };
    if limits.iss != issuer {
        return Err(format!("it is from {}", shown(&limits.iss)));
    }
    if !is_for_us {
        return Err(format!("its audience is {}, not {audience}", shown(&text(limits.aud))));
    }
    #[expect(clippy::cast_precision_loss, reason = "seconds since 1970 need fewer than 53 bits")]
    let (earliest, latest) = ((now - CLOCK_DIFFERENCE) as f64, (now + CLOCK_DIFFERENCE) as f64);
    if limits.exp < earliest || limits.nbf > latest {
        return Err("it is not valid now; if it is new, a clock is wrong".to_owned());
    }
    let claims: BTreeMap<String, Value> = part(payload)?;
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
    fn with_id(&self, id: &str) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter(move |key| id.is_empty() || key.kid == id)
    }
}

impl Key {
    /// Whether this key has made the signature. An algorithm belongs to one kind of key, so the token cannot choose a
    /// weaker one.
    fn has_signed(&self, algorithm: &str, signed: &[u8], signature: &[u8]) -> bool {
        let verified = match (algorithm, self.kty.as_str()) {
            ("RS256", "RSA") => decoded(&self.n).and_then(|n| {
                let key = RsaPublicKeyComponents { n, e: decoded(&self.e)? };
                key.verify(&RSA_PKCS1_2048_8192_SHA256, signed, signature).map_err(|_| String::new())
            }),
            ("ES256", "EC") if self.crv == "P-256" => decoded(&self.x).and_then(|x| {
                let point = [&[4][..], &x, &decoded(&self.y)?].concat();
                let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point);
                key.verify(signed, signature).map_err(|_| String::new())
            }),
            _ => return false,
        };
        verified.is_ok()
    }
}

fn part<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_json::from_slice(&decoded(text)?).map_err(|_| "it is damaged".to_owned())
}

fn decoded(text: &str) -> Result<Vec<u8>, String> {
    URL_SAFE_NO_PAD.decode(text).map_err(|_| "it is damaged".to_owned())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::io::ErrorKind;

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
            let (kty, crv) = ("EC".to_owned(), "P-256".to_owned());
            let (x, y) = (encoded(&point[..32]), encoded(&point[32..]));
            Keys { keys: vec![Key { kid: "k1".into(), kty, crv, x, y, ..Key::default() }] }
        }

        fn token(&self, header: &str, payload: &str) -> SecretBytes {
            let signed = format!("{}.{}", encoded(header), encoded(payload));
            let signature = self.0.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
            SecretBytes::new(format!("{signed}.{}", encoded(signature)).into_bytes())
        }
    }

    #[test]
    fn only_a_valid_token_of_the_issuer_for_this_audience_is_accepted() {
        let (signer, header) = (Signer::new(), r#"{"alg":"ES256","kid":"k1"}"#);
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
            (r#"{"alg":"none"}"#, good.clone(), "no key of"),
            (r#"{"alg":"RS256","kid":"k1"}"#, good.clone(), "no key of"),
            (r#"{"alg":"ES256","kid":"k2"}"#, good.clone(), "no key of"),
        ] {
            let refused = check(&signer.token(header, &payload)).unwrap_err();
            assert!(refused.starts_with(reason), "{refused}");
        }
        let other = Signer::new().token(header, &good);
        assert!(check(&other).unwrap_err().starts_with("no key of"));
        assert!(check(&SecretBytes::new(b"a.b".to_vec())).is_err());
        assert!(is_issuer("https://gitlab.com") && is_issuer("http://127.0.0.1:80") && !is_issuer("http://gitlab.com"));
    }
    #[tokio::test]
    async fn an_issuer_is_not_asked_again_for_each_token() {
        let signer = Signer::new();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let Key { kid, kty, crv, x, y, .. } = signer.keys().keys.remove(0);
        let key = serde_json::json!({ "kid": kid, "kty": kty, "crv": crv, "x": x, "y": y });
        let described = serde_json::json!({ "issuer": issuer, "jwks_uri": format!("{issuer}/keys") });
        let server = tokio::spawn(async move {
            for body in [described, serde_json::json!({ "keys": [key] })] {
                let (mut stream, _) = listener.accept().await.unwrap();
                let body = body.to_string();
                let answer = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                stream.write_all(answer.as_bytes()).await.unwrap();
                stream.read_to_end(&mut Vec::new()).await.unwrap();
            }
        });
        let payload = format!(r#"{{"iss":"{issuer}","aud":"wardroom","exp":2000}}"#);
        let (good, unknown) = (
            signer.token(r#"{"alg":"ES256","kid":"k1"}"#, &payload),
            signer.token(r#"{"alg":"ES256","kid":"k2"}"#, &payload),
        );
        let issuers = Issuers::default();
        let claims = async |token| issuers.claims(&issuer, "wardroom", token, 1_000_000).await;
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
