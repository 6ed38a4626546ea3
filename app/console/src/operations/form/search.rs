//! Finds an option of a choice by the letters that are typed.

/// Letters that no option has are only counted, because they may be a value that was typed into the wrong field.
#[derive(Debug, Default)]
pub struct Search {
    /// In lower case. Some option has them.
    found: String,
    unmatched: usize,
}

impl Search {
    pub fn is_active(&self) -> bool {
        !self.found.is_empty() || self.has_failed()
    }

    pub fn has_failed(&self) -> bool {
        self.unmatched > 0
    }

    pub fn text(&self) -> &str {
        &self.found
    }

    /// Returns the option that the letters mean now.
    pub fn push(&mut self, letter: char, options: &[String]) -> Option<usize> {
        let longer = format!("{}{}", self.found, letter.to_lowercase());
        let option = best(&longer, options).filter(|_| !self.has_failed());
        match option {
            Some(_) => self.found = longer,
            None => self.unmatched += 1,
        }
        option
    }

    pub fn pop(&mut self, options: &[String]) -> Option<usize> {
        match self.unmatched {
            0 => _ = self.found.pop(),
            _ => self.unmatched -= 1,
        }
        best(&self.found, options).filter(|_| !self.found.is_empty())
    }
}

/// The first option that is the text, else that begins with it, else that contains it.
fn best(text: &str, options: &[String]) -> Option<usize> {
    let ranked = options.iter().enumerate().filter_map(|(at, option)| {
        let option = option.to_lowercase();
        option.contains(text).then(|| (option != text, !option.starts_with(text), at))
    });
    ranked.min().map(|(.., at)| at)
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
