//! Checks how deeply a template is nested, before it is parsed. gotmpl limits blocks and brackets to 100 levels, but
//! its parser also calls itself for each `else if`, without a limit.

use gotmpl::TemplateError;

/// The depth to which gotmpl executes a template.
const DEPTH_MAX: usize = 200;

pub(super) fn check(source: &str) -> Result<(), TemplateError> {
    // The depth before each open block. One `end` closes a block with all its `else if`.
    let mut outer_depths = Vec::new();
    let mut depth = 0;
    let mut rest = source;
    while let Some((_, action)) = rest.split_once("{{") {
        let action = without_trim_mark(action).trim_start();
        let (keyword, after_keyword) = word(action);
        match keyword {
            "if" | "range" | "with" | "define" | "block" => {
                outer_depths.push(depth);
                depth += 1;
            }
            "else" if matches!(word(after_keyword.trim_start()).0, "if" | "with") => depth += 1,
            "end" => depth = outer_depths.pop().unwrap_or(depth),
            _ => {}
        }
        if depth > DEPTH_MAX {
            let line = source[..source.len() - action.len()].matches('\n').count() + 1;
            let message = format!("it is nested more than {DEPTH_MAX} levels deep; each `else if` counts as a level");
            return Err(TemplateError::Parse { name: None, line, col: 1, message });
        }
        // gotmpl refuses an action without an end before it parses anything.
        rest = after_action(action).unwrap_or_default();
    }
    Ok(())
}

fn without_trim_mark(action: &str) -> &str {
    action.strip_prefix('-').filter(|rest| rest.starts_with(char::is_whitespace)).unwrap_or(action)
}

fn word(text: &str) -> (&str, &str) {
    text.split_at(text.find(|letter: char| !letter.is_alphanumeric() && letter != '_').unwrap_or(text.len()))
}

/// The text after an action. Braces in comments and quotes do not end it.
fn after_action(action: &str) -> Option<&str> {
    let action = match action.strip_prefix("/*") {
        Some(comment) => comment.split_once("*/")?.1,
        None => action,
    };
    let mut letters = action.chars();
    loop {
        match letters.next()? {
            '}' => return letters.as_str().strip_prefix('}'),
            '`' => {
                letters.find(|letter| *letter == '`')?;
            }
            '"' => loop {
                match letters.next()? {
                    '"' => break,
                    '\\' => drop(letters.next()),
                    _ => {}
                }
            },
            '\'' => {
                // The first character, or the one after a backslash, can be a quote itself.
                if letters.next()? == '\\' {
                    letters.next();
                }
                letters.find(|letter| *letter == '\'')?;
            }
            _ => {}
        }
    }
}
