//! Converts between wardroom's specs and the JSON of Docker's API, for the settings in a table such as `SETTINGS`.

use serde::Deserialize;
use serde_json::{Value, json};
use wardroom_api::v1::{Device, RunSpec, ServiceSpec, Ulimit};
use wardroom_api::{label_of_number, number_of_label};

use super::{Form, SETTINGS, Setting, normalize_constraint, signal_name};
use crate::json::{self, NANOS_PER_MS, Nanoseconds};

/// The JSON pointers to the restart, update and rollback policies of a service. All fields of these policies are
/// written, even those that are zero.
pub const POLICIES: [&str; 3] = ["/TaskTemplate/RestartPolicy", "/UpdateConfig", "/RollbackConfig"];

/// Copies settings from Docker's JSON into an object. A setting whose field is missing or null keeps its value.
pub fn read<O>(settings: &[Setting<O>], json: &Value, object: &mut O) {
    for setting in settings.iter().filter(|setting| setting.has_docker_field()) {
        if let Some(value) = json.pointer(setting.field)
            && !value.is_null()
        {
            setting.form.set_from_json(value, object);
        }
    }
}

/// Resets to an empty value each of the object's settings that Docker's API can express. Enum settings (`Form::Choice`)
/// have no empty value, and are left as they are.
pub fn clear<O>(settings: &[Setting<O>], object: &mut O) {
    for setting in settings.iter().filter(|setting| setting.has_docker_field()) {
        setting.form.set_from_json(&Value::Null, object);
    }
}

/// Copies the settings of an object into Docker's JSON. Like Docker, this leaves out empty values, except in the
/// restart, update and rollback policies.
///
/// `object` is mutable only because the accessor of a setting creates any missing struct on the way to the value.
pub fn write<'s, O: 'static>(settings: impl IntoIterator<Item = &'s Setting<O>>, object: &mut O, json: &mut Value) {
    for setting in settings.into_iter().filter(|setting| setting.has_docker_field()) {
        let value = setting.form.to_json(object);
        let is_in_policy = POLICIES.iter().any(|policy| setting.field.starts_with(policy));
        if is_in_policy || !is_empty(&value) {
            *field_mut(json, setting.field) = value;
        }
    }
}

/// Returns the field at a JSON pointer such as `/UpdateConfig/Delay`. If the field or its parents are missing, they are
/// created.
pub fn field_mut<'v>(json: &'v mut Value, pointer: &str) -> &'v mut Value {
    let mut current = json;
    for name in pointer.split('/').skip(1) {
        current = &mut current[name];
    }
    current
}

/// Returns the settings of an object as a new object in Docker's JSON.
pub fn to_json_object<O: Clone>(settings: &[Setting<O>], object: &O) -> Value {
    let mut json = json!({});
    write(settings, &mut object.clone(), &mut json);
    json
}

/// Returns the JSON body of a Docker request that creates a container with the settings in `run`. Empty settings are
/// left out, so that the engine uses its defaults.
pub fn container_request(run: &RunSpec) -> Value {
    let mut request = json!({});
    let mut spec = ServiceSpec { run: Some(run.clone()), ..ServiceSpec::default() };
    for setting in SETTINGS.iter().filter(|setting| !setting.container_field.is_empty()) {
        let value = match &setting.form {
            // Docker's container API takes extra hosts as `NAME:ADDRESS`, which is how wardroom stores them. So skip
            // `to_json`, which would convert them to the `ADDRESS NAME` form of the service API.
            Form::Hosts(access) => json!(access(&mut spec)),
            form => form.to_json(&mut spec),
        };
        if !is_empty(&value) {
            *field_mut(&mut request, setting.container_field) = value;
        }
    }
    request
}

/// Removes the top-level fields of an object that are null, zero or empty, so that Docker uses its defaults for them.
pub fn without_empty(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !is_empty(value));
    }
    object
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        // Only `true` occurs here, because `to_json` returns null instead of `false`.
        Value::Bool(_) => false,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

impl<O> Form<O> {
    /// Returns the value that this setting has in `object`, as Docker's JSON. The result is null for a value that
    /// Docker leaves out, such as `false`, and for a setting that does not correspond to a single JSON field.
    ///
    /// Each `access` is a function that returns a reference to the setting's value inside `object`.
    fn to_json(self, object: &mut O) -> Value {
        match self {
            Self::Text(access) | Self::Signal(access) => access(object).as_str().into(),
            Self::Switch(access) => {
                let is_on = *access(object);
                if is_on { Value::Bool(true) } else { Value::Null }
            }
            Self::Number(access, _) | Self::Bytes(access) | Self::Cpus(access) => Value::from(*access(object)),
            Self::Count(access) | Self::Permissions(access) => Value::from(*access(object)),
            Self::Attempts(access) => Value::from(*access(object)),
            Self::Duration(access) => to_nanoseconds(*access(object)).into(),
            Self::OptionalDuration(access) => access(object).map(to_nanoseconds).into(),
            Self::Ratio(access_millionths) => Value::from(f64::from(*access_millionths(object)) / 1e6),
            Self::Choice(access, labels) => label_of_number(labels, *access(object)).into(),
            Self::Texts(access)
            | Self::ListWithOpposite(access, _)
            | Self::Constraints(access)
            | Self::Command(access)
            | Self::HealthCommand(access)
            | Self::Environment(access) => json!(access(object)),
            Self::Hosts(access) => hosts_to_json(access(object)),
            Self::Pairs(access) | Self::Labels(access) | Self::LogOptions(access) => json!(access(object)),
            Self::Ulimits(access) => access(object).iter().map(ulimit_to_json).collect(),
            Self::Devices(access) => access(object).iter().map(device_to_json).collect(),
            Self::NoHealthCheck(_) | Self::Mode(_) | Self::Part(_) => Value::Null,
        }
    }

