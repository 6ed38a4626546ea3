//! Picks the passwords and keys in a secret's value, and hashes parts of them to search for leaks.
//!
//! A mark is a few bits of the hash of eight bytes of a value. The manager sends the marks to the client, the client
//! sends back the passages of its text that match one, and the manager checks whether they contain a value.

use percent_encoding::percent_decode_str;
use serde_json::Value;
use zeroize::Zeroizing;

/// The number of bytes that are hashed for a mark.
pub const WINDOW: usize = 8;
/// The number of bytes of a passage before and after its window.
pub const CONTEXT_BYTES: usize = 56;
/// The longest passage. In a longer one, a client could test many guessed values at once.
pub const PASSAGE: usize = 2 * CONTEXT_BYTES + WINDOW;
/// The most passages in one request.
pub const PASSAGES_MAX: usize = 4_000;

/// The label of a secret whose value is not searched for.
pub const NOT_SENSITIVE: &str = "wardroom.sensitive=false";

/// A window with fewer different bytes is not a password, but for example a row of dots.
const DISTINCT_BYTES_MIN: usize = 6;
/// A shorter text of lower-case letters is a word, not a password: `postgres`, `verify-full`, `service_account`.
const SECRET_LETTERS_MIN: usize = 16;
/// Names of settings that stand beside a password and are not secret, because many unrelated files contain their
/// values.
const PUBLIC_SETTINGS: [&str; 31] = [
    "accountname",
    "address",
    "catalog",
    "certificate-authority-data",
    "client-certificate-data",
    "client_id",
    "current-context",
    "database",
    "dbclusteridentifier",
    "dbinstanceidentifier",
    "dbname",
    "domain",
    "email",
    "endpointsuffix",
    "host",
    "hostname",
    "name",
    "pgdatabase",
    "pghost",
    "pguser",
    "proc-type",
    "project_id",
    "publickey",
    "region",
    "server",
    "sharedaccesskeyname",
    "tz",
    "uid",
    "user",
    "user id",
    "username",
];

/// A secret part of a value, cut to the length that a passage can contain.
pub struct Piece {
    pub text: Zeroizing<Vec<u8>>,
    pub window: [u8; WINDOW],
}

