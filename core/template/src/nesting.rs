//! Checks how deeply a template is nested, before it is parsed. gotmpl limits blocks and parentheses to 100 levels, but
//! its parser also recurses for each `else if`, without a limit, and could overflow the stack.

use std::str::Chars;

use gotmpl::TemplateError;

/// The deepest nesting that is accepted. gotmpl would not execute a deeper template anyway.
const DEPTH_MAX: usize = 200;

/// Fails if blocks are nested more than [`DEPTH_MAX`] levels deep. Each `else if` and `else with` counts as a level.
pub(super) fn check_depth(source: &str) -> Result<(), TemplateError> {
    // Remember the depth before each open block, so that `end` can return to it. Subtracting 1 would not do, because a
    // single `end` closes an `if` together with all its `else if` levels.
    let mut outer_depths = Vec::new();
    let mut depth = 0;
    let mut unread = source;
    while let Some((_, action)) = unread.split_once("{{") {
        let action = without_trim_marker(action).trim_start();
        let (keyword, after_keyword) = split_first_word(action);
        match keyword {
            "if" | "range" | "with" | "define" | "block" => {
                outer_depths.push(depth);
                depth += 1;
            }
            "else" => {
                let (next_word, _) = split_first_word(after_keyword.trim_start());
                if matches!(next_word, "if" | "with") {
                    depth += 1;
                }
            }
            "end" => depth = outer_depths.pop().unwrap_or(depth),
            _ => {}
        }

        if depth > DEPTH_MAX {
            let text_before_action = &source[..source.len() - action.len()];
            let line = text_before_action.matches('\n').count() + 1;
            let message = format!("it is nested more than {DEPTH_MAX} levels deep; each `else if` counts as a level");
            return Err(TemplateError::Parse { name: None, line, col: 1, message });
        }
        // If the action is never closed, there is nothing more to check: gotmpl refuses such a template before it
        // starts to parse, and so before it recurses.
        unread = skip_action(action).unwrap_or_default();
    }
    Ok(())
}

/// Removes the `-` of `{{- ` from the start of an action. Without a space after it, it is the sign of a number.
fn without_trim_marker(action: &str) -> &str {
    match action.strip_prefix('-') {
        Some(after_marker) if after_marker.starts_with(char::is_whitespace) => after_marker,
        _ => action,
    }
}

/// Splits a text after its leading letters, digits and underscores.
fn split_first_word(text: &str) -> (&str, &str) {
    let word_end = text.find(|character: char| !character.is_alphanumeric() && character != '_');
    text.split_at(word_end.unwrap_or(text.len()))
}

/// Returns the text after the `}}` that closes an action, or `None` if it is not properly closed. Braces in comments
/// and in quotes do not count.
fn skip_action(mut action: &str) -> Option<&str> {
    if let Some(comment) = action.strip_prefix("/*") {
        let (_, after_comment) = comment.split_once("*/")?;
        action = after_comment;
    }

    let mut characters = action.chars();
    loop {
        match characters.next()? {
            '}' => return characters.as_str().strip_prefix('}'),
            '`' => skip_past(&mut characters, '`')?,
            '"' => skip_string(&mut characters)?,
            '\'' => skip_character_constant(&mut characters)?,
            _ => {}
        }
    }
}

/// Advances past the next `quote`. Returns `None` if there is none.
fn skip_past(characters: &mut Chars<'_>, quote: char) -> Option<()> {
    characters.find(|character| *character == quote)?;
    Some(())
}

/// Advances past the closing quote of a string with backslash escapes. Returns `None` if there is none.
fn skip_string(characters: &mut Chars<'_>) -> Option<()> {
    loop {
        match characters.next()? {
            '"' => return Some(()),
            '\\' => {
                characters.next();
            }
            _ => {}
        }
    }
}

/// Advances past the closing quote of a character constant such as `'a'`. Returns `None` if there is none.
fn skip_character_constant(characters: &mut Chars<'_>) -> Option<()> {
    // Skip the first character without looking at it, or the escaped one after a backslash. It may be a quote that does
    // not end the constant, as in `'\''`.
    if characters.next()? == '\\' {
        characters.next();
    }
    skip_past(characters, '\'')
}
