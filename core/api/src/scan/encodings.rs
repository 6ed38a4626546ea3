//! Decodes scanned text, up to two nested encodings deep. Only the parts that look encoded are decoded and searched
//! again, because decoding the whole text with every pair of encodings would multiply the work.

use std::ops::Range;

use super::WINDOW;
use super::digits::{self, find_runs};
use super::escapes::{ESCAPES, Escape};

/// How many bytes on each side of an escape sequence are decoded with it.
///
/// The managers compare up to 64 bytes of a secret. Encoded, possibly twice, those take up much more room, and the
/// margin has to cover them.
const MARGIN: usize = 256;

/// Calls `visit` with the text itself, and then with each part of it that can be decoded once or twice.
///
/// The first argument of `visit` names the encodings, innermost first. For example, it is `["hex", "base64"]` for data
/// that was hex-encoded and then base64-encoded, and empty for the text itself.
pub fn for_each_decoding(text: &[u8], visit: &mut dyn FnMut(&[&'static str], &[u8])) {
    visit(&[], text);
    decode_once(text, &mut |outer_encoding, decoded| {
        visit(&[outer_encoding], decoded);
        // Most decoded data is binary noise. A secret that is still encoded is ASCII text of more than `WINDOW` bytes,
        // so decode again only around runs of ASCII text that are this long. Zero bytes count as text, for UTF-16.
        let ascii_runs = find_runs(decoded, WINDOW + 1, |byte| byte.is_ascii() && (byte >= b' ' || byte == 0));
        for part in parts_around(decoded, ascii_runs) {
            decode_once(part, &mut |inner_encoding, decoded| visit(&[inner_encoding, outer_encoding], decoded));
        }
    });
}

/// Decodes each part of the text that looks encoded, and calls `visit` with the name of the encoding and the result.
fn decode_once(text: &[u8], visit: &mut dyn FnMut(&'static str, &[u8])) {
    digits::decode_runs(text, visit);
    for escape in &ESCAPES {
        for part in parts_around(text, find_escapes(text, escape)) {
            visit(escape.name, &(escape.decode)(part));
        }
    }
}

/// Returns the position of the first byte of each escape sequence of this kind, as a range of one byte.
fn find_escapes(text: &[u8], escape: &Escape) -> impl Iterator<Item = Range<usize>> {
    memchr::memchr_iter(escape.marker, text)
        .filter(|index| (escape.is_sequence)(&text[index + 1..]))
        .map(|index| index..index + 1)
}

/// Widens each of the sorted `ranges` by [`MARGIN`] bytes on both sides, and returns these parts of the text. Parts
/// that would overlap are joined into one.
fn parts_around(text: &[u8], ranges: impl Iterator<Item = Range<usize>>) -> impl Iterator<Item = &[u8]> {
    let mut ranges = ranges.peekable();
    std::iter::from_fn(move || {
        let mut joined = ranges.next()?;
        while let Some(next) = ranges.next_if(|next| next.start <= joined.end + 2 * MARGIN) {
            joined.end = next.end;
        }
        let start = joined.start.saturating_sub(MARGIN);
        let end = text.len().min(joined.end + MARGIN);
        Some(&text[start..end])
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use base64::Engine;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

    use super::*;

    const VALUE: &str = "pä\"ss&w0rd/Zq8vT2mB";

    /// Returns the shortest chains of encodings under which the text contains the value.
    fn forms_of(value: &str, text: &[u8]) -> Vec<String> {
        let mut matches = BTreeSet::new();
        for_each_decoding(text, &mut |form, text| {
            if memchr::memmem::find(text, value.as_bytes()).is_some() {
                matches.insert((form.len(), form.join(", ")));
            }
        });
        let fewest = matches.first().map(|(count, _)| *count);
        matches.into_iter().filter(|(count, _)| Some(*count) == fewest).map(|(_, form)| form).collect()
    }

    fn forms(text: &str) -> Vec<String> {
        forms_of(VALUE, text.as_bytes())
    }

    #[test]
    fn a_value_is_found_in_every_encoding() {
        assert_eq!(forms(&format!("a={VALUE}\n")), [""]);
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
        assert_eq!(forms(&VALUE.as_bytes().escape_ascii().to_string()), ["escaped"]);
        for xml in ["pä&quot;ss&amp;w0rd/Zq8vT2mB", "a & b; p&#228;&#034;ss&#x26;w0rd&#x2F;Zq8vT2mB&"] {
            assert_eq!(forms(xml), ["XML-escaped"], "{xml}");
        }
        assert_eq!(forms("%zz \\ &; &#; &#xd800;"), [""; 0]);
    }

    fn replace(text: &[u8], marks: &[u8], with: fn(u8) -> String) -> Vec<u8> {
        text.iter().flat_map(|&byte| if marks.contains(&byte) { with(byte).into_bytes() } else { vec![byte] }).collect()
    }

    type Encoder = fn(&[u8]) -> Vec<u8>;

    const ENCODERS: [(&str, Encoder); 9] = [
        ("base64", |text| STANDARD.encode(text).into_bytes()),
        ("hex", |text| replace(text, text, |byte| format!("{byte:02x}"))),
        ("UTF-16", |text| text.iter().flat_map(|byte| [0, *byte]).collect()),
        ("percent-encoded", |text| replace(text, b"%\"'$&/+=\\", |byte| format!("%{byte:02X}"))),
        ("escaped", |text| replace(text, b"\"\\/", |byte| format!("\\{}", char::from(byte)))),
        ("XML-escaped", |text| replace(text, b"\"'&", |byte| format!("&#{byte};"))),
        ("Compose-escaped", |text| replace(text, b"$", |_| "$$".to_owned())),
        ("doubled apostrophes", |text| replace(text, b"'", |_| "''".to_owned())),
        ("doubled quotes", |text| replace(text, b"\"", |_| "\"\"".to_owned())),
    ];

    /// Returns pseudo-random bytes, which are the same in every test run.
    fn noise(length: usize) -> Vec<u8> {
        (0..length as u64).map(|at| crate::scan::mark(at.to_le_bytes(), 1, 8).to_le_bytes()[0]).collect()
    }

    #[test]
    fn a_value_is_found_in_each_encoding_inside_each_other() {
        const VALUE: &str = "Kp7/Q'w2+Z\"r9$xVn&4Lb8Tm";
        let noise = noise(2_000);
        for (inner, encode_inner) in ENCODERS {
            let once = encode_inner(format!("app:{VALUE}").as_bytes());
            assert_eq!(forms_of(VALUE, &once), [inner]);
            for (outer, encode_outer) in ENCODERS {
                let twice = encode_outer(&[b"{auth: ", once.as_slice(), b"}"].concat());
                for text in [twice.clone(), [noise.as_slice(), &twice, &noise].concat()] {
                    assert!(!forms_of(VALUE, &text).is_empty(), "{inner} in {outer}");
                }
            }
        }
        let url = STANDARD.encode("postgres://app:Kp7%2FQw2%2BZr9xVn4Lb8Tm@db/shop");
        assert_eq!(forms_of("Kp7/Qw2+Zr9xVn4Lb8Tm", url.as_bytes()), ["percent-encoded, base64"]);
    }

    #[test]
    fn base64_is_found_across_indented_lines() {
        let value = "Kp7Qw2Zr9xVn4Lb8TmKp";
        let encoded = STANDARD.encode(value);
        let text = format!("data:\n  key: |\n    {}\r\n    {}\n  next: 1\n", &encoded[..20], &encoded[20..]);
        assert_eq!(forms_of(value, text.as_bytes()), ["base64"]);
    }

    #[test]
    fn noise_is_hardly_decoded_and_base64_only_once_for_each_grouping() {
        let noise = noise(300_000);
        for (text, times) in [(STANDARD.encode(&noise).into_bytes(), 5), (noise, 2)] {
            let mut searched = 0;
            for_each_decoding(&text, &mut |_, text| searched += text.len());
            assert!(searched < times * text.len(), "{searched} of {}", text.len());
        }
    }
}
