//! Expands the templates of `wardroom render`: Go templates with Docker's functions and those of consul-template.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use gotmpl::{MissingKey, Template, TemplateError, ToValue, Value};
use serde::Serialize;
use serde_json::Value as Json;
use serde_json::value::RawValue;
use wardroom_commands::{go_template, limited_read};
use wardroom_report::sanitize;
use wardroom_template::{Budget, LimitedTemplate, SOURCE_BYTES_MAX, binary, name_in_error};
use zeroize::Zeroizing;

use super::template_text::{CONSUL_SECRET_SUFFIX, CONSUL_SPLIT_SUFFIX, SECRET, SPLIT, rename_consul_calls};

/// The text that the template engine writes for a field that does not exist.
const NO_VALUE: &str = "<no value>";

#[derive(Debug, thiserror::Error)]
pub enum ExpandError {
    #[error("{}", first_line(.0))]
    Template(#[source] TemplateError),
    /// The template prints a field that is missing or null. For a missing field, `source` contains its name.
    #[error("a field in line {line} of the result has no value: {}", no_value_reason(source.as_ref()))]
    NoValue { line: usize, source: Option<TemplateError> },
}

impl ExpandError {
    pub fn is_syntax(&self) -> bool {
        matches!(self, Self::Template(TemplateError::Lex { .. } | TemplateError::Parse { .. }))
    }
}

fn no_value_reason(missing_field_error: Option<&TemplateError>) -> String {
    match missing_field_error {
        Some(error) => first_line(error),
        None => "it is null".to_owned(),
    }
}

/// Returns only the first line of an error, because the following lines can quote the template.
fn first_line(error: &TemplateError) -> String {
    sanitize(error.to_string().lines().next().unwrap_or_default()).into_owned()
}

/// Expands the template `source` with the secret files in `secrets_dir`.
pub fn expand(source: &str, secrets_dir: &Path) -> Result<Zeroizing<Vec<u8>>, ExpandError> {
    let mut output = TemplateOutput::default();
    // As in consul-template, a condition may test a field that does not exist. Only printing such a field is an error.
    let result = execute(source, secrets_dir, MissingKey::ZeroValue, &mut output);
    if let Err(error) = result {
        // Only strict mode names a missing field, and tells it from a null one, which `toJSON` accepts.
        let mut strict_output = TemplateOutput::default();
        match execute(source, secrets_dir, MissingKey::Error, &mut strict_output) {
            Ok(()) => output = strict_output,
            Err(strict_error) if output.lacks_a_value => {
                let line = output.text.matches('\n').count() + 1;
                return Err(ExpandError::NoValue {
                    line,
                    source: (!strict_output.lacks_a_value).then_some(strict_error),
                });
            }
            Err(_) => return Err(ExpandError::Template(error)),
        }
    }
    Ok(Zeroizing::new(binary::decode(&output.text).into_owned()))
}

/// Parses and executes the template once, and writes the result to `output`.
fn execute(
    source: &str,
    secrets_dir: &Path,
    missing_key: MissingKey,
    output: &mut dyn fmt::Write,
) -> Result<(), TemplateError> {
    let budget = Budget::default();
    let raw_json = RawJsonTexts { accepts_null: matches!(missing_key, MissingKey::Error), ..Default::default() };
    let functions = template_functions(source, secrets_dir, raw_json, &budget).missing_key(missing_key);
    let template = LimitedTemplate::parse(functions, rename_consul_calls(source).as_bytes(), &budget)?;
    template.refusing_missing_values().execute(&Value::Nil, output)
}

/// Collects the output of a template. Fails at the first field without a value, which Go would print as `<no value>`.
#[derive(Default)]
struct TemplateOutput {
    text: Zeroizing<String>,
    lacks_a_value: bool,
}

impl fmt::Write for TemplateOutput {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // The engine prints each value with its own `write_str` call. A missing value therefore arrives as exactly `<no
        // value>`, and we need not search inside longer texts.
        self.lacks_a_value |= text == NO_VALUE;
        if self.lacks_a_value {
            return Err(fmt::Error);
        }
        self.text.push_str(text);
        Ok(())
    }
}

