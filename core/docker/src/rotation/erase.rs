//! Ends a rotation with `--erase-old`: deletes the earlier versions, and stores the new value under the secret's base
//! name too (`db` beside `db_v2`), so that stack files deploy it.
//!
//! The new version itself is never deleted, so an interruption loses no value.

use std::collections::BTreeSet;

use tokio::time::Instant;
use wardroom_engine::{Engine, EngineError};
use wardroom_keys::SecretBytes;

use super::step::Rotation;
use super::{PROGRESS_TIMEOUT, PhaseOutcome, Round, StallTimers};
use crate::names::{display_name, version_labels};
use crate::objects::FileChange;
use crate::rotation_journal::{Journal, Phase, Progress};
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, jobs};
use crate::{deployments, read_values, stored_values};

/// The versions that a rotation away from `from_number` erases. An even earlier version stays if a service has it
/// beside a later one, for example to check old signatures.
pub(crate) fn old_versions<'a>(
    docker: &EngineObjects,
    secret: &'a VersionedSecret,
    from_number: u32,
) -> Vec<&'a Version> {
    let later = secret.stored_versions().filter(|version| version.number >= from_number);
    let later_ids: Vec<String> = later.map(|version| version.docker.id.clone()).collect();
    let is_kept = |version: &Version| {
        let mut specs = docker.services.iter().map(|service| &service.spec);
        version.number < from_number
            && specs.any(|spec| spec.has_version(&version.docker.id) && spec.has_any_version(&later_ids))
    };
    let is_old = |version: &Version| version.number <= from_number || !version.has_taken_effect();
    let mut versions: Vec<&Version> =
        secret.stored_versions().filter(|version| is_old(version) && !is_kept(version)).collect();
    // If Docker refuses a deletion, it is that of the base name. A rollback may then still need the others.
    versions.sort_by_key(|version| version.docker.spec.name != display_name(&secret.name));
    versions
}

/// Does the next step of the phase. If a container keeps a version, the journal records that, and the phase ends.
pub(super) async fn advance(
    engine: &Engine,
    rotation: Rotation<'_>,
    new_value: Option<&SecretBytes>,
    journal: &mut Journal,
    timers: &mut StallTimers,
) -> Result<PhaseOutcome, EngineError> {
    let Rotation { docker, secret, .. } = rotation;
    let Some(new) = secret.stored_version(rotation.new_id) else { return Ok(PhaseOutcome::Finished) };
    let was_redeployed = rotation.services().iter().any(|(service, _)| rotation.needs_update(&service.spec));
    if was_redeployed {
        journal.phase = Phase::Rolling;
        timers.erasing_since = None;
        return Ok(PhaseOutcome::Unfinished(Round::Changed));
    }

    let old_versions = old_versions(docker, secret, journal.from_number);
    let old_ids: Vec<String> = old_versions.iter().map(|old| old.docker.id.clone()).collect();
    if let Some(round) = release_from_services(engine, rotation, &old_ids, new).await? {
        return Ok(PhaseOutcome::Unfinished(round));
    }
    for old in &old_versions {
        let Some(host) = docker.host_with_version(&old.docker.id) else { continue };
        if timers.erasing_since.get_or_insert_with(Instant::now).elapsed() >= PROGRESS_TIMEOUT {
            return Ok(give_up(journal, old, &format!("a container on {host} still has it, or does not respond")));
        }
        let text = format!("a container on {host} still has {}", old.docker.spec.name);
        return Ok(PhaseOutcome::waiting(Progress { text, needs_operator: false }));
    }

    // Deployments fail while the base name is missing, so get the value first. A sync service creates that name itself.
    let base_name = display_name(&secret.name);
    let kept_base = secret
        .stored_versions()
        .find(|version| version.docker.spec.name == base_name && !old_ids.contains(&version.docker.id));
    let needs_base = kept_base.is_none() && secret.owner().is_none();
    let read_back = if needs_base && new_value.is_none() { read_back(engine, rotation, new).await } else { None };
    for old in old_versions {
        match engine.delete(&format!("/{}", secret.path_of(old))).await {
            // Docker refuses if a service has just been deployed with the version. The next round moves that service.
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
    }
    journal.base_id = kept_base.filter(|base| base.number == new.number).map(|base| base.docker.id.clone());
    match new_value.or(read_back.as_ref()) {
        _ if !needs_base => {}
        Some(value) => {
            let mut labels = new.inherited_labels();
            labels.extend(version_labels(base_name, new.number));
            let templating = &new.docker.spec.templating;
            journal.base_id =
                Some(stored_values::create(engine, &secret.name, base_name, value, labels, templating).await?);
        }
        None => {
            journal.failure_reason = format!(
                "{base_name} was not created again, because the value could not be read back; before the next \
                 deployment, write `name: {}` in the stack file, or rotate once more with --erase-old",
                new.docker.spec.name
            );
        }
    }
    Ok(PhaseOutcome::Finished)
}

/// Takes the old versions out of one finished job or one previous spec. Returns `None` once none has them.
async fn release_from_services(
    engine: &Engine,
    rotation: Rotation<'_>,
    old_ids: &[String],
    new: &Version,
) -> Result<Option<Round>, EngineError> {
    let docker = rotation.docker;
    for service in &docker.services {
        let name = &service.spec.name;
        if service.spec.has_any_version(old_ids) {
            if jobs::is_at_work(docker, service) {
                let text = format!("{name} runs once, and has the old version until it finishes");
                return Ok(Some(Round::Waiting(Progress { text, needs_operator: true })));
            }
            if jobs::runs_once(docker, service) {
                deployments::update_files(engine, docker, service, &rotation.journal.id, |_, version| {
                    if old_ids.contains(&version.id) { FileChange::SwitchTo(new.name()) } else { FileChange::Keep }
                })
                .await?;
                return Ok(Some(Round::Changed));
            }
        } else if old_ids.iter().any(|id| service.previous_spec_has_version(id))
            && !jobs::would_run_again(docker, service)
        {
            if let Some(obstacle) = deployments::update_in_progress(docker, service) {
                let text = format!("{name} {obstacle}");
                return Ok(Some(Round::Waiting(Progress { text, needs_operator: obstacle.needs_operator() })));
            }
            deployments::drop_previous_spec(engine, service).await?;
            return Ok(Some(Round::Changed));
        }
    }
    Ok(None)
}

/// Gets the value of a resumed rotation from Docker. It uses only the images of services that get the value anyway.
async fn read_back(engine: &Engine, rotation: Rotation<'_>, new: &Version) -> Option<SecretBytes> {
    if rotation.secret.is_config() {
        return stored_values::decode_config(new).ok().map(SecretBytes::new);
    }
    let wanted = [(new.docker.id.clone(), new.docker.spec.name.clone())];
    let users = rotation.docker.services.iter().filter(|service| service.spec.has_version(rotation.new_id));
    let mut images: BTreeSet<&String> = users.map(|service| &service.spec.task_template.container_spec.image).collect();
    images.extend(rotation.journal.services.iter().map(|service| &service.image).filter(|image| !image.is_empty()));
    for image in images {
        if let Some(value) = read_values::read(engine, image, &wanted).await.unwrap_or_default().pop()
            && stored_values::has_value(engine, rotation.secret, new, &value).await.ok()?
        {
            return Some(value);
        }
    }
    None
}

fn give_up(journal: &mut Journal, old: &Version, reason: &str) -> PhaseOutcome {
    journal.failure_reason = format!("{} was not removed: {reason}", old.docker.spec.name);
    journal.erases_old = false;
    PhaseOutcome::Finished
}
