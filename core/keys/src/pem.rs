//! Reads and writes PEM blocks (RFC 7468), and leaves no copy of a private key in memory.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use zeroize::Zeroizing;

use crate::secret_bytes::SecretBytes;

/// The number of base64 characters in a full line.
const LINE_LEN: usize = 64;

/// Encodes one PEM block with Unix line endings. `label` is, for example, `CERTIFICATE` or `PRIVATE KEY`.
pub fn encode(label: &str, bytes: &[u8]) -> SecretBytes {
    let mut base64_text = Zeroizing::new(vec![0; bytes.len().div_ceil(3) * 4]);
    STANDARD.encode_slice(bytes, &mut base64_text).expect("four characters for every three bytes");

    let markers_len = 2 * label.len() + "-----BEGIN -----\n-----END -----\n".len();
    // Allocate the full size at once. A vector that grows leaves unwiped copies of the key in freed memory.
    let mut text = Vec::with_capacity(markers_len + base64_text.len() + base64_text.len().div_ceil(LINE_LEN));
    for part in ["-----BEGIN ", label, "-----\n"] {
        text.extend_from_slice(part.as_bytes());
    }
    for line in base64_text.chunks(LINE_LEN) {
        text.extend_from_slice(line);
        text.push(b'\n');
    }
    for part in ["-----END ", label, "-----\n"] {
        text.extend_from_slice(part.as_bytes());
    }
    SecretBytes::new(text)
}

/// Decodes the only block with that label. Returns `None` if there is no such block or more than one, or if it is
/// damaged. Other text and blocks with other labels are ignored.
pub fn decode(label: &str, text: &[u8]) -> Option<SecretBytes> {
    let begin = format!("-----BEGIN {label}-----");
    let end = format!("-----END {label}-----");
    let mut lines = text.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);

    // Skip to the start of the block, and collect its lines.
    lines.by_ref().find(|&line| line == begin.as_bytes())?;
    let mut base64_text = Zeroizing::new(Vec::with_capacity(text.len()));
    let mut is_closed = false;
    for line in lines.by_ref() {
        if line == end.as_bytes() {
            is_closed = true;
            break;
        }
        base64_text.extend_from_slice(line);
    }
    let has_second_block = lines.any(|line| line == begin.as_bytes());
    if !is_closed || has_second_block {
        return None;
    }

    let mut bytes = Zeroizing::new(vec![0; base64::decoded_len_estimate(base64_text.len())]);
    let length = STANDARD.decode_slice(&base64_text, &mut bytes).ok()?;
    Some(SecretBytes::new(bytes[..length].to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(label: &str, bytes: &[u8]) -> Vec<u8> {
        encode(label, bytes).expose().to_vec()
    }

    #[test]
    fn a_block_has_the_format_of_the_rfc() {
        let expected = format!("-----BEGIN X-----\n{}\nAAAA\n-----END X-----\n", "A".repeat(64));
        let encoded = encode("X", &[0; 51]);
        assert!(encoded.equals(expected.as_bytes()));
        assert!(encode("X", b"").equals(b"-----BEGIN X-----\n-----END X-----\n"));
    }

    #[test]
    fn values_of_every_length_decode_to_what_was_encoded() {
        for length in 0..200 {
            let bytes: Vec<u8> = (0..length).collect();
            assert!(decode("KEY", &text("KEY", &bytes)).is_some_and(|read| read.equals(&bytes)));
        }
    }

    #[test]
    fn a_block_is_found_among_others_and_with_other_line_ends() {
        let mixed = [b"# note\n".to_vec(), text("OTHER", b"no"), text("KEY", b"yes"), b"end".to_vec()].concat();
        assert!(decode("KEY", &mixed).is_some_and(|read| read.equals(b"yes")));
        let dos = String::from_utf8(text("KEY", &[7; 100])).expect("ascii").replace('\n', "\r\n");
        assert!(decode("KEY", dos.as_bytes()).is_some_and(|read| read.equals(&[7; 100])));
    }

    #[test]
    fn missing_repeated_unterminated_and_damaged_blocks_are_refused() {
        let good = text("KEY", b"key");
        let open = good[..good.len() - 3].to_vec();
        let damaged_copy = String::from_utf8(good.clone()).expect("ascii").replacen("a2V5", "a2V", 1).into_bytes();
        for bad in [Vec::new(), text("OTHER", b"key"), [good.clone(), good].concat(), open, damaged_copy] {
            assert!(decode("KEY", &bad).is_none());
        }
    }
}
