//! Expands Docker's templates in secret values and run specs, in this worker's memory.
//!
//! ```text
//! {{ .Service.Name }} {{ .Node.Hostname }} {{ .Task.Slot }}    {{ secret "other_target" }} {{ env "VARIABLE" }}
//! ```
//!
//! Errors contain the template engine's message, in which every value of the task is masked. All templates in one set
//! of files share one [`Budget`], and so do all templates in one run spec.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use gotmpl::{MissingKey, Template, TemplateError, ToValue, Value, tmap};
use parking_lot::Mutex;
use thiserror::Error;
use wardroom_api::v1::{Executor, RunSpec};
use wardroom_keys::SecretBytes;
use wardroom_template::{Budget, LimitedTemplate, binary, name_in_error};

use crate::assignments::AssignedTask;
use crate::output::masked_excerpt;
use crate::values::Value as Secret;

/// The maximum size of an expanded template, which is the same as for any secret value.
const EXPANSION_BYTES_MAX: usize = 512_000;

/// The fields of `.Node` in templates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Node {
    pub(crate) id: String,
    pub(crate) hostname: String,
}

/// What the templates of one task can refer to: fields such as `.Service.Name`, and the task's environment variables.
#[derive(Clone)]
pub(crate) struct TemplateContext {
    fields: Value,
    env: Arc<BTreeMap<String, String>>,
}

#[derive(Debug, Error, PartialEq, Eq)]
pub(crate) enum ExpandError {
    /// The engine's error is kept only as masked text, because it may contain a secret value.
    #[error("the template of {target} cannot be expanded: {reason}")]
    Template { target: String, reason: String },
    #[error("this worker does not support template driver '{0}'; update it to the managers' version")]
    Driver(String),
}

/// The result of a template.
pub(crate) struct Expanded {
    pub(crate) text: Result<SecretBytes, ExpandError>,
    /// The paths of the secrets and configs that the template has asked for, even if the task does not have them.
    pub(crate) inputs: BTreeSet<String>,
}

impl TemplateContext {
    pub(crate) fn new(task: &AssignedTask, node: &Node) -> Self {
        let service = &task.service;
        // A task of a global service has no replica number (`slot` is 0). Like Docker, use the node's id instead.
        let slot = if task.slot == 0 { node.id.clone() } else { task.slot.to_string() };
        let name = format!("{}.{}", task.name, task.id);
        let fields = tmap! {
            "Service" => tmap! { "ID" => service.id, "Name" => service.name, "Labels" => service.labels },
            "Node" => tmap! {
                "ID" => node.id,
                "Hostname" => node.hostname,
                "Platform" => tmap! { "OS" => std::env::consts::OS, "Architecture" => std::env::consts::ARCH },
            },
            "Task" => tmap! { "ID" => task.id.as_str(), "Name" => name, "Slot" => slot },
        };
        let variables = task.run.env.iter().filter_map(|variable| variable.split_once('='));
        let env = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { fields, env: Arc::new(env) }
    }

    /// Expands `template`, the content of the task's file at the path `target`. `values` has the values of all files of
    /// the task, by path.
    pub(crate) fn expand(
        &self,
        target: &str,
        template: &SecretBytes,
        values: &BTreeMap<String, Arc<Secret>>,
        budget: &Budget,
    ) -> Expanded {
        let targets = Targets::new(template.expose(), values.clone());
        let text = self.execute(template.expose(), &targets, budget).map_err(|error| ExpandError::Template {
            target: target.escape_default().to_string(),
            // The engine's message may contain a secret value.
            reason: masked_excerpt(error_line(&error).as_bytes(), values.values().cloned()),
        });
        let inputs = std::mem::take(&mut *targets.requested.lock());
        Expanded { text: text.map(SecretBytes::new), inputs }
    }

    /// Expands the templates in a container's variables, hostname and mounts. These cannot insert secrets.
    pub(crate) fn expand_run(&self, run: &Arc<RunSpec>, budget: &Budget) -> Result<Arc<RunSpec>, ExpandError> {
        if run.executor() != Executor::Container {
            return Ok(Arc::clone(run));
        }
        let mut run = RunSpec::clone(run);
        for (description, text) in expandable_texts(&mut run) {
            if !text.contains("{{") {
                continue;
            }
            let no_targets = Targets::new(text.as_bytes(), BTreeMap::new());
            let expanded = self
                .execute(text.as_bytes(), &no_targets, budget)
                .map_err(|error| ExpandError::Template { target: description, reason: error_line(&error) })?;
            *text = String::from_utf8_lossy(&expanded).into_owned();
        }
        Ok(Arc::new(run))
    }