/// Returns an empty template with all the functions that `wardroom render` offers.
fn template_functions(source: &str, secrets_dir: &Path, raw_json: RawJsonTexts, budget: &Budget) -> Template {
    // Each template function is a closure, which needs its own handle to the reader or to the raw JSON texts.
    let text_reader =
        Arc::new(SecretReader { dir: secrets_dir.to_owned(), source: source.to_owned(), budget: budget.clone() });
    let fields_reader = Arc::clone(&text_reader);
    let raw_for_compact = raw_json.clone();
    let raw_for_pretty = raw_json.clone();

    let template = go_template::engine_with_docker_functions(budget)
        .func(SECRET, move |args| Ok(text_reader.read(args)?.as_str().to_value()))
        .func(&format!("{SECRET}{CONSUL_SECRET_SUFFIX}"), move |args| {
            Ok(to_vault_object(&fields_reader.read(args)?, &raw_json))
        })
        .func("json", |args| match single_argument("json", args)? {
            Value::Nil => Err(TemplateError::Exec("json: a field has no value".to_owned())),
            value => Ok(go_template::to_json(value).to_string().to_value()),
        })
        .func("toJSON", move |args| {
            let json = raw_for_compact.argument_to_json("toJSON", args)?;
            Ok(serde_json::to_string(&json).unwrap_or_default().to_value())
        })
        .func("toJSONPretty", move |args| {
            let json = raw_for_pretty.argument_to_json("toJSONPretty", args)?;
            Ok(serde_json::to_string_pretty(&json).unwrap_or_default().to_value())
        });
    add_text_functions(template, budget)
}

/// Adds consul-template's functions for text. Each takes the text as its last argument, so that it works in a pipeline.
fn add_text_functions(template: Template, budget: &Budget) -> Template {
    let replace_budget = budget.clone();
    let indent_budget = budget.clone();
    let split_budget = budget.clone();
    template
        .func("env", |args| {
            let [name] = text_arguments("env", args)?;
            Ok(std::env::var(name).unwrap_or_default().to_value())
        })
        .func("trimSpace", |args| {
            let [text] = text_arguments("trimSpace", args)?;
            Ok(text.trim().to_value())
        })
        .func("shell", |args| {
            let [text] = text_arguments("shell", args)?;
            // A shell interprets nothing between single quotes, so only single quotes need to be escaped.
            Ok(format!("'{}'", text.replace('\'', "'\\''")).to_value())
        })
        .func("toUpper", |args| {
            let [text] = text_arguments("toUpper", args)?;
            Ok(text.to_uppercase().to_value())
        })
        .func("toLower", |args| {
            let [text] = text_arguments("toLower", args)?;
            Ok(text.to_lowercase().to_value())
        })
        .func("base64Encode", |args| {
            let [text] = text_arguments("base64Encode", args)?;
            Ok(STANDARD.encode(binary::decode(&text)).to_value())
        })
        .func("base64Decode", base64_decode)
        .func("replaceAll", move |args| {
            let [from, to, text] = text_arguments("replaceAll", args)?;
            replace_budget.check_can_afford(text.matches(&from).count(), to.len())?;
            Ok(text.replace(&from, &to).to_value())
        })
        .func("indent", move |args| indent(args, &indent_budget))
        .func(&format!("{SPLIT}{CONSUL_SPLIT_SUFFIX}"), move |args| {
            let [separator, text] = text_arguments(SPLIT, args)?;
            match text.trim() {
                "" => Ok(Value::List([].into())),
                text => go_template::split(text, &separator, &split_budget),
            }
        })
}

/// Implements the template function `base64Decode TEXT`.
fn base64_decode(args: &[Value]) -> Result<Value, TemplateError> {
    let [text] = text_arguments("base64Decode", args)?;
    // The `base64` program wraps its output in lines. Go's decoder ignores the line breaks, so do the same here.
    let Ok(bytes) = STANDARD.decode(text.replace(['\r', '\n'], "")) else {
        return Err(TemplateError::Exec("base64Decode: the value is not base64".to_owned()));
    };
    Ok(binary::encode(&bytes).to_value())
}

/// Implements the template function `indent SPACES TEXT`, which indents all lines that are not empty.
fn indent(args: &[Value], budget: &Budget) -> Result<Value, TemplateError> {
    let [spaces, text] = text_arguments("indent", args)?;
    let Ok(spaces @ 0..=1_000) = spaces.parse::<usize>() else {
        return Err(TemplateError::Exec("indent requires a number of spaces and a string".to_owned()));
    };
    budget.check_can_afford(text.lines().count(), spaces)?;

    let indented_lines = text.split_inclusive('\n').map(|line| match line {
        "\n" => line.to_owned(),
        line => " ".repeat(spaces) + line,
    });
    Ok(indented_lines.collect::<String>().to_value())
}

