//! Finds values where they do not belong: in a service's variable, in a config, in two environments, or still current
//! after an operator who could read them was removed.
//!
//! One value at a time is decrypted, and wiped at once. Only short marks and keyed fingerprints of all are kept, and
//! only during a check.
//!
//! Everybody sees the findings, so only what has the same owner is compared. A member could otherwise test guesses at
//! the values, variables and configs of others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::yield_now;
use wardroom_api::scan::{Piece, WINDOW, mark, pieces};
use wardroom_api::{FormerAccess, v1};
use wardroom_keys::SecretBytes;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{SecretId, ServiceId};
use wardroom_state::model::monitoring::{Finding, Severity};
use wardroom_state::model::secret::{Secret, Template, is_sensitive};
use wardroom_state::model::service::Service;
use wardroom_state::model::team::Teams;
use wardroom_state::validate::{CONFIG, SOURCE};
use wardroom_state::{Objects, State};
use wardroom_view::attention::Check;
use wardroom_view::exposure::known_values::PastAccess;
use wardroom_view::{copies, environments};

use super::activity::finding;
use crate::context::Context;
use crate::replica::{next_change, skip};
use crate::{secret_values, wire};

pub(super) const CHECKS: [Check; 3] = [Check::ExposedValue, Check::SameValue, Check::FormerOperator];
/// The pause after a check for each secret and each KB of configs: some hundred times what they cost.
const PAUSE_PER_UNIT: Duration = Duration::from_millis(6);
/// After so many secrets, or bytes of a text, other tasks get their turn.
const SECRETS_PER_TURN: usize = 32;
const BYTES_PER_TURN: usize = 8 * 1024;
/// The most secrets that are compared with one text, and that a finding names.
const SECRETS_MAX: usize = 20;

/// Checks again after secrets, services or operators have changed.
pub(super) async fn check(context: &Context, found: watch::Sender<Option<Vec<Finding>>>) {
    let mut applied = context.replica.subscribe();
    let matters = |key: &ObjectKey| {
        matches!(key, ObjectKey::Secret(_) | ObjectKey::Service(_) | ObjectKey::Operator(_) | ObjectKey::Teams)
    };
    loop {
        let delay = Duration::from_millis(context.replica.read(|state| state.monitoring().delay_ms()));
        tokio::time::sleep(delay / 2).await;
        skip(&mut applied);
        let inventory = context.replica.read(Inventory::of);
        found.send_replace(Some(inventory.findings(context).await));
        let pause = PAUSE_PER_UNIT * u32::try_from(inventory.size()).unwrap_or(u32::MAX);
        drop(inventory);
        tokio::time::sleep(pause).await;
        if !next_change(&mut applied, |applied| applied.touches(matters)).await {
            return;
        }
    }
}

/// The parts of one state that the checks need. They share their objects with it.
struct Inventory {
    secrets: Objects<SecretId, Secret>,
    services: Objects<ServiceId, Service>,
    configs: Vec<Secret>,
    teams: Teams,
    /// The names of the former operators, without those who are operators now.
    removed: BTreeSet<String>,
    former: Vec<v1::FormerOperator>,
    history: Option<v1::AccessHistory>,
}

/// The team that owns a text, and the mark of a piece of it.
type Mark<'a> = (Option<&'a str>, u32);

/// What is kept of all values during a check.
#[derive(Default)]
struct Digests<'a> {
    /// The marks of the passwords and keys in the values, sorted.
    marks: Vec<(Mark<'a>, &'a SecretId)>,
    /// The variables of environments, by their team and a fingerprint of their value.
    variables: BTreeMap<(Option<&'a str>, [u8; 32]), Vec<&'a Secret>>,
    /// For each former operator, the number of current values that it could read.
    known: Vec<usize>,
}

impl Inventory {
    fn of(state: &State) -> Self {
        let is_back = |name: &str| state.operator_named(name, state.at_ms()).is_some();
        let former: Vec<_> = state.monitoring().former_operators.iter().map(wire::former_operator).collect();
        let removed = former.iter().map(|former| former.name.clone()).filter(|name| !is_back(name)).collect();
        let history = wire::access_history(state);
        let configs = state.secrets_by_name(CONFIG, "").cloned().collect();
        Self {
            secrets: state.secrets().clone(),
            services: state.services().clone(),
            configs,
            teams: state.teams().clone(),
            removed,
            former,
            history,
        }
    }

    fn size(&self) -> usize {
        let sizes = self.configs.iter().filter_map(|config| config.versions.get(&config.current?));
        self.secrets.len() + sizes.map(|version| version.size as usize / 1024).sum::<usize>()
    }

    async fn findings(&self, context: &Context) -> Vec<Finding> {
        let mut key = [0; 8];
        context.random.fill(&mut key);
        let key = u64::from_le_bytes(key);
        let digests = self.digests(context, key).await;
        let mut found = Vec::new();
        for service in self.services.values() {
            for (variable, text) in service.spec.run.env.iter().filter_map(|entry| entry.split_once('=')) {
                let secrets = self.secrets_in(context, &service.spec.name, text.as_bytes(), &digests, key).await;
                let place = format!("variable {variable} of service {}", service.spec.name);
                found.extend(exposed(&format!("{}/{variable}", service.spec.name), &place, &secrets));
            }
        }
        for config in &self.configs {
            let Some(text) = current_value(context, config) else { continue };
            let secrets = self.secrets_in(context, &config.name, text.expose(), &digests, key).await;
            found.extend(exposed(&config.name, &config.name.replacen('/', " ", 1), &secrets));
        }
        found.extend(digests.variables.into_values().filter_map(in_several_environments));
        let known = self.removed.iter().zip(digests.known).filter(|(_, count)| *count > 0);
        found.extend(known.map(|(name, count)| {
            let what = FormerAccess { operator: name, readable_values: count }.to_string();
            let command = format!("wardroom operator exposure --rotate {name}");
            finding(Severity::Advice, Check::FormerOperator.about(name), what, String::new(), command)
        }));
        found
    }

