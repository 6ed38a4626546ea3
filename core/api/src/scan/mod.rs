//! Extracts the passwords and keys from a secret's value, and hashes parts of them, so that clients can search for
//! leaks without learning the values.
//!
//! A *piece* is one password or key. Its *window* is its eight most distinctive bytes, and its *mark* is a few bits of
//! the window's hash. The manager sends the marks to the client. Wherever the client's text matches a mark, the client
//! sends back the surrounding *passage*, and the manager checks whether that passage contains the piece.

mod digits;
mod encodings;
mod escapes;
mod private_key;

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use zeroize::Zeroizing;

pub use encodings::for_each_decoding;
pub use private_key::decode_private_key;

/// The number of consecutive bytes of a password that are hashed, so that clients can search for it without knowing it.
pub const WINDOW: usize = 8;
/// When a client finds a hash match, it sends the matching bytes to the manager for checking, along with this many
/// bytes on each side.
pub const CONTEXT_BYTES: usize = 56;
/// The maximum length of a text excerpt (passage) that a client submits for checking. With longer excerpts, a client
/// could test many guessed values at once.
pub const PASSAGE_BYTES_MAX: usize = 2 * CONTEXT_BYTES + WINDOW;
/// The maximum number of text excerpts (passages) that a client can submit for checking in one request.
pub const PASSAGES_MAX: usize = 4_000;

/// The label that excludes a secret from searches for leaked values.
pub const NOT_SENSITIVE: &str = "wardroom.sensitive=false";

/// A text counts as a password only if some eight consecutive bytes of it have at least this many different values.
/// That excludes filler such as a row of dots.
const DISTINCT_BYTES_MIN: usize = 6;
/// The minimum length of a password that consists only of lower-case words. Shorter texts of that kind, such as
/// `postgres`, `verify-full` or `service_account`, are taken for ordinary words.
const SECRET_LETTERS_MIN: usize = 16;
/// The setting name for text that is not the value of any named setting or JSON field.
const NO_NAME: &str = "";
/// The names of settings that often appear next to a password, but are not secret. Searching for their values would
/// report many unrelated files.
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

/// A secret part of a value, such as a password or one line of a private key.
pub struct Piece {
    /// The secret text. A long text is cut down to the part around `window`, so that it fits into the excerpts that
    /// clients submit for checking.
    pub text: Zeroizing<Vec<u8>>,
    /// The most distinctive bytes of `text`. Clients get a short hash of these bytes, and search for that.
    pub window: [u8; WINDOW],
    /// The secret text in its full length.
    pub whole: Zeroizing<Vec<u8>>,
}

/// Computes the short hash (mark) by which clients search for a secret: the highest `bits` bits of a hash of `window`,
/// keyed with `key`.
#[inline] // Clients call this for every byte.
pub fn mark(window: [u8; WINDOW], key: u64, bits: u32) -> u32 {
    // Two rounds of multiply and shift are fast enough to hash every byte of an image, and distribute well enough for a
    // table.
    let hash = (u64::from_le_bytes(window) ^ key).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let hash = (hash ^ (hash >> 32)).wrapping_mul(0xd6e8_feb8_6659_fd93);
    u32::try_from(hash >> (64 - bits.clamp(1, 32))).unwrap_or(u32::MAX)
}

/// Splits a secret's value into the passwords, keys and long lines to search for. They are searched separately, because
/// a leak often contains only one of them.
///
/// Hostnames, user names and certificates are skipped, because they are not secret. We recognize them by field names
/// inside the value, such as `host=`, since the secret's own name says nothing reliable about its content.
pub fn extract_pieces(value: &[u8]) -> Vec<Piece> {
    let mut pieces = Vec::new();
    match (serde_json::from_slice(value), std::str::from_utf8(value)) {
        (Ok(json @ (Value::Object(_) | Value::Array(_))), _) => collect_from_json(NO_NAME, json, &mut pieces),
        (_, Ok(text)) => collect_from_text(NO_NAME, text, &mut pieces),
        (_, Err(_not_utf8)) => {
            for line in value.split(|byte| *byte == b'\n') {
                collect_if_secret(line, &mut pieces);
            }
        }
    }
    pieces
}

