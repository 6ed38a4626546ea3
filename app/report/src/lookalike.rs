//! Names characters that word processors and web pages put in the place of ASCII ones. A parser's own error does not
//! help, because the line looks right.

/// The character and its cure, for a message.
pub fn name(character: char) -> Option<&'static str> {
    match character {
        '\u{a0}' | '\u{2007}' | '\u{202f}' => Some("a no-break space; replace it with a plain space"),
        '\u{2000}'..='\u{200a}' | '\u{3000}' => Some("a typographic space; replace it with a plain space"),
        '\u{200b}' | '\u{2060}' | '\u{feff}' => Some("an invisible character; type the line again"),
        '\u{2018}'..='\u{201f}' => Some("a curly quote; replace it with a straight one"),
        _ => None,
    }
}

/// Adds the first such character of the line at this offset to a parser's error.
pub fn explain(error: &str, text: &str, offset: usize) -> String {
    let start = text.get(..offset).and_then(|before| before.rfind('\n')).map_or(0, |end| end + 1);
    match text[start..].lines().next().and_then(|line| line.chars().find_map(name)) {
        Some(found) => format!("{error}; the line has {found}"),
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
