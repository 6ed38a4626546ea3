//! Sends requests to Vault's HTTP API, and parses its responses and errors.

use http::{Method, Request};
use hyper::body::Bytes;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::http_client::{HttpResponse, percent_encode_path};
use crate::token_cache::Token;
use crate::{Key, SourceError, SourceRequest, sanitize};

/// The envelope around the payload of most responses.
#[derive(Deserialize)]
struct Data<T> {
    data: T,
}

#[derive(Deserialize)]
pub(super) struct ErrorResponse {
    errors: Vec<String>,
}

/// How a request to Vault is authenticated.
pub(super) enum Credentials<'a> {
    Token(&'a Token),
    /// The JSON body of a login. A login has no token, and no other request has a body.
    LoginBody(String),
}

/// Sends a request to a path below `/v1/` of the source's server. The caller checks the status of the response.
pub(super) async fn call_api(
    request: &SourceRequest<'_>,
    credentials: Credentials<'_>,
    method: Method,
    api_path: &str,
) -> Result<HttpResponse, SourceError> {
    let endpoint = request.definition.require(Key::Endpoint)?.trim_end_matches('/');
    let mut builder = Request::builder()
        .method(method)
        .uri(format!("{endpoint}/v1/{}", percent_encode_path(api_path)))
        // Vault can be configured to refuse requests without this header.
        .header("X-Vault-Request", "true");
    let mut body = String::new();
    match credentials {
        Credentials::Token(token) => builder = builder.header("X-Vault-Token", token.as_str()),
        Credentials::LoginBody(json) => body = json,
    }
    if let Some(namespace) = request.definition.get(Key::Namespace) {
        builder = builder.header("X-Vault-Namespace", namespace);
    }
    request.http.send(builder.body(Bytes::from(body))).await
}

pub(super) fn parse<T: DeserializeOwned>(response: &HttpResponse) -> Result<T, SourceError> {
    // The parser's error is dropped, because it could quote a secret from the response.
    serde_json::from_slice(response.body.expose())
        .map_err(|_| SourceError::wrong_endpoint(response.status, "Vault or OpenBao"))
}

/// Parses the `data` field of a response.
pub(super) fn parse_data<T: DeserializeOwned>(response: &HttpResponse) -> Result<T, SourceError> {
    Ok(parse::<Data<T>>(response)?.data)
}

/// Returns the messages in an error response as one sanitized line. Fails if the response is not in Vault's format.
pub(super) fn parse_error_message(response: &HttpResponse) -> Result<String, SourceError> {
    let ErrorResponse { errors } = parse(response)?;
    Ok(sanitize(&errors.join(", ")))
}

/// Describes an error response by the meaning of its status and by Vault's own message, as far as they are known.
pub(super) fn describe_error(response: &HttpResponse) -> SourceError {
    // `generic_error` provides the kind of the result, and also its text if nothing more specific is known.
    let (vault_message, generic_error) = match parse_error_message(response) {
        Ok(message) => (message, SourceError::from_status(response.status)),
        Err(format_error) => (String::new(), format_error),
    };
    let status_meaning = match response.status {
        307 | 308 => Some("the server redirects to another node; use the address of the active node or of the cluster"),
        // "Too many requests": keep the generic text even if Vault has sent a message.
        429 => Some(generic_error.text.as_str()),
        503 => Some("the server is sealed or in maintenance"),
        _ => None,
    };
    let text = match status_meaning {
        None if vault_message.is_empty() => return generic_error,
        None => vault_message,
        Some(meaning) if vault_message.is_empty() => meaning.to_owned(),
        Some(meaning) => format!("{meaning}: {vault_message}"),
    };
    SourceError { kind: generic_error.kind, text }
}