/// What a search for leaks looks for: the value's pieces, which also find the whole value. If we recognize none, the
/// value itself is the piece, unless it is a certificate or a public key.
pub fn pieces_to_search(value: &[u8]) -> Vec<Piece> {
    let mut pieces = extract_pieces(value);
    let is_pem = memchr::memmem::find(value, b"-----BEGIN ").is_some();
    if pieces.is_empty() && !is_pem {
        collect_if_secret(value, &mut pieces);
    }
    for index in 0..pieces.len() {
        pieces.extend(inner_pieces(&pieces[index]));
    }
    for index in 0..pieces.len() {
        let whole = Zeroizing::new(pieces[index].whole.to_vec());
        for token in tokens_in(&whole).filter(|token| token.len() < whole.len()) {
            collect_if_secret(token, &mut pieces);
        }
        // Parts of a private key's lines are also in its certificate.
        for core in tokens_in(&whole).filter_map(random_core).filter(|_| !is_pem) {
            collect_if_secret(core, &mut pieces);
        }
    }
    // Clients cannot undo these escapes of forms and shells, because the results are ordinary text too.
    for index in 0..pieces.len() {
        for (character, escape) in [(b' ', "+"), (b'\'', "'\\''"), (b'\'', "'\"'\"'")] {
            let parts: Vec<&[u8]> = pieces[index].whole.split(|byte| *byte == character).collect();
            if parts.len() > 1 {
                collect_if_secret(&Zeroizing::new(parts.join(escape.as_bytes())), &mut pieces);
            }
        }
        // Clients decode UTF-16 by removing its zero bytes. For most western letters, that also gives Latin-1.
        let Ok(text) = std::str::from_utf8(&pieces[index].whole) else { continue };
        let spell = |to_bytes: fn(u16) -> [u8; 2]| -> Zeroizing<Vec<u8>> {
            Zeroizing::new(text.encode_utf16().flat_map(to_bytes).filter(|byte| *byte != 0).collect())
        };
        let mut spellings = vec![pieces[index].whole.clone(), spell(u16::to_le_bytes), spell(u16::to_be_bytes)];
        spellings.dedup();
        for spelling in &spellings[1..] {
            collect_if_secret(spelling, &mut pieces);
        }
    }
    if let Some(der) = decode_private_key(value) {
        collect_if_secret(private_key::secret_number(&der).unwrap_or_default(), &mut pieces);
    }
    pieces
}

/// The pieces that a piece wraps: the password of `user:PASSWORD`, and those in base64, as in Docker's `auth`,
/// `Basic …` or a Kubernetes secret. Random bytes in base64 have none.
pub fn inner_pieces(piece: &Piece) -> Vec<Piece> {
    let last_word = piece.whole.rsplit(|byte| *byte == b' ').next().unwrap_or_default();
    let digits = last_word.split(|byte| *byte == b'=').next().unwrap_or_default();
    let decoded = Zeroizing::new(STANDARD_NO_PAD.decode(digits).unwrap_or_default());
    let is_text = |text: &&str| text.chars().all(|character| !character.is_control() || character.is_whitespace());
    match std::str::from_utf8(&decoded).ok().filter(|text| !text.is_empty()).filter(is_text) {
        Some(text) => password_of_login(text).unwrap_or_else(|| extract_pieces(&decoded)),
        None => std::str::from_utf8(last_word).ok().and_then(password_of_login).unwrap_or_default(),
    }
}

/// The pieces in the password of `user:PASSWORD`. Some providers take the key as the user name, and have none there.
fn password_of_login(text: &str) -> Option<Vec<Piece>> {
    let (user, password) = text.split_once(':')?;
    let is_login =
        is_alphanumeric_or(user, "_-.@$+") && !password.starts_with("//") && !password.starts_with(char::is_whitespace);
    is_login.then(|| extract_pieces(password.as_bytes())).filter(|pieces| !pieces.is_empty())
}

