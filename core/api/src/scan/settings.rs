//! Splits a value into named settings, whether it is JSON, a configuration file, a connection string or a PEM file, and
//! says what their names reveal.

use std::ops::Range;

use serde_json::Value;
use zeroize::Zeroizing;

/// The setting name for text that is not the value of any named setting or JSON field.
const NO_NAME: &str = "";
/// The names of settings that often appear next to a password, but are not secret. Searching for their values would
/// report many unrelated files.
const PUBLIC_SETTINGS: [&str; 32] = [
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
    "endpoint",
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

/// Calls `visit` with the name and the value of each setting that may be secret. Text that is no setting has an empty
/// name.
pub(super) fn for_each_setting(text: &str, visit: &mut dyn FnMut(&str, &str)) {
    match serde_json::from_str(text) {
        Ok(json @ (Value::Object(_) | Value::Array(_))) => visit_json(NO_NAME, json, visit),
        _ => visit_text(NO_NAME, text, visit),
    }
}

/// Visits the settings in a JSON value. `name` is the name of the field that contains it.
fn visit_json(name: &str, value: Value, visit: &mut dyn FnMut(&str, &str)) {
    match value {
        Value::String(text) => visit_text(name, &Zeroizing::new(text), visit),
        Value::Array(elements) => {
            for element in elements {
                visit_json(name, element, visit);
            }
        }
        Value::Object(fields) => {
            for (field_name, field_value) in fields {
                visit_json(&field_name, field_value, visit);
            }
        }
        Value::Number(number) if is_password_setting(name) => visit(name, &Zeroizing::new(number.to_string())),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Visits the settings in a single line, a configuration file or a PEM file. `name` is the name of the JSON field that
/// contains the text, or [`NO_NAME`].
fn visit_text(name: &str, text: &str, visit: &mut dyn FnMut(&str, &str)) {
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
                visit(setting_name, value);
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
pub(super) fn is_alphanumeric_or(text: &str, punctuation: &str) -> bool {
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
        return vec![("password", password)];
    }
    if let Some(password) = password_in_code(line).or_else(|| password_in_go_dsn(line)) {
        return vec![("password", password), (default_name, line)];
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
    let separator = if separator_indexes(line, ';').is_empty() { ' ' } else { ';' };

    // A value may contain the separator, so split the line only where another setting follows.
    let mut parts = Vec::new();
    let mut part_start = 0;
    for index in separator_indexes(line, separator) {
        if starts_with_setting(&line[index + 1..], separator) {
            parts.push(&line[part_start..index]);
            part_start = index + 1;
        }
    }
    parts.push(&line[part_start..]);

    let trimmed_parts = parts.into_iter().map(|part| part.trim_end_matches(separator));
    trimmed_parts.map(|part| parse_setting(part).unwrap_or((default_name, part))).collect()
}

/// Where `separator` occurs outside of quoted values.
fn separator_indexes(line: &str, separator: char) -> Vec<usize> {
    let (mut indexes, mut closing_quote, mut previous) = (Vec::new(), None, ' ');
    for (index, character) in line.char_indices() {
        match (closing_quote, character) {
            (Some(quote), _) if character == quote => closing_quote = None,
            (None, '"' | '\'') if previous == '=' => closing_quote = Some(character),
            (None, '{') if previous == '=' => closing_quote = Some('}'),
            (None, _) if character == separator => indexes.push(index),
            _ => {}
        }
        previous = character;
    }
    indexes
}

/// The quoted text that follows the quoted name of a password, as in Python's dictionaries and in PHP.
fn password_in_code(line: &str) -> Option<&str> {
    let quote = line.chars().find(|character| "'\"".contains(*character))?;
    let parts: Vec<&str> = line.split(quote).skip(1).collect();
    let is_pair = |parts: &&[&str]| is_password_setting(parts[0]) && [":", ",", "=>"].contains(&parts[1].trim());
    parts.windows(3).step_by(2).find(is_pair).map(|parts| parts[2])
}

/// The password of `user:PASSWORD@tcp(host)`, if it has a character that would end it in a URL.
fn password_in_go_dsn(line: &str) -> Option<&str> {
    let login = line.rsplit_once("@tcp(")?.0;
    let (_user, password) = parse_setting(login).map_or(login, |(_, value)| value).split_once(':')?;
    (password.contains(['/', '?', '#']) && !password.starts_with("//")).then_some(password)
}

/// The password in a line of `redis.conf`, `.netrc`, `.npmrc` or `.pgpass`, which have no ordinary settings.
fn password_in_login_file(line: &str) -> Option<&str> {
    if let Some(("requirepass" | "masterauth", password)) = line.split_once(' ') {
        return Some(password.trim_start().trim_matches(['"', '\'']));
    }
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
pub(super) fn parse_setting(text: &str) -> Option<(&str, &str)> {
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
    // ODBC quotes with braces.
    let value = value.strip_prefix('{').and_then(|value| value.strip_suffix('}')).unwrap_or(value);
    (is_valid_name && has_value).then(|| (name, value.trim_matches(['"', '\''])))
}

/// Returns whether the name of a setting shows that its value is not secret.
pub(super) fn is_public_setting(name: &str) -> bool {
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

/// Returns whether the name of a setting shows that its value is a password. `key` alone often names something else.
pub(super) fn is_password_setting(name: &str) -> bool {
    const WORDS: [&str; 3] = ["pass", "pw", "pin"];
    const ENDINGS: [&str; 8] = ["password", "passwd", "passphrase", "pwd", "secret", "token", "apikey", "secretkey"];
    let name = name.to_lowercase();
    let words: Vec<&str> = name.split(['_', '-', '.', ' ']).collect();
    words.last().is_some_and(|word| WORDS.contains(word)) || ENDINGS.iter().any(|end| words.concat().ends_with(end))
}
