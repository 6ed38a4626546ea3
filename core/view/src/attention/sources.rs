//! Reports sources whose login the leader cannot renew. No secret has to follow such a source for it to matter.

use wardroom_api::{ClusterView, cause_at_source};

use super::{About, Check, Findings, Severity};

pub(super) fn add_findings(view: &ClusterView, findings: &mut Findings) {
    let statuses = view.leader().into_iter().flat_map(|leader| &leader.sources);
    for status in statuses.filter(|status| !status.login_error.is_empty()) {
        let name = &status.name;
        let what = format!("the credentials of source {name} cannot be renewed");
        let why = cause_at_source(&status.login_error).unwrap_or(&status.login_error);
        let finding = findings.add(Severity::Warning, Check::Source.about(name), what, About::Sources);
        finding.why(why).command(format!("wardroom source test {name}"));
    }
}
