//! Reads Docker's JSON into structs. Reading never fails: a field that is missing, null or of another type gets its
//! default value. That is needed because Docker sends null for an empty list or map, and because one unexpected object
//! must not make a whole list unreadable.
//!
//! A struct for this module derives `Default` and `Deserialize`, has `#[serde(default)]`, and declares only the fields
//! that wardroom reads. An object that is sent back to Docker keeps its other fields in a [`WithRaw`].

use std::ops::Deref;

use jiff::Timestamp;
use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Error as _, IntoDeserializer, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Value};
use wardroom_keys::SecretBytes;

/// The number of nanoseconds in a millisecond.
pub const NANOS_PER_MS: u64 = 1_000_000;

/// Reads the fields that `T` declares. A number that is too large for a `u32` field becomes `u32::MAX`.
pub fn read<T: DeserializeOwned + Default>(value: &Value) -> T {
    T::deserialize(Reader::lenient(value)).unwrap_or_default()
}

/// Like [`read`], but for JSON that contains a secret. All strings in the JSON are wiped afterwards.
pub fn read_and_wipe<T: DeserializeOwned + Default>(value: Value) -> T {
    let fields = read(&value);
    wipe(value);
    fields
}

/// Drops JSON that contains a secret, and overwrites all its string values in memory.
pub fn wipe(value: Value) {
    match value {
        Value::String(text) => drop(SecretBytes::new(text.into_bytes())),
        Value::Array(values) => values.into_iter().for_each(wipe),
        Value::Object(fields) => fields.into_values().for_each(wipe),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Reads an optional field so that a value of the wrong type becomes `None`. Use it with serde's `deserialize_with`.
///
/// Without it, this module's lenient reading would turn such a value into `Some` of the type's default.
pub fn optional<'de, D: Deserializer<'de>, T: DeserializeOwned>(deserializer: D) -> Result<Option<T>, D::Error> {
    let value = Value::deserialize(deserializer)?;
    Ok(T::deserialize(Reader { value: &value, is_strict: true }).ok())
}

/// Reads a secret string with `deserialize_with`, into bytes that are wiped when they are dropped.
pub fn secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SecretBytes, D::Error> {
    String::deserialize(deserializer).map(|text| SecretBytes::new(text.into_bytes()))
}

/// A parsed object together with the JSON from which it was read, which also has the fields that `T` does not declare.
#[derive(Default)]
pub struct WithRaw<T> {
    fields: T,
    pub raw: Value,
}

impl<T: DeserializeOwned + Default> WithRaw<T> {
    pub fn new(raw: Value) -> Self {
        Self { fields: read(&raw), raw }
    }
}

impl<T> Deref for WithRaw<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.fields
    }
}

impl<'de, T: DeserializeOwned + Default> Deserialize<'de> for WithRaw<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Value::deserialize(deserializer).map(Self::new)
    }
}

/// An object whose fields are ignored, because only its presence matters.
#[derive(Deserialize)]
pub struct AnyObject {}

/// A point in time, which Docker writes in the format of RFC 3339.
#[derive(Clone, Copy, Default)]
pub struct Time {
    /// This is 0 for a time that is missing, invalid or before 1970.
    pub unix_ms: i64,
}

impl Time {
    pub fn parse(text: &str) -> Self {
        match text.parse::<Timestamp>() {
            Ok(time) => Self { unix_ms: time.as_millisecond().max(0) },
            Err(_) => Self::default(),
        }
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer).map(|text| Self::parse(&text))
    }
}

/// A duration, which Docker writes in nanoseconds.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(transparent)]
pub struct Nanoseconds(i64);

impl Nanoseconds {
    /// Converts the duration to milliseconds. A negative duration becomes 0.
    pub fn as_ms(self) -> u64 {
        u64::try_from(self.0).unwrap_or(0) / NANOS_PER_MS
    }
}

/// A deserializer that tolerates wrong types. If a JSON value does not have the requested type, it supplies the default
/// value of that type.
#[derive(Clone, Copy)]
struct Reader<'de> {
    value: &'de Value,
    /// Whether a wrong type is an error instead. This applies only to this value, and not to the values inside it.
    is_strict: bool,
}

impl<'de> Reader<'de> {
    fn lenient(value: &'de Value) -> Self {
        Self { value, is_strict: false }
    }

