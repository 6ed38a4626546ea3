//! Removes a source's login from its error responses, because operators read these, and some servers repeat the
//! request.

use http::HeaderMap;
use serde_json::Value;
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::http_client::encoded;

/// The headers with a token that the source has issued, which its definition does not have.
const TOKEN_HEADERS: [&str; 3] = ["x-vault-token", "authorization", "x-amz-security-token"];
/// A shorter text is a part of ordinary words.
const SHORTEST: usize = 4;
const MASK: &str = "***";

pub(crate) fn tokens(headers: &HeaderMap) -> Vec<Zeroizing<String>> {
    let values = TOKEN_HEADERS.iter().filter_map(|name| headers.get(*name)?.to_str().ok());
    // Without a scheme such as `Bearer`.
    values.filter_map(|value| value.rsplit(' ').next()).map(|token| Zeroizing::new(token.to_owned())).collect()
}

/// Masks the secrets in the texts of a JSON response. Errors never quote a response in another format.
pub(crate) fn masked(body: SecretBytes, secrets: &[Zeroizing<String>]) -> SecretBytes {
    let Ok(mut response) = serde_json::from_slice::<Value>(body.expose()) else { return body };
    for secret in secrets.iter().filter(|secret| secret.len() >= SHORTEST) {
        mask(&mut response, secret);
        mask(&mut response, &Zeroizing::new(encoded(secret)));
    }
    SecretBytes::new(response.to_string().into_bytes())
}

fn mask(value: &mut Value, secret: &str) {
    match value {
        Value::String(text) => *text = text.replace(secret, MASK),
        Value::Array(values) => values.iter_mut().for_each(|value| mask(value, secret)),
        Value::Object(fields) => fields.values_mut().for_each(|value| mask(value, secret)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
