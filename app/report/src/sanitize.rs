//! Replaces control characters and bidirectional overrides in text that goes to a terminal. So text from outside cannot
//! move the cursor, change colours or reverse the reading direction.

use std::borrow::Cow;
use std::fmt::Write;

/// Replaces control characters and bidirectional overrides by the replacement character, and keeps all others.
pub fn sanitize(text: &str) -> Cow<'_, str> {
    if text.chars().all(harmless) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().map(|c| if harmless(c) { c } else { '\u{fffd}' }).collect())
}

/// Like [`sanitize`], but keeps line ends.
pub fn clean_lines(text: &str) -> String {
    text.lines().map(sanitize).collect::<Vec<_>>().join("\n")
}

/// Writes the same characters in a JSON text as escapes, which keeps its meaning. Encoders escape only those of ASCII.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    let is_kept = |c: char| c == '\n' || harmless(c);
    if json.chars().all(is_kept) {
        return Cow::Borrowed(json);
    }
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        if is_kept(c) {
            escaped.push(c);
        } else {
            // Writing to a string cannot fail.
            let _ = write!(escaped, "\\u{:04x}", u32::from(c));
        }
    }
    Cow::Owned(escaped)
}

fn harmless(c: char) -> bool {
    let turns = matches!(
        c,
        '\u{061c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
    );
    !c.is_control() && !turns
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_and_overrides_are_replaced() {
        assert_eq!(sanitize("web.1"), "web.1");
        assert_eq!(sanitize("a\u{1b}[2Jb"), "a\u{fffd}[2Jb");
        assert_eq!(sanitize("x\u{202e}y\u{9b}z"), "x\u{fffd}y\u{fffd}z");
        assert_eq!(sanitize("grün ✓"), "grün ✓");
        assert_eq!(clean_lines("a\nb\r\nc\u{7}"), "a\nb\nc\u{fffd}");
    }
}