    /// Checks the result of a conversion such as `Value::as_bool`, which is `None` if the JSON value has another type.
    /// A strict reader turns that `None` into an error. A lenient reader returns it, and the caller uses a default.
    fn check_type<T>(self, converted: Option<T>) -> Result<Option<T>, Error> {
        if converted.is_none() && self.is_strict {
            return Err(Error::custom("the value has another type"));
        }
        Ok(converted)
    }
}

impl<'de> IntoDeserializer<'de, Error> for Reader<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> Deserializer<'de> for Reader<'de> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.value.deserialize_any(visitor)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(self.check_type(self.value.as_bool())?.unwrap_or_default())
    }

    fn deserialize_i32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let number = self.value.as_i64().and_then(|number| i32::try_from(number).ok());
        visitor.visit_i32(self.check_type(number)?.unwrap_or_default())
    }

    fn deserialize_i64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i64(self.check_type(self.value.as_i64())?.unwrap_or_default())
    }

    fn deserialize_u32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let number = self.check_type(self.value.as_u64())?.unwrap_or_default();
        visitor.visit_u32(u32::try_from(number).unwrap_or(u32::MAX))
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u64(self.check_type(self.value.as_u64())?.unwrap_or_default())
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_f64(self.check_type(self.value.as_f64())?.unwrap_or_default())
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.check_type(self.value.as_str())?.unwrap_or_default())
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let values = self.check_type(self.value.as_array())?.into_iter().flatten();
        visitor.visit_seq(SeqDeserializer::new(values.map(Self::lenient)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let fields = self.check_type(self.value.as_object())?.into_iter().flatten();
        visitor.visit_map(MapDeserializer::new(fields.map(lenient_field)))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    // The following types get no lenient handling, so structs that are read with this module must not use them. One
    // value of an unexpected type would make reading the whole struct fail.
    forward_to_deserialize_any! {
        i8 i16 u8 u16 f32 char str bytes byte_buf unit unit_struct newtype_struct tuple tuple_struct enum identifier
    }
}

/// Wraps one field of a JSON object for lenient reading. This is a function rather than a closure in `deserialize_map`,
/// because a closure would be compiled again for each struct that is read.
fn lenient_field<'de>((name, value): (&'de String, &'de Value)) -> (&'de str, Reader<'de>) {
    (name, Reader::lenient(value))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Sample {
        name: String,
        running: bool,
        slot: u32,
        args: Vec<String>,
        labels: BTreeMap<String, String>,
        #[serde(deserialize_with = "optional")]
        replicas: Option<u64>,
    }

    #[test]
    fn a_field_that_is_missing_null_or_of_another_type_is_empty() {
        for odd in [json!(null), json!(-1), json!(1.5)] {
            let fields = ["Name", "Running", "Slot", "Args", "Labels", "Replicas", "Unknown"];
            let object: Value = fields.into_iter().map(|field| (field, odd.clone())).collect();
            assert_eq!(read::<Sample>(&object), Sample::default(), "{odd}");
        }
        assert_eq!(read::<Sample>(&json!({})), Sample::default());
    }

    #[test]
    fn an_odd_value_leaves_the_others_readable() {
        let odd = json!({ "Name": "web", "Slot": u64::MAX, "Args": [1, "a"], "Labels": { "a": null }, "Replicas": 0 });
        let list: Vec<Sample> = read(&json!([null, "text", ["web"], odd]));
        let expected = Sample {
            name: "web".to_owned(),
            running: false,
            slot: u32::MAX,
            args: vec![String::new(), "a".to_owned()],
            labels: [("a".to_owned(), String::new())].into(),
            replicas: Some(0),
        };
        assert_eq!(list, [Sample::default(), Sample::default(), Sample::default(), expected]);
    }

    #[test]
    fn the_raw_object_keeps_unknown_fields() {
        let object = json!({ "Name": "web", "Unknown": { "deep": [1, 0.5, null] } });
        let sample: WithRaw<Sample> = read(&object);
        assert_eq!(sample.name, "web");
        assert_eq!(sample.raw.to_string(), object.to_string());
    }

    #[test]
    fn times_and_durations_are_read_in_milliseconds() {
        let times: Vec<Time> = read(&json!(["1970-01-01T00:00:01.5Z", "0001-01-01T00:00:00Z", "soon", 7]));
        assert_eq!(times.iter().map(|time| time.unix_ms).collect::<Vec<_>>(), [1_500, 0, 0, 0]);
        let durations: Vec<Nanoseconds> = read(&json!([2_500_000, -1, "1s"]));
        assert_eq!(durations.into_iter().map(Nanoseconds::as_ms).collect::<Vec<_>>(), [2, 0, 0]);
    }
}
