//! Extracts one field from a value that is a JSON object.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use wardroom_keys::SecretBytes;

use crate::{SourceError, sanitize};

/// How many names the error for a missing field lists at most.
const NAMES_IN_ERROR_MAX: usize = 10;

type Fields = BTreeMap<String, Box<RawValue>>;

/// Finds a field by its name, or by its path through nested objects, such as `database.password`.
fn find_field(fields: &Fields, path: &str) -> Option<Box<RawValue>> {
    if let Some(value) = fields.get(path) {
        return Some(value.clone());
    }
    // A field's name may itself contain dots, so `a.b.c` could be `b.c` inside `a`, or `c` inside `a.b`. Try splitting
    // at each dot.
    for (dot, _) in path.match_indices('.') {
        if let Some(outer) = fields.get(&path[..dot])
            && let Ok(inner_fields) = serde_json::from_str::<Fields>(outer.get())
            && let Some(value) = find_field(&inner_fields, &path[dot + 1..])
        {
            return Some(value);
        }
    }
    None
}

/// Returns one field of a JSON value, or the whole value if `field` is `None`. A string is returned without its quotes
/// and escapes. Any other type is returned exactly as the source wrote it.
pub(crate) fn pick_field(value: impl AsRef<[u8]>, field: Option<&str>) -> Result<SecretBytes, SourceError> {
    let value = value.as_ref();
    let Some(name) = field else {
        return Ok(SecretBytes::new(value.to_vec()));
    };

    let fields: Fields =
        serde_json::from_slice(value).map_err(|_| "the value is not a JSON object, so it has no fields")?;
    let Some(field_value) = find_field(&fields, name) else {
        return Err(missing_field_error(&fields, name));
    };

    match field_value.get() {
        "null" => Err(SourceError::missing(format!("the field {} is null", sanitize(name)))),
        json if json.starts_with('"') => {
            let text: String = serde_json::from_str(json).map_err(|error| error.to_string())?;
            Ok(SecretBytes::new(text.into_bytes()))
        }
        json => Ok(SecretBytes::new(json.as_bytes().to_vec())),
    }
}

fn missing_field_error(fields: &Fields, name: &str) -> SourceError {
    let existing_names: Vec<String> = fields.keys().take(NAMES_IN_ERROR_MAX).map(|name| sanitize(name)).collect();
    let existing_names = existing_names.join(", ");
    SourceError::missing(format!("the value has no field {}; its fields are {existing_names}", sanitize(name)))
}

#[cfg(test)]
mod tests {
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
