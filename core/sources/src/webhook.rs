//! Sends signed messages to a webhook, as Standard Webhooks 1.0 describes. A repeated message keeps its id. The
//! signature covers the id, the time and the exact bytes of the body.

use std::io::ErrorKind;
use std::time::Duration;

use base64::engine::general_purpose::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::{Engine, alphabet};
use futures_util::future::BoxFuture;
use hmac::{Hmac, KeyInit, Mac};
use http::header::{LOCATION, RETRY_AFTER};
use http::{HeaderMap, Request, Uri};
use hyper::body::Bytes;
use jiff::Timestamp;
use jiff::fmt::rfc2822;
use percent_encoding::percent_decode_str;
use sha2::Sha256;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::SourceError;
use crate::http_client::{HttpClient, HttpResponse};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(900);
/// The longest response that an error quotes.
const QUOTED_MAX: usize = 200;
/// A response with so many bytes in a row of the address or the login is not quoted.
const ECHO_BYTES: usize = 5;

pub struct Webhook {
    http: HttpClient,
    url: Zeroizing<String>,
    /// The header for the login that the address had.
    login: Option<Zeroizing<String>>,
    /// Each signs every message.
    keys: Vec<SecretBytes>,
}

/// Why a message was not accepted.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct WebhookError {
    /// Its kind is `InvalidData` if the receiver will never accept this message, and `PermissionDenied` if it refuses
    /// all messages until its address or the key is corrected. After any other error the message can be sent again.
    pub cause: SourceError,
    /// How long the receiver wants no request.
    pub retry_after: Option<Duration>,
}

impl Webhook {
    /// `key` signs the messages. `roots` are the CAs that may issue the server's certificate, in PEM.
    pub fn new(url: &str, key: Option<&str>, roots: Option<&str>) -> Result<Self, SourceError> {
        let keys = key.map(keys).transpose()?.unwrap_or_default();
        let (url, login) = split_login(url);
        Ok(Self { http: HttpClient::with(roots, None)?, url, login, keys })
    }

    pub fn send<'a>(&'a self, id: &'a str, body: &'a str) -> BoxFuture<'a, Result<(), WebhookError>> {
        Box::pin(async move {
            let at = Timestamp::now().as_second().to_string();
            let mut request = Request::post(self.url.as_str())
                .header("content-type", "application/json")
                .header("webhook-id", id)
                .header("webhook-timestamp", &at);
            if let Some(login) = &self.login {
                request = request.header("authorization", login.as_str());
            }
            if !self.keys.is_empty() {
                let signatures: Vec<String> = self.keys.iter().map(|key| signature(key, id, &at, body)).collect();
                request = request.header("webhook-signature", signatures.join(" "));
            }
            let response = self.http.ask(request.body(Bytes::from(body.to_owned()))).await;
            let response = response.map_err(|cause| WebhookError { cause, retry_after: None })?;
            let kind = match response.status {
                200..=299 => return Ok(()),
                400 | 413 | 422 => ErrorKind::InvalidData,
                408 | 425 | 429 | 500.. => ErrorKind::NotConnected,
                _ => ErrorKind::PermissionDenied,
            };
            let text = format!("the server responded with status {}{}", response.status, self.reason(&response));
            Err(WebhookError { cause: SourceError { kind, text }, retry_after: retry_after(&response.headers) })
        })
    }

    /// The host of a redirect, or a short response that repeats nothing secret.
    fn reason(&self, response: &HttpResponse) -> String {
        if (300..400).contains(&response.status) {
            let to =
                response.headers.get(LOCATION).and_then(|to| Uri::try_from(to.as_bytes()).ok()).unwrap_or_default();
            let scheme = to.scheme_str().map(|scheme| format!("{scheme}://")).unwrap_or_default();
            return format!(", a redirect to {scheme}{}; use that address", to.host().unwrap_or("another path"));
        }
        let body = response.body.expose().trim_ascii();
        let is_short_text = body.len() <= QUOTED_MAX && body.iter().all(|byte| (b' '..=b'~').contains(byte));
        if body.is_empty() || !is_short_text {
            return String::new();
        }
        let path = self.url.splitn(4, '/').nth(3).unwrap_or_default();
        let login = self.login.as_ref().and_then(|login| login.strip_prefix("Basic ")).unwrap_or_default();
        let plain_login = Zeroizing::new(STANDARD.decode(login).unwrap_or_default());
        let mut pieces =
            [path.as_bytes(), login.as_bytes(), &plain_login].into_iter().flat_map(|it| it.windows(ECHO_BYTES));
        if pieces.any(|piece| body.windows(ECHO_BYTES).any(|window| window == piece)) {
            return String::new();
        }
        format!(": {}", String::from_utf8_lossy(body))
    }
}

