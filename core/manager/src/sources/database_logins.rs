//! Decides when an old database login may be closed, because no program can still use it.
//!
//! A task that has read the new login may have other processes that still use the old one, like the workers of a web
//! server. So a task counts at once only if it started with the new login. For any other task, the old login stays open
//! for some hours after it has read the new one. A task whose node is down gets as many hours for its return.

use std::collections::BTreeMap;

use wardroom_state::State;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::Secret;
use wardroom_state::model::service::Executor;
use wardroom_state::model::task::{SecretFile, Task};

use crate::sources::requests;
use crate::stale_values::{VersionInUse, proven_since_ms, swarm_user_of_earlier, user_of_earlier, uses};

/// The newest version of each secret when this leader closed its previous login. Every rotation creates a newer
/// version, even if it is rolled back. A new leader closes the login again, which changes nothing.
pub(crate) type Closed = BTreeMap<SecretId, u32>;

/// Extra time for a program that has just read the old login and is about to use it.
const GRACE_MS: i64 = 1_000;
/// Time between closing a login and reusing its account. Without it, a late request to close the old login could close
/// the new one.
const CLOSING_MS: i64 = 1_000;
/// Hours for the other processes of a task that has read the new login. `MariaDB` ends idle connections after 8 hours,
/// and the program then has to log in again.
pub(crate) const LINGER_HOURS: i64 = 12;

/// The newest version of a secret whose previous login has to be closed, and the source of that login.
pub(crate) fn open_login<'a>(closed: &Closed, secret: &'a Secret) -> Option<(u32, &'a str)> {
    let from = requests::logins(secret)?;
    let newest = secret.versions.keys().next_back().copied().unwrap_or(0);
    let is_open = newest >= 2 && secret.current.is_some() && closed.get(&secret.id) != Some(&newest);
    is_open.then_some((newest, from))
}

/// When the secret's previous login can be closed. `None` if it is closed, or as long as only a change of the state can
/// end its use.
pub(crate) fn closable_at_ms(state: &State, closed: &Closed, secret: &Secret) -> Option<i64> {
    open_login(closed, secret).filter(|_| state.outside_held_since_ms().is_none())?;
    unused_at_ms(state, &secret.id)
}

/// From when on no program uses the previous login; `None` while a program does, or may do so without a known end.
fn unused_at_ms(state: &State, secret: &SecretId) -> Option<i64> {
    let is_used = user_of_earlier(state, secret).is_some() || swarm_user_of_earlier(state, secret).is_some();
    if state.running_rotation(secret).is_some() || is_used {
        return None;
    }
    let ended = state.rotations_of(secret).map(|rotation| rotation.finished_at_ms).max();
    let Some(ended_ms) = ended else {
        // The first login has no previous one.
        return Some(0);
    };
    let lingers = last_possible_user(state, secret).map_or(0, |(_, until_ms)| until_ms);
    Some(ended_ms.saturating_add(GRACE_MS).max(lingers))
}

/// Whether the account of the previous login can get a new password.
pub(crate) fn is_free(state: &State, secret: &SecretId, now_ms: i64) -> bool {
    unused_at_ms(state, secret).is_some_and(|at_ms| at_ms.saturating_add(CLOSING_MS) <= now_ms)
}

/// The task whose processes may use the previous login for longest, and until when.
pub(crate) fn last_possible_user<'a>(state: &'a State, secret: &SecretId) -> Option<(&'a Task, i64)> {
    let live = state.tasks_with(secret).filter(|task| task.is_placed_and_live());
    let lingering = live.flat_map(|task| {
        let files = task.files.iter().filter(|file| file.secret == *secret);
        files.filter_map(move |file| Some((task, lingers_until_ms(state, task, file)?)))
    });
    lingering.max_by_key(|(_, until_ms)| *until_ms)
}

