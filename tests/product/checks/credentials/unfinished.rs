//! While a key or login still works although its version is gone, `status` reports the unfinished withdrawal.

use crate::checks::{Check, Turn, Verdict};

pub(crate) struct Unfinished;

impl Check for Unfinished {
    fn when_settled(&mut self, turn: &Turn<'_>) -> Verdict {
        let (intent, servers) = (&turn.now.intent, &turn.lab.servers);
        if !intent.is_current {
            return Ok(());
        }
        let mut status = None;
        for credential in intent.credentials.values().filter(|credential| credential.is_managed) {
            let marker = &credential.marker;
            if intent.stores(marker) || servers.remaining_access(marker).is_none() {
                continue;
            }
            let status = status.get_or_insert_with(|| turn.lab.run("w status --all --format json"));
            // Any secret that has had the value may be the one to withdraw it.
            let secrets =
                intent.credentials.values().filter(|other| other.marker == *marker).map(|other| &other.secret);
            let mut findings = secrets.flat_map(|name| [format!("retire/{name}/v"), format!("database/{name}")]);
            if findings.any(|finding| status.text.contains(&finding)) {
                continue;
            }
            // The step may have been finished meanwhile.
            if let Some(access) = servers.remaining_access(marker) {
                return Err(format!(
                    "{credential} is gone and {access}, but `status` has no finding: {}",
                    status.json()["findings"]
                ));
            }
        }
        Ok(())
    }
}
