//! Lets the user jump to an option of a choice field by typing a part of its label.

/// The letters that the user has typed to find an option. Letters that match no option are counted but not stored,
/// because they may be a secret value that was typed into the wrong field.
#[derive(Debug, Default)]
pub struct Search {
    /// The longest start of the typed text that some option contains, in lower case.
    matched: String,
    /// How many more letters the user has typed after `matched`. With them, no option matches.
    unmatched: usize,
}

impl Search {
    pub fn is_active(&self) -> bool {
        !self.matched.is_empty() || self.has_failed()
    }

    pub fn has_failed(&self) -> bool {
        self.unmatched > 0
    }

    pub fn text(&self) -> &str {
        &self.matched
    }

    /// Adds a letter to the search, and returns the index of the option that matches best. Once no option matches, this
    /// returns `None` and only counts the letters, because they may be a secret value typed into the wrong field.
    pub fn push(&mut self, letter: char, options: &[String]) -> Option<usize> {
        let extended = format!("{}{}", self.matched, letter.to_lowercase());
        if !self.has_failed()
            && let Some(option) = best_match(&extended, options)
        {
            self.matched = extended;
            return Some(option);
        }
        self.unmatched += 1;
        None
    }

    /// Removes the last letter from the search, and returns the index of the option that matches the rest best.
    pub fn pop(&mut self, options: &[String]) -> Option<usize> {
        if self.unmatched > 0 {
            self.unmatched -= 1;
        } else {
            self.matched.pop();
        }
        if self.matched.is_empty() { None } else { best_match(&self.matched, options) }
    }
}

/// Returns the index of the first option that equals `text`, or else starts with it, or else contains it.
fn best_match(text: &str, options: &[String]) -> Option<usize> {
    let mut first_with_prefix = None;
    let mut first_containing = None;
    for (index, option) in options.iter().enumerate() {
        let option = option.to_lowercase();
        if option == text {
            return Some(index);
        }
        if option.starts_with(text) {
            first_with_prefix.get_or_insert(index);
        } else if option.contains(text) {
            first_containing.get_or_insert(index);
        }
    }
    first_with_prefix.or(first_containing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_choose_the_best_option_and_wrong_ones_are_not_kept() {
        let options = ["api", "email", "mail-2", "mail"].map(str::to_owned);
        let mut search = Search::default();
        let chosen: Vec<Option<usize>> = "Mailxy".chars().map(|letter| search.push(letter, &options)).collect();
        assert_eq!(chosen, [Some(2), Some(2), Some(2), Some(3), None, None]);
        assert!(search.has_failed() && search.text() == "mail");
        search.pop(&options);
        assert_eq!((search.pop(&options), search.has_failed()), (Some(3), false));
    }
}
