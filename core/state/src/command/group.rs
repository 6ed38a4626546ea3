//! Decodes the commands inside a [`Command::All`], and limits how deeply such groups can be nested.
//!
//! Each level of nesting takes only two bytes in a log entry, but a whole stack frame to decode. Without the limit, a
//! small entry could overflow the stack of every manager that reads it.

use std::cell::Cell;

use serde::de::Error;
use serde::{Deserialize, Deserializer};

use crate::command::Command;

/// How deeply a `Command::All` may be nested inside others in a log entry.
///
/// A nested `All` is never applied, but it is refused only after it has been written to the log. So a valid log may
/// contain one, and decoding it must not fail.
const DEPTH_MAX: u8 = 8;

thread_local! {
    /// How many nested `Command::All` this thread is decoding. It is thread-local because serde passes no context.
    static DEPTH: Cell<u8> = const { Cell::new(0) };
}

/// Decodes the commands inside a `Command::All`. A nested `All` calls this again, so `DEPTH` limits the levels.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Command>, D::Error> {
    let outer_depth = DEPTH.get();
    if outer_depth == DEPTH_MAX {
        return Err(D::Error::custom("the commands are nested too deeply"));
    }
    DEPTH.set(outer_depth + 1);
    let commands = Vec::deserialize(deserializer);
    DEPTH.set(outer_depth);
    commands
}

#[cfg(test)]
mod tests {
    use crate::command::{Actor, Command, Proposal};
    use crate::{decode_proposal, encode_proposal};

    #[test]
    fn deeply_nested_groups_are_refused_without_overflowing_the_stack() {
        let actor = Actor { name: "admin:root".into(), from: "local".into() };
        let empty = encode_proposal(&Proposal { at_ms: 1, actor, command: Command::All(Vec::new()) });
        let (head, innermost) = empty.split_at(empty.len() - 2);
        let with_one_command = [innermost[0], 1];
        // The last case shows that a refusal does not affect the next entry.
        for (depth, is_decoded) in [(1, true), (2, true), (9, false), (500_000, false), (8, true)] {
            let entry = [head, &with_one_command.repeat(depth - 1), innermost].concat();
            assert_eq!(decode_proposal(&entry).is_ok(), is_decoded, "{depth}");
        }
    }
}
