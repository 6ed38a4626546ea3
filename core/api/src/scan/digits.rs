//! Finds runs of base64 and hex digits in a text, and decodes them.

use std::ops::Range;

use super::WINDOW;

/// The shortest run of base64 digits that is worth decoding. It yields [`WINDOW`] bytes, and the scan cannot recognize
/// a secret in fewer.
const BASE64_RUN_MIN: usize = 11;
/// The entry in [`BASE64_VALUES`] for CR and LF, which may appear in the middle of base64 text.
const LINE_BREAK: u8 = 64;
/// The entry in [`BASE64_VALUES`] for a byte that cannot be part of base64 text, and so ends it.
const NOT_A_DIGIT: u8 = 65;

/// Maps each byte to its six-bit value as a base64 digit, in the standard or the URL-safe alphabet. A table lookup is
/// several times faster than comparisons, whose branches the CPU cannot predict.
const BASE64_VALUES: [u8; 256] = {
    let mut table = [NOT_A_DIGIT; 256];
    let mut byte = 0_u8;
    while byte.is_ascii() {
        table[byte as usize] = match byte {
            b'A'..=b'Z' => byte - b'A',
            b'a'..=b'z' => byte - b'a' + 26,
            b'0'..=b'9' => byte - b'0' + 52,
            b'+' | b'-' => 62,
            b'/' | b'_' => 63,
            b'\n' | b'\r' => LINE_BREAK,
            _ => NOT_A_DIGIT,
        };
        byte += 1;
    }
    table
};

/// Decodes every run of base64 or hex digits in the text, and calls `visit` with the name of the encoding and the
/// decoded bytes. Unrelated letters may directly precede the encoded data, so each run is decoded once for every
/// offset at which a group of digits could start.
pub(super) fn decode_runs(text: &[u8], visit: &mut dyn FnMut(&'static str, &[u8])) {
    let mut sextets = Vec::new();
    let mut decoded = Vec::new();
    let mut end = 0;
    for range in find_runs(text, BASE64_RUN_MIN, is_in_base64) {
        if range.start < end {
            continue;
        }
        end = end_of_indented_lines(text, range.end);
        let run = &text[range.start..end];
        sextets.clear();
        sextets.extend(run.iter().map(|byte| BASE64_VALUES[usize::from(*byte)]));
        // A run may be wrapped over several lines. Most are not, and `contains` is faster than `retain`.
        if sextets.contains(&LINE_BREAK) {
            sextets.retain(|sextet| *sextet < LINE_BREAK);
        }
        // Base64 is decoded in groups of four digits, and hex in groups of two.
        for offset in 0..4 {
            if sextets.len() >= offset + BASE64_RUN_MIN {
                decode_base64(&sextets[offset..], &mut decoded);
                visit("base64", &decoded);
            }
        }

        // Every hex digit is also a base64 digit, so every run of hex digits lies inside a base64 run.
        for hex_range in find_runs(run, 2 * WINDOW, |byte| byte.is_ascii_hexdigit()) {
            for offset in 0..2 {
                decode_hex(&run[hex_range.start + offset..hex_range.end], &mut decoded);
                visit("hex", &decoded);
            }
        }
    }
}

fn is_in_base64(byte: u8) -> bool {
    BASE64_VALUES[usize::from(byte)] != NOT_A_DIGIT
}

/// Moves the `end` of a run past the lines that continue it after an indentation, as in YAML.
fn end_of_indented_lines(text: &[u8], mut end: usize) -> usize {
    while text[end - 1] == b'\n' && matches!(text.get(end), Some(b' ' | b'\t')) {
        end += text[end..].iter().take_while(|byte| b" \t".contains(byte)).count();
        end += text[end..].iter().take_while(|byte| is_in_base64(**byte)).count();
    }
    end
}

/// Returns the range of each run of at least `min_length` consecutive bytes that `accepts` returns true for.
pub(super) fn find_runs(
    text: &[u8],
    min_length: usize,
    accepts: impl Fn(u8) -> bool,
) -> impl Iterator<Item = Range<usize>> {
    let mut start = 0;
    std::iter::from_fn(move || {
        // Check the next `min_length` bytes, last byte first. If one is rejected, a long enough run can only start
        // after that byte, so jump there. This skips most bytes of ordinary text without reading them. The `?` ends the
        // iteration when fewer than `min_length` bytes are left.
        while let Some(rejected_index) = text.get(start..start + min_length)?.iter().rposition(|byte| !accepts(*byte)) {
            start += rejected_index + 1;
        }
        let length = text[start..].iter().take_while(|byte| accepts(**byte)).count();
        let run = start..start + length;
        start = run.end;
        Some(run)
    })
}

/// Replaces the contents of `decoded` with the bytes that these six-bit values encode.
fn decode_base64(sextets: &[u8], decoded: &mut Vec<u8>) {
    let (groups, remainder) = sextets.as_chunks::<4>();
    let mut padded_remainder = [0; 4];
    padded_remainder[..remainder.len()].copy_from_slice(remainder);

    decoded.clear();
    decoded.extend(groups.iter().copied().flat_map(decode_base64_group));
    decoded.extend(decode_base64_group(padded_remainder));
    // Remove the bytes that came from the padding.
    decoded.truncate(sextets.len() * 3 / 4);
}

/// Packs four six-bit values into three bytes.
fn decode_base64_group([a, b, c, d]: [u8; 4]) -> [u8; 3] {
    let bits = u32::from(a) << 18 | u32::from(b) << 12 | u32::from(c) << 6 | u32::from(d);
    let [_, bytes @ ..] = bits.to_be_bytes();
    bytes
}

/// Replaces the contents of `decoded` with the bytes that these hex digits encode. An unpaired last digit is ignored.
fn decode_hex(digits: &[u8], decoded: &mut Vec<u8>) {
    let (pairs, _) = digits.as_chunks::<2>();
    decoded.clear();
    decoded.extend(pairs.iter().map(|pair| decode_hex_pair(*pair)));
}

/// Returns the byte that two hex digits encode. The caller must have checked that both are hex digits.
pub(super) fn decode_hex_pair(digits: [u8; 2]) -> u8 {
    // The low four bits of an ASCII digit are its value. Those of `A` and `a` are 1, so letters need 9 more.
    let [high, low] = digits.map(|digit| (digit & 0xf) + if digit > b'9' { 9 } else { 0 });
    high << 4 | low
}
