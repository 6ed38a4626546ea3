//! Sends signed messages to a webhook, as Standard Webhooks 1.0 describes. A message that is sent again keeps its id.
//! The signature covers the id, the time and the exact bytes of the body.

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

/// Decodes signing keys, which may be written with or without padding.
const KEY_BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// The longest delay that a receiver can ask for with a `Retry-After` header.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(15);
/// The longest response body that an error message quotes.
const QUOTED_BYTES_MAX: usize = 200;
/// If a receiver's response contains this many consecutive bytes of the webhook's URL path or credentials, the response
/// is not quoted in the error message.
const REPEATED_BYTES_MIN: usize = 5;

pub struct Webhook {
    http: HttpClient,
    /// The receiver's URL, without credentials.
    url: Zeroizing<String>,
    /// `USER:PASSWORD` in base64, if the original URL contained credentials.
    encoded_credentials: Option<Zeroizing<String>>,
    /// Every message carries one signature for each of these keys.
    signing_keys: Vec<SecretBytes>,
}

/// Why a message was not accepted.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct WebhookError {
    /// The kind of this error is `InvalidData` if the receiver will never accept this message, and `PermissionDenied`
    /// if it refuses all messages until the URL or the key is corrected. After any other error, the message can be sent
    /// again.
    pub cause: SourceError,
    /// How long the receiver has asked wardroom to wait before the next request.
    pub retry_after: Option<Duration>,
}

impl Webhook {
    /// Creates a client for the webhook at `url`, which may contain `USER:PASSWORD@`. `key` signs the messages. `roots`
    /// are the CAs that may issue the server's certificate, in PEM.
    pub fn new(url: &str, key: Option<&str>, roots: Option<&str>) -> Result<Self, SourceError> {
        let signing_keys = match key {
            Some(key) => parse_signing_keys(key)?,
            None => Vec::new(),
        };
        let (url, encoded_credentials) = split_credentials(url);
        Ok(Self { http: HttpClient::new(roots, None)?, url, encoded_credentials, signing_keys })
    }

    /// Posts one JSON message. The receiver can use `id` to recognize a message that is sent again.
    pub fn send<'a>(&'a self, id: &'a str, body: &'a str) -> BoxFuture<'a, Result<(), WebhookError>> {
        Box::pin(async move {
            let response = self.http.send(self.build_request(id, body)).await;
            let response = response.map_err(|cause| WebhookError { cause, retry_after: None })?;
            let kind = match response.status {
                200..=299 => return Ok(()),
                // The receiver will never accept this message.
                400 | 413 | 422 => ErrorKind::InvalidData,
                // The receiver may accept it later.
                408 | 425 | 429 | 500.. => ErrorKind::NotConnected,
                // The receiver refuses all messages until the URL or the key is corrected.
                _ => ErrorKind::PermissionDenied,
            };
            let text = format!("the server responded with status {}{}", response.status, self.error_detail(&response));
            Err(WebhookError { cause: SourceError { kind, text }, retry_after: parse_retry_after(&response.headers) })
        })
    }

    fn build_request(&self, id: &str, body: &str) -> http::Result<Request<Bytes>> {
        let timestamp = Timestamp::now().as_second().to_string();
        let mut request = Request::post(self.url.as_str())
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", &timestamp);
        if let Some(credentials) = &self.encoded_credentials {
            let authorization = Zeroizing::new(["Basic ", credentials].concat());
            request = request.header("authorization", authorization.as_str());
        }
        if !self.signing_keys.is_empty() {
            let signatures: Vec<String> =
                self.signing_keys.iter().map(|key| signature(key, id, &timestamp, body)).collect();
            request = request.header("webhook-signature", signatures.join(" "));
        }
        request.body(Bytes::from(body.to_owned()))
    }

    /// The text that follows the status in an error message: the host to which the receiver redirects, or the body of
    /// its response. The text is empty if the body is long, is not printable, or repeats something secret.
    fn error_detail(&self, response: &HttpResponse) -> String {
        if (300..400).contains(&response.status) {
            return describe_redirect(&response.headers);
        }
        let body = response.body.expose().trim_ascii();
        let is_short_text = body.len() <= QUOTED_BYTES_MAX && body.iter().all(|byte| (b' '..=b'~').contains(byte));
        if body.is_empty() || !is_short_text || self.repeats_secret(body) {
            return String::new();
        }
        format!(": {}", String::from_utf8_lossy(body))
    }

    /// Whether a response body contains a piece of the URL's path, or of the credentials in plain text or in base64.
    fn repeats_secret(&self, body: &[u8]) -> bool {
        // The path follows the third slash of `https://host/path`.
        let path = self.url.splitn(4, '/').nth(3).unwrap_or_default();
        let encoded_credentials = match &self.encoded_credentials {
            Some(credentials) => credentials.as_str(),
            None => "",
        };
        let plain_credentials = Zeroizing::new(STANDARD.decode(encoded_credentials).unwrap_or_default());
        contains_piece_of(body, path.as_bytes())
            || contains_piece_of(body, encoded_credentials.as_bytes())
            || contains_piece_of(body, &plain_credentials)
    }
}

