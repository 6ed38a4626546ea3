//! Replaces control characters and bidirectional overrides in text that is written to a terminal, so that untrusted
//! text cannot move the cursor, change colors or reverse the reading direction.

use std::borrow::Cow;
use std::fmt::Write;

/// Replaces control characters, bidirectional overrides and zero-width characters with the replacement character.
pub fn sanitize(text: &str) -> Cow<'_, str> {
    if text.chars().all(is_harmless) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.chars().map(|c| if is_harmless(c) { c } else { '\u{fffd}' }).collect())
}

/// Like [`sanitize`], but keeps the line breaks between lines.
pub fn sanitize_lines(text: &str) -> String {
    text.lines().map(sanitize).collect::<Vec<_>>().join("\n")
}

/// Makes JSON safe to print without changing its meaning, by writing harmful characters as `\uXXXX`. This is needed
/// because JSON encoders escape only the control characters of ASCII.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    if !json.chars().any(needs_json_escape) {
        return Cow::Borrowed(json);
    }
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        if needs_json_escape(c) {
            // Writing to a string cannot fail.
            let _ = write!(escaped, "\\u{:04x}", u32::from(c));
        } else {
            escaped.push(c);
        }
    }
    Cow::Owned(escaped)
}

fn needs_json_escape(c: char) -> bool {
    c != '\n' && !is_harmless(c)
}

/// Whether the character can be written to a terminal without hiding or rearranging other text.
fn is_harmless(c: char) -> bool {
    // These are zero-width characters, line and paragraph separators, and marks that change the reading direction.
    let is_invisible_or_directional = matches!(
        c,
        '\u{061c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
    );
    !c.is_control() && !is_invisible_or_directional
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
        assert_eq!(sanitize_lines("a\nb\r\nc\u{7}"), "a\nb\nc\u{fffd}");
    }
}
