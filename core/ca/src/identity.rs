//! Reads the identity in a certificate without verifying it. Trust an identity only after `trust.rs` has verified the
//! certificate's chain.

use std::fmt;

use crate::certificate::{CertificateInfo, parse, single_attribute};

/// The role that a certificate gives its holder. `Manager` and `Worker` are for nodes, and the others are for
/// operators, who are people or scripts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    Manager,
    Worker,
    Viewer,
    Operator,
    Admin,
}

impl Role {
    /// Returns the organizational unit (OU) that stands for this role in a certificate's subject.
    pub fn organizational_unit(self) -> &'static str {
        match self {
            Self::Manager => "wardroom-manager",
            Self::Worker => "wardroom-worker",
            Self::Viewer => "wardroom-viewer",
            Self::Operator => "wardroom-operator",
            Self::Admin => "wardroom-admin",
        }
    }

    /// Returns the role's name as users see it, for example `viewer`.
    pub fn label(self) -> &'static str {
        match self {
            Self::Manager => "manager",
            Self::Worker => "worker",
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    /// Whether this is a node's role, not an operator's.
    pub fn is_node(self) -> bool {
        matches!(self, Self::Manager | Self::Worker)
    }

    fn from_unit(unit: &str) -> Option<Self> {
        [Self::Manager, Self::Worker, Self::Viewer, Self::Operator, Self::Admin]
            .into_iter()
            .find(|role| role.organizational_unit() == unit)
    }
}

/// The identity of a certificate's holder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The node's id, or the operator's id in an operator's certificate.
    pub node_id: String,
    pub role: Role,
    pub cluster_id: String,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.role.organizational_unit(), self.node_id)
    }
}

/// Why a certificate contains no identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    #[error("it is not a certificate: use the file that this cluster issued")]
    Malformed,
    #[error("its subject does not have exactly one usable {0}: use a certificate that this cluster issued")]
    Subject(&'static str),
    #[error("its organizational unit is not a wardroom role: use a certificate that this cluster issued")]
    Role,
    #[error("it is not a root certificate: use a root of this cluster")]
    NoRoot,
    #[error("it contains the roots of several clusters: use the roots of a single cluster")]
    Mixed,
}

impl Identity {
    /// Reads the holder's identity and the other information from a DER certificate. The input may be untrusted.
    pub fn from_der(der: &[u8]) -> Result<(Self, CertificateInfo), IdentityError> {
        let certificate = parse(der)?;
        let subject = certificate.subject();
        let node_id = single_attribute("common name", subject.iter_common_name())?;
        let unit = single_attribute("organizational unit", subject.iter_organizational_unit())?;
        let cluster_id = single_attribute("organization", subject.iter_organization())?;
        let role = Role::from_unit(&unit).ok_or(IdentityError::Role)?;
        Ok((Self { node_id, role, cluster_id }, CertificateInfo::new(&certificate, der)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::certificate::{RootInfo, fingerprint};
    use crate::root::tests::{issue, root};

    #[test]
    fn a_certificate_contains_its_holders_identity() {
        let issued = issue(&root("c1"), "n1", Role::Worker, 0);
        let (identity, info) = Identity::from_der(issued.certificate_der()).unwrap();
        let expected = Identity { node_id: "n1".into(), role: Role::Worker, cluster_id: "c1".into() };
        assert_eq!(identity, expected);
        assert_eq!(info.fingerprint, fingerprint(issued.certificate_der()));
    }

    #[test]
    fn a_root_is_not_accepted_as_a_node() {
        let unit = IdentityError::Subject("organizational unit");
        assert_eq!(Identity::from_der(root("c1").certificate_der()).unwrap_err(), unit);
    }

    proptest! {
        #[test]
        fn any_bytes_are_parsed_or_refused(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
            let _ = Identity::from_der(&bytes);
        }

        #[test]
        fn a_damaged_certificate_is_parsed_or_refused(
            at in any::<prop::sample::Index>(),
            to in any::<u8>(),
            cut in any::<prop::sample::Index>(),
        ) {
            let mut der = issue(&root("c1"), "n1", Role::Manager, 0).certificate_der().to_vec();
            let position = at.index(der.len());
            der[position] = to;
            let _ = Identity::from_der(&der);
            let _ = RootInfo::from_der(&der);
            der.truncate(cut.index(der.len()));
            prop_assert!(Identity::from_der(&der).is_err());
        }
    }
}
