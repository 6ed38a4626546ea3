//! Suggests the known name that is closest to a mistyped one. A suggested command or option never destroys more than
//! the typed one.

/// The words with which people ask for a removal. The first is wardroom's.
const REMOVALS: [&str; 8] = ["rm", "remove", "delete", "del", "destroy", "purge", "drop", "unset"];
/// The other words of commands and options that take something away, or skip a protection.
const DESTRUCTIVE: [&str; 15] = [
    "cancel", "demote", "down", "drain", "erase", "force", "gone", "leave", "lock", "off", "over", "prune", "replace",
    "revoke", "shred",
];
const NEGATIONS: [&str; 4] = ["no", "not", "skip", "without"];
const SUGGESTIONS_MAX: usize = 3;

/// The most similar name, if at most a third of the letters differ.
pub fn suggest<'a>(wanted: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let wanted = wanted.to_lowercase();
    let most = (wanted.chars().count() / 3).max(1);
    names
        .map(|name| (strsim::osa_distance(&wanted, &name.to_lowercase()), name))
        .filter(|(distance, name)| *distance <= most || (wanted.len() >= 3 && name.to_lowercase().starts_with(&wanted)))
        .min()
        .map(|(_, name)| name)
}

/// The commands or options that the typed one most likely means: with a typing error, with its words in another order,
/// or with some words more or less. Options have no leading dashes.
pub fn commands<'a>(typed: &str, names: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let typed = typed.to_lowercase();
    let allowed = names.into_iter().filter(|name| is_asked_for(name, &typed));
    let mut ranked: Vec<(usize, &str)> = allowed.filter_map(|name| Some((rank(&typed, name)?, name))).collect();
    ranked.sort_unstable_by_key(|(rank, name)| (*rank, name.len(), *name));
    ranked.dedup();
    let best = ranked.chunk_by(|one, next| one.0 == next.0).next().unwrap_or_default();
    best.iter().take(SUGGESTIONS_MAX).map(|(_, name)| *name).collect()
}

/// Like [`commands`], for a single typing error. For lists so long that anything is somewhat similar to an entry.
pub fn typo<'a>(typed: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let typed = typed.to_lowercase();
    names.into_iter().find(|name| is_slip(&typed, name) && is_asked_for(name, &typed))
}

/// Whether each destructive word of the name was typed, in some spelling.
pub fn is_asked_for(name: &str, typed: &str) -> bool {
    let is_negated = words(typed).any(|word| NEGATIONS.contains(&word));
    let is_typed = |wanted: &str| !is_negated && words(typed).any(|word| is_slip(word, wanted));
    words(name).all(|word| {
        if REMOVALS.contains(&word) {
            REMOVALS.into_iter().any(is_typed)
        } else {
            !DESTRUCTIVE.contains(&word) || is_typed(word)
        }
    })
}

/// Whether at most one key was wrong. In a short word a different or missing letter makes another word: `rn`, `look`.
fn is_slip(typed: &str, word: &str) -> bool {
    let has_all_letters = word.chars().all(|letter| typed.contains(letter));
    strsim::osa_distance(typed, word) <= 1 && (word.len() > 4 || has_all_letters)
}

fn words(name: &str) -> impl Iterator<Item = &str> {
    name.split(['-', '_', ' ', ':', '.']).filter(|word| !word.is_empty())
}

/// Smaller is more similar. `None` if the name is not similar.
fn rank(typed: &str, name: &str) -> Option<usize> {
    // `--secret`, `--secret-add` and `--add-secret` mean the same.
    let meaning = |name| {
        let mut words: Vec<&str> = words(name).collect();
        if words.len() > 1 {
            words.retain(|word| !["add", "set"].contains(word));
        }
        words.iter_mut().filter(|word| REMOVALS.contains(word)).for_each(|word| *word = REMOVALS[0]);
        words.sort_unstable();
        words
    };
    let (given, known) = (meaning(typed), meaning(name));
    let distance = strsim::osa_distance(typed, name).min(strsim::osa_distance(&given.concat(), &known.concat()));
    if distance <= (given.concat().len() / 3).clamp(1, 3) && distance < typed.len() {
        return Some(distance);
    }
    let is_shortened = typed.len() >= 3 && (name.starts_with(typed) || given.iter().all(|word| known.contains(word)));
    let is_opposite = given.iter().any(|word| NEGATIONS.contains(word) || *word == REMOVALS[0]);
    let is_lengthened = !is_opposite && known.iter().all(|word| given.contains(word));
    if is_shortened || is_lengthened { Some(usize::MAX) } else { None }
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
            assert_eq!(commands(typed, names), [expected], "{typed}");
        }
        for harmless in ["rn", "r", "rev", "invoke", "look", "no-prune", "old", "keep-old"] {
            assert_eq!(commands(harmless, names), [""; 0], "{harmless}");
        }
    }
}
