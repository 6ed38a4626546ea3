//! Finds values that are exposed: in a service's environment variable, in a config, in two environments at once, or
//! current although they were revoked, or an operator who could read them was removed.
//!
//! Values are decrypted one at a time, and wiped immediately. Only short keyed hashes and keyed fingerprints of them
//! are kept, and only during a check.
//!
//! Everyone can see the findings, so only objects of the same team are compared. Otherwise a team member could guess
//! another team's value, put the guess into a config, and learn from the findings whether it was right.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::yield_now;
use wardroom_api::scan::{Piece, WINDOW, extract_pieces, mark};
use wardroom_api::{FormerAccess, v1};
use wardroom_keys::SecretBytes;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{SecretId, ServiceId};
use wardroom_state::model::monitoring::{Finding, Severity};
use wardroom_state::model::secret::{Secret, SharedValue, Template, is_sensitive};
use wardroom_state::model::service::Service;
use wardroom_state::model::team::Teams;
use wardroom_state::validate::{CONFIG_PREFIX, SOURCE_PREFIX};
use wardroom_state::{Objects, State};
use wardroom_view::attention::Check;
use wardroom_view::exposure::known_values::PastAccess;
use wardroom_view::{copies, environments};

use super::activity::new_finding;
use crate::context::Context;
use crate::replica::{discard_queued, next_change};
use crate::value_keys::ValueKeys;
use crate::{secret_values, wire};

/// The kinds of problem that are found by examining the secrets' values.
pub(super) const CHECKS: [Check; 4] =
    [Check::ExposedValue, Check::RevokedValue, Check::SameValue, Check::FormerOperator];
/// How long to pause after a search, for each secret and each KiB of configs that it covered. This is several hundred
/// times as long as searching them takes, so that the search uses little of the leader's CPU time.
const PAUSE_PER_UNIT: Duration = Duration::from_millis(6);
/// The search yields to other async tasks after this many secrets.
const SECRETS_PER_TURN: usize = 32;
/// The search yields to other async tasks after this many bytes of a config or an environment variable.
const BYTES_PER_TURN: usize = 8 * 1024;
/// The maximum number of secrets that a finding lists. It also limits how many secrets can match at one position of a
/// searched text.
const SECRETS_MAX: usize = 20;
/// The length, in bits, of the hashes with which configs and environment variables are searched for secret values.
const MARK_BITS: u32 = u32::BITS;

/// Searches for exposed secret values, and publishes the result to `findings`. The search is repeated whenever secrets,
/// services, operators or teams change.
pub(super) async fn run(context: &Context, findings: watch::Sender<Option<Vec<Finding>>>) {
    let mut applied = context.replica.subscribe();
    loop {
        // Wait first, so that one search covers a whole series of changes.
        let delay = Duration::from_millis(context.replica.read(|state| state.monitoring().delay_ms()));
        tokio::time::sleep(delay / 2).await;
        discard_queued(&mut applied);

        let search_input = context.replica.read(SearchInput::new);
        findings.send_replace(Some(search_input.findings(context).await));
        // Pause in proportion to the work done, to limit the share of the leader's CPU time that searches take.
        let pause = PAUSE_PER_UNIT * u32::try_from(search_input.units_of_work()).unwrap_or(u32::MAX);
        drop(search_input);

        tokio::time::sleep(pause).await;
        if !next_change(&mut applied, |applied| applied.touches(affects_findings)).await {
            return;
        }
    }
}

fn affects_findings(key: &ObjectKey) -> bool {
    matches!(key, ObjectKey::Secret(_) | ObjectKey::Service(_) | ObjectKey::Operator(_) | ObjectKey::Teams)
}

/// A copy of the parts of the cluster state that the search for exposed values needs, so that the state is not locked
/// during the search. The copy is cheap, because it shares the secrets and services with the state.
struct SearchInput {
    secrets: Objects<SecretId, Secret>,
    services: Objects<ServiceId, Service>,
    configs: Vec<Secret>,
    shared_values: BTreeMap<SecretId, BTreeSet<SharedValue>>,
    teams: Teams,
    /// The names of the operators who were removed from the cluster, and have not been added again since.
    removed_operator_names: BTreeSet<String>,
    former_operators: Vec<v1::FormerOperator>,
    access_history: Option<v1::AccessHistory>,
}

/// The team that owns a secret, and a short keyed hash of [`WINDOW`] bytes from its value.
///
/// A text is searched by hashing each run of that many bytes and looking the result up. Because the team is part of the
/// mark, a text only matches secrets of its own team.
type Mark<'a> = (Option<&'a str>, u32);

