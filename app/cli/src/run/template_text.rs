//! Reads the text of a template without expanding it: finds the secrets that it names, and renames the calls in which
//! consul-template differs from Docker.

use wardroom_report::lookalike;

/// The template function that returns the value of a secret as text, as in Docker.
pub(super) const SECRET: &str = "secret";
/// Appended to `secret` to name our version of consul-template's `secret` function, which returns the fields of a JSON
/// value. `rename_consul_calls` rewrites templates to use that name.
pub(super) const CONSUL_SECRET_SUFFIX: &str = "_fields";
/// The prefix with which templates for consul-template access the fields of a secret, as in `.Data.password`.
const DATA_PREFIX: &str = ".Data";
/// Docker's template function `split TEXT SEPARATOR`.
pub(super) const SPLIT: &str = "split";
/// Appended to `split` to name our version of consul-template's `split` function, which takes the separator first.
pub(super) const CONSUL_SPLIT_SUFFIX: &str = "_by";
/// Returns the actions of a template, which are the texts between `{{` and `}}`.
fn actions(template: &str) -> impl Iterator<Item = &str> {
    let after_opening_braces = template.split("{{").skip(1);
    after_opening_braces.map(|text| text.split("}}").next().unwrap_or_default())
}

/// One call of the form `secret "NAME"` between a template's `{{` and `}}`.
struct SecretCall<'a> {
    /// The byte offset just after the word `secret`, within the text between `{{` and `}}`.
    function_end: usize,
    secret_name: &'a str,
}

/// Returns the calls of `secret` whose argument is a string literal.
fn secret_calls(action: &str) -> impl Iterator<Item = SecretCall<'_>> {
    action.match_indices(SECRET).filter_map(|(start, _)| {
        let function_end = start + SECRET.len();
        let arguments = action[function_end..].strip_prefix(char::is_whitespace)?;
        let (secret_name, _) = split_string_literal(arguments)?;
        Some(SecretCall { function_end, secret_name })
    })
}

/// If `text` starts with a string literal, returns the contents of that literal and the text after it.
fn split_string_literal(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start();
    let quote @ ('"' | '`') = text.chars().next()? else { return None };
    let after_quote = &text[1..];
    Some(after_quote.split_once(quote).unwrap_or((after_quote, "")))
}

/// Returns the names of the secrets that a template uses.
pub fn secret_names(template: &str) -> Vec<String> {
    actions(template).flat_map(secret_calls).map(|call| call.secret_name.to_owned()).collect()
}

/// Returns the variables that a template prints without a condition or a default.
pub fn printed_variables(template: &str) -> impl Iterator<Item = &str> {
    let arguments =
        actions(template).filter_map(|action| action.trim_start_matches('-').trim_start().strip_prefix("env "));
    arguments.filter_map(|text| Some(split_string_literal(text)?.0))
}

/// Finds a call of `secret` that is followed by a character that only looks like a space or a quote, such as a curly
/// quote. Returns a description of that character.
pub fn find_mistyped_call(template: &str) -> Option<&'static str> {
    let arguments = actions(template).flat_map(|action| action.split(SECRET).skip(1));
    let mut first_characters = arguments.filter_map(|argument| argument.trim_ascii_start().chars().next());
    first_characters.find_map(lookalike::describe)
}

/// Renames the calls of `secret` and `split` that are written for consul-template to `secret_fields` and `split_by`.
/// Docker has functions with the same names that behave differently, and one template may use both kinds.
pub(super) fn rename_consul_calls(template: &str) -> String {
    let template_uses_fields = actions(template).any(|action| action.contains(DATA_PREFIX));
    let mut parts = template.split("{{");
    let mut renamed = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (action, following_text) = part.split_at(part.find("}}").unwrap_or(part.len()));
        renamed += "{{";
        let mut copied_until = 0;
        for (position, suffix) in consul_suffixes(action, template_uses_fields) {
            renamed += &action[copied_until..position];
            renamed += suffix;
            copied_until = position;
        }
        renamed += &action[copied_until..];
        renamed += following_text;
    }
    renamed
}

/// Finds the consul-template calls in `action`, the text between one `{{` and `}}`. For each, returns the offset at
/// which the function's name ends and the suffix to insert there, sorted by offset.
fn consul_suffixes(action: &str, template_uses_fields: bool) -> Vec<(usize, &'static str)> {
    // In a template that uses `.Data`, `secret` must return an object and not text in two cases: this action reads
    // fields from the result, or it saves the result with `with` or `:=` so that later actions can.
    let is_with = action.trim_start_matches('-').trim_start().starts_with("with ");
    let needs_fields = template_uses_fields && (is_with || action.contains(DATA_PREFIX) || action.contains(":="));

    let mut suffixes = Vec::new();
    if needs_fields {
        suffixes.extend(secret_calls(action).map(|call| (call.function_end, CONSUL_SECRET_SUFFIX)));
    }
    suffixes.extend(find_consul_splits(action).into_iter().map(|function_end| (function_end, CONSUL_SPLIT_SUFFIX)));
    suffixes.sort_unstable();
    suffixes
}

/// Finds the calls of `split` that have consul-template's order of arguments: `TEXT | split ","` and `split "," TEXT`.
/// Returns the position after the word `split` for each of them.
fn find_consul_splits(action: &str) -> Vec<usize> {
    let mut function_ends = Vec::new();
    // The quotes are counted incrementally, so that an action with very many calls does not take quadratic time.
    let mut quote_count = 0;
    let mut counted_until = 0;
    for (start, _) in action.match_indices(SPLIT) {
        quote_count += action[counted_until..start].matches('"').count();
        counted_until = start;

        let function_end = start + SPLIT.len();
        let arguments = &action[function_end..];
        let is_outside_string = quote_count % 2 == 0;
        let is_call = arguments.starts_with(char::is_whitespace) && is_outside_string;
        let is_piped = action[..start].trim_end().ends_with('|');
        if is_call && (is_piped || has_literal_then_expression(arguments)) {
            function_ends.push(function_end);
        }
    }
    function_ends
}

/// Whether the first argument is a string literal, and is followed by something that is not a string literal.
fn has_literal_then_expression(arguments: &str) -> bool {
    let Some((_, remainder)) = split_string_literal(arguments) else { return false };
    !remainder.trim_start().is_empty() && split_string_literal(remainder).is_none()
}
