//! Reports values that expire soon, and credentials of sources that expire soon or cannot be renewed.

use wardroom_api::{ClusterView, cause_at_source};

use super::{About, Check, Findings, Severity};
use crate::due::{self, WARNING_PERIOD_MS};
use crate::secret_index::SecretIndex;
use crate::sources::Source;
use crate::time;

pub(super) fn add_findings(view: &ClusterView, secret_index: &SecretIndex, now_ms: i64, findings: &mut Findings) {
    report_expiring_values(view, secret_index, now_ms, findings);
    report_expiring_source_credentials(view, now_ms, findings);
}

/// Reports values that have expired, and values that expire soon unless their schedule replaces them in time.
fn report_expiring_values(view: &ClusterView, secret_index: &SecretIndex, now_ms: i64, findings: &mut Findings) {
    for (expires_ms, secret_id) in secret_index.expiring_before(now_ms.saturating_add(WARNING_PERIOD_MS)) {
        let Some(secret) = view.secrets.get(secret_id) else { continue };
        let has_expired = expires_ms <= now_ms;
        if !has_expired && due::is_replaced_in_time(secret) {
            continue;
        }

        let services = secret_index.granted_service_names(&secret.id);
        let severity = if has_expired && !services.is_empty() { Severity::Failure } else { Severity::Warning };
        let name = &secret.name;
        let verb = if has_expired { "expired" } else { "expires" };
        let what = format!("the {} in {name} {verb} {}", due::value_noun(secret), time::relative(now_ms, expires_ms));
        let why = if services.is_empty() { String::new() } else { format!("used by {services}") };
        findings
            .add(severity, Check::SecretExpiry.finding_name(name), what, About::Secret(secret.id.clone()))
            .why(why)
            .command(format!("wardroom secret rotate {name}"));
    }
}

fn report_expiring_source_credentials(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    for source in Source::all(view) {
        let Some(expires_ms) = source.credentials_expire_at_ms() else { continue };
        if expires_ms.saturating_sub(now_ms) >= WARNING_PERIOD_MS {
            continue;
        }
        let name = source.name();
        let verb = if expires_ms > now_ms { "expire" } else { "expired" };
        let what = format!("the credentials of source {name} {verb} {}", time::relative(now_ms, expires_ms));
        findings
            .add(Severity::Warning, Check::SourceCredentialsExpiry.finding_name(name), what, About::Sources)
            .command(source.replace_credentials_command());
    }
}

/// Reports each source (an external store or database) for which the leader cannot renew its own login credentials,
/// even if no secret gets its value from that source.
pub(super) fn report_failed_renewals(view: &ClusterView, findings: &mut Findings) {
    let Some(leader) = view.leader() else { return };
    for status in leader.sources.iter().filter(|status| !status.credentials_error.is_empty()) {
        let name = &status.name;
        let what = format!("the credentials of source {name} cannot be renewed");
        findings
            .add(Severity::Warning, Check::Source.finding_name(name), what, About::Sources)
            .why(cause_at_source(&status.credentials_error).unwrap_or(&status.credentials_error))
            .command(format!("wardroom source test {name}"));
    }
}