/// Hashes and counts derived from the secret values. The search works with these, so that it does not have to keep the
/// plaintext in memory.
#[derive(Default)]
struct ValueIndex<'a> {
    /// The key for the hashes in `piece_hashes`. Each search uses a new random key.
    hash_key: u64,
    /// A short hash of each password or key found in the secret values, with the secret that contains it. Sorted by
    /// hash, for binary search.
    piece_hashes: Vec<(Mark<'a>, &'a SecretId)>,
    /// The secrets that belong to an environment, such as staging, grouped by team and by a fingerprint of the value.
    /// The secrets in one group have the same value.
    environment_secrets_by_value: BTreeMap<(Option<&'a str>, [u8; 32]), Vec<&'a Secret>>,
    /// For each of [`SearchInput::removed_operator_names`], the number of current values that this operator could read.
    readable_counts: Vec<usize>,
}

impl SearchInput {
    fn new(state: &State) -> Self {
        let former_operators: Vec<_> =
            state.monitoring().former_operators.iter().map(wire::former_operator_to_proto).collect();
        let former_names = former_operators.iter().map(|operator| operator.name.clone());
        let removed_operator_names =
            former_names.filter(|name| state.operator_named(name, state.at_ms()).is_none()).collect();
        Self {
            secrets: state.secrets().clone(),
            services: state.services().clone(),
            configs: state.secrets_with_prefix(CONFIG_PREFIX).cloned().collect(),
            shared_values: state.all_shared_values().clone(),
            teams: state.teams().clone(),
            removed_operator_names,
            former_operators,
            access_history: wire::access_history_to_proto(state),
        }
    }

    /// Estimates the cost of a search: one unit for each secret, and one for each KiB of configs.
    fn units_of_work(&self) -> usize {
        let config_versions = self.configs.iter().filter_map(|config| config.versions.get(&config.current?));
        self.secrets.len() + config_versions.map(|version| version.size as usize / 1024).sum::<usize>()
    }

    /// Finds the secret values that appear in a config or an environment variable, that are the same in several
    /// environments, or that a removed operator could read.
    async fn findings(&self, context: &Context) -> Vec<Finding> {
        let value_index = self.index_values(context).await;
        let mut findings = self.find_exposed_values(context, &value_index).await;
        findings.extend(value_index.environment_secrets_by_value.into_values().filter_map(same_value_finding));
        findings.extend(self.find_revoked_values(context));
        // `readable_counts` says, for each removed operator, how many current values that operator could read.
        for (name, readable_values) in self.removed_operator_names.iter().zip(value_index.readable_counts) {
            if readable_values > 0 {
                findings.push(former_operator_finding(name, readable_values));
            }
        }
        findings
    }

    /// Finds the secrets whose current value has a key of a version that was revoked or erased.
    fn find_revoked_values(&self, context: &Context) -> impl Iterator<Item = Finding> {
        let all = self.shared_values.iter().flat_map(|(id, values)| values.iter().map(move |shared| (id, shared)));
        let findings = all.filter_map(|(id, shared)| {
            let (erased, secret) = (self.secrets.get(id)?, self.secrets.get(&shared.other_secret)?);
            let has_key = || current_value(context, secret).is_some_and(|value| !ValueKeys::of(&value).is_empty());
            let is_back = erased.versions.get(&shared.version)?.encrypted.is_none()
                && secret.current == Some(shared.other_version)
                && self.teams.owner(&erased.name) == self.teams.owner(&secret.name)
                && is_sensitive(&secret.labels)
                && !is_config_or_source(erased)
                && !is_config_or_source(secret)
                && (secret.id == erased.id || has_key());
            is_back.then(|| (&secret.id, revoked_value_finding(secret, erased, shared.version)))
        });
        BTreeMap::from_iter(findings).into_values()
    }

    /// Searches the services' environment variables and the configs for the values of secrets.
    async fn find_exposed_values(&self, context: &Context, value_index: &ValueIndex<'_>) -> Vec<Finding> {
        let mut findings = Vec::new();
        for service in self.services.values() {
            for (variable, text) in service.spec.run.env.iter().filter_map(|entry| entry.split_once('=')) {
                let secrets = self.find_secrets_in(context, &service.spec.name, text.as_bytes(), value_index).await;
                let object = format!("{}/{variable}", service.spec.name);
                let location = format!("variable {variable} of service {}", service.spec.name);
                if let Some(finding) = exposed_value_finding(&object, &location, &secrets) {
                    findings.push(finding);
                }
            }
        }

        for config in &self.configs {
            let Some(text) = current_value(context, config) else { continue };
            let secrets = self.find_secrets_in(context, &config.name, text.expose(), value_index).await;
            // `config/NAME` becomes `config NAME`.
            let location = config.name.replacen('/', " ", 1);
            if let Some(finding) = exposed_value_finding(&config.name, &location, &secrets) {
                findings.push(finding);
            }
        }
        findings
    }

