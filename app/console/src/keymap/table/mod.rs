//! Lists every key binding with its name, keys, action, context and help. The last line of the screen and the help show
//! them in this order.

mod cluster;
mod every_list;
mod monitoring;
mod pages;
mod secrets;
mod services;

use super::Binding;
use crate::input::{Code, Key, key};

/// For what is rare or grave. The menu offers it, and the settings can give it a key.
const NO_KEY: &[Key] = &[];
const ENTER: &[Key] = &[key(Code::Enter)];
const ESC: &[Key] = &[key(Code::Esc)];

pub fn all() -> impl Iterator<Item = &'static Binding> {
    [
        secrets::BINDINGS,
        services::BINDINGS,
        cluster::BINDINGS,
        monitoring::BINDINGS,
        every_list::BINDINGS,
        pages::BINDINGS,
    ]
    .into_iter()
    .flatten()
}
