//! Decodes base64, hex, URL, JSON and XML escapes in scanned text.

/// Shorter runs of digits cannot contain a value.
const SHORTEST: usize = 11;

/// Passes the text on unchanged, and then each decoded form of it.
pub fn each(text: &[u8], look: &mut dyn FnMut(&'static str, &[u8])) {
    look("", text);
    for run in runs(text, |byte| sextet(byte).is_some() || byte == b'\n' || byte == b'\r') {
        // A value can begin in the middle of a group of four digits.
        for skipped in 0..4 {
            look("base64", &decoded(run.iter().filter_map(|byte| sextet(*byte)).skip(skipped), 6));
        }
    }
    for run in runs(text, |byte| byte.is_ascii_hexdigit()) {
        for skipped in 0..2 {
            let digits = run.iter().filter_map(|byte| char::from(*byte).to_digit(16));
            look("hex", &decoded(digits.skip(skipped), 4));
        }
    }
    if text.contains(&0) {
        // Removes zero bytes, which turns UTF-16 of Windows into plain text.
        let plain: Vec<u8> = text.iter().copied().filter(|byte| *byte != 0).collect();
        look("UTF-16", &plain);
    }
    if text.contains(&b'%') {
        look("percent-encoded", &unescaped(text, b'%'));
    }
    if text.contains(&b'\\') {
        look("escaped", &unescaped(text, b'\\'));
    }
    if text.windows(2).any(|pair| pair == b"$$") {
        look("Compose-escaped", &without_double_dollars(text));
    }
    if let Some(plain) = without_entities(text) {
        look("XML-escaped", &plain);
    }
}

/// Compose files and makefiles write `$` twice.
fn without_double_dollars(text: &[u8]) -> Vec<u8> {
    let mut is_second = false;
    let is_kept = |byte: &u8| {
        let was_second = std::mem::take(&mut is_second);
        is_second = *byte == b'$' && !was_second;
        *byte != b'$' || !was_second
    };
    text.iter().copied().filter(is_kept).collect()
}

/// Decodes `&amp;`, `&#38;` and `&#x26;` in XML and HTML. Returns `None` if the text has none.
fn without_entities(text: &[u8]) -> Option<Vec<u8>> {
    let mut parts = text.split(|byte| *byte == b'&');
    let mut bytes = parts.next()?.to_vec();
    for part in parts {
        let (letter, rest) = entity(part).unwrap_or(('&', part));
        bytes.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        bytes.extend_from_slice(rest);
    }
    // Every entity is longer than its character.
    (bytes.len() < text.len()).then_some(bytes)
}

/// The character of the entity that follows an `&`, and the text after it.
fn entity(text: &[u8]) -> Option<(char, &[u8])> {
    let end = text.iter().take("#x0010ffff;".len()).position(|byte| *byte == b';')?;
    let letter = match std::str::from_utf8(&text[..end]).ok()? {
        "amp" => '&',
        "lt" => '<',
        "gt" => '>',
        "quot" => '"',
        "apos" => '\'',
        name => {
            let digits = name.strip_prefix('#')?;
            let (digits, radix) = digits.strip_prefix(['x', 'X']).map_or((digits, 10), |digits| (digits, 16));
            char::from_u32(u32::from_str_radix(digits, radix).ok()?)?
        }
    };
    Some((letter, &text[end + 1..]))
}

fn runs(text: &[u8], fits: impl Fn(u8) -> bool) -> impl Iterator<Item = &[u8]> {
    text.split(move |byte| !fits(*byte)).filter(|run| run.len() >= SHORTEST)
}

/// The value of a base64 digit, in both alphabets.
fn sextet(byte: u8) -> Option<u32> {
    let value = match byte {
        b'A'..=b'Z' => byte - b'A',
        b'a'..=b'z' => byte - b'a' + 26,
        b'0'..=b'9' => byte - b'0' + 52,
        b'+' | b'-' => 62,
        b'/' | b'_' => 63,
        _ => return None,
    };
    Some(value.into())
}

/// Combines digits of `width` bits to bytes.
fn decoded(digits: impl Iterator<Item = u32>, width: u32) -> Vec<u8> {
    let mut held = 0_u32;
    let mut bits = 0;
    let mut bytes = Vec::new();
    for digit in digits {
        held = (held << width | digit) & 0xffff;
        bits += width;
        if bits >= 8 {
            bits -= 8;
            bytes.extend(u8::try_from(held >> bits & 0xff));
        }
    }
    bytes
}

/// Decodes `%2F` in URLs, and `\"`, `\n` and `\u0026` in JSON and shells.
fn unescaped(text: &[u8], mark: u8) -> Vec<u8> {
    let number = |digits: Option<&[u8]>| u32::from_str_radix(std::str::from_utf8(digits?).ok()?, 16).ok();
    let mut bytes = Vec::with_capacity(text.len());
    let mut at = 0;
    while let Some(&byte) = text.get(at) {
        at += 1;
        if byte != mark {
            bytes.push(byte);
            continue;
        }
        if mark == b'%' {
            match number(text.get(at..at + 2)).and_then(|number| u8::try_from(number).ok()) {
                Some(value) => {
                    bytes.push(value);
                    at += 2;
                }
                None => bytes.push(byte),
            }
            continue;
        }
        match text.get(at) {
            Some(b'n') => bytes.push(b'\n'),
            Some(b'r') => bytes.push(b'\r'),
            Some(b't') => bytes.push(b'\t'),
            Some(b'u') => {
                let letter = number(text.get(at + 1..at + 5)).and_then(char::from_u32);
                bytes.extend_from_slice(letter.unwrap_or('u').encode_utf8(&mut [0; 4]).as_bytes());
                at += if letter.is_some() { 4 } else { 0 };
            }
            Some(other) => bytes.push(*other),
            None => {}
        }
        at += 1;
    }
    bytes
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

    use super::*;

    const VALUE: &str = "pä\"ss&w0rd/Zq8vT2mB";

    fn forms(text: &str) -> Vec<&'static str> {
        let mut found = Vec::new();
        each(text.as_bytes(), &mut |form, text| {
            if text.windows(VALUE.len()).any(|window| window == VALUE.as_bytes()) && !found.contains(&form) {
                found.push(form);
            }
        });
        found
    }

    #[test]
    fn a_value_is_found_in_every_encoding() {
        assert_eq!(forms(&format!("a={VALUE}\n")), ["", "escaped"][..1]);
        for before in ["", "x", "xy", "user:"] {
            let in_base64 = STANDARD.encode(format!("{before}{VALUE}\n"));
            assert_eq!(forms(&format!("data: {in_base64}")), ["base64"], "{before}");
            let (one, two) = in_base64.split_at(9);
            assert_eq!(forms(&format!("{one}\r\n{two}")), ["base64"], "over two lines");
        }
        assert_eq!(forms(&URL_SAFE_NO_PAD.encode(VALUE)), ["base64"]);
        let hex = VALUE.bytes().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().concat();
        assert_eq!(forms(&format!("0x{hex}")), ["hex"]);
        let percent = VALUE.bytes().map(|byte| format!("%{byte:02x}")).collect::<Vec<_>>().concat();
        assert_eq!(forms(&format!("://u:{percent}@h")), ["percent-encoded"]);
        let json = serde_json::to_string(VALUE).unwrap_or_default().replace('&', "\\u0026");
        assert_eq!(forms(&json), ["escaped"]);
        for xml in ["pä&quot;ss&amp;w0rd/Zq8vT2mB", "a & b; p&#228;&#034;ss&#x26;w0rd&#x2F;Zq8vT2mB&"] {
            assert_eq!(forms(xml), ["XML-escaped"], "{xml}");
        }
        assert_eq!(forms("%zz \\ &; &#; &#xd800;"), [""; 0]);
        let wide = "Zq8vT2mB".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        let mut found = Vec::new();
        each(&wide, &mut |form, text| {
            found.extend((text == b"Zq8vT2mB").then_some(form));
        });
        assert_eq!(found, ["UTF-16"]);
    }
}