fn single_argument<'a>(function: &str, args: &'a [Value]) -> Result<&'a Value, TemplateError> {
    match args {
        [value] => Ok(value),
        _ => Err(TemplateError::Exec(format!("{function} requires one argument"))),
    }
}

/// Converts the `COUNT` arguments of a template function to text. Refuses an argument without a value, because its text
/// would be `<nil>`.
fn text_arguments<const COUNT: usize>(function: &str, args: &[Value]) -> Result<[String; COUNT], TemplateError> {
    if args.iter().any(|value| matches!(value, Value::Nil)) {
        return Err(TemplateError::Exec(format!("{function}: a field has no value")));
    }
    let texts: Vec<String> = args.iter().map(ToString::to_string).collect();
    texts
        .try_into()
        .map_err(|_| TemplateError::Exec(format!("wrong number of arguments for {function}: expected {COUNT}")))
}

/// Reads the secret files for one template.
struct SecretReader {
    dir: PathBuf,
    /// The source of the template. An error quotes a secret's name only if the name appears here, because a computed
    /// name could contain a secret value.
    source: String,
    budget: Budget,
}

impl SecretReader {
    /// Returns the value of the secret whose name is the only argument in `args`.
    fn read(&self, args: &[Value]) -> Result<Zeroizing<String>, TemplateError> {
        let [name] = text_arguments(SECRET, args)?;
        if name.split('/').any(|part| part.is_empty() || part == "..") {
            return Err(self.error(&name, "is not a valid secret file name"));
        }
        let bytes =
            limited_read::read(&self.dir.join(&name), SOURCE_BYTES_MAX).map_err(|error| match error.kind() {
                std::io::ErrorKind::NotFound => self.error(
                    &name,
                    "cannot be read: it was revoked, or is new in the template and needs a restart of render",
                ),
                _ => self.error(&name, &format!("cannot be read: {error}")),
            })?;
        if bytes.len() > SOURCE_BYTES_MAX {
            return Err(self.error(&name, "is larger than 1 MiB"));
        }
        // A template may process only a limited amount of data. Count the whole file against that limit, because the
        // whole file was read even if the template uses only one field.
        self.budget.charge_bytes(bytes.len())?;
        Ok(Zeroizing::new(binary::encode(&bytes).into_owned()))
    }

    fn error(&self, secret_name: &str, reason: &str) -> TemplateError {
        TemplateError::Exec(format!("secret {} {reason}", name_in_error(&self.source, secret_name)))
    }
}

/// Remembers which template strings are really JSON numbers, lists or objects.
///
/// Templates see such fields as text, so that a number like `1.10` keeps its spelling. But `toJSON` must not put quotes
/// around them. An ordinary string could have the same contents, so we tell them apart by memory address.
#[derive(Clone, Default)]
struct RawJsonTexts {
    by_address: Arc<Mutex<BTreeMap<usize, Arc<str>>>>,
    /// To a function, a null field looks like a missing one, unless the engine refuses those.
    accepts_null: bool,
}

impl RawJsonTexts {
    /// Returns `text` as a template string, and remembers that this string is raw JSON.
    fn add(&self, text: &str) -> Value {
        let text: Arc<str> = text.into();
        self.by_address.lock().unwrap_or_else(PoisonError::into_inner).insert(text.as_ptr().addr(), Arc::clone(&text));
        Value::String(text)
    }

    /// Whether this very string, and not merely an equal one, was returned by [`Self::add`].
    fn contains(&self, text: &str) -> bool {
        self.by_address.lock().unwrap_or_else(PoisonError::into_inner).contains_key(&text.as_ptr().addr())
    }

    /// Refuses a missing field, because a program would take `null` for its password.
    fn argument_to_json(&self, function: &str, args: &[Value]) -> Result<ExactJson, TemplateError> {
        match single_argument(function, args)? {
            Value::Nil if !self.accepts_null => Err(TemplateError::Exec(format!("{function}: a field has no value"))),
            value => Ok(self.to_json(value)),
        }
    }

