//! Detects characters that word processors and web pages substitute for ASCII spaces and quotes. A parser's own error
//! message does not help with them, because the line looks correct.

/// Describes a character that only looks like an ASCII space or quote, or is invisible, and says how to fix it. For
/// example, `a no-break space; replace it with a plain space`. Returns `None` for any other character.
pub fn describe(character: char) -> Option<&'static str> {
    match character {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => Some("a no-break space; replace it with a plain space"),
        '\u{2000}'..='\u{200a}' | '\u{3000}' => Some("a typographic space; replace it with a plain space"),
        '\u{200b}' | '\u{2060}' | '\u{feff}' => Some("an invisible character; type the line again"),
        '\u{2018}'..='\u{201f}' => Some("a curly quote; replace it with a straight one"),
        _ => None,
    }
}

/// Returns a parser's error message. If the line at byte `offset` of the parsed `text` contains lookalike characters,
/// a description of the first one is appended.
pub fn explain(error: &str, text: &str, offset: usize) -> String {
    let text_before = text.get(..offset).unwrap_or_default();
    let line_start = match text_before.rfind('\n') {
        Some(newline) => newline + 1,
        None => 0,
    };
    let line = text[line_start..].lines().next().unwrap_or_default();
    match line.chars().find_map(describe) {
        Some(lookalike) => format!("{error}; the line has {lookalike}"),
        None => error.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_line_of_the_error_is_explained() {
        let text = "a = \u{201c}x\u{201d}\nb =\u{a0}1\nc = \u{e4}\n";
        let at = |key: char| explain("wrong", text, text.find(key).unwrap_or_default() + 1);
        assert_eq!(at('a'), "wrong; the line has a curly quote; replace it with a straight one");
        assert_eq!(at('b'), "wrong; the line has a no-break space; replace it with a plain space");
        assert_eq!(at('c'), "wrong");
    }
}
