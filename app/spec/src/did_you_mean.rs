//! Suggests the valid name that is closest to a mistyped one. A destructive command or option is suggested only if the
//! user has typed something equally destructive.

/// The word that wardroom's commands and options use for a removal.
const REMOVE: &str = "rm";
/// The words that people type when they want to remove something.
const REMOVALS: [&str; 8] = [REMOVE, "remove", "delete", "del", "destroy", "purge", "drop", "unset"];
/// Words other than [`REMOVALS`] that mark a command or option as one that takes something away or skips a protection.
const DESTRUCTIVE: [&str; 15] = [
    "cancel", "demote", "down", "drain", "erase", "force", "gone", "leave", "lock", "off", "over", "prune", "replace",
    "revoke", "shred",
];
const NEGATIONS: [&str; 4] = ["no", "not", "skip", "without"];
const SUGGESTIONS_MAX: usize = 3;
/// The rank given to a name that is a longer or shorter form of what the user typed, rather than a misspelling of it.
/// Lower ranks win, so such a name is suggested only if there is no likely misspelling.
const WORST_RANK: usize = usize::MAX;

/// Returns the name that is most similar to `typed`, ignoring case. A name qualifies if it differs in one letter or in
/// at most a third of them, or if `typed` has at least three letters and is a prefix of it.
pub fn suggest<'a>(typed: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let typed = typed.to_lowercase();
    let max_distance = (typed.chars().count() / 3).max(1);
    let candidates = names.filter_map(|name| {
        let lowercase_name = name.to_lowercase();
        let distance = strsim::osa_distance(&typed, &lowercase_name);
        let is_prefix = typed.len() >= 3 && lowercase_name.starts_with(&typed);
        (distance <= max_distance || is_prefix).then_some((distance, name))
    });
    let (_, closest_name) = candidates.min()?;
    Some(closest_name)
}

/// Returns the commands or options that the user most likely meant. It allows for typos, for words in a different
/// order, and for missing or extra words. Options must be passed without their leading dashes.
pub fn suggest_commands<'a>(typed: &str, names: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let typed = typed.to_lowercase();
    let mut candidates: Vec<(usize, &str)> = Vec::new();
    for name in names {
        if is_safe_to_suggest(name, &typed)
            && let Some(rank) = similarity_rank(&typed, name)
        {
            candidates.push((rank, name));
        }
    }
    candidates.sort_unstable_by_key(|(rank, name)| (*rank, name.len(), *name));
    candidates.dedup();

    let Some(&(best_rank, _)) = candidates.first() else { return Vec::new() };
    let best_candidates = candidates.iter().take_while(|(rank, _)| *rank == best_rank);
    best_candidates.take(SUGGESTIONS_MAX).map(|(_, name)| *name).collect()
}

/// Returns the first name that differs from `typed` by at most one typo and is safe to suggest.
///
/// This is stricter than [`suggest_commands`]. Use it when there are so many `names` that a looser match would find one
/// for almost any input.
pub fn correct_typo<'a>(typed: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let typed = typed.to_lowercase();
    names.into_iter().find(|name| is_within_one_typo(&typed, name) && is_safe_to_suggest(name, &typed))
}

/// Whether `name` may be suggested for `typed`. If the name contains a destructive word such as `revoke`, the user must
/// have typed that word too. For a removal, any of its synonyms is enough.
pub fn is_safe_to_suggest(name: &str, typed: &str) -> bool {
    split_words(name).all(|word| {
        if REMOVALS.contains(&word) {
            REMOVALS.iter().any(|synonym| requests_action(typed, synonym))
        } else if DESTRUCTIVE.contains(&word) {
            requests_action(typed, word)
        } else {
            true
        }
    })
}

/// Whether `typed` contains the word `action`, with at most one typo, and contains no negation such as `no`.
fn requests_action(typed: &str, action: &str) -> bool {
    let is_negated = split_words(typed).any(|word| NEGATIONS.contains(&word));
    !is_negated && split_words(typed).any(|word| is_within_one_typo(word, action))
}

