//! Renders Go templates with Docker's functions, for `--format` and `wardroom render`. The fields of a row are named
//! after its headings, for example `.DesiredState` for DESIRED STATE.

use std::borrow::Borrow;

use gotmpl::{Template, TemplateError, ToValue, Value};
use serde_json::Value as Json;
use wardroom_report::Report;
use wardroom_template::{Budget, LimitedTemplate, VALUE_BYTES, binary};

/// Renders a template for each row or document. They share the limits, which grow with each row.
pub fn render<D: Borrow<Json>>(source: &str, documents: impl IntoIterator<Item = D>) -> Result<Vec<String>, Report> {
    let mut documents = documents.into_iter().peekable();
    let Some(first) = documents.peek() else { return Ok(Vec::new()) };
    // Replaces the escapes, because shells pass them on unchanged.
    let source = source.replace("\\t", "\t").replace("\\n", "\n");
    let budget = Budget::default();
    let template = LimitedTemplate::parse(prepared(&budget), source.as_bytes(), &budget);
    let template = template.map_err(|error| invalid(&error, first.borrow()))?;
    let expand = |document: &Json| {
        let row = gotmpl::to_value(document)?;
        budget.add_for_row(&row);
        let mut text = String::new();
        template.execute(&row, &mut text)?;
        Ok(String::from_utf8_lossy(&binary::decode(&text)).into_owned())
    };
    documents.map(|document| expand(document.borrow()).map_err(|error| invalid(&error, document.borrow()))).collect()
}

fn invalid(error: &TemplateError, document: &Json) -> Report {
    let fields = document.as_object().into_iter().flat_map(|fields| fields.keys());
    let fields: Vec<String> = fields.map(|field| format!(".{field}")).collect();
    Report::usage(format!("invalid template in --format: {error}"))
        .hint(format!("available fields: {}", fields.join(" ")))
}

/// The parts of a text as a list.
pub fn split(text: &str, separator: &str, budget: &Budget) -> Result<Value, TemplateError> {
    budget.check_room(text.matches(separator).count(), VALUE_BYTES)?;
    Ok(Value::List(text.split(separator).map(ToValue::to_value).collect()))
}

/// An argument as text. One without a value is refused, because its text would be `<nil>`.
fn text(args: &[Value], at: usize) -> Result<String, TemplateError> {
    match args.get(at) {
        Some(Value::Nil) => Err(TemplateError::Exec("a field has no value".to_owned())),
        value => Ok(value.map(ToString::to_string).unwrap_or_default()),
    }
}

/// A template engine with the functions of Docker's command line.
pub fn prepared(budget: &Budget) -> Template {
    let for_split = budget.clone();
    let for_join = budget.clone();
    Template::new("")
        .missing_key(gotmpl::MissingKey::Error)
        .func("json", |args| {
            let value = args.first().map_or(Json::Null, json);
            Ok(value.to_string().to_value())
        })
        .func("lower", |args| Ok(text(args, 0)?.to_lowercase().to_value()))
        .func("upper", |args| Ok(text(args, 0)?.to_uppercase().to_value()))
        .func("title", |args| {
            let text = text(args, 0)?;
            let mut letters = text.chars();
            let first = letters.next().into_iter().flat_map(char::to_uppercase);
            Ok(first.chain(letters).collect::<String>().to_value())
        })
        .func("split", move |args| split(&text(args, 0)?, &text(args, 1)?, &for_split))
        .func("join", move |args| match args {
            // A pipe passes the list last.
            [Value::List(parts), separator] | [separator, Value::List(parts)] => {
                let separator = separator.to_string();
                for_join.check_room(parts.len(), separator.len())?;
                let parts: Vec<String> = parts.iter().map(ToString::to_string).collect();
                Ok(parts.join(&separator).to_value())
            }
            _ => Err(TemplateError::Exec("join expects a list and a separator".to_owned())),
        })
        .func("truncate", |args| {
            let most = text(args, 1)?.parse().unwrap_or(usize::MAX);
            Ok(text(args, 0)?.chars().take(most).collect::<String>().to_value())
        })
        .func("pad", |args| {
            let spaces = |at| text(args, at).map(|count| " ".repeat(count.parse().unwrap_or(0).min(1_000)));
            Ok([spaces(1)?, text(args, 0)?, spaces(2)?].concat().to_value())
        })
}

pub fn json(value: &Value) -> Json {
    match value {
        Value::Bool(is) => Json::Bool(*is),
        Value::Int(number) => (*number).into(),
        Value::Uint(number) => (*number).into(),
        Value::Float(number) => (*number).into(),
        Value::String(text) => Json::String(text.to_string()),
        Value::List(elements) => elements.iter().map(json).collect(),
        Value::Map(fields) => {
            let fields = fields.iter().map(|(name, field)| (name.to_string(), json(field)));
            Json::Object(fields.collect())
        }
        _ => Json::Null,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use serde_json::json;

    use super::*;

    #[test]
    fn templates_for_docker_work() {
        let service = json!({
            "ID": "abc",
            "Spec": {"Name": "web", "Labels": {"a.b": "c"}, "Replicas": 3},
            "Ports": ["80", "443"],
        });
        for (source, text) in [
            ("{{.ID}}\\t{{.Spec.Name}}", "abc\tweb"),
            ("{{json .Spec.Labels}}", r#"{"a.b":"c"}"#),
            ("{{index .Spec.Labels \"a.b\"}} {{upper .ID}} {{title .Spec.Name}}", "c ABC Web"),
            ("{{range .Ports}}{{println .}}{{end}}", "80\n443\n"),
            ("{{join .Ports \",\"}} {{len .Ports}} {{if eq .Spec.Replicas 3}}three{{end}}", "80,443 2 three"),
            ("{{with (split \"a/b\" \"/\")}}{{index . 1}}{{end}}{{truncate .ID 1}}", "ba"),
        ] {
            assert_eq!(render(source, [&service]).unwrap(), [text], "{source}");
        }
        let report = render("{{.Nmae}}", [&service]).unwrap_err();
        assert_eq!(report.hint.as_deref(), Some("available fields: .ID .Spec .Ports"));
        assert!(render("{{.ID", [&service]).is_err());
    }

    #[test]
    fn the_limits_hold_for_all_rows_together_and_allow_a_long_list() {
        let row = json!({"ID": "abcdefghijklmnopqrstuvwxy", "Name": "a-name-of-the-usual-length"});
        let rows = |count| std::iter::repeat_n(&row, count);
        // 100 steps for each row, of which few are executed.
        let usual = format!("{{{{or .ID{}}}}}", " 1".repeat(90));
        assert_eq!(render(&usual, rows(12_000)).unwrap().len(), 12_000);
        let megabyte = "{{$x := `a`}}{{range 20}}{{$x = print $x $x}}{{end}}";
        assert!(render(megabyte, rows(1)).is_ok());
        for (source, count) in [
            (megabyte.to_owned(), 100),
            (format!("{megabyte}{{{{join (split (slice $x 0 9999) ``) $x}}}}"), 1),
            (format!("{megabyte}{{{{split (print $x $x $x) ``}}}}"), 1),
        ] {
            assert!(render(&source, rows(count)).unwrap_err().message.contains("64 MiB"), "{source}");
        }
    }
}
