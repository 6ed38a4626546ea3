//! Builds the requests that change the cluster's settings and join tokens.

use wardroom_api::v1;
use wardroom_report::{Report, sanitize};
use wardroom_spec::duration;

use crate::nouns::swarm::join_token::SwarmJoinToken;
use crate::nouns::swarm::update::SwarmUpdate;

/// Builds the request for `swarm update`. Settings whose options are omitted keep their values.
pub fn update_request(update: &SwarmUpdate) -> Result<v1::UpdateClusterRequest, Report> {
    let refuse_runners = (update.runners || update.no_runners).then_some(update.no_runners);
    let request = v1::UpdateClusterRequest {
        certificate_lifetime_ms: update.cert_expiry.map(duration::millis),
        heartbeat_ms: update.dispatcher_heartbeat.map(duration::millis),
        task_history: update.task_history_limit,
        snapshot_every: update.snapshot_interval,
        autolock: update.autolock,
        refuse_env: update.refuse_env,
        operators_on_managers: update.operators_on_managers,
        group_admins: update.group_admins,
        old_cluster_gone: update.old_cluster_gone,
        refuse_runners,
        ..Default::default()
    };
    if request == v1::UpdateClusterRequest::default() {
        return Err(Report::usage("nothing to change").hint(
            "specify --autolock, --cert-expiry, --dispatcher-heartbeat, --task-history-limit, --snapshot-interval, \
             --refuse-env, --operators-on-managers, --group-admins, --runners, --no-runners or --old-cluster-gone",
        ));
    }
    Ok(request)
}

pub fn rotate_join_token_request(arguments: &SwarmJoinToken) -> Result<v1::RotateJoinTokenRequest, Report> {
    Ok(v1::RotateJoinTokenRequest {
        role: role(&arguments.role)?.into(),
        // A limit of 0 means no limit.
        ttl_ms: duration::millis(arguments.ttl.unwrap_or_default()),
        max_uses: arguments.max_uses.unwrap_or_default(),
    })
}

pub fn role(text: &str) -> Result<v1::Role, Report> {
    match text {
        "worker" => Ok(v1::Role::Worker),
        "manager" => Ok(v1::Role::Manager),
        other => Err(Report::usage(format!("unknown role {}", sanitize(other))).hint("use worker or manager")),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use wardroom_report::Exit;

    use super::*;

    #[test]
    fn only_given_options_change() {
        assert_eq!(update_request(&SwarmUpdate::default()).unwrap_err().exit, Exit::Usage);
        let given = update_request(&SwarmUpdate {
            cert_expiry: Some(Duration::from_secs(3600)),
            task_history_limit: Some(0),
            ..SwarmUpdate::default()
        })
        .unwrap();
        assert_eq!(given.certificate_lifetime_ms, Some(3_600_000));
        assert_eq!((given.task_history, given.heartbeat_ms), (Some(0), None));
        assert_eq!(given.autolock, None);
        let off = SwarmUpdate { autolock: Some(false), ..SwarmUpdate::default() };
        assert_eq!(update_request(&off).unwrap().autolock, Some(false));
    }

    #[test]
    fn the_hint_for_an_empty_update_names_every_setting() {
        let hint = update_request(&SwarmUpdate::default()).unwrap_err().hint.unwrap();
        let command = <SwarmUpdate as clap::Args>::augment_args(clap::Command::new("update"));
        for option in command.get_arguments().filter_map(clap::Arg::get_long).filter(|option| *option != "detach") {
            assert!(hint.contains(&format!("--{option}")), "{option}");
        }
    }

    #[test]
    fn only_two_roles_have_tokens() {
        assert_eq!(role("boss").unwrap_err().message, "unknown role boss");
    }
}