    /// Runs a template with Docker's functions and `systemdQuote`. The error may contain a secret value from `targets`.
    fn execute(&self, template: &[u8], targets: &Arc<Targets>, budget: &Budget) -> Result<Vec<u8>, TemplateError> {
        let env = Arc::clone(&self.env);
        let secrets = Arc::clone(targets);
        let configs = Arc::clone(targets);
        let functions = Template::new("")
            .missing_key(MissingKey::Error)
            .func("index", index)
            .func("systemdQuote", systemd_quote)
            .func("env", move |args| {
                let name = argument("env", args)?;
                Ok(env.get(name).cloned().unwrap_or_default().to_value())
            })
            .func("secret", move |args| secrets.value("secret", args))
            .func("config", move |args| configs.value("config", args));
        let mut result = Expansion::default();
        LimitedTemplate::parse(functions, template, budget)?.execute(&self.fields, &mut result)?;
        Ok(result.0)
    }
}

/// The texts of a run spec that may contain templates, each with its description for error messages.
fn expandable_texts(run: &mut RunSpec) -> Vec<(String, &mut String)> {
    let mut texts = vec![("the hostname".to_owned(), &mut run.hostname)];
    for variable in &mut run.env {
        let name = variable.split('=').next().unwrap_or_default();
        texts.push((format!("variable {}", name.escape_default()), variable));
    }
    for mount in &mut run.mounts {
        texts.push(("a mount's source".to_owned(), &mut mount.source));
        texts.push(("a mount's target".to_owned(), &mut mount.target));
        for (name, text) in &mut mount.driver_options {
            texts.push((format!("the volume option {}", name.escape_default()), text));
        }
        for (name, text) in &mut mount.volume_labels {
            texts.push((format!("the volume label {}", name.escape_default()), text));
        }
    }
    texts
}

/// Collects the output of a template. A write beyond [`EXPANSION_BYTES_MAX`] fails.
#[derive(Default)]
struct Expansion(Vec<u8>);

impl fmt::Write for Expansion {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // Templates work on UTF-8, so other bytes in a value were escaped. Restore them.
        let bytes = binary::decode(text);
        if self.0.len() + bytes.len() > EXPANSION_BYTES_MAX {
            return Err(fmt::Error);
        }
        self.0.extend_from_slice(&bytes);
        Ok(())
    }
}

/// Implements Go's `index` function. As in Docker, a label that does not exist yields an empty string.
fn index(args: &[Value]) -> Result<Value, TemplateError> {
    let Some((collection, keys)) = args.split_first() else {
        return Err(TemplateError::Exec("index requires a value and a key".into()));
    };
    let element = keys.iter().try_fold(collection.clone(), |value, key| value.index(key))?;
    Ok(if matches!(element, Value::Nil) { "".to_value() } else { element })
}

/// Quotes a text for systemd's `EnvironmentFile=`. That knows no escapes such as the `\n` of `printf "%q"`.
fn systemd_quote(args: &[Value]) -> Result<Value, TemplateError> {
    let text = argument("systemdQuote", args)?;
    if text.contains('\0') {
        return Err(TemplateError::Exec("a variable cannot hold a NUL byte; store it in base64".into()));
    }
    let escaped =
        text.chars().flat_map(|character| "\"\\$`".contains(character).then_some('\\').into_iter().chain([character]));
    Ok(format!("\"{}\"", escaped.collect::<String>()).to_value())
}

/// The task's secrets and configs that a template can insert, by their *target*, that is, their path in the task.
struct Targets {
    files: BTreeMap<String, Arc<Secret>>,
    /// The template's source text. An error message shows a requested name only if it appears literally in this text. A
    /// name that the template has computed could contain a secret value.
    source: String,
    /// The targets that the template has asked for so far.
    requested: Mutex<BTreeSet<String>>,
}

impl Targets {
    fn new(template: &[u8], files: BTreeMap<String, Arc<Secret>>) -> Arc<Self> {
        Arc::new(Self { files, source: binary::encode(template).into_owned(), requested: Mutex::default() })
    }

    /// Implements the template functions `secret` and `config`, which return the value of the task's file at a target.
    /// Bytes that are not UTF-8 are escaped. The target is added to `requested` even if the task has no file there.
    fn value(&self, function: &str, args: &[Value]) -> Result<Value, TemplateError> {
        let target = argument(function, args)?;
        self.requested.lock().insert(target.to_owned());
        let Some(value) = self.files.get(target) else {
            let name = name_in_error(&self.source, target);
            return Err(TemplateError::Exec(format!("{function} {name} is not a target of this task")));
        };
        Ok(binary::encode(value.bytes.expose()).to_value())
    }
}