/// Whether `typed` is `word` with at most one typo. For a short word, all its letters must be present, because one
/// changed letter often makes a different word: `look` is not a typo of `lock`.
fn is_within_one_typo(typed: &str, word: &str) -> bool {
    let has_all_letters = word.chars().all(|letter| typed.contains(letter));
    strsim::osa_distance(typed, word) <= 1 && (word.len() > 4 || has_all_letters)
}

fn split_words(name: &str) -> impl Iterator<Item = &str> {
    name.split(['-', '_', ' ', ':', '.']).filter(|word| !word.is_empty())
}

/// Rates how similar a command or option is to the typed one. A smaller rank is more similar. Returns `None` if the
/// name is too different to be suggested.
fn similarity_rank(typed: &str, name: &str) -> Option<usize> {
    let typed_words = normalized_words(typed);
    let name_words = normalized_words(name);

    let literal_distance = strsim::osa_distance(typed, name);
    let normalized_distance = strsim::osa_distance(&typed_words.concat(), &name_words.concat());
    let distance = literal_distance.min(normalized_distance);
    // Allow one edit for every three letters, but at least one and at most three.
    let max_distance = (typed_words.concat().len() / 3).clamp(1, 3);
    // A name does not count as a misspelling if it takes as many edits as the user has typed characters.
    if distance <= max_distance && distance < typed.len() {
        return Some(distance);
    }

    let name_has_all_typed_words = typed_words.iter().all(|word| name_words.contains(word));
    let is_shortened = typed.len() >= 3 && (name.starts_with(typed) || name_has_all_typed_words);
    // The user may have typed a valid name plus extra words. If an extra word is `no` or `rm`, the user wants the
    // opposite of what that name does, so the name must not be suggested.
    let is_reversed = typed_words.iter().any(|word| NEGATIONS.contains(word) || *word == REMOVE);
    let is_extended = !is_reversed && name_words.iter().all(|word| typed_words.contains(word));
    (is_shortened || is_extended).then_some(WORST_RANK)
}

/// Splits a command or option into sorted words, so that equivalent spellings compare as equal. `add` and `set` are
/// dropped unless they stand alone, so `add-secret` equals `secret`. All synonyms for a removal become `rm`, so
/// `remove-secret` equals `secret-rm`.
fn normalized_words(name: &str) -> Vec<&str> {
    let mut words: Vec<&str> = split_words(name).collect();
    if words.len() > 1 {
        words.retain(|word| !["add", "set"].contains(word));
    }
    for word in &mut words {
        if REMOVALS.contains(word) {
            *word = REMOVE;
        }
    }
    words.sort_unstable();
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let names = ["db_password", "api_key", "tls_key"];
        assert_eq!(suggest("db_pasword", names.into_iter()), Some("db_password"));
        assert_eq!(suggest("DB_PASSWORD", names.into_iter()), Some("db_password"));
        assert_eq!(suggest("db_pass", names.into_iter()), Some("db_password"));
        assert_eq!(suggest("pai_key", names.into_iter()), Some("api_key"));
        assert_eq!(suggest("nope", names.into_iter()), None);
    }

    #[test]
    fn a_destructive_command_is_suggested_only_if_it_was_typed() {
        let names = ["secret-add", "secret-rm", "rm", "revoke", "rotate", "lock", "prune", "erase-old", "limit-memory"];
        for (typed, expected) in [
            ("secret", "secret-add"),
            ("secrets", "secret-add"),
            ("add-secret", "secret-add"),
            ("remove-secret", "secret-rm"),
            ("revok", "revoke"),
            ("rmm", "rm"),
            ("rot", "rotate"),
            ("memory", "limit-memory"),
        ] {
            assert_eq!(suggest_commands(typed, names), [expected], "{typed}");
        }
        for harmless in ["rn", "r", "rev", "invoke", "look", "no-prune", "old", "keep-old"] {
            assert_eq!(suggest_commands(harmless, names), [""; 0], "{harmless}");
        }
    }
}
