//! Sends signed messages to a webhook, as Standard Webhooks 1.0 describes. A repeated message keeps its id. The
//! signature covers the id, the time and the exact bytes of the body.

use std::io::ErrorKind;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::BoxFuture;
use hmac::{Hmac, KeyInit, Mac};
use http::Request;
use hyper::body::Bytes;
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use sha2::Sha256;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::SourceError;
use crate::http_client::Web;

pub struct Webhook {
    web: Web,
    url: Zeroizing<String>,
    /// The header for the login that the address had.
    login: Option<Zeroizing<String>>,
    key: Option<SecretBytes>,
}

impl Webhook {
    /// `key` signs the messages. With the prefix `whsec_`, the rest is base64. `roots` are the CAs that may issue the
    /// server's certificate, in PEM.
    pub fn new(url: &str, key: Option<&str>, roots: Option<&str>) -> Result<Self, SourceError> {
        let key = key.map(|key| match key.strip_prefix("whsec_") {
            Some(encoded) => STANDARD.decode(encoded).map_err(|_| "the key is not base64 after whsec_".to_owned()),
            None => Ok(key.as_bytes().to_vec()),
        });
        let (url, login) = split_login(url);
        Ok(Self { web: Web::with(roots, None)?, url, login, key: key.transpose()?.map(SecretBytes::new) })
    }

    /// Sends a message. The error's kind is `InvalidData` if the receiver will never accept this message, and
    /// `PermissionDenied` if it refuses all messages until its address or the key is corrected. After any other error
    /// the message can be sent again.
    pub fn send<'a>(&'a self, id: &'a str, body: &'a str) -> BoxFuture<'a, Result<(), SourceError>> {
        Box::pin(async move {
            let at = Timestamp::now().as_second().to_string();
            let mut request = Request::post(self.url.as_str())
                .header("content-type", "application/json")
                .header("webhook-id", id)
                .header("webhook-timestamp", &at);
            if let Some(login) = &self.login {
                request = request.header("authorization", login.as_str());
            }
            if let Some(key) = &self.key {
                request = request.header("webhook-signature", signature(key, id, &at, body));
            }
            let status = self.web.ask(request.body(Bytes::from(body.to_owned()))).await?.status;
            let kind = match status {
                200..=299 => return Ok(()),
                400 | 413 | 422 => ErrorKind::InvalidData,
                408 | 425 | 429 | 500.. => ErrorKind::NotConnected,
                _ => ErrorKind::PermissionDenied,
            };
            Err(SourceError { kind, text: format!("the server responds with status {status}") })
        })
    }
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
}
