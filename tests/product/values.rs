//! Recognizes the values of a lab in any text.

/// The prefix of every value that the test types. Each such value is also a key of the lab's provider.
pub(crate) const MARKER: &str = "canary";
/// Makes a program exit, if it is in one of its files or in its variable `FAIL`.
pub(crate) const BAD: &str = "Bad";
/// The prefix of the passwords that wardroom gives to database accounts. Hexadecimal digits follow.
const PASSWORD: &str = "Aa1-";
/// How many digits must follow the prefix. With fewer, an encrypted file could contain a password by chance.
const PASSWORD_DIGITS_MIN: usize = 16;

/// What identifies each secret value in a text: a typed value without white space, or the password of a login.
pub(crate) fn markers(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-');
    words.filter(|word| word.starts_with(MARKER) || is_password(word))
}

pub(crate) fn is_password(marker: &str) -> bool {
    marker.starts_with(PASSWORD)
}

/// Whether any secret value is in these bytes.
pub(crate) fn has_value(bytes: &[u8]) -> bool {
    memchr::memmem::find(bytes, MARKER.as_bytes()).is_some() || has_password(bytes)
}

fn has_password(bytes: &[u8]) -> bool {
    memchr::memmem::find_iter(bytes, PASSWORD).any(|start| {
        let digits = bytes[start + PASSWORD.len()..].iter().take_while(|byte| byte.is_ascii_hexdigit());
        digits.count() >= PASSWORD_DIGITS_MIN
    })
}

/// Whether the secret with this name has logins of the database.
pub(crate) fn is_login(name: &str) -> bool {
    name.contains("_login")
}