/// The random words in a piece such as `Bearer TOKEN` or `user:TOKEN@tcp(db)`. Base64 and a JWT are one word.
pub fn tokens_in(piece: &[u8]) -> impl Iterator<Item = &[u8]> {
    let words = piece.split(|byte| b" \t:@,;()#\"'".contains(byte));
    words.filter(|word| std::str::from_utf8(word).is_ok_and(looks_random))
}

/// The main part of a token that has something attached, as in Redis's `>PASSWORD` or Oracle's `user/PASSWORD`.
fn random_core(token: &[u8]) -> Option<&[u8]> {
    // All tokens of one issuer may have the same header and claims.
    const JSON_IN_BASE64: &[u8] = b"eyJ";
    let mut runs = token.split(|byte| !byte.is_ascii_alphanumeric());
    let core = runs.find(|run| 2 * run.len() > token.len() && run.len() < token.len())?;
    (!core.starts_with(JSON_IN_BASE64) && std::str::from_utf8(core).is_ok_and(looks_random)).then_some(core)
}

/// Walks a JSON value, and adds the passwords and keys in its strings to `pieces`. `name` is the name of the field that
/// contains `value`.
fn collect_from_json(name: &str, value: Value, pieces: &mut Vec<Piece>) {
    match value {
        Value::String(text) => collect_from_text(name, &Zeroizing::new(text), pieces),
        Value::Array(elements) => {
            for element in elements {
                collect_from_json(name, element, pieces);
            }
        }
        Value::Object(fields) => {
            for (field_name, field_value) in fields {
                collect_from_json(&field_name, field_value, pieces);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Adds the passwords and keys in `text` to `pieces`. The text may be a single line, a configuration file or a PEM
/// file. `name` is the name of the JSON field that contains the text, or [`NO_NAME`].
fn collect_from_text(name: &str, text: &str, pieces: &mut Vec<Piece>) {
    // Only files have comments and sections. A single line is the secret itself, whatever it looks like.
    let is_file = text.trim().contains('\n');
    let mut is_in_section = false;
    // Inside a PEM block only some lines are secret. `line_index` counts the data lines since the block began.
    let mut secret_lines = ALL_LINES;
    let mut line_index = 0;

    for line in text.lines().map(str::trim) {
        if let Some(boundary) = line.strip_prefix("-----") {
            secret_lines = secret_lines_after(boundary.trim_end_matches('-'));
            line_index = 0;
            continue;
        }
        if is_file && is_section_header(line) {
            is_in_section = true;
            continue;
        }
        if is_file && has_no_value(line, is_in_section) {
            continue;
        }

        if secret_lines.contains(&line_index) {
            let content = if is_file { uncomment_setting(line) } else { line };
            for (setting_name, value) in split_settings(name, content) {
                collect_from_setting(setting_name, value, pieces);
            }
        }
        // Headers such as `Proc-Type: 4,ENCRYPTED` come before the data of a PEM block, and are not counted.
        let is_pem_header = line.contains(": ");
        if !line.is_empty() && !is_pem_header {
            line_index += 1;
        }
    }
}

const ALL_LINES: Range<usize> = 0..usize::MAX;
const NO_LINES: Range<usize> = 0..0;

/// Returns which lines after a PEM boundary such as `BEGIN PRIVATE KEY` are secret, as a range of line numbers counted
/// from 0.
fn secret_lines_after(boundary: &str) -> Range<usize> {
    let is_public_block = ["CERTIFICATE", "PUBLIC KEY", "PARAMETERS"].iter().any(|kind| boundary.contains(kind));
    match boundary {
        // The first line is the same in many OpenSSH keys, so searching for it would find unrelated keys.
        "BEGIN OPENSSH PRIVATE KEY" => 1..usize::MAX,
        // The private key is in the first line. The other lines hold the public key.
        "BEGIN EC PRIVATE KEY" => 0..1,
        _ if boundary.starts_with("BEGIN") && is_public_block => NO_LINES,
        _ => ALL_LINES,
    }
}

/// Returns whether a line of a configuration file starts a section, as `[client]` does.
fn is_section_header(line: &str) -> bool {
    let without_comment = line.split(['#', ';']).next().unwrap_or_default().trim_end();
    without_comment.starts_with('[')
        && without_comment.ends_with(']')
        && is_alphanumeric_or(without_comment, "[]-_.:/ ")
}

/// Returns whether the text consists only of ASCII letters, digits and the characters of `punctuation`.
fn is_alphanumeric_or(text: &str, punctuation: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || punctuation.contains(character))
}

/// Returns whether a line of a configuration file contains no value. We skip such lines, because unrelated files may
/// contain them too.
///
/// Examples are a comment, `database:`, `PASSWORD=`, and inside a section also a bare option such as
/// `skip-name-resolve`.
fn has_no_value(line: &str, is_in_section: bool) -> bool {
    if line.starts_with("# ") || line.starts_with("; ") {
        // A comment has a value only if it is a setting that was commented out.
        return parse_setting(uncomment_setting(line)).is_none();
    }
    let name = line.strip_prefix("- ").unwrap_or(line).trim_end_matches([':', '=', ' ']);
    if line.ends_with(':') {
        return is_identifier(name, u8::is_ascii_alphabetic);
    }
    // What remains is `NAME=` or a bare option. Require letters of only one case, because a line with both cases may be
    // base64, which can also end with an equals sign.
    let has_one_case = is_identifier(name, u8::is_ascii_lowercase) || is_identifier(name, u8::is_ascii_uppercase);
    has_one_case && (line.ends_with('=') || is_in_section)
}

/// Returns whether the text consists only of `-`, `_`, `.` and the letters that `is_allowed_letter` accepts.
fn is_identifier(text: &str, is_allowed_letter: fn(&u8) -> bool) -> bool {
    text.bytes().all(|byte| is_allowed_letter(&byte) || b"-_.".contains(&byte))
}

/// Removes the comment marker from a setting that is commented out, because the setting may contain an old password.
/// Returns any other line unchanged.
fn uncomment_setting(line: &str) -> &str {
    let text = line.trim_start_matches(['#', ';', ' ']);
    if parse_setting(text).is_some() { text } else { line }
}

/// Splits a line into the names and values of its settings. A line may have several, as in `host=db password=x` or
/// `Server=db;Password=x`. Text that is not a setting is returned as a value with the name `default_name`.
fn split_settings<'t>(default_name: &'t str, line: &'t str) -> Vec<(&'t str, &'t str)> {
    if let Some(password) = password_in_login_file(line) {
        return vec![(NO_NAME, password)];
    }
    if line.starts_with('<') && line.contains("</") {
        // In XML, an element's name and text are a setting, and so is each attribute.
        let elements = line.split('<').filter_map(|element| element.split_once('>'));
        let settings = elements.flat_map(|(tag, text)| {
            let attributes = tag.split(' ').filter_map(parse_setting);
            attributes.chain([(tag.split(' ').next().unwrap_or(tag), text)])
        });
        return settings.collect();
    }
    let separator = if line.contains(';') { ';' } else { ' ' };

    // A value may contain the separator, so split the line only where another setting follows.
    let mut parts = Vec::new();
    let mut part_start = 0;
    for (index, _) in line.match_indices(separator) {
        if starts_with_setting(&line[index + 1..], separator) {
            parts.push(&line[part_start..index]);
            part_start = index + 1;
        }
    }
    parts.push(&line[part_start..]);

    let trimmed_parts = parts.into_iter().map(|part| part.trim_end_matches(separator));
    trimmed_parts.map(|part| parse_setting(part).unwrap_or((default_name, part))).collect()
}

/// The password in a line of `.netrc`, `.npmrc` or `.pgpass`, which have no ordinary settings.
fn password_in_login_file(line: &str) -> Option<&str> {
    if ["machine ", "default login ", "login ", "password "].iter().any(|start| line.starts_with(start)) {
        return line.split_whitespace().skip_while(|word| *word != "password").nth(1).filter(|word| *word != "=");
    }
    if line.starts_with("//") && line.contains(":_") {
        return line.split_once('=').map(|(_, token)| token.trim_matches('"'));
    }
    let [_host, port, _database, _user, password] = line.splitn(5, ':').collect::<Vec<_>>()[..] else { return None };
    (port == "*" || (port.len() >= 4 && port.parse::<u16>().is_ok())).then_some(password)
}

/// Returns whether the text begins with `name=value` or `name: value`, and that name does not contain `separator`.
fn starts_with_setting(text: &str, separator: char) -> bool {
    // Look only at the start. Reading to the end of a long line once for each of its words would take minutes.
    const LOOKAHEAD_BYTES: usize = 128;
    let mut end = text.len().min(LOOKAHEAD_BYTES);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    parse_setting(&text[..end]).is_some_and(|(name, _)| !name.contains(separator))
}

/// Splits `name=value` or `name: value` into the name and the value without its quotes. Returns `None` if the text is
/// not a setting.
fn parse_setting(text: &str) -> Option<(&str, &str)> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) if !name.contains(": ") => (name, value),
        // If an equals sign comes after the colon, it is part of a YAML value, such as the padding of base64.
        _ => text.split_once(": ")?,
    };
    let name = name.trim();
    let value = value.trim();

    let is_valid_name = !name.is_empty() && is_alphanumeric_or(name, "_-. ");
    // If the value is empty or has only equals signs, the text is probably base64 with its padding.
    let has_value = !value.trim_matches('=').is_empty();
    (is_valid_name && has_value).then(|| (name, value.trim_matches(['"', '\''])))
}

