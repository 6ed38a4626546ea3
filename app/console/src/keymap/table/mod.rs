//! Finds the key bindings of each list and page. The bindings of a single list are part of that list's `Description`.
//! The key bar and the help show bindings in the order in which they are defined.

mod every_list;
mod pages;

use super::{Binding, Context};
use crate::rows::lists;

pub const PAGES: [Context; 7] = [
    Context::Operation,
    Context::Text,
    Context::Menu,
    Context::Columns,
    Context::Reveal,
    Context::Prompt,
    Context::Lock,
];

/// The bindings that only this context has.
pub fn own(context: Context) -> &'static [Binding] {
    match context {
        Context::List(list) => lists::description(list).actions,
        Context::Operation => pages::OPERATION,
        Context::Text => pages::TEXT,
        Context::Menu => pages::MENU,
        Context::Columns => pages::COLUMNS,
        Context::Reveal => pages::REVEAL,
        Context::Prompt => pages::PROMPT,
        Context::Lock => pages::LOCK,
    }
}

/// The bindings that this context shares with others. The context's own bindings take precedence over them.
pub fn inherited(context: Context) -> &'static [Binding] {
    if matches!(context, Context::List(_)) { every_list::BINDINGS } else { &[] }
}

/// All bindings of a context, in order of precedence.
pub fn for_context(context: Context) -> impl Iterator<Item = &'static Binding> {
    own(context).iter().chain(inherited(context))
}

pub fn in_lists() -> impl Iterator<Item = &'static Binding> {
    lists::all().flat_map(|list| list.actions).chain(every_list::BINDINGS)
}

pub fn all() -> impl Iterator<Item = &'static Binding> {
    in_lists().chain(PAGES.into_iter().flat_map(own))
}
