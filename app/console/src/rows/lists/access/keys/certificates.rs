//! Describes the list of certificates below the root. Those that need attention have a row each, and equal ones share
//! a row.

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
use crate::rows::{Description, Destination, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, dim, plain, warning};

pub static CERTIFICATES: Description = Description {
    gather: |model, screen_cache| screen_cache.keys.certificates = all(model),
    select: |model, row| {
        row.node = model.cluster.nodes.get(row.key);
        row.operator = model.cluster.operators.get(row.key);
    },
    details,
    open,
    actions: &[actions::OPEN, ROTATE_ROOT, actions::RENEW_OPERATOR, actions::REMOVE_OPERATOR],
    ..Description::new(table)
};

pub fn of_key<'a>(model: &'a Model, key: &str) -> Option<&'a Certificate> {
    model.screen_cache.keys.certificates.iter().find(|certificate| certificate.key == key)
}

/// Whether the check has a finding about the object with this name.
pub(super) fn is_reported(model: &Model, check: Check, name: &str) -> bool {
    model.problems.iter().any(|finding| finding.check == check && finding.object() == Some(name))
}

/// The root, then what needs attention, then the groups.
fn all(model: &Model) -> Vec<Certificate> {
    let view = &model.cluster;
    let nodes = view.nodes.values().filter(|node| !node.has_left() && !node.runner).map(|node| of_node(model, node));
    let operators = view.operators.values().filter(|it| it.unix_user.is_empty()).map(|it| of_operator(model, it));
    let mut single: Vec<Certificate> = nodes.chain(operators).collect();
    single.sort_by(|a, b| (a.expires_ms, Natural(&*a.name)).cmp(&(b.expires_ms, Natural(&*b.name))));
    let mut rows: Vec<Certificate> = root(model).into_iter().collect();
    let mut groups: BTreeMap<(CertificateKind, i64), Vec<Certificate>> = BTreeMap::new();
    for certificate in single {
        // Nodes renew their certificates themselves, so their dates make no difference.
        let day = match certificate.kind {
            CertificateKind::Person | CertificateKind::Runner => time::midnight(certificate.expires_ms),
            _ => 0,
        };
        if certificate.problem.is_some() {
            rows.push(certificate);
        } else {
            groups.entry((certificate.kind, day)).or_default().push(certificate);
        }
    }
    rows.extend(groups.into_values().filter_map(joined));
    rows
}

fn root(model: &Model) -> Option<Certificate> {
    let cluster = model.cluster.cluster.as_ref()?;
    let expires = is_expiring(model.now_ms, cluster.created_at_ms, cluster.root_not_after_ms);
    Some(Certificate {
        key: "root".to_owned(),
        name: "Root CA".to_owned(),
        kind: CertificateKind::Root,
        holders: Vec::new(),
        expires_ms: cluster.root_not_after_ms,
        problem: expires.then_some(CertificateProblem::Expiring),
    })
}

fn of_node(model: &Model, node: &Node) -> Certificate {
    let expires = is_expiring(model.now_ms, node.certificate_not_before_ms, node.certificate_not_after_ms);
    Certificate {
        key: node.id.clone(),
        name: node.hostname.clone(),
        kind: if node.role() == Role::Manager { CertificateKind::Manager } else { CertificateKind::Worker },
        holders: vec![node.id.clone()],
        expires_ms: node.certificate_not_after_ms,
        problem: problem(model, &node.hostname, &node.certificate_issuer, expires),
    }
}

fn of_operator(model: &Model, operator: &Operator) -> Certificate {
    let (_, expires_ms) = members::operator_lifetime(operator);
    let expires = people::expires_soon(model, operator);
    Certificate {
        key: operator.id.clone(),
        name: operator.name.clone(),
        kind: if operator.role() == OperatorRole::Runner { CertificateKind::Runner } else { CertificateKind::Person },
        holders: vec![operator.id.clone()],
        expires_ms,
        problem: problem(model, &operator.name, &operator.certificate_issuer, expires),
    }
}

fn problem(model: &Model, name: &str, issuer: &str, expires: bool) -> Option<CertificateProblem> {
    if expires {
        Some(CertificateProblem::Expiring)
    } else if is_reported(model, Check::FutureCertificate, name) {
        Some(CertificateProblem::NotValidYet)
    } else if members::is_under_older_root(&model.cluster, issuer) {
        Some(CertificateProblem::OlderRoot)
    } else {
        None
    }
}

/// One row for a group, which begins with the certificate that expires first.
fn joined(group: Vec<Certificate>) -> Option<Certificate> {
    let mut names: Vec<String> = group.iter().map(|it| it.name.clone()).collect();
    names.sort_unstable();
    let holders = group.iter().map(|it| it.key.clone()).collect();
    let first = group.into_iter().next()?;
    let (key, name) = match first.kind {
        _ if names.len() == 1 => return Some(first),
        CertificateKind::Manager => ("managers".to_owned(), format::count(names.len(), "manager")),
        CertificateKind::Worker => ("workers".to_owned(), format::count(names.len(), "worker")),
        _ if names.len() == 2 => (format!("with/{}", first.key), copies::list(&names)),
        _ => (format!("with/{}", first.key), format!("{} and {} more", names[0], format::number(names.len() - 1))),
    };
    Some(Certificate { key, name, holders, ..first })
}

/// What has to be done, or else what the certificate is.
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

fn table<'a>(model: &'a Model) -> Table<'a> {
    let row = |it: &'a Certificate| Row::new(&it.key, &it.name).problem(it.problem.is_some());
    Table::new(
        vec![Column::untitled(); 2],
        move || model.screen_cache.keys.certificates.iter().map(row).collect(),
        |key| of_key(model, key).map(|it| vec![plain(&it.name), remark(it)]),
    )
}

fn open(model: &Model, row: &Selection<'_>) -> Option<Destination> {
    if let Some(operator) = row.operator {
        return Some(Destination::Row(ScreenId::People, operator.id.clone()));
    }
    let certificate = of_key(model, row.key)?;
    let first = certificate.holders.first()?.clone();
    Some(match certificate.kind {
        CertificateKind::Person | CertificateKind::Runner => Destination::Row(ScreenId::People, first),
        _ if row.node.is_some() => Destination::Screen(ScreenId::Node(first)),
        _ => Destination::Row(ScreenId::Nodes, first),
    })
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let view = &model.cluster;
    if row.operator.is_some() {
        return people::details(model, row);
    }
    let certificate = of_key(model, row.key)?;
    let expiry = |at_ms: i64| match at_ms {
        0 if !Capabilities::of(view).reports_certificate_expiry => dim("Docker does not report the expiry date"),
        0 => dim("no expiry"),
        _ => plain(format!("expires {} UTC, {}", time::date(at_ms), time::relative(model.now_ms, at_ms))),
    };
    let mut facts = Vec::new();
    if certificate.kind == CertificateKind::Root {
        facts.push(("certificate", expiry(certificate.expires_ms)));
        facts.push(("sha256", dim(&view.cluster.as_ref()?.root_fingerprint)));
    }
    for id in &certificate.holders {
        if let Some(node) = view.nodes.get(id) {
            facts.push((&node.hostname, expiry(node.certificate_not_after_ms)));
        } else if let Some(operator) = view.operators.get(id) {
            facts.push((&operator.name, expiry(members::operator_lifetime(operator).1)));
        }
    }
    Some(Details::new(&certificate.name, facts))
}