    /// Changes this setting of an object to a value from Docker's JSON. Null and values of the wrong type empty it.
    ///
    /// Each `access` is a function that returns a reference to the setting's value inside `object`.
    fn set_from_json(self, value: &Value, object: &mut O) {
        match self {
            Self::Text(access) => *access(object) = json::read(value),
            Self::Signal(access) => *access(object) = signal_name(&json::read::<String>(value)),
            Self::Switch(access) => *access(object) = json::read(value),
            Self::Number(access, _) | Self::Bytes(access) | Self::Cpus(access) => *access(object) = json::read(value),
            Self::Count(access) | Self::Permissions(access) => *access(object) = json::read(value),
            Self::Attempts(access) => *access(object) = json::read(value),
            Self::Duration(access) => *access(object) = read_duration_ms(value),
            Self::OptionalDuration(access) => {
                *access(object) = value.is_i64().then(|| read_duration_ms(value));
            }
            Self::Ratio(access) => *access(object) = read_millionths(value),
            Self::Choice(access, labels) => {
                // An unknown label leaves the choice unchanged.
                let choice = access(object);
                *choice = number_of_label(labels, &json::read::<String>(value)).unwrap_or(*choice);
            }
            Self::Texts(access)
            | Self::ListWithOpposite(access, _)
            | Self::Command(access)
            | Self::HealthCommand(access)
            | Self::Environment(access) => *access(object) = json::read(value),
            Self::Constraints(access) => *access(object) = read_constraints(value),
            Self::Hosts(access) => *access(object) = read_hosts(value),
            Self::Pairs(access) | Self::Labels(access) | Self::LogOptions(access) => {
                *access(object) = json::read(value);
            }
            Self::Ulimits(access) => *access(object) = read_ulimits(value),
            // These settings are not read from a single JSON field.
            Self::Devices(_) | Self::NoHealthCheck(_) | Self::Mode(_) | Self::Part(_) => {}
        }
    }
}

/// Converts milliseconds to Docker's nanoseconds. A duration that does not fit an `i64` becomes the longest that does.
fn to_nanoseconds(ms: u64) -> i64 {
    i64::try_from(ms.saturating_mul(NANOS_PER_MS)).unwrap_or(i64::MAX)
}

fn read_duration_ms(value: &Value) -> u64 {
    json::read::<Nanoseconds>(value).as_ms()
}

/// Reads a fraction such as 0.2, and returns it in millionths.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a share, in millionths")]
fn read_millionths(value: &Value) -> u32 {
    (json::read::<f64>(value) * 1e6).round() as u32
}

/// Reads and normalizes placement constraints. An invalid one is kept as it is, so that the managers refuse it.
fn read_constraints(value: &Value) -> Vec<String> {
    let constraints: Vec<String> = json::read(value);
    constraints.into_iter().map(|text| normalize_constraint(&text).unwrap_or(text)).collect()
}

/// Converts entries of the form `NAME:ADDRESS` into lines of /etc/hosts, which have the form `ADDRESS NAME`.
fn hosts_to_json(hosts: &[String]) -> Value {
    let entries = hosts.iter().filter_map(|host| host.split_once(':'));
    entries.map(|(name, address)| format!("{address} {name}")).collect()
}

/// Reads lines of /etc/hosts, which have the form `ADDRESS NAME...`, and returns one `NAME:ADDRESS` for each name.
fn read_hosts(value: &Value) -> Vec<String> {
    let mut hosts = Vec::new();
    for line in json::read::<Vec<String>>(value) {
        let mut columns = line.split_whitespace();
        let address = columns.next().unwrap_or_default();
        for name in columns {
            hosts.push(format!("{name}:{address}"));
        }
    }
    hosts
}

fn ulimit_to_json(limit: &Ulimit) -> Value {
    json!({ "Name": limit.name, "Soft": limit.soft, "Hard": limit.hard })
}

fn read_ulimits(value: &Value) -> Vec<Ulimit> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct DockerUlimit {
        name: String,
        soft: i64,
        hard: i64,
    }

    let limits: Vec<DockerUlimit> = json::read(value);
    limits.into_iter().map(|DockerUlimit { name, soft, hard }| Ulimit { name, soft, hard }).collect()
}

fn device_to_json(device: &Device) -> Value {
    json!({ "PathOnHost": device.host, "PathInContainer": device.container, "CgroupPermissions": device.permissions })
}
