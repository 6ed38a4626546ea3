//! Checks which values the services have, against what wardroom says.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::Verdict;
use crate::docker::{eventually, text};
use crate::site::{SERVICES, Site};

pub(crate) const JOB: &str = "migrate";

/// The number of rotations of each secret, and so its value.
#[derive(Default)]
pub(crate) struct Values(BTreeMap<&'static str, u32>);

impl Values {
    pub(crate) fn current(&self, secret: &str) -> String {
        format!("{secret}-{}", self.0.get(secret).unwrap_or(&0) + 1)
    }

    pub(crate) fn next(&mut self, secret: &'static str) -> String {
        *self.0.entry(secret).or_default() += 1;
        self.current(secret)
    }

    /// The services that lack a current value.
    fn behind(&self, site: &Site) -> Vec<String> {
        let swarm = site.swarm();
        let mut behind = Vec::new();
        for (name, secrets) in SERVICES {
            let name = format!("shop_{name}");
            let service = swarm.service(&name).unwrap();
            let is_current = |secret: &&str| service.values(secret).iter().all(|value| *value == self.current(secret));
            if !secrets.iter().all(is_current) {
                behind.push(name);
            }
        }
        if swarm.service(JOB).is_some_and(|job| !swarm.secret_has(job.secrets()[0], &self.current("db"))) {
            behind.push(JOB.to_owned());
        }
        behind
    }

    /// Every service gets the current values, or `status` has a failure that names it.
    pub(crate) fn are_current_or_reported(&self, site: &Site) -> Verdict {
        eventually(|| {
            let behind = self.behind(site);
            if behind.is_empty() {
                return Ok(());
            }
            let status: Value = serde_json::from_str(&site.ask("status --format json").out).unwrap();
            let findings = status["findings"].as_array().unwrap().iter();
            let failures: String =
                findings.filter(|finding| finding["severity"] == "failure").map(Value::to_string).collect();
            // A job only gets a value that the servers have tested, so it waits with the rotation.
            let is_held_up = |name: &str| name == JOB && failures.contains("swarm-waiting/db");
            match behind.iter().find(|name| !failures.contains(*name) && !is_held_up(name)) {
                Some(name) => Err(format!("{name} lacks a current value, and no failure names it")),
                None => Ok(()),
            }
        })
    }

    /// For a Swarm in which nothing is paused.
    pub(crate) fn are_all_current(&self, site: &Site) -> Verdict {
        eventually(|| match self.behind(site).first() {
            Some(name) => Err(format!("{name} lacks a current value")),
            None => Ok(()),
        })?;
        for secret in self.0.keys() {
            await_rotation(site, secret)?;
            eventually(|| self.is_under_first_name(site, secret))?;
        }
        Ok(())
    }

    pub(crate) fn is_under_first_name(&self, site: &Site, secret: &str) -> Verdict {
        if site.swarm().secret_has(secret, &self.current(secret)) {
            return Ok(());
        }
        Err(format!("the Docker secret {secret} does not have the current value"))
    }
}

/// Newest first.
fn rotations(site: &Site) -> Vec<Value> {
    site.ask("rotation ls --format json").json().as_array().cloned().unwrap()
}

pub(crate) fn is_rotating(site: &Site) -> bool {
    rotations(site).iter().any(|rotation| ["rolling", "verifying", "rolling back"].contains(&text(&rotation["phase"])))
}

/// Every value works, so the last rotation of the secret has to succeed.
pub(crate) fn await_rotation(site: &Site, secret: &str) -> Verdict {
    eventually(|| {
        if site.is_rotating(secret)? {
            return Err(format!("the command that rotates {secret} does not end"));
        }
        let rotations = rotations(site);
        let last = rotations.iter().find(|rotation| rotation["secret"] == secret).unwrap();
        let outcome = format!("the rotation of {secret} is {}: {}", last["phase"], last["message"]);
        match text(&last["phase"]) {
            "done" => Ok(Ok(())),
            "rolled back" | "failed" => Ok(Err(outcome)),
            _ => Err(outcome),
        }
    })?
}