/// Returns whether the name of a setting shows that its value is not secret.
fn is_public_setting(name: &str) -> bool {
    const JSON_WEB_KEY_PUBLIC_FIELDS: [&str; 4] = ["kid", "n", "x", "y"];
    let name = name.to_lowercase();
    if PUBLIC_SETTINGS.contains(&name.as_str()) || JSON_WEB_KEY_PUBLIC_FIELDS.contains(&name.as_str()) {
        return true;
    }

    // Otherwise the last word decides, so `db_host` is public. But a name that also mentions a secret, such as
    // `db_password_user`, is not public. The exception is a name like `secret_name`, which only refers to a secret.
    let last_word = name.rsplit(['_', '-', '.', ' ']).next().unwrap_or_default();
    let mentions_secret = ["pass", "pwd", "secret", "token"].iter().any(|word| name.contains(word));
    PUBLIC_SETTINGS.contains(&last_word) && (last_word == "name" || !mentions_secret)
}

/// Adds the secret parts of one setting's value.
fn collect_from_setting(name: &str, value: &str, pieces: &mut Vec<Piece>) {
    let is_public = is_public_setting(name);
    // A URL is always examined, because a password in it is secret whatever the setting is called.
    if let Some((scheme, after_scheme)) = value.split_once("://") {
        collect_from_url(scheme, after_scheme, is_public, pieces);
    } else if !is_public {
        collect_if_secret(value.as_bytes(), pieces);
    }
}