/// The first `bits` of the window's hash.
#[inline] // clients call it for every byte, and their crate is optimised further than this one
pub fn mark(window: [u8; WINDOW], key: u64, bits: u32) -> u32 {
    // Two rounds of multiply and shift are fast enough to hash every byte of an image, and distribute well enough for a
    // table.
    let hash = (u64::from_le_bytes(window) ^ key).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let hash = (hash ^ (hash >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
    u32::try_from(hash >> (64 - bits.clamp(1, 32))).unwrap_or(u32::MAX)
}

/// Returns each password, key and long line of a secret's value separately, because a leak often contains only one of
/// them. Skips hosts, users and certificates, which are not secret. Only names inside the value decide that: the name
/// of a secret says nothing reliable about its value.
pub fn pieces(value: &[u8]) -> Vec<Piece> {
    let mut found = Vec::new();
    match (serde_json::from_slice(value), std::str::from_utf8(value)) {
        (Ok(json @ (Value::Object(_) | Value::Array(_))), _) => in_json("", json, &mut found),
        (_, Ok(text)) => in_text("", text, &mut found),
        _ => found.extend(value.split(|byte| *byte == b'\n').filter_map(piece)),
    }
    found
}

fn in_json(name: &str, value: Value, found: &mut Vec<Piece>) {
    match value {
        Value::String(text) => in_text(name, &Zeroizing::new(text), found),
        Value::Array(values) => values.into_iter().for_each(|value| in_json(name, value, found)),
        Value::Object(fields) => fields.into_iter().for_each(|(name, value)| in_json(&name, value, found)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn in_text(name: &str, text: &str, found: &mut Vec<Piece>) {
    // A single line is the secret itself, whatever it looks like.
    let is_file = text.trim().contains('\n');
    let mut is_in_section = false;
    // The lines of a PEM block that differ between keys.
    let mut telling = 0..usize::MAX;
    let mut number = 0;
    for line in text.lines().map(str::trim) {
        // The frame lines are the same in every file.
        if let Some(frame) = line.strip_prefix("-----") {
            let is_open = ["CERTIFICATE", "PUBLIC KEY", "PARAMETERS"].iter().any(|kind| frame.contains(kind));
            telling = match frame.trim_end_matches('-') {
                // All keys of this type begin with the same line.
                "BEGIN OPENSSH PRIVATE KEY" => 1..usize::MAX,
                // The lines after the first contain the public half.
                "BEGIN EC PRIVATE KEY" => 0..1,
                frame if frame.starts_with("BEGIN") && is_open => 0..0,
                _ => 0..usize::MAX,
            };
            number = 0;
            continue;
        }
        is_in_section |= is_file && is_section(line);
        if is_file && (is_section(line) || is_without_value(line, is_in_section)) {
            continue;
        }
        if telling.contains(&number) {
            let line = if is_file { without_comment_mark(line) } else { line };
            for (name, value) in settings(name, line) {
                in_setting(name, value, found);
            }
        }
        number += usize::from(!line.is_empty() && !line.contains(": "));
    }
}

/// Whether a line of a configuration file is a section such as `[client]`.
fn is_section(line: &str) -> bool {
    let line = line.split(['#', ';']).next().unwrap_or_default().trim_end();
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "[]-_.:/ ".contains(letter);
    line.starts_with('[') && line.ends_with(']') && line.chars().all(fits)
}

/// Whether a line of a configuration file contains no value: a comment, `database:`, `PASSWORD=`, or below a section
/// also an option such as `skip-name-resolve`. Unrelated files contain the same lines.
fn is_without_value(line: &str, is_in_section: bool) -> bool {
    if line.starts_with("# ") || line.starts_with("; ") {
        return setting(without_comment_mark(line)).is_none();
    }
    let name = line.strip_prefix("- ").unwrap_or(line).trim_end_matches([':', '=', ' ']);
    let has_only = |fits: fn(&u8) -> bool| name.bytes().all(|byte| fits(&byte) || b"-_.".contains(&byte));
    let is_of_one_case = has_only(u8::is_ascii_lowercase) || has_only(u8::is_ascii_uppercase);
    match line.as_bytes().last() {
        Some(b':') => has_only(u8::is_ascii_alphabetic),
        // A line of mixed letters can be base64.
        Some(b'=') => is_of_one_case,
        _ => is_in_section && is_of_one_case,
    }
}

/// The setting in a comment, which can be an old password.
fn without_comment_mark(line: &str) -> &str {
    let text = line.trim_start_matches(['#', ';', ' ']);
    if setting(text).is_some() { text } else { line }
}

/// Splits a line into settings such as `password=x`, also several in a line: `host=db password=x`,
/// `Server=db;Password=x`. Any other text is the value of `name`.
fn settings<'t>(name: &'t str, line: &'t str) -> Vec<(&'t str, &'t str)> {
    let between = if line.contains(';') { ';' } else { ' ' };
    let others = line.match_indices(between).map(|(at, _)| at + 1);
    let others = others.filter(|at| setting(start_of(&line[*at..])).is_some_and(|(name, _)| !name.contains(between)));
    let begins: Vec<usize> = std::iter::once(0).chain(others).collect();
    let ends = begins.iter().skip(1).map(|at| at - 1).chain([line.len()]);
    let parts = begins.iter().zip(ends).map(|(from, to)| line[*from..to].trim_end_matches(between));
    parts.map(|part| setting(part).unwrap_or((name, part))).collect()
}

/// Enough of a text to tell whether it begins with a setting. Reading a long line to its end for each of its words
/// would take minutes.
fn start_of(text: &str) -> &str {
    const BYTES_MAX: usize = 128;
    (0..=BYTES_MAX).rev().find_map(|end| text.get(..end.min(text.len()))).unwrap_or_default()
}

fn setting(text: &str) -> Option<(&str, &str)> {
    // An equals sign after a colon belongs to base64 in YAML, and separates no name.
    let at_sign = text.split_once('=').filter(|(name, _)| !name.contains(": "));
    let (name, value) = at_sign.or_else(|| text.split_once(": "))?;
    let name = name.trim();
    let value = value.trim();
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "_-. ".contains(letter);
    // Text that ends with an equals sign is base64, not a setting.
    let is_setting = !name.is_empty() && name.chars().all(fits) && !value.trim_matches('=').is_empty();
    is_setting.then_some((name, value.trim_matches(['"', '\''])))
}

/// Whether the name of a setting says that its value is not secret.
fn is_public(name: &str) -> bool {
    let name = name.to_lowercase();
    let last = name.rsplit(['_', '-', '.', ' ']).next().unwrap_or_default();
    // `db_password_user` is a password, and `secret_name` a name.
    let names_secret = last != "name" && ["pass", "pwd", "secret", "token"].iter().any(|word| name.contains(word));
    // `kid`, `n`, `x` and `y` are the public parts of a JSON Web Key.
    PUBLIC_SETTINGS.contains(&name.as_str())
        || PUBLIC_SETTINGS.contains(&last) && !names_secret
        || ["kid", "n", "x", "y"].contains(&name.as_str())
}

fn in_setting(name: &str, value: &str, found: &mut Vec<Piece>) {
    let is_public = is_public(name);
    // The password in a URL is secret under every name.
    let Some((scheme, address)) = value.split_once("://") else {
        found.extend(piece(value.as_bytes()).filter(|_| !is_public));
        return;
    };
    let (place, path) = address.split_at(address.find(['/', '?', '#']).unwrap_or(address.len()));
    let is_web = scheme.starts_with("http");
    let credentials = place.rsplit_once('@').map(|(credentials, _)| credentials);
    // In a web address, a token may take the place of the user.
    let password = credentials.and_then(|credentials| match credentials.split_once(':') {
        Some((_, password)) => Some(password),
        None => is_web.then_some(credentials),
    });
    if let Some(password) = password {
        let plain = Zeroizing::new(percent_decode_str(password).collect::<Vec<u8>>());
        found.extend(piece(password.as_bytes()));
        found.extend(piece(&plain).filter(|_| *plain != password.as_bytes()));
        return;
    }
    for part in path.split(['/', '?', '&', '#']) {
        match setting(part) {
            Some((name, value)) => in_setting(name, value, found),
            // The token of a webhook.
            None if is_web && !is_public && part.contains(|letter: char| letter.is_ascii_digit()) => {
                found.extend(piece(part.as_bytes()));
            }
            None => {}
        }
    }
}

/// Cuts the text around its window that looks least like a word. Returns `None` for plain words.
fn piece(text: &[u8]) -> Option<Piece> {
    let text = text.trim_ascii();
    let different = |window: &[u8]| (0..window.len()).filter(|at| !window[..*at].contains(&window[*at])).count();
    let is_of_word = |byte: &u8| byte.is_ascii_lowercase() || b"-_. ".contains(byte);
    let is_path = text.starts_with(b"/") && text.iter().all(|byte| is_of_word(byte) || *byte == b'/');
    if is_path || text.len() < SECRET_LETTERS_MIN && text.iter().all(is_of_word) {
        return None;
    }
    let windows = text.windows(WINDOW).enumerate();
    let (at, window) = windows.max_by_key(|(at, window)| {
        let digits = window.iter().filter(|byte| byte.is_ascii_digit()).count();
        (different(window), digits.min(3), *at)
    })?;
    if different(window) < DISTINCT_BYTES_MIN {
        return None;
    }
    let from = at.saturating_sub(CONTEXT_BYTES / 2);
    let to = (at + WINDOW + CONTEXT_BYTES / 2).min(text.len());
    Some(Piece { text: Zeroizing::new(text[from..to].to_vec()), window: window.try_into().ok()? })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn texts(value: &str) -> Vec<String> {
        let pieces = pieces(value.as_bytes());
        pieces.iter().map(|piece| String::from_utf8(piece.text.to_vec()).unwrap()).collect()
    }

    #[test]
    fn passwords_and_keys_are_searched_for() {
        for (value, expected) in [
            ("s3cret-Pa55word\n", &["s3cret-Pa55word"][..]),
            ("Zq8vT2mBx4Kd==", &["Zq8vT2mBx4Kd=="]),
            (r#"{"user":"app12345","pw":"a\"b12345678","port":5432}"#, &["a\"b12345678"]),
            (
                "[app]\nhost=db-1.internal\nport=5432\ndbname=postgres\nuser=app_7Kx2\npassword=Zq8vT2mB\n",
                &["Zq8vT2mB"],
            ),
            ("host=db-1.internal port=5432 password='Zq8 vT2mB' sslmode=verify-full", &["Zq8 vT2mB"]),
            ("Server=tcp:db-1,1433;User ID=app_7Kx2;Password=Zq8vT2mB;", &["Zq8vT2mB"]),
            ("DB_HOST=db-1.internal\nexport API_TOKEN=\"Zq8vT2mB\"\n", &["Zq8vT2mB"]),
            ("postgresql://app_7Kx2:Zq8vT2mB@db-1.internal:5432/postgres", &["Zq8vT2mB"]),
            ("URL=amqp://app:Zq8%2FvT2mB@db-1.internal/", &["Zq8%2FvT2mB", "Zq8/vT2mB"]),
            ("jdbc:postgresql://db-1.internal/app?user=app_7Kx2&password=Zq8vT2mB", &["Zq8vT2mB"]),
            (r#"{"database":"postgres://app:Zq8vT2mB@db-1.internal/app"}"#, &["Zq8vT2mB"]),
            ("DB_SERVER=jdbc:mysql://db-1.internal/app?password=Zq8vT2mB", &["Zq8vT2mB"]),
            ("db_password_user=Zq8vT2mB\nK3S_TOKEN_SERVER=Pk38dVn5\n", &["Zq8vT2mB", "Pk38dVn5"]),
            ("https://hooks.example.org/services/T0/Zq8vT2mB", &["Zq8vT2mB"]),
            ("https://ghp_Zq8vT2mB@git.example.org/x.git", &["ghp_Zq8vT2mB"]),
        ] {
            assert_eq!(texts(value), expected, "{value}");
        }
    }

    #[test]
    fn common_words_hosts_and_certificates_are_not_searched_for() {
        let pem = |label: &str, line: &str| format!("-----BEGIN {label}-----\n{line}\n-----END {label}-----\n");
        let both = pem("CERTIFICATE", "MIIBszCCAVmgAwIBAgIU") + &pem("PRIVATE KEY", "MIGHAgEAMBMGByqGSM49");
        assert_eq!(texts(&both), ["MIGHAgEAMBMGByqGSM49"]);
        for plain in [
            "docker",
            "postgres",
            "{",
            "........................",
            "aaaabbbbaaaabbbb",
            "postgres://app_7Kx2@db-1.internal/db_2024_main",
            r#"{"type":"service_account","auth_uri":"https://accounts.example.org/o/oauth2/auth"}"#,
        ] {
            assert_eq!(texts(plain), [""; 0], "{plain}");
        }
        assert_eq!(texts("DB_HOST=db-1.internal\nsecret_name=app-2024\nserver=https://db/k8s/c-m7x2p9q4"), [""; 0]);
        assert_eq!(texts("db-1.internal"), ["db-1.internal"]);
    }

    #[test]
    fn the_structure_of_a_file_is_not_searched_for() {
        for file in [
            "[database]\nhost=10.1.1.1\npassword=Zq8vT2mB\n",
            "[client]\nhost=db-1\nport=3306\nuser=app_7Kx2\npassword=Zq8vT2mB\n",
            "# Written for the client programs, do not edit\n[client-server] # all\nskip-name-resolve\nssl_key=\n\
             socket = /var/run/mysqld/mysqld.sock\n#password = Zq8vT2mB\n",
            "databases:\n  - primaryDatabase:\n      password: Zq8vT2mB\n",
            "DB_PASSWORD=Zq8vT2mB\nOTHER_PASSWORD=\n",
        ] {
            assert_eq!(texts(file), ["Zq8vT2mB"], "{file}");
        }
        for passwords in ["correct-horse-battery-staple\nZq8vT2mB", "Zq8vT2mBxKdPwTr=\n#Zq8vT2mB", "[Zq8vT2mB]"] {
            assert_eq!(texts(passwords), passwords.split('\n').collect::<Vec<_>>(), "{passwords}");
        }
    }

    #[test]
    fn a_setting_is_found_at_the_end_of_the_longest_line() {
        assert_eq!(texts(&("ä ".repeat(170_000) + "password=Zq8vT2mB")), ["Zq8vT2mB"]);
    }

    #[test]
    fn a_passage_contains_the_whole_piece() {
        let long = "x".repeat(500) + "Zq8vT2mB" + &"y".repeat(500);
        let piece = &pieces(long.as_bytes())[0];
        let window = std::str::from_utf8(&piece.window).unwrap();
        assert_eq!(window, "q8vT2mBy", "the part that looks least like a word");
        let at = long.find(window).unwrap();
        let passage = &long[at - CONTEXT_BYTES..at + WINDOW + CONTEXT_BYTES];
        assert!(passage.contains(std::str::from_utf8(&piece.text).unwrap()));
    }
}