    async fn digests(&self, context: &Context, key: u64) -> Digests<'_> {
        let has_texts = !self.configs.is_empty() || self.services.values().any(|it| !it.spec.run.env.is_empty());
        let mut digests = Digests { known: vec![0; self.removed.len()], ..Digests::default() };
        let past = |name: &String| PastAccess::of(name, self.history.as_ref(), &self.former, context.now_ms());
        let removed: Vec<PastAccess<'_>> = self.removed.iter().map(past).collect();
        let is_secret = |secret: &&Secret| !secret.name.starts_with(CONFIG) && !secret.name.starts_with(SOURCE);
        for (number, secret) in self.secrets.values().filter(is_secret).enumerate() {
            if number % SECRETS_PER_TURN == 0 {
                yield_now().await;
            }
            if !removed.is_empty() {
                let shown = wire::secret_without_ends(secret);
                for (past, count) in removed.iter().zip(&mut digests.known) {
                    *count += usize::from(past.of_current(&shown).is_some());
                }
            }
            let is_variable = secret.labels.contains_key(environments::LABEL);
            let Some(value) = (has_texts || is_variable).then(|| current_value(context, secret)).flatten() else {
                continue;
            };
            let pieces = secret_pieces(secret, &value);
            let team = self.teams.owner(&secret.name);
            digests.marks.extend(pieces.iter().map(|piece| ((team, mark(piece.window, key, u32::BITS)), &secret.id)));
            // A value without a password in it, such as a port, may well be the same everywhere.
            if is_variable && !pieces.is_empty() {
                let root = context.keyring.master_key();
                let fingerprint = root.fingerprint(&context.config.cluster_id, "environments", &value);
                digests.variables.entry((team, fingerprint)).or_default().push(secret);
            }
        }
        digests.marks.sort_unstable_by_key(|(mark, _)| *mark);
        digests
    }

    /// The secrets whose value, or a password from it, is in a text of the service or config with that name.
    async fn secrets_in(
        &self,
        context: &Context,
        name: &str,
        text: &[u8],
        digests: &Digests<'_>,
        key: u64,
    ) -> Vec<&Secret> {
        let team = self.teams.owner(name);
        let mut candidates: BTreeSet<&SecretId> = BTreeSet::new();
        for (at, window) in text.windows(WINDOW).enumerate() {
            if at % BYTES_PER_TURN == 0 {
                yield_now().await;
            }
            let mark = (team, mark(window.try_into().unwrap_or_default(), key, u32::BITS));
            let first = digests.marks.partition_point(|(other, _)| *other < mark);
            let same = digests.marks[first..].iter().take_while(|(other, _)| *other == mark);
            candidates.extend(same.take(SECRETS_MAX).map(|(_, id)| *id));
        }
        let mut found = Vec::new();
        for secret in candidates.into_iter().filter_map(|id| self.secrets.get(id)) {
            yield_now().await;
            let pieces = current_value(context, secret).map(|value| secret_pieces(secret, &value)).unwrap_or_default();
            if pieces.iter().any(|piece| memchr::memmem::find(text, &piece.text).is_some()) {
                found.push(secret);
            }
        }
        found.sort_by_key(|secret| &secret.name);
        found.truncate(SECRETS_MAX);
        found
    }
}

fn current_value(context: &Context, secret: &Secret) -> Option<SecretBytes> {
    let version = secret.versions.get(&secret.current?)?;
    secret_values::open(context, &secret.id, &version.id, version.encrypted.as_ref()?).ok()
}

/// The passwords and keys in a value. The placeholders of a template are none, and other templates have them too.
fn secret_pieces(secret: &Secret, value: &SecretBytes) -> Vec<Piece> {
    if !is_sensitive(&secret.labels) {
        return Vec::new();
    }
    let mut found = pieces(value.expose());
    if secret.template != Template::None {
        found.retain(|piece| !piece.text.windows(2).any(|pair| pair == b"{{" || pair == b"}}"));
    }
    found
}

fn names(secrets: &[&Secret]) -> String {
    copies::list(&secrets.iter().map(|secret| secret.name.to_string()).collect::<Vec<_>>())
}

fn about(secrets: &[&Secret], finding: Finding) -> Finding {
    Finding { secrets: secrets.iter().take(SECRETS_MAX).map(|secret| secret.id.clone()).collect(), ..finding }
}

fn exposed(object: &str, place: &str, secrets: &[&Secret]) -> Option<Finding> {
    let command = format!("wardroom secret rotate {}", secrets.first()?.name);
    let what = format!("{place} contains the value of {}", names(secrets));
    let why = "every viewer can read it there; grant the secret instead, and rotate it".to_owned();
    Some(about(secrets, finding(Severity::Warning, Check::ExposedValue.about(object), what, why, command)))
}

fn in_several_environments(mut secrets: Vec<&Secret>) -> Option<Finding> {
    let environments: BTreeSet<&String> = secrets.iter().filter_map(|it| it.labels.get(environments::LABEL)).collect();
    if environments.len() < 2 {
        return None;
    }
    secrets.sort_by_key(|secret| &secret.name);
    let first = &secrets[0].name;
    let what = format!("{} have the same value", names(&secrets));
    let why = "a leak in one environment is a leak in the others".to_owned();
    let command = format!("wardroom secret rotate {first}");
    Some(about(&secrets, finding(Severity::Advice, Check::SameValue.about(first), what, why, command)))
}
