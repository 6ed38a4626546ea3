//! Expands the templates of `wardroom render`: Go templates with Docker's functions and those of consul-template.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use gotmpl::{MissingKey, Template, TemplateError, ToValue, Value};
use serde_json::Value as Json;
use serde_json::value::RawValue;
use wardroom_commands::limited_read;
use wardroom_report::{lookalike, sanitize};
use wardroom_template::{Budget, LimitedTemplate, SOURCE_BYTES_MAX, binary, name_in_error};
use zeroize::Zeroizing;

use wardroom_commands::go_template;

/// The template function that returns a secret, and the suffix of its variant that returns the fields of a JSON value.
const SECRET: &str = "secret";
const FIELDS: &str = "_fields";
/// The prefix of fields in templates of consul-template.
const DATA: &str = ".Data";
/// Docker's `split TEXT SEPARATOR`, and the suffix of consul-template's `split SEPARATOR TEXT`.
const SPLIT: &str = "split";
const BY: &str = "_by";
/// The text that the template engine writes for a field that does not exist.
const NO_VALUE: &str = "<no value>";

/// The actions between the braces of a template. The text outside can look the same, but has no meaning.
fn actions(template: &str) -> impl Iterator<Item = &str> {
    let actions = template.split("{{").skip(1);
    actions.map(|action| action.split("}}").next().unwrap_or_default())
}

/// The end positions of all calls `secret "NAME"` in an action, with the names.
fn calls(action: &str) -> impl Iterator<Item = (usize, &str)> {
    action.match_indices(SECRET).filter_map(|(at, _)| {
        let end = at + SECRET.len();
        let (name, _) = literal(action[end..].strip_prefix(char::is_whitespace)?)?;
        Some((end, name))
    })
}

/// A text in quotes, and what follows it.
fn literal(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start();
    let quote = text.chars().next().filter(|quote| ['"', '`'].contains(quote))?;
    Some(text[1..].split_once(quote).unwrap_or((&text[1..], "")))
}

/// The names of all secrets in a template.
pub fn names(template: &str) -> Vec<String> {
    let calls = actions(template).flat_map(calls);
    calls.map(|(_, name)| name.to_owned()).collect()
}

/// Names a character after `secret` that only looks like a space or a quote.
pub fn mistyped_call(template: &str) -> Option<&'static str> {
    let arguments = actions(template).flat_map(|action| action.split(SECRET).skip(1));
    arguments.filter_map(|argument| argument.trim_ascii_start().chars().next()).find_map(lookalike::name)
}

/// Selects the variant of each call of `secret` and `split`. If a template uses both variants, each action decides for
/// itself.
fn typed(template: &str) -> String {
    let uses_fields = actions(template).any(|action| action.contains(DATA));
    let mut parts = template.split("{{");
    let mut typed = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (action, text) = part.split_at(part.find("}}").unwrap_or(part.len()));
        let is_with = action.trim_start_matches('-').trim_start().starts_with("with ");
        let has_fields = uses_fields && (is_with || action.contains(DATA) || action.contains(":="));
        // Docker's `secret` returns text, that of consul-template an object with `.Data.FIELD`.
        let objects = calls(action).filter(|_| has_fields).map(|(end, _)| (end, FIELDS));
        let mut suffixes: Vec<(usize, &str)> = objects.chain(separator_first(action).map(|end| (end, BY))).collect();
        suffixes.sort_unstable();
        typed += "{{";
        let mut from = 0;
        for (end, suffix) in suffixes {
            typed += &action[from..end];
            typed += suffix;
            from = end;
        }
        typed += &action[from..];
        typed += text;
    }
    typed
}

/// The end positions of all calls of `split` in consul-template's order: `TEXT | split ","` and `split "," TEXT`.
fn separator_first(action: &str) -> impl Iterator<Item = usize> {
    // The quotes are counted once, because an action can have very many calls.
    let mut quotes = 0;
    let mut counted_to = 0;
    action.match_indices(SPLIT).filter_map(move |(at, _)| {
        quotes += action[counted_to..at].matches('"').count();
        counted_to = at;
        let before = action[..at].trim_end();
        let after = &action[at + SPLIT.len()..];
        let is_literal_first = || {
            let (_, text) = literal(after)?;
            Some(!text.trim_start().is_empty() && literal(text).is_none())
        };
        let is_call = after.starts_with(char::is_whitespace) && quotes % 2 == 0;
        let is_first = before.ends_with('|') || is_literal_first() == Some(true);
        (is_call && is_first).then_some(at + SPLIT.len())
    })
}

