//! Holds the options of a choice, and handles the keys that filter and choose them.

use std::collections::BTreeSet;

use crate::input::{Code, Key};

/// More options than this are listed one below the other, and filtered by what the user types.
const SIDE_BY_SIDE_MAX: usize = 8;

#[derive(Debug, Default)]
pub struct Item {
    pub label: String,
    /// The stack below which the item is listed. The items of one stack must follow each other.
    pub stack: Option<String>,
    pub note: String,
    /// Whether the grant that this item stands for exists already.
    pub is_granted: bool,
}

impl Item {
    pub fn new(label: impl Into<String>) -> Self {
        Self { label: label.into(), ..Self::default() }
    }
}

#[derive(Debug)]
pub struct Options {
    pub items: Vec<Item>,
    /// The index of the highlighted item. That is the chosen one, unless several can be chosen.
    pub cursor: usize,
    /// The indexes of the chosen items, if several can be chosen.
    pub ticked: Option<BTreeSet<usize>>,
    /// The indexes of the items that contain `filter`.
    pub matches: Vec<usize>,
    /// The longest start of the typed text that some item contains, in lower case.
    pub filter: String,
    /// How many more letters the user has typed. They are not stored, because they may be a secret value.
    unmatched: usize,
    last_input: LastInput,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastInput {
    None,
    Filter,
    Movement,
    Tick,
}

impl Options {
    pub fn new(items: Vec<Item>) -> Self {
        let matches = (0..items.len()).collect();
        let last_input = LastInput::None;
        Self { items, cursor: 0, ticked: None, matches, filter: String::new(), unmatched: 0, last_input }
    }

    pub fn is_list(&self) -> bool {
        self.ticked.is_some() || self.items.len() > SIDE_BY_SIDE_MAX
    }

    pub fn is_filtered(&self) -> bool {
        !self.filter.is_empty() || self.has_no_match()
    }

    pub fn has_no_match(&self) -> bool {
        self.unmatched > 0
    }

    pub fn is_chosen(&self, index: usize) -> bool {
        self.ticked.as_ref().map_or(index == self.cursor, |ticked| ticked.contains(&index))
    }

    pub fn chosen_labels(&self) -> Vec<&str> {
        let indexes = self.ticked.clone().unwrap_or_else(|| [self.cursor].into());
        indexes.into_iter().filter_map(|index| Some(self.items.get(index)?.label.as_str())).collect()
    }

    pub fn handle_key(&mut self, key: Key) {
        match (key.code, key.typed_char()) {
            _ if self.items.is_empty() => {}
            (Code::Char(' '), _) if self.ticked.is_some() => self.toggle(),
            (Code::Left | Code::Right | Code::Char(' '), _) => {
                self.clear_filter();
                let step = if key.code == Code::Left { self.items.len() - 1 } else { 1 };
                self.cursor = (self.cursor + step) % self.items.len();
                self.last_input = LastInput::Movement;
            }
            (Code::Backspace, _) if self.has_no_match() => self.unmatched -= 1,
            (Code::Backspace, _) => {
                let mut shorter = self.filter.clone();
                shorter.pop();
                self.set_filter(shorter);
            }
            (_, Some(letter)) => {
                // After one item is chosen, the user starts on the name of the next.
                let typed = if self.last_input == LastInput::Tick { "" } else { &self.filter };
                if self.has_no_match() || !self.set_filter(format!("{typed}{}", letter.to_lowercase())) {
                    self.unmatched += 1;
                }
            }
            _ => {}
        }
    }

    /// Moves the cursor to the next or the previous match, if there is one.
    pub fn step(&mut self, step: isize) {
        let position = self.matches.binary_search(&self.cursor).unwrap_or(0);
        self.cursor = self.matches.get(position.saturating_add_signed(step)).copied().unwrap_or(self.cursor);
        self.last_input = LastInput::Movement;
    }

    /// Handles `enter`, which chooses the item whose name the user has typed. If nothing is chosen, it takes the item
    /// that the user has moved to, or the highlighted one if a choice `is_required`.
    pub fn accept(&mut self, is_required: bool) {
        let has_typed_name = self.last_input == LastInput::Filter && !self.filter.is_empty();
        let wants_any = is_required || self.last_input == LastInput::Movement;
        let is_empty = self.ticked.as_ref().is_some_and(BTreeSet::is_empty);
        if !self.is_chosen(self.cursor) && (has_typed_name || (is_empty && wants_any)) {
            self.toggle();
        }
    }

    fn toggle(&mut self) {
        if !self.has_no_match()
            && let Some(ticked) = &mut self.ticked
        {
            if !ticked.remove(&self.cursor) {
                ticked.insert(self.cursor);
            }
            self.last_input = LastInput::Tick;
        }
    }

    pub fn clear_filter(&mut self) {
        self.unmatched = 0;
        if !self.filter.is_empty() {
            self.set_filter(String::new());
        }
    }

    /// Lists only the items that contain `filter`, and highlights the best of them: one that equals it, or else one
    /// that is not granted yet and starts with it. Returns false, and changes nothing, if there is no such item.
    fn set_filter(&mut self, filter: String) -> bool {
        let mut label = String::new();
        let mut matches = Vec::new();
        let mut best = None;
        for (index, item) in self.items.iter().enumerate() {
            label.clone_from(&item.label);
            label.make_ascii_lowercase();
            if label.contains(&filter) {
                matches.push(index);
                let rank = (label != filter, item.is_granted, !label.starts_with(&filter), index);
                best = Some(best.unwrap_or(rank).min(rank));
            }
        }
        let Some((.., best)) = best else { return false };
        if !filter.is_empty() {
            self.cursor = best;
        }
        (self.filter, self.matches, self.last_input) = (filter, matches, LastInput::Filter);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn typed(ticked: Option<BTreeSet<usize>>, script: &str) -> Options {
        let mut options = Options { ticked, ..Options::new(["api", "email", "mail-2", "mail"].map(Item::new).into()) };
        for key in Key::script(script) {
            options.handle_key(key);
        }
        options
    }

    #[test]
    fn letters_choose_the_best_option_and_wrong_ones_are_not_kept() {
        assert_eq!(["Mai", "Mail", "ail"].map(|script| typed(None, script).cursor), [2, 3, 1]);
        let options = typed(None, "mailxy");
        assert!(options.has_no_match() && options.filter == "mail");
        assert!(!typed(None, "mailxy<bksp><bksp>").has_no_match());
    }

    #[test]
    fn a_filter_passes_over_what_is_granted() {
        let mut options = Options::new(vec![Item { is_granted: true, ..Item::new("pay_api") }, Item::new("shop_api")]);
        options.set_filter("api".to_owned());
        assert_eq!(options.cursor, 1);
    }

    #[test]
    fn enter_chooses_only_what_the_user_has_pointed_at() {
        let accepted = |script, is_required| {
            let mut options = typed(Some(BTreeSet::new()), script);
            options.accept(is_required);
            options.chosen_labels().join(" ")
        };
        assert_eq!(accepted("", true), "api");
        assert_eq!(accepted("", false), "");
        assert_eq!(accepted("<right>", false), "email");
        assert_eq!(accepted("api mail", true), "api mail");
        assert_eq!(accepted(" <right>", true), "api");
        assert_eq!(accepted("apix", true), "");
    }
}
