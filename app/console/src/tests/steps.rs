//! Names what a user does, so that a test reads as its steps. Each step presses the real keys, and fails if they do not
//! lead where it says.

use super::fixture::cluster;
use super::play::{Play, empty};
use crate::keymap::{self, Offer};
use crate::model::{ListId, ScreenId};
use crate::rows::selection;

/// A live console on the hand-made cluster, 80x24, on this screen.
pub fn on(screen: ScreenId) -> Play {
    on_sized((80, 24), screen)
}

pub fn on_sized(size: (u16, u16), screen: ScreenId) -> Play {
    let mut play = empty(size);
    play.show(cluster());
    play.open(screen);
    play
}

impl Play {
    /// Presses the digit of a screen, then goes through its tabs until that screen is shown.
    #[track_caller]
    #[expect(clippy::needless_pass_by_value, reason = "shorter in every test")]
    pub fn open(&mut self, screen: ScreenId) -> &mut Self {
        let digit = (screen.tab() + 1).to_string();
        self.keys(&digit);
        for _ in 0..10 {
            if *self.model.screen() == screen {
                return self;
            }
            self.keys(if matches!(screen, ScreenId::Audit(_)) { "<tab>" } else { "]" });
        }
        panic!("{digit} does not lead to {screen:?}:\n{}", self.screen());
    }

    /// Moves the focus to another list of the screen.
    #[track_caller]
    pub fn focus(&mut self, list: ListId) -> &mut Self {
        assert!(self.model.screen().lists().contains(&list), "{list:?} is not on this screen");
        for _ in self.model.screen().lists() {
            if self.model.focused_list() != list {
                self.keys("<tab>");
            }
        }
        assert_eq!(self.model.focused_list(), list);
        self
    }

    /// Moves to the first row of the object with this name.
    #[track_caller]
    pub fn select(&mut self, name: &str) -> &mut Self {
        self.keys("g");
        for _ in 0..self.model.list(self.model.focused_list()).unwrap().keys.len() {
            if selection::name(&self.model).as_deref() == Some(name) {
                return self;
            }
            self.down();
        }
        panic!("no row has the name {name}:\n{}", self.screen());
    }

    /// Selects a row and opens it.
    #[track_caller]
    pub fn open_row(&mut self, name: &str) -> &mut Self {
        self.select(name).enter()
    }

    /// Presses the key of the action that is offered with this word, such as `rotate`. An action without a key is
    /// chosen from the menu.
    #[track_caller]
    pub fn act(&mut self, word: &str) -> &mut Self {
        let offers = keymap::offers(&self.model, keymap::current_context(&self.model));
        let Some(Offer { keys, .. }) = offers.into_iter().find(|offer| offer.binding.label == word) else {
            panic!("'{word}' is not offered:\n{}", self.screen());
        };
        match keys.first() {
            Some(key) => self.press(*key),
            None => _ = self.choose(word),
        }
        self
    }

    /// Runs the plan that is shown.
    pub fn confirm(&mut self) -> &mut Self {
        self.keys("y")
    }

    pub fn filter(&mut self, text: &str) -> &mut Self {
        self.keys(&format!("/{text}<enter>"))
    }

    /// Runs a line after `:`.
    pub fn command(&mut self, line: &str) -> &mut Self {
        self.keys(&format!(":{line}<enter>"))
    }

    pub fn mark_all(&mut self) -> &mut Self {
        self.keys("*")
    }

    pub fn down(&mut self) -> &mut Self {
        self.keys("j")
    }

    pub fn last_row(&mut self) -> &mut Self {
        self.keys("G")
    }

    pub fn enter(&mut self) -> &mut Self {
        self.keys("<enter>")
    }

    pub fn back(&mut self) -> &mut Self {
        self.keys("<esc>")
    }

    /// Sorts by the column with this title, in the overlay that lists the columns.
    #[track_caller]
    pub fn sort_by(&mut self, title: &str) -> &mut Self {
        let titles = crate::rows::lists::titles(&self.model, self.model.focused_list());
        let Some(at) = titles.iter().position(|known| known == title) else { panic!("no {title} in {titles:?}") };
        self.keys("C").keys(&"j".repeat(at)).keys("<enter><esc>")
    }

    /// The first cell of each row of the list that has the focus.
    pub fn rows(&mut self) -> Vec<String> {
        self.buffer();
        let list = self.model.focused_list();
        let table = crate::rows::lists::table(&self.model, list);
        self.model.list(list).unwrap().keys.iter().map(|key| table.cell_text(key, 0)).collect()
    }
}