#[derive(Debug, thiserror::Error)]
pub enum ExpandError {
    #[error("{}", first_line(.0))]
    Template(#[source] TemplateError),
    /// `source` names the field, unless the field exists and is null.
    #[error(
        "a field in line {line} of the result has no value: {}",
        source.as_ref().map_or_else(|| "it is null".to_owned(), first_line)
    )]
    NoValue { line: usize, source: Option<TemplateError> },
}

impl ExpandError {
    pub fn is_syntax(&self) -> bool {
        matches!(self, Self::Template(TemplateError::Lex { .. } | TemplateError::Parse { .. }))
    }
}

/// Only the first line of an error is shown, because the following ones can quote the template.
fn first_line(error: &TemplateError) -> String {
    sanitize(error.to_string().lines().next().unwrap_or_default()).into_owned()
}

pub fn expanded(source: &str, dir: &Path) -> Result<Zeroizing<Vec<u8>>, ExpandError> {
    let execute = |missing_key, result: &mut dyn fmt::Write| {
        let budget = Budget::default();
        let functions = prepared(source, dir, &budget).missing_key(missing_key);
        LimitedTemplate::parse(functions, typed(source).as_bytes(), &budget)?.execute(&Value::Nil, result)
    };
    let mut result = TemplateOutput::default();
    // A condition can ask for a field that does not exist, as in consul-template.
    let outcome = execute(MissingKey::ZeroValue, &mut result);
    if !result.lacks_a_value {
        return outcome
            .map(|()| Zeroizing::new(binary::decode(&result.text).into_owned()))
            .map_err(ExpandError::Template);
    }
    let line = result.text.matches('\n').count() + 1;
    // Fails at the first missing field, whose name is in the error.
    let source = execute(MissingKey::Error, &mut *Zeroizing::new(String::new())).err();
    Err(ExpandError::NoValue { line, source })
}

/// The result of a template. Refuses a field without a value, which Go would write as `<no value>`.
#[derive(Default)]
struct TemplateOutput {
    text: Zeroizing<String>,
    lacks_a_value: bool,
}

impl fmt::Write for TemplateOutput {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        // The engine writes each value separately.
        self.lacks_a_value |= text == NO_VALUE;
        if self.lacks_a_value {
            return Err(fmt::Error);
        }
        self.text.push_str(text);
        Ok(())
    }
}

fn prepared(source: &str, dir: &Path, budget: &Budget) -> Template {
    let files = Arc::new(SecretReader { dir: dir.to_owned(), source: source.to_owned(), budget: budget.clone() });
    let with_fields = Arc::clone(&files);
    let raw = RawTexts::default();
    let of_json = raw.clone();
    let of_pretty = raw.clone();
    let template = go_template::prepared(budget)
        .func(SECRET, move |args| Ok(files.value(args)?.as_str().to_value()))
        .func(&format!("{SECRET}{FIELDS}"), move |args| Ok(fields(&with_fields.value(args)?, &raw)))
        .func("toJSON", move |args| Ok(of_json.json(one("toJSON", args)?).to_string().to_value()))
        .func("toJSONPretty", move |args| Ok(format!("{:#}", of_pretty.json(one("toJSONPretty", args)?)).to_value()));
    with_text_functions(template, budget)
}

/// Adds the functions of consul-template that change a text. The text is their last argument.
fn with_text_functions(template: Template, budget: &Budget) -> Template {
    let for_replace = budget.clone();
    let for_indent = budget.clone();
    let for_split = budget.clone();
    template
        .func("env", |args| Ok(std::env::var(&texts::<1>("env", args)?[0]).unwrap_or_default().to_value()))
        .func("trimSpace", |args| Ok(texts::<1>("trimSpace", args)?[0].trim().to_value()))
        // A shell interprets nothing between single quotes.
        .func("shell", |args| Ok(format!("'{}'", texts::<1>("shell", args)?[0].replace('\'', "'\\''")).to_value()))
        .func("toUpper", |args| Ok(texts::<1>("toUpper", args)?[0].to_uppercase().to_value()))
        .func("toLower", |args| Ok(texts::<1>("toLower", args)?[0].to_lowercase().to_value()))
        .func("base64Encode", |args| {
            let [text] = texts("base64Encode", args)?;
            Ok(STANDARD.encode(binary::decode(&text)).to_value())
        })
        .func("base64Decode", |args| {
            let [text] = texts("base64Decode", args)?;
            // Go skips line ends, which `base64` writes.
            let decoded = STANDARD.decode(text.replace(['\r', '\n'], ""));
            let bytes = decoded.map_err(|_| TemplateError::Exec("base64Decode: the value is not base64".to_owned()))?;
            Ok(binary::encode(&bytes).to_value())
        })
        .func("replaceAll", move |args| {
            let [from, to, text] = texts("replaceAll", args)?;
            for_replace.check_room(text.matches(&from).count(), to.len())?;
            Ok(text.replace(&from, &to).to_value())
        })
        .func("indent", move |args| {
            let [spaces, text] = texts("indent", args)?;
            let spaces: usize = spaces
                .parse()
                .ok()
                .filter(|spaces| *spaces <= 1_000)
                .ok_or_else(|| TemplateError::Exec("indent requires a number of spaces and a string".to_owned()))?;
            for_indent.check_room(text.lines().count(), spaces)?;
            let indented = text.split_inclusive('\n').map(|line| match line {
                "\n" => line.to_owned(),
                line => " ".repeat(spaces) + line,
            });
            Ok(indented.collect::<String>().to_value())
        })
        .func(&format!("{SPLIT}{BY}"), move |args| {
            let [separator, text] = texts(SPLIT, args)?;
            match text.trim() {
                "" => Ok(Value::List([].into())),
                text => go_template::split(text, &separator, &for_split),
            }
        })
}