fn lingers_until_ms(state: &State, task: &Task, file: &SecretFile) -> Option<i64> {
    let lacks_login = proven_since_ms(state, task, file).is_none()
        || state.secrets().get(&file.secret).is_some_and(|secret| secret.current != Some(file.version));
    let uses_other = matches!(uses(state, task, file), VersionInUse::Earlier(..) | VersionInUse::Unknown);
    if state.is_unreachable(task) && (lacks_login || uses_other) {
        let down_since_ms = state.nodes().get(task.node.as_ref()?)?.state_since_ms;
        return Some(down_since_ms.saturating_add(LINGER_HOURS * 3_600_000));
    }
    let delivered_ms = proven_since_ms(state, task, file)?;
    // Programs of the host that read these files do not restart with the task, except those of `wardroom run`.
    let spec = state.services().get(&task.service).map(|service| &service.spec);
    let is_of_host = spec.is_some_and(|spec| spec.run.executor == Executor::Files && !spec.one_off);
    // A new task runs its reload hook, by which an operator restarts them.
    let has_hook = spec.is_some_and(|spec| spec.run.reload.is_some());
    if delivered_ms <= task.status.running_since_ms && (!is_of_host || has_hook) {
        return None;
    }
    let from_ms = match uses(state, task, file) {
        VersionInUse::Present(read_ms) => read_ms,
        _ if is_of_host => delivered_ms,
        // The program has read neither login.
        _ => return None,
    };
    Some(from_ms.saturating_add(LINGER_HOURS * 3_600_000))
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::Command;
    use wardroom_state::model::rotation::RotationSteer;
    use wardroom_state::model::secret::Schedule;
    use wardroom_state::model::service::{Mode, OnChange};

    use super::*;
    use crate::reconcile::cluster_fixture::{Programs, TestCluster};

    /// Two tasks that have read a database login.
    fn cluster(change: OnChange) -> TestCluster {
        let mut cluster = TestCluster::with_workers(1);
        cluster.programs = Programs::ReadAtStart;
        cluster.secret("db");
        cluster.set_max_age("db", 86_400_000);
        cluster.set_schedule("db", Some(Schedule::Follow { from: "pg:app".into(), every_ms: 0 }));
        cluster.service("web", Mode::Replicated(2), vec![TestCluster::grant("db", change)]);
        cluster.settle_in_time();
        cluster.wait_ms(1_000);
        cluster
    }

    fn closable_at_ms(cluster: &TestCluster, closed: &Closed) -> Option<i64> {
        super::closable_at_ms(&cluster.state, closed, &cluster.state.secrets()[&SecretId::new("db")])
    }

    fn can_close(cluster: &TestCluster, closed: &Closed) -> bool {
        closable_at_ms(cluster, closed).is_some_and(|at_ms| at_ms <= cluster.now_ms)
    }

    #[test]
    fn the_old_login_stays_open_for_hours_after_a_task_has_read_the_new_one() {
        let mut cluster = cluster(OnChange::Swap);
        let unused = |cluster: &TestCluster| unused_at_ms(&cluster.state, &SecretId::new("db"));
        assert_eq!(unused(&cluster), Some(0), "the first rotation need not wait");
        assert!(!can_close(&cluster, &Closed::new()), "the first login has no previous one");
        cluster.rotate("db");
        cluster.settle_in_time();
        assert_eq!(unused(&cluster), None, "both programs have read only the old login");
        cluster.programs = Programs::ReadAgain;
        cluster.settle_in_time();
        let until = cluster.now_ms + LINGER_HOURS * 3_600_000;
        assert_eq!(unused(&cluster), Some(until));
        assert_eq!(closable_at_ms(&cluster, &Closed::new()), Some(until));
        cluster.now_ms = until;
        assert!(can_close(&cluster, &Closed::new()));
        assert!(!can_close(&cluster, &Closed::from([(SecretId::new("db"), 2)])));
    }

    #[test]
    fn a_login_that_only_ended_tasks_used_is_closed_at_once() {
        let mut cluster = cluster(OnChange::Restart);
        cluster.rotate("db");
        cluster.settle_in_time();
        cluster.wait_ms(GRACE_MS);
        assert!(can_close(&cluster, &Closed::new()));
    }

    #[test]
    fn the_new_login_is_closed_after_a_rollback() {
        let mut cluster = cluster(OnChange::Restart);
        cluster.rotate("db");
        cluster.settle_in_time();
        let closed = Closed::from([(SecretId::new("db"), 2)]);
        let rotation = cluster.rotate("db");
        cluster.apply(Command::SteerRotation { rotation, steer: RotationSteer::Cancel });
        assert!(!can_close(&cluster, &closed), "the rollback is not finished");
        cluster.settle_in_time();
        cluster.wait_ms(GRACE_MS);
        let secret = &cluster.state.secrets()[&SecretId::new("db")];
        assert_eq!(secret.current, Some(2));
        assert!(can_close(&cluster, &closed));
    }
}