/// Whether `body` contains any [`REPEATED_BYTES_MIN`] consecutive bytes of `secret`.
fn contains_piece_of(body: &[u8], secret: &[u8]) -> bool {
    secret.windows(REPEATED_BYTES_MIN).any(|piece| body.windows(REPEATED_BYTES_MIN).any(|window| window == piece))
}

/// Describes the target of a redirect by its scheme and host. Its path is left out, because that can be secret.
fn describe_redirect(headers: &HeaderMap) -> String {
    let target = match headers.get(LOCATION) {
        Some(location) => Uri::try_from(location.as_bytes()).unwrap_or_default(),
        None => Uri::default(),
    };
    let scheme = target.scheme_str().map_or_default(|scheme| format!("{scheme}://"));
    let host = target.host().unwrap_or("another path");
    format!(", a redirect to {scheme}{host}; use that address")
}

/// Returns the signing keys that a configured key stands for. A key with the prefix `whsec_` is base64.
///
/// A key without the prefix is ambiguous. The libraries of Standard Webhooks decode it as base64, but receivers that
/// were set up for earlier releases of wardroom use its text. So both are returned, and a message is signed with each.
fn parse_signing_keys(text: &str) -> Result<Vec<SecretBytes>, SourceError> {
    if let Some(encoded) = text.strip_prefix("whsec_") {
        let key = KEY_BASE64.decode(encoded).map_err(|_| "the key is not base64 after whsec_")?;
        return Ok(vec![SecretBytes::new(key)]);
    }
    let mut keys = vec![SecretBytes::new(text.as_bytes().to_vec())];
    if let Ok(decoded) = KEY_BASE64.decode(text)
        && !decoded.is_empty()
    {
        keys.push(SecretBytes::new(decoded));
    }
    Ok(keys)
}

/// Reads the `Retry-After` header, which holds a number of seconds or a date. A date in the past is ignored.
fn parse_retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let delay = if let Ok(seconds) = text.parse() {
        Duration::from_secs(seconds)
    } else {
        let date = rfc2822::parse(text).ok()?;
        Duration::try_from(Timestamp::now().duration_until(date.timestamp())).ok()?
    };
    Some(delay.min(RETRY_AFTER_MAX))
}

/// Removes `USER:PASSWORD@` from a URL. Returns the remaining URL, and the credentials in base64.
fn split_credentials(url: &str) -> (Zeroizing<String>, Option<Zeroizing<String>>) {
    let (scheme, after_scheme) = url.split_once("://").unwrap_or_default();
    let authority = after_scheme.split(['/', '?']).next().unwrap_or_default();
    let Some((credentials, _)) = authority.rsplit_once('@') else { return (Zeroizing::new(url.to_owned()), None) };

    // The colon is required even without a password.
    let plain_credentials: Zeroizing<Vec<u8>> =
        Zeroizing::new(percent_decode_str(credentials).chain((!credentials.contains(':')).then_some(b':')).collect());
    let encoded_credentials = Zeroizing::new(STANDARD.encode(&*plain_credentials));

    let host_and_path = &after_scheme[credentials.len() + "@".len()..];
    (Zeroizing::new([scheme, "://", host_and_path].concat()), Some(encoded_credentials))
}

/// Signs a message with one key, and returns the entry for the `webhook-signature` header.
fn signature(key: &SecretBytes, id: &str, timestamp: &str, body: &str) -> String {
    let mut mac = Hmac::<Sha256>::new_from_slice(key.expose()).expect("HMAC accepts keys of any length");
    mac.update(format!("{id}.{timestamp}.{body}").as_bytes());
    format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are those of the example in the specification of Standard Webhooks.
    #[test]
    fn messages_are_signed_as_the_standard_describes() {
        let key = STANDARD.decode("MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap_or_default();
        let signed =
            signature(&SecretBytes::new(key), "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", r#"{"test": 2432232314}"#);
        assert_eq!(signed, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn a_key_is_read_as_the_standards_libraries_read_it() {
        let read = |text| {
            parse_signing_keys(text).map(|keys| keys.iter().map(|key| key.expose().to_vec()).collect::<Vec<_>>())
        };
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
            assert_eq!(webhook.error_detail(&response), reason);
        }
        Ok(())
    }
}