/// The standard's libraries read a key as base64, with or without its prefix. Earlier releases signed with the text of
/// a key without one. A message may have several signatures, so such a key makes both.
fn keys(text: &str) -> Result<Vec<SecretBytes>, SourceError> {
    if let Some(encoded) = text.strip_prefix("whsec_") {
        let key = BASE64.decode(encoded).map_err(|_| "the key is not base64 after whsec_")?;
        return Ok(vec![SecretBytes::new(key)]);
    }
    let decoded = BASE64.decode(text).ok().filter(|key| !key.is_empty());
    Ok(std::iter::once(text.as_bytes().to_vec()).chain(decoded).map(SecretBytes::new).collect())
}

/// Reads seconds or a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let until = || Timestamp::now().duration_until(rfc2822::parse(text).ok()?.timestamp()).try_into().ok();
    Some(text.parse().ok().map(Duration::from_secs).or_else(until)?.min(RETRY_AFTER_MAX))
}

/// Takes `USER:PASSWORD@` out of an address, as the value of a header.
fn split_login(url: &str) -> (Zeroizing<String>, Option<Zeroizing<String>>) {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let Some((login, _)) = authority.rsplit_once('@') else { return (Zeroizing::new(url.to_owned()), None) };
    let plain: Zeroizing<Vec<u8>> = Zeroizing::new(percent_decode_str(login).collect());
    let encoded = Zeroizing::new(STANDARD.encode(&*plain));
    let bare = [scheme, "://", &rest[login.len() + 1..]].concat();
    (Zeroizing::new(bare), Some(Zeroizing::new(["Basic ", &encoded].concat())))
}

fn signature(key: &SecretBytes, id: &str, at: &str, body: &str) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(key.expose()).expect("HMAC accepts keys of any length");
    mac.update(format!("{id}.{at}.{body}").as_bytes());
    format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of the specification.
    #[test]
    fn messages_are_signed_as_the_standard_describes() {
        let key = STANDARD.decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap_or_default();
        let signed =
            signature(&SecretBytes::new(key), "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", r#"{"test": 2432232314}"#);
        assert_eq!(signed, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn a_key_is_read_as_the_standards_libraries_read_it() {
        let read = |text| keys(text).map(|keys| keys.iter().map(|key| key.expose().to_vec()).collect::<Vec<_>>());
        assert_eq!(read("whsec_a2V5IQ=="), Ok(vec![b"key!".to_vec()]));
        assert_eq!(read("whsec_a2V5IQ"), Ok(vec![b"key!".to_vec()]));
        assert_eq!(read("a2V5IQ=="), Ok(vec![b"a2V5IQ==".to_vec(), b"key!".to_vec()]));
        assert_eq!(read("plain-text"), Ok(vec![b"plain-text".to_vec()]));
        assert!(read("whsec_not base64").is_err());
    }

    #[test]
    fn an_error_has_the_receivers_reason_but_nothing_of_the_address() -> Result<(), Box<dyn std::error::Error>> {
        let webhook = Webhook::new("https://ada:hunter22@hooks.example/T0Xw8Lk2Qp9Z", None, None)?;
        for (status, body, reason) in [
            (410, "channel_is_archived\n", ": channel_is_archived"),
            (404, "no route for /T0Xw8L...", ""),
            (401, "wrong password hunter22", ""),
            (500, "\u{1b}[2J", ""),
            (308, "", ", a redirect to https://new.example; use that address"),
        ] {
            let headers = HeaderMap::from_iter([(LOCATION, "https://new.example/T0Xw8Lk2Qp9Z".parse()?)]);
            let response = HttpResponse { status, headers, body: SecretBytes::new(body.into()) };
            assert_eq!(webhook.reason(&response), reason);
        }
        Ok(())
    }
}
