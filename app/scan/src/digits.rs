//! Decodes runs of base64 and hex digits.

use std::ops::Range;

/// Shorter runs of digits cannot contain a value.
const SHORTEST: usize = 11;
const LINE_END: u8 = 64;
const NO_DIGIT: u8 = 65;

/// The value of each base64 digit, in both alphabets. Comparisons would take several times as long as this table,
/// because the processor cannot predict them.
const SEXTETS: [u8; 256] = {
    let mut table = [NO_DIGIT; 256];
    let mut byte = 0_u8;
    while byte.is_ascii() {
        table[byte as usize] = match byte {
            b'A'..=b'Z' => byte - b'A',
            b'a'..=b'z' => byte - b'a' + 26,
            b'0'..=b'9' => byte - b'0' + 52,
            b'+' | b'-' => 62,
            b'/' | b'_' => 63,
            b'\n' | b'\r' => LINE_END,
            _ => NO_DIGIT,
        };
        byte += 1;
    }
    table
};

/// Passes on the name of the encoding and the decoded bytes, for each run and each way to group its digits.
pub(crate) fn decode(text: &[u8], look: &mut dyn FnMut(&'static str, &[u8])) {
    let mut digits = Vec::new();
    let mut bytes = Vec::new();
    for run in runs(text, SHORTEST, |byte| SEXTETS[usize::from(byte)] != NO_DIGIT) {
        let run = &text[run];
        digits.clear();
        digits.extend(run.iter().map(|byte| SEXTETS[usize::from(*byte)]));
        if digits.contains(&LINE_END) {
            digits.retain(|digit| *digit != LINE_END);
        }
        // Other text can run into the digits, so a group of four can begin anywhere.
        for skipped in 0..4 {
            if digits.len() >= skipped + SHORTEST {
                from_base64(&digits[skipped..], &mut bytes);
                look("base64", &bytes);
            }
        }
        // Every hex digit is a base64 digit, and a byte takes two.
        for hex in runs(run, 2 * wardroom_api::scan::WINDOW, |byte| byte.is_ascii_hexdigit()) {
            for skipped in 0..2 {
                from_hex(&run[hex.start + skipped..hex.end], &mut bytes);
                look("hex", &bytes);
            }
        }
    }
}

/// The runs of at least `shortest` bytes that fit.
pub(crate) fn runs(text: &[u8], shortest: usize, fits: impl Fn(u8) -> bool) -> impl Iterator<Item = Range<usize>> {
    let mut start = 0;
    std::iter::from_fn(move || {
        // No run begins before the last byte that does not fit, so most bytes of other data are never read.
        while let Some(misfit) = text.get(start..start + shortest)?.iter().rposition(|byte| !fits(*byte)) {
            start += misfit + 1;
        }
        let length = text[start..].iter().take_while(|byte| fits(**byte)).count();
        start += length;
        Some(start - length..start)
    })
}

fn from_base64(sextets: &[u8], bytes: &mut Vec<u8>) {
    let group = |[a, b, c, d]: [u8; 4]| {
        let [_, bytes @ ..] =
            (u32::from(a) << 18 | u32::from(b) << 12 | u32::from(c) << 6 | u32::from(d)).to_be_bytes();
        bytes
    };
    let (groups, rest) = sextets.as_chunks::<4>();
    let mut last = [0; 4];
    last[..rest.len()].copy_from_slice(rest);
    bytes.clear();
    bytes.extend(groups.iter().copied().flat_map(group));
    bytes.extend(group(last));
    bytes.truncate(sextets.len() * 3 / 4);
}

fn from_hex(digits: &[u8], bytes: &mut Vec<u8>) {
    bytes.clear();
    bytes.extend(digits.as_chunks::<2>().0.iter().map(|pair| hex_byte(*pair)));
}

/// The byte that two hex digits stand for.
pub(crate) fn hex_byte(digits: [u8; 2]) -> u8 {
    // In ASCII, `1`, `A` and `a` end with the same four bits.
    let [high, low] = digits.map(|digit| (digit & 0xf) + if digit > b'9' { 9 } else { 0 });
    high << 4 | low
}
