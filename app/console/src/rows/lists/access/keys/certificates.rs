//! Describes the list of the root CA and the certificates that it has signed. Each certificate that needs attention has
//! its own row, and similar certificates without a problem share one.

use std::collections::BTreeMap;

use wardroom_api::v1::{Node, Operator, OperatorRole, Role};
use wardroom_view::attention::Check;
use wardroom_view::attention::certificates::is_expiring;
use wardroom_view::order::Natural;
use wardroom_view::{Capabilities, copies, format, members, time};

use super::ROTATE_ROOT;
use crate::model::key_cache::{Certificate, CertificateKind, CertificateProblem};
use crate::model::{Model, ScreenId};
use crate::rows::details::Details;
use crate::rows::lists::access::people;
use crate::rows::lists::actions;
use crate::rows::{Columns, Description, Destination, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, dim, plain, warning};

pub static CERTIFICATES: Description = Description {
    gather: |model, screen_cache| screen_cache.keys.certificates = list_certificates(model),
    select: |model, row| {
        row.node = model.cluster.nodes.get(row.key);
        row.operator = model.cluster.operators.get(row.key);
    },
    details,
    open,
    actions: &[actions::OPEN, ROTATE_ROOT, actions::RENEW_OPERATOR, actions::REMOVE_OPERATOR],
    ..Description::new(table)
};

/// Finds the certificate, or the group of certificates, that has this row key.
pub fn find_certificate<'a>(model: &'a Model, key: &str) -> Option<&'a Certificate> {
    model.screen_cache.keys.certificates.iter().find(|certificate| certificate.key == key)
}

/// Whether the health check `check` has reported a problem with the object that has this name.
pub(super) fn has_finding(model: &Model, check: Check, name: &str) -> bool {
    model.problems.iter().any(|finding| finding.check == check && finding.object_name() == Some(name))
}

/// Builds the rows of the list: the root CA, then one row for each certificate that has a problem, then one row for
/// each group of healthy certificates.
fn list_certificates(model: &Model) -> Vec<Certificate> {
    let mut rows = Vec::from_iter(root_certificate(model));
    let mut groups: BTreeMap<(CertificateKind, i64), Vec<Certificate>> = BTreeMap::new();
    for certificate in issued_certificates(model) {
        if certificate.problem.is_some() {
            rows.push(certificate);
            continue;
        }
        // The certificates of people and runners are renewed by hand, so they are grouped by the day on which they
        // expire. Nodes renew their certificates automatically, so their dates do not matter.
        let expiry_day = match certificate.kind {
            CertificateKind::Person | CertificateKind::Runner => time::start_of_day(certificate.expires_ms),
            _ => 0,
        };
        groups.entry((certificate.kind, expiry_day)).or_default().push(certificate);
    }
    rows.extend(groups.into_values().filter_map(merge_group));
    rows
}

/// Returns the certificates of the cluster's permanent nodes and of the operators, sorted by expiry date and name.
fn issued_certificates(model: &Model) -> Vec<Certificate> {
    let view = &model.cluster;
    let nodes = view.nodes.values().filter(|node| !node.has_left() && !node.runner);
    // An operator who signs in as a Unix user has no certificate.
    let operators = view.operators.values().filter(|operator| operator.unix_user.is_empty());

    let mut certificates: Vec<Certificate> = nodes.map(|node| node_certificate(model, node)).collect();
    certificates.extend(operators.map(|operator| operator_certificate(model, operator)));
    certificates.sort_by(|a, b| (a.expires_ms, Natural(&*a.name)).cmp(&(b.expires_ms, Natural(&*b.name))));
    certificates
}

/// Builds the row for the root CA. Returns `None` until the console has received the cluster's settings.
fn root_certificate(model: &Model) -> Option<Certificate> {
    let cluster = model.cluster.cluster.as_ref()?;
    let expires_soon = is_expiring(model.now_ms, cluster.created_at_ms, cluster.root_not_after_ms);
    Some(Certificate {
        key: "root".to_owned(),
        name: "Root CA".to_owned(),
        kind: CertificateKind::Root,
        holders: Vec::new(),
        expires_ms: cluster.root_not_after_ms,
        problem: expires_soon.then_some(CertificateProblem::Expiring),
    })
}

fn node_certificate(model: &Model, node: &Node) -> Certificate {
    let expires_soon = is_expiring(model.now_ms, node.certificate_not_before_ms, node.certificate_not_after_ms);
    Certificate {
        key: node.id.clone(),
        name: node.hostname.clone(),
        kind: if node.role() == Role::Manager { CertificateKind::Manager } else { CertificateKind::Worker },
        holders: vec![node.id.clone()],
        expires_ms: node.certificate_not_after_ms,
        problem: find_problem(model, &node.hostname, &node.certificate_issuer, expires_soon),
    }
}

fn operator_certificate(model: &Model, operator: &Operator) -> Certificate {
    let (_, expires_ms) = members::operator_lifetime(operator);
    let expires_soon = people::expires_soon(model, operator);
    Certificate {
        key: operator.id.clone(),
        name: operator.name.clone(),
        kind: if operator.role() == OperatorRole::Runner { CertificateKind::Runner } else { CertificateKind::Person },
        holders: vec![operator.id.clone()],
        expires_ms,
        problem: find_problem(model, &operator.name, &operator.certificate_issuer, expires_soon),
    }
}

