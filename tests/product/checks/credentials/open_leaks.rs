//! No leak report says "closed" while a running program has the value. This holds for every secret.

use std::collections::BTreeSet;

use super::holders::{Holder, holders, written_off};
use crate::checks::{Check, Turn, Verdict};
use crate::intent::is_stored;

#[derive(Default)]
pub(crate) struct OpenLeaks {
    /// The programs that an admin has written off, or that a restored backup may not know.
    excused: BTreeSet<Holder>,
}

impl Check for OpenLeaks {
    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let intent = &turn.now.intent;
        let mut holders = holders(turn.lab, &turn.now.machines);
        self.excused.extend(written_off(turn));
        if turn.step.is_restore() {
            self.excused.extend(holders);
            return Ok(());
        }
        if !intent.is_current || turn.output.is_refusal() {
            return Ok(());
        }
        holders.retain(|holder| !self.excused.contains(holder));
        for secret in intent.view.secrets.values() {
            // Asking takes time, and the report of a stored version is open anyway.
            for version in secret.versions.iter().filter(|version| !is_stored(version)) {
                let marker = intent.marker(version);
                let Some(holder) = holders.iter().find(|holder| marker == Some(&holder.marker)) else { continue };
                let line = format!("w secret exposure {}@{} --format json", secret.name, version.number);
                if turn.lab.run(&line).json()["closed"] == true && holder.still_has_value(turn.lab) {
                    return Err(format!("`{line}` calls the leak closed, but {} has the value", holder.description));
                }
            }
        }
        Ok(())
    }
}