fn one<'a>(function: &str, args: &'a [Value]) -> Result<&'a Value, TemplateError> {
    match args {
        [value] => Ok(value),
        _ => Err(TemplateError::Exec(format!("{function} requires one argument"))),
    }
}

/// The arguments as texts. One without a value is refused, because its text would be `<nil>`.
fn texts<const COUNT: usize>(function: &str, args: &[Value]) -> Result<[String; COUNT], TemplateError> {
    if args.iter().any(|value| matches!(value, Value::Nil)) {
        return Err(TemplateError::Exec(format!("{function}: a field has no value")));
    }
    let texts: Vec<String> = args.iter().map(ToString::to_string).collect();
    texts
        .try_into()
        .map_err(|_| TemplateError::Exec(format!("wrong number of arguments for {function}: expected {COUNT}")))
}

/// Reads the secrets of one template.
struct SecretReader {
    dir: PathBuf,
    source: String,
    budget: Budget,
}

impl SecretReader {
    fn value(&self, args: &[Value]) -> Result<Zeroizing<String>, TemplateError> {
        let [name] = texts(SECRET, args)?;
        let failed =
            |reason: &str| TemplateError::Exec(format!("secret {} {reason}", name_in_error(&self.source, &name)));
        if name.split('/').any(|part| part.is_empty() || part == "..") {
            return Err(failed("is not a valid secret file name"));
        }
        let bytes = limited_read::read(&self.dir.join(&name), SOURCE_BYTES_MAX);
        let bytes = bytes.map_err(|error| failed(&format!("cannot be read: {error}")))?;
        if bytes.len() > SOURCE_BYTES_MAX {
            return Err(failed("is larger than 1 MiB"));
        }
        // The result of the function can be a small part of what was read.
        self.budget.charge_bytes(bytes.len())?;
        Ok(Zeroizing::new(binary::encode(&bytes).into_owned()))
    }
}

/// The numbers, lists and objects of JSON values. Templates get them as text, which keeps the spelling of numbers, and
/// `toJSON` recognises them by their address.
#[derive(Clone, Default)]
struct RawTexts(Arc<Mutex<BTreeMap<usize, Arc<str>>>>);

impl RawTexts {
    fn add(&self, text: &str) -> Value {
        let text: Arc<str> = text.into();
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(text.as_ptr().addr(), Arc::clone(&text));
        Value::String(text)
    }

    fn json(&self, value: &Value) -> Json {
        match value {
            Value::String(text) => {
                let is_raw = self.0.lock().unwrap_or_else(PoisonError::into_inner).contains_key(&text.as_ptr().addr());
                let raw = is_raw.then(|| serde_json::from_str(text).ok()).flatten();
                raw.unwrap_or_else(|| Json::String(text.to_string()))
            }
            Value::List(elements) => elements.iter().map(|element| self.json(element)).collect(),
            Value::Map(fields) => {
                let fields = fields.iter().map(|(name, field)| (name.to_string(), self.json(field)));
                Json::Object(fields.collect())
            }
            other => go_template::json(other),
        }
    }
}