/// Returns the most urgent problem of a certificate, if it has any. `name` is the node or operator that holds it.
fn find_problem(model: &Model, name: &str, issuer: &str, expires_soon: bool) -> Option<CertificateProblem> {
    if expires_soon {
        Some(CertificateProblem::Expiring)
    } else if has_finding(model, Check::FutureCertificate, name) {
        Some(CertificateProblem::NotValidYet)
    } else if members::is_old_root(&model.cluster, issuer) {
        Some(CertificateProblem::OlderRoot)
    } else {
        None
    }
}

/// Merges a group of certificates into one row, such as `3 workers`. The group must be sorted by expiry date, so that
/// the row shows the earliest one. Returns `None` for an empty group.
fn merge_group(group: Vec<Certificate>) -> Option<Certificate> {
    let mut names: Vec<String> = group.iter().map(|certificate| certificate.name.clone()).collect();
    names.sort_unstable();
    let holders = group.iter().map(|certificate| certificate.key.clone()).collect();
    let first = group.into_iter().next()?;
    if names.len() == 1 {
        return Some(first);
    }

    // The prefix `with/` keeps a group's row key from being taken for the id of its first operator.
    let (key, name) = match first.kind {
        CertificateKind::Manager => ("managers".to_owned(), format::count(names.len(), "manager")),
        CertificateKind::Worker => ("workers".to_owned(), format::count(names.len(), "worker")),
        _ if names.len() == 2 => (format!("with/{}", first.key), copies::abbreviated_list(&names)),
        _ => (format!("with/{}", first.key), format!("{} and {} more", names[0], format::number(names.len() - 1))),
    };
    Some(Certificate { key, name, holders, ..first })
}

/// Returns the note beside a certificate: its problem if it has one, and otherwise what it is for.
pub fn remark(certificate: &Certificate) -> Text {
    let problem = match certificate.problem {
        Some(CertificateProblem::Expiring) => "needs renewal",
        Some(CertificateProblem::NotValidYet) => "not valid yet",
        Some(CertificateProblem::OlderRoot) => "from an older root",
        None => return dim(purpose(certificate)),
    };
    warning(format!("{} {problem}", symbol::WARNING))
}

fn purpose(certificate: &Certificate) -> &'static str {
    match (certificate.kind, certificate.holders.len()) {
        (CertificateKind::Root, _) => "signs certificates",
        (CertificateKind::Manager | CertificateKind::Worker, 1) => "renews itself",
        (CertificateKind::Manager | CertificateKind::Worker, _) => "renew themselves",
        (CertificateKind::Person, 1) => "person",
        (CertificateKind::Person, _) => "people",
        (CertificateKind::Runner, 1) => "runner token",
        (CertificateKind::Runner, _) => "runner tokens",
    }
}

fn table(model: &Model) -> Table<'_> {
    let (columns, cells) = Columns::<Certificate>::new()
        .with(Column::untitled(), |certificate| plain(&certificate.name))
        .with(Column::untitled(), remark)
        .into_columns_and_cell_builder();
    Table::new(
        columns,
        || model.screen_cache.keys.certificates.iter().map(certificate_row).collect(),
        move |key| find_certificate(model, key).map(&cells),
    )
}

fn certificate_row(certificate: &Certificate) -> Row<'_> {
    Row::new(&certificate.key, &certificate.name).with_problem_flag(certificate.problem.is_some())
}

/// Returns where Enter leads: to the node or operator that holds the certificate. For a row that stands for several
/// certificates, it leads to the holder of the first.
fn open(model: &Model, row: &Selection<'_>) -> Option<Destination> {
    if let Some(operator) = row.operator {
        return Some(Destination::Row(ScreenId::People, operator.id.clone()));
    }
    let certificate = find_certificate(model, row.key)?;
    let holder_id = certificate.holders.first()?.clone();
    let is_single_node = row.node.is_some();
    Some(match certificate.kind {
        CertificateKind::Person | CertificateKind::Runner => Destination::Row(ScreenId::People, holder_id),
        _ if is_single_node => Destination::Screen(ScreenId::Node(holder_id)),
        _ => Destination::Row(ScreenId::Nodes, holder_id),
    })
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let view = &model.cluster;
    if row.operator.is_some() {
        return people::details(model, row);
    }
    let certificate = find_certificate(model, row.key)?;
    let mut properties = Vec::new();
    if certificate.kind == CertificateKind::Root {
        properties.push(("certificate", expiry_text(model, certificate.expires_ms)));
        properties.push(("sha256", dim(&view.cluster.as_ref()?.root_fingerprint)));
    }
    for id in &certificate.holders {
        if let Some(node) = view.nodes.get(id) {
            properties.push((&node.hostname, expiry_text(model, node.certificate_not_after_ms)));
        } else if let Some(operator) = view.operators.get(id) {
            let (_, expires_ms) = members::operator_lifetime(operator);
            properties.push((&operator.name, expiry_text(model, expires_ms)));
        }
    }
    Some(Details::new(&certificate.name, properties))
}

/// Says when a certificate expires. A time of 0 means that there is no expiry date, or that it is not reported.
fn expiry_text(model: &Model, expires_ms: i64) -> Text {
    if expires_ms != 0 {
        plain(format!("expires {} UTC, {}", time::date_and_time(expires_ms), time::relative(model.now_ms, expires_ms)))
    } else if Capabilities::of(&model.cluster).reports_certificate_expiry {
        dim("no expiry")
    } else {
        dim("Docker does not report the expiry date")
    }
}
