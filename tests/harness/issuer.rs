//! Stands in for a CI system that signs the identity tokens of its jobs (OIDC), and publishes its key on loopback.
//! Needs `openssl`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use crate::process::CommandOutput;
use crate::servers::serve_json;

pub struct Issuer {
    pub url: String,
    dir: tempfile::TempDir,
}

/// Runs `openssl` in a directory, and returns its output.
fn openssl(dir: &Path, arguments: &[&str]) -> String {
    CommandOutput::from(Command::new("openssl").args(arguments).current_dir(dir).output().unwrap()).ok()
}

impl Issuer {
    pub fn start() -> Self {
        Self::with_modulus_after(&[])
    }

    /// An issuer that publishes the modulus of its key as Jenkins does: with a leading zero byte, as Java encodes
    /// positive numbers.
    pub fn like_jenkins() -> Self {
        Self::with_modulus_after(&[0])
    }

    fn with_modulus_after(prefix: &[u8]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        openssl(dir.path(), &["genrsa", "-out", "key.pem", "2048"]);
        let modulus = openssl(dir.path(), &["rsa", "-in", "key.pem", "-noout", "-modulus"]);
        let digit_pairs = modulus.trim().strip_prefix("Modulus=").unwrap().as_bytes().chunks(2);
        let bytes = digit_pairs.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap());
        let modulus: Vec<u8> = prefix.iter().copied().chain(bytes).collect();
        let key = json!({ "kid": "k1", "kty": "RSA", "n": URL_SAFE_NO_PAD.encode(modulus), "e": "AQAB" });
        let url = serve_json(move |url, path| match path {
            "/keys" => Some(json!({ "keys": [key] })),
            _ => Some(json!({ "issuer": url, "jwks_uri": format!("{url}/keys") })),
        });
        Self { url, dir }
    }

    pub fn private_key(&self) -> PathBuf {
        self.dir.path().join("key.pem")
    }

    /// A token with these claims, from this issuer and valid for ten minutes.
    pub fn token(&self, mut claims: Value) -> String {
        claims["iss"] = json!(self.url);
        claims["exp"] = json!(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 600);
        let parts = [r#"{"alg":"RS256","kid":"k1"}"#.to_owned(), claims.to_string()];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
        std::fs::write(self.dir.path().join("signed"), &signed).unwrap();
        let mut sign = Command::new("openssl");
        sign.args(["dgst", "-sha256", "-sign", "key.pem", "signed"]).current_dir(&self.dir);
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(sign.output().unwrap().stdout))
    }
}