/// Adds the secrets in a URL's user name, password, path and query to `pieces`.
///
/// `in_public_setting` says whether the URL is the value of a setting that is usually not secret, such as `host`. If
/// so, only the password and `name=value` parts are examined.
fn collect_from_url(scheme: &str, after_scheme: &str, in_public_setting: bool, pieces: &mut Vec<Piece>) {
    let is_http = scheme.starts_with("http");
    let path_start = after_scheme.find(['/', '?', '#']).unwrap_or(after_scheme.len());
    let (authority, path) = after_scheme.split_at(path_start);

    let credentials = authority.rsplit_once('@').map_or("", |(credentials, _host)| credentials);
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let is_user_secret = looks_random(user) || (is_http && password.is_empty());
    let has_secret = !password.is_empty() || (is_user_secret && !user.is_empty());
    for secret in [if is_user_secret { user } else { "" }, password] {
        // It may leak as it is written in the URL, or without its percent-encoding.
        let decoded = Zeroizing::new(percent_decode_str(secret).collect::<Vec<u8>>());
        collect_if_secret(secret.as_bytes(), pieces);
        if *decoded != secret.as_bytes() {
            collect_if_secret(&decoded, pieces);
        }
    }

    for segment in path.split(['/', '?', '&', '#']) {
        let setting = parse_setting(segment);
        // The credentials are the secret of a URL that has them, and its other parts are mostly options.
        let is_candidate = !has_secret || looks_random(setting.map_or(segment, |(_, value)| value));
        // A path segment with digits may be the token of a webhook.
        let may_be_token = looks_random(segment) || (is_http && segment.contains(|digit: char| digit.is_ascii_digit()));
        if let Some((name, value)) = setting.filter(|_| is_candidate) {
            collect_from_setting(name, value, pieces);
        } else if is_candidate && may_be_token && !in_public_setting {
            collect_if_secret(segment.as_bytes(), pieces);
        }
    }
}