/// The fields of a JSON value, as the KV store of Vault returns them in versions 1 and 2.
fn fields(value: &str, raw: &RawTexts) -> Value {
    let map = |fields: BTreeMap<String, Value>| {
        let fields = fields.into_iter().map(|(name, value)| (name.as_str().into(), value));
        Value::Map(Arc::new(fields.collect()))
    };
    let field = |value: &RawValue| match serde_json::from_str(value.get()) {
        Ok(Json::String(text)) => text.to_value(),
        Ok(Json::Bool(is)) => Value::Bool(is),
        Ok(Json::Null) => Value::Nil,
        _ => raw.add(value.get()),
    };
    let json: Option<BTreeMap<String, Box<RawValue>>> = serde_json::from_str(value).ok();
    let fields: BTreeMap<String, Value> = match json {
        None => [("value".to_owned(), value.to_value())].into(),
        Some(json) => json.into_iter().map(|(name, value)| (name, field(&value))).collect(),
    };
    let mut both = fields.clone();
    both.insert("data".to_owned(), map(fields));
    map([("Data".to_owned(), map(both))].into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn expanded(source: &str, dir: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
        super::expanded(source, dir).map_err(|error| error.to_string())
    }

    /// Expands a template with the secret `app`.
    fn of(app: &str, template: &str) -> Result<String, String> {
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
        let of =
            |template: &str| expanded(template, dir.path()).map(|bytes| String::from_utf8(bytes.to_vec()).unwrap());
        assert_eq!(of("pw={{ secret \"db\" }}"), Ok("pw=it's\"s3cret".into()));
        assert_eq!(
            of("{{ secret \"db\" | json }} {{ secret `db` | shell }}"),
            Ok(r#""it's\"s3cret" 'it'\''s"s3cret'"#.into())
        );
        let ctmpl =
            "{{ with secret \"kv/data/app\" }}{{ .Data.data.pw }} {{ .Data.ttl }} {{ .Data.data.ratio }}{{ end }}";
        assert_eq!(of(ctmpl), Ok("x 2592000 1.10".into()));
        assert_eq!(names(ctmpl), ["kv/data/app"]);
        // Both variants in one template, next to text that looks like them.
        let mixed = "a.Database: secret \"x\" \"{{ secret \"db\" }}\" {{- with secret \"kv/data/app\" }} {{ .Data.pw \
                     }}{{ end }}";
        assert_eq!(of(mixed), Ok("a.Database: secret \"x\" \"it's\"s3cret\" x".into()));
        assert_eq!(names(mixed), ["db", "kv/data/app"]);
        assert_eq!(names("{{ secret \"client_secret\" | json }} \"x\""), ["client_secret"]);
        let missing = of("{{ with secret \"kv/data/app\" }}{{ .Data.data.gone }}{{ end }}").unwrap_err();
        assert!(!missing.contains("2592000"), "{missing}");
        for name in ["gone", "../db", "/etc/passwd"] {
            assert!(of(&format!("{{{{ secret \"{name}\" }}}}")).is_err(), "{name}");
        }
    }

    #[test]
    fn a_call_with_curly_quotes_is_noticed() {
        assert!(mistyped_call("{{ secret \u{201c}db\u{201d} }}").is_some_and(|found| found.contains("curly quote")));
        assert_eq!(mistyped_call("secret \u{201c}db\u{201d} {{ secret \"db\" }}"), None);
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
            assert_eq!(of(app, template).as_deref(), Ok(expected), "{template}");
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
            assert_eq!(of(app, template).as_deref(), Ok(expected), "{template}");
        }
        let missing = of(app, "a\n{{ .Data.data.gone }}").unwrap_err();
        assert!(missing.contains("line 2") && missing.contains("gone"), "{missing}");
        let null = of(app, "{{ .Data.data.null }}").unwrap_err();
        assert!(null.ends_with("it is null"), "{null}");
        for function in ["toUpper", "upper", "split \",\"", "shell"] {
            let outcome = of(app, &format!("{{{{ .Data.data.gone | {function} }}}}"));
            assert!(outcome.is_err(), "{function}: {outcome:?}");
        }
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
            let error = of(r#"{"pw":"Kq7Z!"}"#, &format!("{{{{ {action} }}}}")).unwrap_err();
            assert!(!error.to_lowercase().contains("kq7"), "{action}: {error}");
        }
    }

    #[test]
    fn no_function_builds_a_result_beyond_the_limit() {
        let app = "a\n".repeat(200_000);
        for action in ["replaceAll `a` .Data.value .Data.value", "indent 1000 .Data.value"] {
            let error = of(&app, &format!("{{{{ {action} }}}}")).unwrap_err();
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
            assert_eq!(of(app, template).as_deref(), Ok(expected), "{template}");
        }
        assert_eq!(of(r#"{"a":1}"#, "{{ .Data.data | toJSONPretty }}").as_deref(), Ok("{\n  \"a\": 1\n}"));
        assert!(of(app, "{{ .Data.data.text | base64Decode }}").is_err());
    }
}
