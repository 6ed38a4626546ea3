//! Writes bytes as hexadecimal digits.

/// Formats each byte as two lower-case hex digits. Do not use it for secrets, because the text is not wiped.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().flat_map(|byte| [hex_digit(byte >> 4), hex_digit(byte & 15)]).collect()
}

fn hex_digit(nibble: u8) -> char {
    char::from(b"0123456789abcdef"[usize::from(nibble)])
}
