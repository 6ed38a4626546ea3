//! Builds the kinds of styled text that many screens need.

use crate::theme::{Tone, symbol};
use crate::widgets::{Text, styled, wrap};

/// Joins the texts into one, with the separator between them.
pub fn join_texts(texts: impl IntoIterator<Item = Text>, separator: &str) -> Text {
    texts.into_iter().reduce(|joined, text| joined + separator.into() + text).unwrap_or_default()
}

/// The first of several alternative wordings that is at most `width` columns wide.
pub fn first_that_fits(wordings: impl IntoIterator<Item = Text>, width: usize) -> Option<Text> {
    wordings.into_iter().find(|text| text.width() <= width)
}

/// Breaks a text between words into lines of at most `width` columns, all in the same tone.
pub fn wrap_styled(text: &str, width: usize, tone: Tone) -> Vec<Text> {
    wrap(text, width).into_iter().map(|line| styled(line, tone)).collect()
}

pub fn horizontal_rule(width: usize, tone: Tone) -> Text {
    styled(symbol::RULE.to_string().repeat(width), tone)
}