/// Whether the text is long, and often changes between digits, upper and lower case. A name such as `shop_backend_1`
/// does not.
fn looks_random(text: &str) -> bool {
    let kinds = text.bytes().filter(u8::is_ascii_alphanumeric);
    let kinds = kinds.map(|byte| (byte.is_ascii_digit(), byte.is_ascii_uppercase()));
    let changes = kinds.clone().zip(kinds.skip(1)).filter(|(kind, next)| kind != next).count();
    text.len() >= SECRET_LETTERS_MIN && changes >= 6
}

/// Adds `text` to the strings to search for, unless it does not look like a password or key.
fn collect_if_secret(text: &[u8], pieces: &mut Vec<Piece>) {
    if let Some(piece) = to_searchable_piece(text) {
        pieces.push(piece);
    }
}

/// Turns a possible password or key into a `Piece` to search for: picks its eight most distinctive bytes, and keeps the
/// text around them. Returns `None` if the text does not look like a secret.
fn to_searchable_piece(text: &[u8]) -> Option<Piece> {
    let text = text.trim_ascii();
    if is_word_or_path(text) {
        return None;
    }

    // Prefer the window with the most distinct bytes. Break ties by the number of digits (up to three), and then by
    // taking the last window.
    let (window_start, window) = text.windows(WINDOW).enumerate().max_by_key(|(start, window)| {
        let digits = window.iter().filter(|byte| byte.is_ascii_digit()).count();
        (count_distinct_bytes(window), digits.min(3), *start)
    })?;
    if count_distinct_bytes(window) < DISTINCT_BYTES_MIN {
        return None;
    }

    // A client that finds the window sends it to the manager with `CONTEXT_BYTES` on each side, and the manager looks
    // for the piece in that excerpt. Keep only half as much on each side, so that the whole piece lies inside it.
    let start = window_start.saturating_sub(CONTEXT_BYTES / 2);
    let end = (window_start + WINDOW + CONTEXT_BYTES / 2).min(text.len());
    let copy = |bytes: &[u8]| Zeroizing::new(bytes.to_vec());
    Some(Piece { text: copy(&text[start..end]), window: window.try_into().ok()?, whole: copy(text) })
}

/// Returns whether the text is a short lower-case word or phrase, or an absolute path that consists of such words.
fn is_word_or_path(text: &[u8]) -> bool {
    let is_path = text.starts_with(b"/") && text.iter().all(|&byte| is_word_byte(byte) || byte == b'/');
    let is_short_word = text.len() < SECRET_LETTERS_MIN && text.iter().all(|&byte| is_word_byte(byte));
    is_path || is_short_word
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_lowercase() || b"-_. ".contains(&byte)
}

