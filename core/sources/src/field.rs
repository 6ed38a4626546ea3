//! Picks one field of a JSON answer, or takes all of it.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use wardroom_keys::SecretBytes;

use crate::{SourceError, sanitize};

/// How many field names an error lists.
const NAMED: usize = 10;

type Fields = BTreeMap<String, Box<RawValue>>;

/// Finds a field by its name, or by the names of the objects around it, as in `database.password`.
fn find(fields: &Fields, name: &str) -> Option<Box<RawValue>> {
    fields.get(name).cloned().or_else(|| {
        name.match_indices('.').find_map(|(dot, _)| {
            let inner: Fields = serde_json::from_str(fields.get(&name[..dot])?.get()).ok()?;
            find(&inner, &name[dot + 1..])
        })
    })
}

/// Returns the whole value, or one field of it. Numbers keep the source's notation.
pub(crate) fn pick_field(found: impl AsRef<[u8]>, field: Option<&str>) -> Result<SecretBytes, SourceError> {
    let found = found.as_ref();
    let Some(name) = field else {
        return Ok(SecretBytes::new(found.to_vec()));
    };
    let fields: Fields =
        serde_json::from_slice(found).map_err(|_| "the value is not a JSON object, so it has no fields")?;
    let Some(value) = find(&fields, name) else {
        let names: Vec<String> = fields.keys().take(NAMED).map(|name| sanitize(name)).collect();
        let names = names.join(", ");
        return Err(SourceError::missing(format!("the value has no field {}; its fields are {names}", sanitize(name))));
    };
    match value.get() {
        "null" => Err(SourceError::missing(format!("the field {} is null", sanitize(name)))),
        raw if raw.starts_with('"') => {
            let text: String = serde_json::from_str(raw).map_err(|error| error.to_string())?;
            Ok(SecretBytes::new(text.into_bytes()))
        }
        raw => Ok(SecretBytes::new(raw.as_bytes().to_vec())),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::pick_field;

    fn picked(text: &str, field: &str) -> Result<Vec<u8>, String> {
        pick_field(text, Some(field)).map(|value| value.expose().to_vec()).map_err(|error| error.text)
    }

    #[test]
    fn a_field_keeps_the_notation_of_the_source() {
        let text = r#"{"password":"a\"bé","port":2592000,"ratio":1.10,"list":[1, 2],"gone":null}"#;
        for (field, value) in [("password", "a\"bé"), ("port", "2592000"), ("ratio", "1.10"), ("list", "[1, 2]")] {
            assert_eq!(picked(text, field), Ok(value.as_bytes().to_vec()));
        }
        assert_eq!(picked(text, "gone"), Err("the field gone is null".into()));
        let nested = r#"{"hubspot":{"accessToken":"x1","a.b":{"c":2}},"hubspot.id":"x3"}"#;
        for (field, value) in [("hubspot.accessToken", "x1"), ("hubspot.a.b.c", "2"), ("hubspot.id", "x3")] {
            assert_eq!(picked(nested, field), Ok(value.as_bytes().to_vec()), "{field}");
        }
        assert!(picked(nested, "hubspot.none").is_err_and(|error| error.contains("no field hubspot.none")));
        let missing = picked(text, "pasword").unwrap_err();
        assert_eq!(missing, "the value has no field pasword; its fields are gone, list, password, port, ratio");
        assert!(picked("s3cret", "a").is_err_and(|error| !error.contains("s3cret")));
    }
}