    /// Converts a template value to JSON. Strings that are raw JSON become numbers, lists and objects again.
    fn to_json(&self, value: &Value) -> ExactJson {
        match value {
            // The parser limits the depth of a whole value.
            Value::String(text) if self.contains(text) && serde_json::from_str::<Json>(text).is_ok() => {
                ExactJson::parse(text)
            }
            Value::List(elements) => ExactJson::List(elements.iter().map(|element| self.to_json(element)).collect()),
            Value::Map(fields) => {
                ExactJson::Object(fields.iter().map(|(name, field)| (name.to_string(), self.to_json(field))).collect())
            }
            other => ExactJson::Other(go_template::to_json(other)),
        }
    }
}

/// JSON whose numbers keep their text.
#[derive(Serialize)]
#[serde(untagged)]
enum ExactJson {
    List(Vec<Self>),
    Object(BTreeMap<String, Self>),
    Scalar(Box<RawValue>),
    Other(Json),
}

impl ExactJson {
    fn parse(text: &str) -> Self {
        if let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(text) {
            Self::List(elements.into_iter().map(|element| Self::parse(element.get())).collect())
        } else if let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(text) {
            Self::Object(fields.into_iter().map(|(name, field)| (name, Self::parse(field.get()))).collect())
        } else {
            Self::Scalar(serde_json::from_str(text).unwrap_or_default())
        }
    }
}

/// Converts the value of a secret to the object that Vault's KV store would return. Each field is available both as
/// `.Data.FIELD` (KV version 1) and as `.Data.data.FIELD` (version 2). If the value is not a JSON object, it becomes
/// the only field, `value`.
fn to_vault_object(value: &str, raw_json: &RawJsonTexts) -> Value {
    let json = value.trim_start_matches('\u{feff}');
    let fields: BTreeMap<String, Value> = match serde_json::from_str::<BTreeMap<String, Box<RawValue>>>(json) {
        Ok(object) => object.into_iter().map(|(name, field)| (name, to_template_value(&field, raw_json))).collect(),
        Err(_) => [("value".to_owned(), value.to_value())].into(),
    };
    let mut data = fields.clone();
    data.insert("data".to_owned(), to_template_map(fields));
    to_template_map([("Data".to_owned(), to_template_map(data))].into())
}

/// Converts one JSON field for a template. Numbers, lists and objects stay text, and are added to `raw_json`.
fn to_template_value(field: &RawValue, raw_json: &RawJsonTexts) -> Value {
    match serde_json::from_str(field.get()) {
        Ok(Json::String(text)) => text.to_value(),
        Ok(Json::Bool(boolean)) => Value::Bool(boolean),
        Ok(Json::Null) => Value::Nil,
        _ => raw_json.add(field.get()),
    }
}