    /// Goes through all secrets once, and collects what the checks need to know about their current values. A value is
    /// decrypted only if there is something to compare it with.
    async fn index_values(&self, context: &Context) -> ValueIndex<'_> {
        // The values are searched for by short keyed hashes. Each search uses a new key.
        let mut key_bytes = [0; 8];
        context.random.fill(&mut key_bytes);
        let hash_key = u64::from_le_bytes(key_bytes);
        let mut value_index = ValueIndex {
            hash_key,
            readable_counts: vec![0; self.removed_operator_names.len()],
            ..ValueIndex::default()
        };

        let has_texts_to_search =
            !self.configs.is_empty() || self.services.values().any(|service| !service.spec.run.env.is_empty());
        let past_accesses: Vec<PastAccess<'_>> = self
            .removed_operator_names
            .iter()
            .map(|name| {
                PastAccess::for_operator(name, self.access_history.as_ref(), &self.former_operators, context.now_ms())
            })
            .collect();

        for (index, secret) in self.secrets.values().filter(|secret| !is_config_or_source(secret)).enumerate() {
            if index % SECRETS_PER_TURN == 0 {
                yield_now().await;
            }
            value_index.count_if_readable(secret, &past_accesses);
            if has_texts_to_search || is_environment_variable(secret) {
                value_index.add_value(context, secret, self.teams.owner(&secret.name));
            }
        }
        value_index.piece_hashes.sort_unstable_by_key(|(mark, _)| *mark);
        value_index
    }

    /// Finds the secrets whose value, or a password in it, occurs in `text`. `object_name` is the name of the service
    /// or config that has the text, and only secrets of the same team are considered.
    async fn find_secrets_in(
        &self,
        context: &Context,
        object_name: &str,
        text: &[u8],
        value_index: &ValueIndex<'_>,
    ) -> Vec<&Secret> {
        let team = self.teams.owner(object_name);
        // Hash the bytes at each position of the text, and look the hash up among those of the secrets.
        let mut candidates: BTreeSet<&SecretId> = BTreeSet::new();
        for (offset, window) in text.windows(WINDOW).enumerate() {
            if offset % BYTES_PER_TURN == 0 {
                yield_now().await;
            }
            let window_hash = (team, mark(window.try_into().unwrap_or_default(), value_index.hash_key, MARK_BITS));
            let first_match = value_index.piece_hashes.partition_point(|(other, _)| *other < window_hash);
            let matches = value_index.piece_hashes[first_match..].iter().take_while(|(other, _)| *other == window_hash);
            candidates.extend(matches.take(SECRETS_MAX).map(|(_, id)| *id));
        }

        // The hashes are short and can match by chance. So decrypt each candidate again, and check that it really
        // occurs in the text.
        let mut secrets = Vec::new();
        for secret in candidates.into_iter().filter_map(|id| self.secrets.get(id)) {
            yield_now().await;
            let pieces = match current_value(context, secret) {
                Some(value) => sensitive_pieces(secret, &value),
                None => continue,
            };
            if pieces.iter().any(|piece| memchr::memmem::find(text, &piece.text).is_some()) {
                secrets.push(secret);
            }
        }
        secrets.sort_by_key(|secret| &secret.name);
        secrets.truncate(SECRETS_MAX);
        secrets
    }
}

