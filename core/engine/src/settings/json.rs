//! Reads and writes the settings of a table in the JSON of Docker's API.

use serde::Deserialize;
use serde_json::{Value, json};
use wardroom_api::v1::{RunSpec, ServiceSpec, Ulimit};
use wardroom_api::{value_of, word_of};

use super::{Form, SETTINGS, Setting, constraint, signal_name};
use crate::json::{self, NS, Nanoseconds};

/// Docker's policies. All their fields are written, also zeros.
pub const POLICIES: [&str; 3] = ["/TaskTemplate/RestartPolicy", "/UpdateConfig", "/RollbackConfig"];

/// Reads the fields that the object has. All other settings stay as they are.
pub fn read<O>(settings: &[Setting<O>], from: &Value, to: &mut O) {
    for setting in settings.iter().filter(|setting| !setting.field.is_empty()) {
        if let Some(value) = from.pointer(setting.field).filter(|value| !value.is_null()) {
            setting.form.set_json(value, to);
        }
    }
}

/// Removes all settings that Docker's API has.
pub fn clear<O>(settings: &[Setting<O>], from: &mut O) {
    let known = settings.iter().filter(|setting| !setting.field.is_empty());
    known.for_each(|setting| setting.form.set_json(&Value::Null, from));
}

/// Writes the settings that are not empty, as Docker does.
pub fn write<'s, O: 'static>(settings: impl IntoIterator<Item = &'s Setting<O>>, of: &mut O, to: &mut Value) {
    for setting in settings.into_iter().filter(|setting| !setting.field.is_empty()) {
        let value = setting.form.to_json(of);
        if POLICIES.iter().any(|policy| setting.field.starts_with(policy)) || !is_empty(&value) {
            *field(to, setting.field) = value;
        }
    }
}

/// The field at a JSON pointer. Creates the objects above it.
pub fn field<'v>(of: &'v mut Value, pointer: &str) -> &'v mut Value {
    pointer.split('/').skip(1).fold(of, |of, field| &mut of[field])
}

/// The settings of an object as Docker's JSON.
pub fn object<O: Clone>(settings: &[Setting<O>], of: &O) -> Value {
    let mut written = json!({});
    write(settings, &mut of.clone(), &mut written);
    written
}

/// The settings of a task in the request that creates its container. The engine has its own defaults for the others.
pub fn container_request(run: &RunSpec) -> Value {
    let mut written = json!({});
    let mut spec = ServiceSpec { run: Some(run.clone()), ..ServiceSpec::default() };
    for setting in SETTINGS.iter().filter(|setting| !setting.container.is_empty()) {
        let value = match &setting.form {
            // Only services have them in the form of /etc/hosts.
            Form::Hosts(at) => json!(at(&mut spec)),
            form => form.to_json(&mut spec),
        };
        if !is_empty(&value) {
            *field(&mut written, setting.container) = value;
        }
    }
    written
}

/// Removes the fields that are empty or zero. Docker has its own defaults for missing fields.
pub fn without_empty(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !is_empty(value));
    }
    object
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(_) => false,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

