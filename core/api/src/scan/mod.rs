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
mod settings;

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use percent_encoding::percent_decode_str;
use zeroize::Zeroizing;

pub use encodings::for_each_decoding;
pub use private_key::decode_private_key;
use settings::{for_each_setting, is_alphanumeric_or, is_password_setting, is_public_setting, parse_setting};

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
    match std::str::from_utf8(value) {
        Ok(text) => for_each_setting(text, &mut |name, value| collect_from_setting(name, value, &mut pieces)),
        Err(_not_utf8) => {
            for line in value.split(|byte| *byte == b'\n') {
                collect_if_secret(line, &mut pieces);
            }
        }
    }
    pieces
}

/// The texts that the value itself calls passwords, by the name of a setting or by their place in a URL. Unlike pieces,
/// they may be too short or too ordinary to search for.
pub fn named_passwords(value: &[u8]) -> Vec<Zeroizing<Vec<u8>>> {
    const SWITCHES: [&str; 9] = ["", "true", "false", "yes", "no", "on", "off", "null", "none"];
    let mut passwords = Vec::new();
    for_each_setting(std::str::from_utf8(value).unwrap_or_default(), &mut |name, value| {
        let mut add = |name: &str, text: &[u8]| {
            let is_switch = SWITCHES.iter().any(|switch| text.eq_ignore_ascii_case(switch.as_bytes()));
            if is_password_setting(name) && !is_switch && !text.starts_with(b"/") {
                passwords.push(Zeroizing::new(text.to_vec()));
            }
        };
        let Some((_, after_scheme)) = split_url(value) else { return add(name, value.as_bytes()) };
        let url = UrlParts::of(after_scheme);
        for (name, text) in url.segments().filter_map(parse_setting).chain([("password", url.password)]) {
            add(name, &Zeroizing::new(percent_decode_str(text).collect::<Vec<u8>>()));
        }
    });
    passwords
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

/// Adds the secret parts of one setting's value.
fn collect_from_setting(name: &str, value: &str, pieces: &mut Vec<Piece>) {
    let is_public = is_public_setting(name);
    // A URL is always examined, because a password in it is secret whatever the setting is called.
    if let Some((scheme, after_scheme)) = split_url(value) {
        collect_from_url(scheme, after_scheme, is_public, pieces);
    } else if !is_public {
        collect_if_secret(value.as_bytes(), pieces);
    }
}

/// Splits a URL into its scheme and the rest. `user:PASSWORD@host:port` and Go's `user:PASSWORD@tcp(host)` have none.
fn split_url(text: &str) -> Option<(&str, &str)> {
    text.split_once("://").or_else(|| {
        let (login, address) = text.rsplit_once('@')?;
        let port = address.split('/').next()?.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        let is_address = port.is_some() || address.starts_with("tcp(") || address.starts_with("unix(");
        // Such a password is not percent-encoded, and these characters would end it.
        (is_address && login.contains(':') && !login.contains(['/', '?', '#', ' '])).then_some(("", text))
    })
}

/// The parts of a URL that may be secret.
#[derive(Clone, Copy)]
struct UrlParts<'t> {
    user: &'t str,
    password: &'t str,
    /// The path, the query and the fragment.
    rest: &'t str,
}

impl<'t> UrlParts<'t> {
    fn of(after_scheme: &'t str) -> Self {
        let end_from =
            |start: usize| after_scheme[start..].find(['/', '?', '#']).map_or(after_scheme.len(), |at| start + at);
        let mut end = end_from(0);
        // People leave these characters unescaped in a password. What precedes them then has a colon, but no port.
        let after_colon = after_scheme[..end].rsplit_once(':').map(|(_, text)| text);
        let is_cut = |text: &str| {
            after_scheme[end..].starts_with('#') || !(text.contains(['@', ']']) || text.parse::<u16>().is_ok())
        };
        if after_colon.is_some_and(is_cut) {
            end = after_scheme.rfind('@').map_or(end, end_from);
        }
        let (authority, rest) = after_scheme.split_at(end);
        let credentials = authority.rsplit_once('@').map_or("", |(credentials, _host)| credentials);
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        Self { user, password, rest }
    }

    fn segments(self) -> impl Iterator<Item = &'t str> {
        self.rest.split(['/', '?', '&', '#'])
    }
}

/// Adds the secrets in a URL's user name, password, path and query to `pieces`.
///
/// `in_public_setting` says whether the URL is the value of a setting that is usually not secret, such as `host`. If
/// so, only the password and `name=value` parts are examined.
fn collect_from_url(scheme: &str, after_scheme: &str, in_public_setting: bool, pieces: &mut Vec<Piece>) {
    let is_http = scheme.starts_with("http");
    let url @ UrlParts { user, password, .. } = UrlParts::of(after_scheme);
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

    for segment in url.segments() {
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
            ("postgres://app:Kq9#Zw6Tm@db-1.internal/shop", &["Kq9#Zw6Tm"]),
            ("postgres://app:Kq9/Zw6;Tm@db-1.internal:5432/shop", &["Kq9/Zw6;Tm"]),
            ("https://db-1.internal:8443/login?email=ada@shop.example", &[]),
            ("host=db-1.internal password='Kq9;Zw6Tm' user=app", &["Kq9;Zw6Tm"]),
            (r#"Server=db-1.internal;Password="Kq9;Z=w6Tm";User ID=app"#, &["Kq9;Z=w6Tm"]),
            ("Server=db-1.internal;PWD={Kq9;Z=w6Tm};UID=app", &["Kq9;Z=w6Tm"]),
            ("requirepass \"Xk9#mP2@vL7;\"\n", &["Xk9#mP2@vL7;"]),
            ("app:Kq9#Zw6/Tm@tcp(db)/shop", &["Kq9#Zw6/Tm", "app:Kq9#Zw6/Tm@tcp(db)/shop"]),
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