/// Returns the only argument of a template function, which must be a string.
fn argument<'a>(function: &str, args: &'a [Value]) -> Result<&'a str, TemplateError> {
    if let [only_argument] = args
        && let Some(name) = only_argument.as_str()
    {
        return Ok(name);
    }
    Err(TemplateError::Exec(format!("{function} requires one argument, a quoted name")))
}

/// Describes an error of the template engine in one line.
fn error_line(error: &TemplateError) -> String {
    match error {
        TemplateError::Write => "its result is larger than 500 KiB".to_owned(),
        error => error.to_string().lines().next().unwrap_or_default().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::Mount;

    use super::*;
    use crate::assignments::Desired;
    use crate::assignments::ServiceInfo;
    use crate::ids::TaskId;

    fn context() -> TemplateContext {
        context_of(3)
    }

    fn context_of(slot: u32) -> TemplateContext {
        let task = AssignedTask {
            id: TaskId::new("t1"),
            name: "web.3".into(),
            service: Arc::new(ServiceInfo {
                id: "s1".into(),
                name: "web".into(),
                labels: BTreeMap::from([("team".to_owned(), "pay".to_owned())]),
            }),
            slot,
            run: Arc::new(RunSpec { env: vec!["MODE=fast".into(), "TWO=a=b".into()], ..RunSpec::default() }),
            desired: Desired::Running,
            files: Vec::new(),
            expired: Vec::new(),
            withdrawn: Vec::new(),
            credentials: None,
            swarm_values: Vec::new(),
            monitor_ms: 0,
            loses_revoked_file: false,
            revoked_targets: Vec::new(),
        };
        let node = Node { id: "n1".into(), hostname: "host-a".into() };
        TemplateContext::new(&task, &node)
    }

    fn others() -> BTreeMap<String, Arc<Secret>> {
        let value = |bytes: &[u8]| Arc::new(Secret { bytes: SecretBytes::new(bytes.to_vec()), ..Secret::default() });
        BTreeMap::from([("db_password".to_owned(), value(b"c4n4ry")), ("binary".to_owned(), value(b"\xff\xfe"))])
    }

    fn expand(template: &str) -> Result<String, String> {
        let template = SecretBytes::new(template.as_bytes().to_vec());
        let expanded = context().expand("app.conf", &template, &others(), &Budget::default()).text;
        expanded.map(|bytes| String::from_utf8_lossy(bytes.expose()).into_owned()).map_err(|error| error.to_string())
    }

    #[test]
    fn dockers_fields_and_functions_are_expanded() {
        let template = "{{.Service.ID}} {{.Service.Name}} {{.Service.Labels.team}} {{.Node.ID}} {{.Node.Hostname}} \
                        {{.Node.Platform.OS}} {{.Task.ID}} {{.Task.Name}} {{.Task.Slot}} \
                        {{env \"MODE\"}} {{env \"TWO\"}}";
        assert_eq!(expand(template).as_deref(), Ok("s1 web pay n1 host-a linux t1 web.3.t1 3 fast a=b"));
        assert_eq!(expand("pw={{ secret \"db_password\" }}\n").as_deref(), Ok("pw=c4n4ry\n"));
        assert_eq!(expand("{{ if eq .Service.Labels.team \"pay\" }}yes{{ end }}").as_deref(), Ok("yes"));
        assert_eq!(expand("no template").as_deref(), Ok("no template"));
    }

    #[test]
    fn a_missing_field_is_refused_with_its_name() {
        for (template, field) in [
            ("{{ .Service.Labels.zone }}", "zone"),
            ("{{ .Service.Nmae }}", "Nmae"),
            ("{{ .Tsak.Name }}", "Tsak"),
            ("{{ if .Service.Labels.zone }}x{{ end }}", "zone"),
        ] {
            let outcome = expand(template);
            assert!(outcome.as_ref().is_err_and(|error| error.ends_with(&format!("key: {field}"))), "{outcome:?}");
        }
        // Docker returns an empty text here.
        assert_eq!(
            expand("{{ index .Service.Labels \"zone\" }}{{ index .Service.Labels \"team\" }}").as_deref(),
            Ok("pay")
        );
    }

    #[test]
    fn a_slot_is_a_text_and_that_of_a_global_task_is_its_node() {
        assert_eq!(expand("{{ if eq .Task.Slot \"3\" }}third{{ end }}").as_deref(), Ok("third"));
        let template = SecretBytes::new(b"{{ .Task.Slot }}".to_vec());
        let expanded = context_of(0).expand("app.conf", &template, &others(), &Budget::default()).text.unwrap();
        assert_eq!(expanded.expose(), b"n1");
    }

    #[test]
    fn every_text_of_a_mount_is_expanded() {
        let text = |template: &str| BTreeMap::from([("a".to_owned(), template.to_owned())]);
        let mount = |slot: &str| Mount {
            source: format!("data-{slot}"),
            target: format!("/data/{slot}"),
            driver_options: text(slot),
            volume_labels: text(slot),
            ..Mount::default()
        };
        let run = |mount: Mount| RunSpec { mounts: vec![mount], ..RunSpec::default() };
        let mut spec = run(mount("{{.Task.Slot}}"));
        spec.set_executor(Executor::Container);
        let mut expected = run(mount("3"));
        expected.set_executor(Executor::Container);
        assert_eq!(*context().expand_run(&Arc::new(spec), &Budget::default()).unwrap(), expected);
        // One template is enough, wherever it is.
        let mut spec = run(Mount { volume_labels: text("{{.Task.Slot}}"), ..Mount::default() });
        spec.set_executor(Executor::Container);
        let expanded = context().expand_run(&Arc::new(spec), &Budget::default()).unwrap();
        assert_eq!(expanded.mounts[0].volume_labels["a"], "3");
    }

    #[test]
    fn errors_contain_no_secret_value() {
        assert!(expand("{{ secret \"nothing\" }}").is_err_and(|error| error.contains("\"nothing\" is not a target")));
        let part = expand("{{ secret (slice (secret \"db_password\") 1) }}").unwrap_err();
        assert!(part.ends_with("secret with a computed name is not a target of this task"), "{part}");
        assert!(expand("{{ config \"x\" }}").is_err_and(|error| error.contains("config \"x\" is not a target")));
        assert!(expand("{{ .Service").is_err_and(|error| error.contains("app.conf") && error.contains("unclosed")));
        for template in [
            "{{ index (secret \"db_password\") 99 }}",
            "{{ printf \"%d\" (secret \"db_password\") | len | index .Service }}",
            "{{ template (secret \"db_password\") }}",
            "{{ (secret \"db_password\").Field }}",
            "{{ call (secret \"db_password\") }}",
            "{{ lt (secret \"db_password\") 1 }}",
        ] {
            let outcome = expand(template);
            assert!(!outcome.unwrap_or_else(|error| error).contains("c4n4ry"), "{template}");
        }
    }

    #[test]
    fn a_value_that_is_not_text_is_included_as_it_is() {
        let template = SecretBytes::new(b"\xe4={{ secret \"binary\" }}".to_vec());
        let expanded = context().expand("app.conf", &template, &others(), &Budget::default()).text.unwrap();
        assert_eq!(expanded.expose(), b"\xe4=\xff\xfe");
    }

    #[test]
    fn a_variable_keeps_its_line_breaks_and_refuses_binary_values() {
        assert_eq!(expand(r#"{{ systemdQuote "$a\n\\\"'" }}"#).as_deref(), Ok("\"\\$a\n\\\\\\\"'\""));
        assert!(expand(r#"{{ secret "binary" | systemdQuote }}"#).is_err());
        assert!(expand(r#"{{ systemdQuote "a\x00" }}"#).is_err_and(|error| error.contains("NUL byte")));
    }

    #[test]
    fn a_result_has_the_limit_of_a_value() {
        let of_size = |tail: &str| expand(&format!("{{{{range 512}}}}{}{{{{end}}}}{tail}", "x".repeat(1_000)));
        assert_eq!(of_size("").unwrap().len(), EXPANSION_BYTES_MAX);
        assert!(of_size("x").unwrap_err().ends_with("its result is larger than 500 KiB"));
    }

    #[test]
    fn endless_templates_are_stopped() {
        let nested = format!("{}{}{}", "{{if 1}}".repeat(20_000), "x", "{{end}}".repeat(20_000));
        assert!(expand(&nested).is_err());
        let brackets = format!("{{{{ {}1{} }}}}", "(".repeat(20_000), ")".repeat(20_000));
        assert!(expand(&brackets).is_err());
        assert!(expand("{{define \"a\"}}{{template \"a\"}}{{end}}{{template \"a\"}}").is_err());
        assert!(expand("{{range 100000000}}x{{end}}").is_err());
    }
}