fn to_template_map(fields: BTreeMap<String, Value>) -> Value {
    let entries = fields.into_iter().map(|(name, value)| (name.as_str().into(), value));
    Value::Map(Arc::new(entries.collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::template_text::{find_mistyped_call, printed_variables, secret_names};

    fn expanded(source: &str, dir: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
        super::expand(source, dir).map_err(|error| error.to_string())
    }

    /// Expands a template with the secret `app`.
    fn expand_with_app(app: &str, template: &str) -> Result<String, String> {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("app"), app).unwrap();
        let template = format!("{{{{ with secret \"app\" }}}}{template}{{{{ end }}}}");
        expanded(&template, dir.path()).map(|bytes| String::from_utf8(bytes.to_vec()).unwrap())
    }

    #[test]
    fn templates_of_docker_and_consul_template_are_expanded() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("db"), "it's\"s3cret").unwrap();
        std::fs::create_dir_all(dir.path().join("kv/data")).unwrap();
        std::fs::write(dir.path().join("kv/data/app"), r#"{"pw":"x","ttl":2592000,"ratio":1.10}"#).unwrap();
        let expand_text =
            |template: &str| expanded(template, dir.path()).map(|bytes| String::from_utf8(bytes.to_vec()).unwrap());
        assert_eq!(expand_text("pw={{ secret \"db\" }}"), Ok("pw=it's\"s3cret".into()));
        assert_eq!(
            expand_text("{{ secret \"db\" | json }} {{ secret `db` | shell }}"),
            Ok(r#""it's\"s3cret" 'it'\''s"s3cret'"#.into())
        );
        let ctmpl =
            "{{ with secret \"kv/data/app\" }}{{ .Data.data.pw }} {{ .Data.ttl }} {{ .Data.data.ratio }}{{ end }}";
        assert_eq!(expand_text(ctmpl), Ok("x 2592000 1.10".into()));
        assert_eq!(secret_names(ctmpl), ["kv/data/app"]);
        // Both variants in one template, next to text that looks like them.
        let mixed = "a.Database: secret \"x\" \"{{ secret \"db\" }}\" {{- with secret \"kv/data/app\" }} {{ .Data.pw \
                     }}{{ end }}";
        assert_eq!(expand_text(mixed), Ok("a.Database: secret \"x\" \"it's\"s3cret\" x".into()));
        assert_eq!(secret_names(mixed), ["db", "kv/data/app"]);
        assert_eq!(secret_names("{{ secret \"client_secret\" | json }} \"x\""), ["client_secret"]);
        let missing = expand_text("{{ with secret \"kv/data/app\" }}{{ .Data.data.gone }}{{ end }}").unwrap_err();
        assert!(!missing.contains("2592000"), "{missing}");
        for name in ["gone", "../db", "/etc/passwd"] {
            assert!(expand_text(&format!("{{{{ secret \"{name}\" }}}}")).is_err(), "{name}");
        }
    }

    #[test]
    fn a_call_with_curly_quotes_is_noticed() {
        assert!(
            find_mistyped_call("{{ secret \u{201c}db\u{201d} }}").is_some_and(|found| found.contains("curly quote"))
        );
        assert_eq!(find_mistyped_call("secret \u{201c}db\u{201d} {{ secret \"db\" }}"), None);
    }

    #[test]
    fn split_takes_the_separator_where_each_kind_of_template_has_it() {
        let app = r#"{"hosts":"db1,db2","one":"db1","none":"","a":"b"}"#;
        for (template, expected) in [
            (r#"{{ range .Data.data.hosts | split "," }}<{{ . }}>{{ end }}"#, "<db1><db2>"),
            (r#"{{ range split "," .Data.data.hosts }}<{{ . }}>{{ end }}"#, "<db1><db2>"),
            (r#"{{ range .Data.data.one | split "," }}<{{ . }}>{{ end }}"#, "<db1>"),
            (r#"{{ range .Data.data.none | split "," }}<{{ . }}>{{ end }}"#, ""),
            (r#"{{ range .Data.data.a | split "abc" }}<{{ . }}>{{ end }}"#, "<b>"),
            (r#"{{ .Data.data.hosts | split "," | join " " }}"#, "db1 db2"),
            (r#"{{ range split .Data.data.hosts "," }}<{{ . }}>{{ end }}"#, "<db1><db2>"),
            (r#"{{ join (split .Data.data.hosts ",") " " }}"#, "db1 db2"),
            (r#"{{ "a split b" }}"#, "a split b"),
        ] {
            assert_eq!(expand_with_app(app, template).as_deref(), Ok(expected), "{template}");
        }
    }

    #[test]
    fn a_condition_can_ask_for_a_missing_field_but_no_text_is_written_for_one() {
        let app = r#"{"url":"x","off":false,"null":null}"#;
        for (template, expected) in [
            ("{{ if .Data.data.gone }}A={{ .Data.data.gone }}{{ end }}B", "B"),
            ("{{ if .Data.data.off }}A{{ else }}B{{ end }}", "B"),
            ("{{ if .Data.data.url }}A={{ .Data.data.url }}{{ end }}", "A=x"),
        ] {
            assert_eq!(expand_with_app(app, template).as_deref(), Ok(expected), "{template}");
        }
        assert_eq!(expand_with_app(&format!("\u{feff}{app}"), "{{ .Data.data.url }}").as_deref(), Ok("x"));
        let missing = expand_with_app(app, "a\n{{ .Data.data.gone }}").unwrap_err();
        assert!(missing.contains("line 2") && missing.contains("gone"), "{missing}");
        let null = expand_with_app(app, "{{ .Data.data.null }}").unwrap_err();
        assert!(null.ends_with("it is null"), "{null}");
        assert_eq!(expand_with_app(app, "{{ print .Data.data.url `/` | urlquery }}").as_deref(), Ok("x%2F"));
        let of_go = ["print", "println", "printf `%v`", "html", "js", "urlquery"];
        for function in ["toUpper", "upper", "split `,`", "shell", "json", "toJSON"].into_iter().chain(of_go) {
            let outcome = expand_with_app(app, &format!("{{{{ .Data.data.gone | {function} }}}}"));
            assert!(outcome.is_err(), "{function}: {outcome:?}");
        }
        assert_eq!(expand_with_app(app, "{{ .Data.data.null | toJSON }}").as_deref(), Ok("null"));
        assert_eq!(Vec::from_iter(printed_variables(r#"{{- env "A" | json }} {{ or (env "B") "x" }}"#)), ["A"]);
    }

    #[test]
    fn bytes_pass_through_and_base64_can_have_line_ends() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("store"), b"\xfe\xed\0a").unwrap();
        std::fs::write(dir.path().join("wrapped"), "/u0A\r\nYQ==\n").unwrap();
        for (template, expected) in [
            ("{{ secret `store` }}", &b"\xfe\xed\0a"[..]),
            ("{{ secret `store` | base64Encode }}", b"/u0AYQ=="),
            ("{{ secret `wrapped` | base64Decode }}", b"\xfe\xed\0a"),
            ("{{ with secret `store` }}{{ .Data.value }}{{ end }}", b"\xfe\xed\0a"),
        ] {
            assert_eq!(*expanded(template, dir.path()).unwrap(), expected, "{template}");
        }
        assert!(expanded("{{ secret `store` | json }}", dir.path()).unwrap_err().contains("not UTF-8"));
    }

    #[test]
    fn no_error_contains_a_value() {
        for action in [
            "secret .Data.pw",
            "secret (.Data.pw | toLower)",
            "secret (print `../` .Data.pw)",
            "printf .Data",
            "printf (split .Data.pw `,`)",
            ".Data.pw | base64Decode",
            "indent .Data.pw `a`",
            "range .Data.pw }}{{ end",
            "call .Data.pw",
        ] {
            let error = expand_with_app(r#"{"pw":"Kq7Z!"}"#, &format!("{{{{ {action} }}}}")).unwrap_err();
            assert!(!error.to_lowercase().contains("kq7"), "{action}: {error}");
        }
    }

    #[test]
    fn no_function_builds_a_result_beyond_the_limit() {
        let app = "a\n".repeat(200_000);
        for action in ["replaceAll `a` .Data.value .Data.value", "indent 1000 .Data.value"] {
            let error = expand_with_app(&app, &format!("{{{{ {action} }}}}")).unwrap_err();
            assert!(error.contains("64 MiB"), "{action}: {error}");
        }
    }

    #[test]
    fn the_functions_of_consul_template_work() {
        let app = r#"{"name":"web","port":5432,"ratio":1.5,"tls":true,"key":"YTpi","list":["a"],"text":"a\n\nb\n"}"#;
        for (template, expected) in [
            ("{{ .Data.data.name | toUpper }} {{ toLower \"A\" }}", "WEB a"),
            ("{{ .Data.data.key | base64Decode }} {{ \"a:b\" | base64Encode }}", "a:b YTpi"),
            ("{{ .Data.data.text | indent 2 }}", "  a\n\n  b\n"),
            ("{{ .Data.data.name | replaceAll \"w\" \"W\" }}", "Web"),
            ("{{ .Data.data.port | toJSON }} {{ .Data.data.name | toJSON }}", "5432 \"web\""),
            (
                "{{ .Data.data | toJSON }}",
                r#"{"key":"YTpi","list":["a"],"name":"web","port":5432,"ratio":1.5,"text":"a\n\nb\n","tls":true}"#,
            ),
        ] {
            assert_eq!(expand_with_app(app, template).as_deref(), Ok(expected), "{template}");
        }
        assert_eq!(expand_with_app(r#"{"a":1}"#, "{{ .Data.data | toJSONPretty }}").as_deref(), Ok("{\n  \"a\": 1\n}"));
        let numbers = r#"{"a":1712345678.123450,"b":[{"c":1e3}]}"#;
        assert_eq!(expand_with_app(numbers, "{{ .Data.data | toJSON }}").as_deref(), Ok(numbers));
        assert!(expand_with_app(app, "{{ .Data.data.text | base64Decode }}").is_err());
    }
}