impl<'a> ValueIndex<'a> {
    /// Adds one to `readable_counts` for each former operator who was able to read the secret's current value.
    /// `past_accesses` describes those operators, in the same order.
    fn count_if_readable(&mut self, secret: &Secret, past_accesses: &[PastAccess<'_>]) {
        if past_accesses.is_empty() {
            return;
        }
        let wire_secret = wire::secret_basics_to_proto(secret);
        for (access, count) in past_accesses.iter().zip(&mut self.readable_counts) {
            if access.knowledge_of_current(&wire_secret).is_some() {
                *count += 1;
            }
        }
    }

    /// Decrypts the secret's current value, and adds a hash of each password or key in it to `piece_hashes`. If the
    /// secret belongs to an environment, it is also added to `environment_secrets_by_value`. `team` is the team that
    /// owns the secret.
    fn add_value(&mut self, context: &Context, secret: &'a Secret, team: Option<&'a str>) {
        let Some(value) = current_value(context, secret) else { return };
        let pieces = sensitive_pieces(secret, &value);
        for piece in &pieces {
            // `mark` computes a short keyed hash. It covers only a few distinctive bytes of the piece, its window.
            let piece_hash = (team, mark(piece.window, self.hash_key, MARK_BITS));
            self.piece_hashes.push((piece_hash, &secret.id));
        }

        // It is fine for a value without a password in it, such as a port number, to be the same in all environments.
        // So leave such values out of the comparison.
        if is_environment_variable(secret) && !pieces.is_empty() {
            let master_key = context.keyring.master_key();
            let fingerprint = master_key.fingerprint(&context.config.cluster_id, "environments", &value);
            self.environment_secrets_by_value.entry((team, fingerprint)).or_default().push(secret);
        }
    }
}

fn is_config_or_source(secret: &Secret) -> bool {
    secret.name.starts_with(CONFIG_PREFIX) || secret.name.starts_with(SOURCE_PREFIX)
}

/// Whether the secret is a variable of an environment, such as staging or production.
fn is_environment_variable(secret: &Secret) -> bool {
    secret.labels.contains_key(environments::LABEL)
}

/// Decrypts the secret's current value. Returns `None` if it has none, or if decryption fails.
fn current_value(context: &Context, secret: &Secret) -> Option<SecretBytes> {
    let version = secret.versions.get(&secret.current?)?;
    secret_values::decrypt(context, &secret.id, &version.id, version.encrypted.as_ref()?).ok()
}

/// Extracts the parts of a value that look like passwords or keys. Returns nothing if the secret is labeled as not
/// sensitive.
///
/// In a template, parts with `{{` or `}}` are skipped. Placeholders are not secret, and other templates contain the
/// same ones.
fn sensitive_pieces(secret: &Secret, value: &SecretBytes) -> Vec<Piece> {
    if !is_sensitive(&secret.labels) {
        return Vec::new();
    }
    let mut pieces = extract_pieces(value.expose());
    if secret.template != Template::None {
        pieces.retain(|piece| !piece.text.windows(2).any(|pair| pair == b"{{" || pair == b"}}"));
    }
    pieces
}

/// The names of the secrets, as a list for use in a sentence.
fn list_names(secrets: &[&Secret]) -> String {
    copies::abbreviated_list(&secrets.iter().map(|secret| secret.name.to_string()).collect::<Vec<_>>())
}

/// Records in the finding which secrets it is about.
fn with_secrets(finding: Finding, secrets: &[&Secret]) -> Finding {
    Finding { secrets: secrets.iter().take(SECRETS_MAX).map(|secret| secret.id.clone()).collect(), ..finding }
}

/// Builds the finding for a variable or config that contains the values of `secrets`, or returns `None` if there are
/// none. `object` goes into the finding's name, and `location` into its text.
fn exposed_value_finding(object: &str, location: &str, secrets: &[&Secret]) -> Option<Finding> {
    let first_secret = secrets.first()?;
    let what = format!("{location} contains the value of {}", list_names(secrets));
    let why = "every viewer can read it there; grant the secret instead, and rotate it".to_owned();
    let command = format!("wardroom secret rotate {}", first_secret.name);
    let finding = new_finding(Severity::Warning, Check::ExposedValue.finding_name(object), what, why, command);
    Some(with_secrets(finding, secrets))
}

fn revoked_value_finding(secret: &Secret, erased: &Secret, version: u32) -> Finding {
    let origin = format!("{}@{version}", erased.name);
    let what = format!("{} has a password or key of {origin}, which was revoked or erased", secret.name);
    let why = format!("it may have leaked, or no longer work; give {} a value with new keys", secret.name);
    let name = Check::RevokedValue.finding_name(&secret.name);
    let finding = new_finding(Severity::Warning, name, what, why, format!("wardroom secret exposure {origin}"));
    with_secrets(finding, &[secret, erased])
}

/// Builds a finding if `secrets`, which all have the same value, belong to more than one environment.
fn same_value_finding(mut secrets: Vec<&Secret>) -> Option<Finding> {
    let environments: BTreeSet<&String> =
        secrets.iter().filter_map(|secret| secret.labels.get(environments::LABEL)).collect();
    if environments.len() < 2 {
        return None;
    }

    secrets.sort_by_key(|secret| &secret.name);
    let first_name = &secrets[0].name;
    let what = format!("{} have the same value", list_names(&secrets));
    let why = "a leak in one environment is a leak in the others".to_owned();
    let command = format!("wardroom secret rotate {first_name}");
    let finding = new_finding(Severity::Advice, Check::SameValue.finding_name(first_name), what, why, command);
    Some(with_secrets(finding, &secrets))
}

/// Builds the finding for a removed operator who could read `readable_values` values that are still current.
fn former_operator_finding(operator: &str, readable_values: usize) -> Finding {
    let what = FormerAccess { operator, readable_values }.to_string();
    let command = format!("wardroom operator exposure --rotate {operator}");
    new_finding(Severity::Advice, Check::FormerOperator.finding_name(operator), what, String::new(), command)
}