fn count_distinct_bytes(bytes: &[u8]) -> usize {
    // Count each byte at its first occurrence.
    (0..bytes.len()).filter(|&index| !bytes[..index].contains(&bytes[index])).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(value: &str) -> Vec<String> {
        let pieces = extract_pieces(value.as_bytes());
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
            ("https://Yq8vT2mBx4Kd77LmPq91:x-oauth-basic@git.example/r.git", &["Yq8vT2mBx4Kd77LmPq91"]),
            ("db-1.internal:5432:*:app:Zq8:vT2mB", &["Zq8:vT2mB"]),
            ("machine git.example login app password Zq8vT2mB", &["Zq8vT2mB"]),
            ("//npm.example/:_authToken=Zq8vT2mB", &["Zq8vT2mB"]),
            ("<server><username>app_7Kx2</username><password>Zq8vT2mB</password></server>", &["Zq8vT2mB"]),
            ("nats://Yq8vT2mBx4Kd77LmPq91@mq-1.internal", &["Yq8vT2mBx4Kd77LmPq91"]),
            ("amqp://shop_backend_1:Zq8vT2mB@mq/?app=Shop2024&key=Yq8vT2mBx4Kd77Lm", &["Zq8vT2mB", "Yq8vT2mBx4Kd77Lm"]),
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
    fn a_value_without_a_known_password_is_searched_for_as_a_whole() {
        let url = b"https://Zq8vT2mB:X@api.example";
        assert_eq!(*pieces_to_search(url)[0].whole, url);
        let spellings = pieces_to_search(b"Zq8 vT'2mB").into_iter().map(|piece| String::from_utf8(piece.text.to_vec()));
        let spellings: Vec<String> = spellings.flatten().collect();
        assert_eq!(spellings, ["Zq8 vT'2mB", "Zq8+vT'2mB", r"Zq8 vT'\''2mB", r#"Zq8 vT'"'"'2mB"#]);
        assert_eq!(*pieces_to_search(b"deploy:Otter-2051")[1].whole, b"Otter-2051");
        for value in [
            "app:Yq8vT2mBx4Kd77Lm@tcp(db)",
            "user app on >Yq8vT2mBx4Kd77Lm ~* +@all",
            "scott/Yq8vT2mBx4Kd77Lm@db:1521/x",
        ] {
            assert!(pieces_to_search(value.as_bytes()).iter().any(|piece| *piece.whole == b"Yq8vT2mBx4Kd77Lm"));
        }
        assert_eq!(*pieces_to_search("Grüße-Zq8vT2".as_bytes())[1].whole, b"Gr\xfc\xdfe-Zq8vT2");
        assert!(pieces_to_search(b"-----BEGIN CERTIFICATE-----\nMIIBszCCAVmgAwIBAgIU\n").is_empty());
    }

    #[test]
    fn a_password_is_found_inside_base64() {
        let inside = |plain: &[u8]| -> Vec<Vec<u8>> {
            let header = format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(plain));
            let pieces = inner_pieces(&extract_pieces(header.as_bytes())[0]);
            pieces.iter().map(|piece| piece.whole.to_vec()).collect()
        };
        for plain in ["Zq8vT2mB\n", "ci:Zq8vT2mB", "amqp://ci:Zq8vT2mB@mq", r#"{"user":"app12345","pw":"Zq8vT2mB"}"#] {
            assert_eq!(inside(plain.as_bytes()), [b"Zq8vT2mB"], "{plain}");
        }
        assert!(inside(b"Zq8vT2mB\x01\xfe").is_empty());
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
        let piece = &extract_pieces(long.as_bytes())[0];
        let window = std::str::from_utf8(&piece.window).unwrap();
        assert_eq!(window, "q8vT2mBy", "the part that looks least like a word");
        let at = long.find(window).unwrap();
        let passage = &long[at - CONTEXT_BYTES..at + WINDOW + CONTEXT_BYTES];
        assert!(passage.contains(std::str::from_utf8(&piece.text).unwrap()));
    }
}
