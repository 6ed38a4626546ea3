//! Reports values and logins that end soon.

use wardroom_api::{ClusterView, cause_at_source};

use super::{About, Check, Findings, Severity};
use crate::due::{self, SOON_MS};
use crate::sources::Source;
use crate::states::States;
use crate::time;

pub(super) fn add_findings(view: &ClusterView, states: &States, now_ms: i64, findings: &mut Findings) {
    let ends = |at_ms: i64| {
        format!("{} {}", if at_ms > now_ms { "expires" } else { "expired" }, time::relative(now_ms, at_ms))
    };
    let ending = states.ending_before(now_ms.saturating_add(SOON_MS));
    for (at_ms, secret) in ending.filter_map(|(at_ms, id)| Some((at_ms, view.secrets.get(id)?))) {
        let has_ended = at_ms <= now_ms;
        if !has_ended && due::is_replaced_in_time(secret) {
            continue;
        }
        let readers = states.readers(&secret.id);
        let severity = if has_ended && !readers.is_empty() { Severity::Failure } else { Severity::Warning };
        let name = &secret.name;
        let what = format!("the {} in {name} {}", due::kind_of_value(secret), ends(at_ms));
        let why = if readers.is_empty() { readers } else { format!("used by {readers}") };
        let finding = findings.add(severity, Check::SecretEnds.about(name), what, About::Secret(secret.id.clone()));
        finding.why(why).command(format!("wardroom secret rotate {name}"));
    }
    for source in Source::all(view) {
        let Some(at_ms) = source.credentials_expire_at_ms().filter(|at_ms| at_ms.saturating_sub(now_ms) < SOON_MS)
        else {
            continue;
        };
        let name = source.name();
        let verb = if at_ms > now_ms { "expire" } else { "expired" };
        let what = format!("the credentials of source {name} {verb} {}", time::relative(now_ms, at_ms));
        let finding = findings.add(Severity::Warning, Check::LoginEnds.about(name), what, About::Sources);
        finding.command(source.new_login_command());
    }
}

/// Reports sources whose login the leader cannot renew. No secret has to follow such a source for it to matter.
pub(super) fn about_renewals(view: &ClusterView, findings: &mut Findings) {
    let statuses = view.leader().into_iter().flat_map(|leader| &leader.sources);
    for status in statuses.filter(|status| !status.credentials_error.is_empty()) {
        let name = &status.name;
        let what = format!("the credentials of source {name} cannot be renewed");
        let why = cause_at_source(&status.credentials_error).unwrap_or(&status.credentials_error);
        let finding = findings.add(Severity::Warning, Check::Source.about(name), what, About::Sources);
        finding.why(why).command(format!("wardroom source test {name}"));
    }
}
