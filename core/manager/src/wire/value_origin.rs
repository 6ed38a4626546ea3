//! Records in the id of a version whether the managers have generated its value.
//!
//! Clients suggest a random value for a rotation only if the current value was generated too. The origin is kept in the
//! id because the proposer is free to choose it, so this works with every format of the state.

use wardroom_api::v1;
use wardroom_state::model::ids::VersionId;

/// The suffix of the id of a generated version. One in two billion random ids has it by chance.
const GENERATED: &str = "random";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueOrigin {
    Generated,
    /// From the caller, a hook or a source.
    Manual,
}

impl ValueOrigin {
    pub(crate) fn of_request(value: Option<&v1::Value>) -> Self {
        match value.and_then(|value| value.source.as_ref()) {
            Some(v1::value::Source::Generate(_)) => Self::Generated,
            _ => Self::Manual,
        }
    }

    pub(crate) fn of_version(id: &VersionId) -> Self {
        if id.as_str().ends_with(GENERATED) { Self::Generated } else { Self::Manual }
    }

    /// Turns a random id into the id of a new version with this origin.
    pub(crate) fn version_id(self, mut random: String) -> VersionId {
        if self == Self::Generated {
            random.replace_range(random.len().saturating_sub(GENERATED.len()).., GENERATED);
        }
        VersionId::new(random)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_a_version_tells_where_its_value_came_from() {
        for (value, origin) in [
            (v1::Value::generated(32), ValueOrigin::Generated),
            (v1::Value::from_bytes(b"hunter2".to_vec()), ValueOrigin::Manual),
            (v1::Value::at_source("vault:db"), ValueOrigin::Manual),
        ] {
            let id = ValueOrigin::of_request(Some(&value)).version_id("0123456789abcdefghijklmno".to_owned());
            assert_eq!((ValueOrigin::of_version(&id), id.as_str().len()), (origin, 25));
        }
    }
}