/// Docker's times are signed. The longest one stands for those that do not fit.
fn nanoseconds(ms: u64) -> i64 {
    i64::try_from(ms.saturating_mul(NS)).unwrap_or(i64::MAX)
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct DockerUlimit {
    name: String,
    soft: i64,
    hard: i64,
}

impl<O> Form<O> {
    /// The value in Docker's JSON. Null for one that Docker leaves out.
    fn to_json(self, of: &mut O) -> Value {
        match self {
            Self::Text(at) | Self::Signal(at) => at(of).as_str().into(),
            Self::Switch(at) => at(of).then_some(true).into(),
            Self::Number(at, _) | Self::Bytes(at) | Self::Cpus(at) => (*at(of)).into(),
            Self::Count(at) | Self::Permissions(at) => (*at(of)).into(),
            Self::Attempts(at) => (*at(of)).into(),
            Self::Span(at) => nanoseconds(*at(of)).into(),
            Self::OptionalSpan(at) => at(of).map(nanoseconds).into(),
            Self::Ratio(at) => (f64::from(*at(of)) / 1e6).into(),
            Self::Choice(at, words) => word_of(words, *at(of)).into(),
            Self::Texts(at)
            | Self::Either(at, _)
            | Self::Constraints(at)
            | Self::Command(at)
            | Self::Test(at)
            | Self::Environment(at) => json!(at(of)),
            Self::Hosts(at) => {
                let hosts = at(of).iter().filter_map(|host| host.split_once(':'));
                hosts.map(|(name, address)| format!("{address} {name}")).collect()
            }
            Self::Pairs(at) | Self::Labels(at) | Self::LogOptions(at) => json!(at(of)),
            Self::Ulimits(at) => at(of)
                .iter()
                .map(|limit| json!({ "Name": limit.name, "Soft": limit.soft, "Hard": limit.hard }))
                .collect(),
            Self::Devices(at) => {
                let devices = at(of).iter().map(|device| {
                    json!({
                        "PathOnHost": device.host,
                        "PathInContainer": device.container,
                        "CgroupPermissions": device.permissions,
                    })
                });
                devices.collect()
            }
            Self::NoHealthCheck(_) | Self::Mode(_) | Self::Part(_) => Value::Null,
        }
    }

    fn set_json(self, value: &Value, to: &mut O) {
        let text = || json::read::<String>(value);
        let texts = || json::read::<Vec<String>>(value);
        let span_ms = || json::read::<Nanoseconds>(value).as_ms();
        match self {
            Self::Text(at) => *at(to) = text(),
            Self::Signal(at) => *at(to) = signal_name(&text()),
            Self::Switch(at) => *at(to) = json::read(value),
            Self::Number(at, _) | Self::Bytes(at) | Self::Cpus(at) => *at(to) = json::read(value),
            Self::Count(at) | Self::Permissions(at) => *at(to) = json::read(value),
            Self::Attempts(at) => *at(to) = json::read(value),
            Self::Span(at) => *at(to) = span_ms(),
            Self::OptionalSpan(at) => *at(to) = value.is_i64().then(span_ms),
            Self::Ratio(at) => {
                #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a share, in millionths")]
                let share = (json::read::<f64>(value) * 1e6).round() as u32;
                *at(to) = share;
            }
            // An unknown word leaves the default.
            Self::Choice(at, words) => *at(to) = value_of(words, &text()).unwrap_or(*at(to)),
            Self::Texts(at) | Self::Either(at, _) | Self::Command(at) | Self::Test(at) | Self::Environment(at) => {
                *at(to) = texts();
            }
            // The managers refuse an invalid constraint.
            Self::Constraints(at) => {
                *at(to) = texts().into_iter().map(|text| constraint(&text).unwrap_or(text)).collect();
            }
            // A line has an address and its host names.
            Self::Hosts(at) => {
                let hosts = texts().into_iter().flat_map(|line| {
                    let mut words = line.split_whitespace().map(str::to_owned);
                    let address = words.next().unwrap_or_default();
                    words.map(|name| format!("{name}:{address}")).collect::<Vec<_>>()
                });
                *at(to) = hosts.collect();
            }
            Self::Pairs(at) | Self::Labels(at) | Self::LogOptions(at) => *at(to) = json::read(value),
            Self::Ulimits(at) => {
                let limits = json::read::<Vec<DockerUlimit>>(value).into_iter();
                let limits = limits.map(|DockerUlimit { name, soft, hard }| Ulimit { name, soft, hard });
                *at(to) = limits.collect();
            }
            Self::Devices(_) | Self::NoHealthCheck(_) | Self::Mode(_) | Self::Part(_) => {}
        }
    }
}
