//! Records in the id of a version whether the managers have generated its value.
//!
//! Clients need to know this because they suggest a random value for a rotation only if the current value was random
//! too. We encode it in the version's id, which the proposing manager is free to choose. That way the state needs no
//! new field, and this works with every state format.

use wardroom_api::v1;
use wardroom_state::model::ids::VersionId;

/// The id of a version ends with this suffix if the managers have generated its value. About one in two billion other
/// ids ends with it by chance.
const GENERATED: &str = "random";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueOrigin {
    Generated,
    /// The value was supplied by the caller, a hook or an external source.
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

    /// Turns a random id into the id of a new version. If the managers have generated the value, the end of the id is
    /// overwritten with the marker [`GENERATED`], from which [`Self::of_version`] later reads the origin.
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
