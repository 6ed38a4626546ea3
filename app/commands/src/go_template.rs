//! Renders Go templates with Docker's functions, for `--format` and `wardroom render`. The fields of a row are named
//! after its headings, for example `.DesiredState` for DESIRED STATE.

use std::borrow::Borrow;

use gotmpl::{Template, TemplateError, ToValue, Value};
use serde_json::Value as Json;
use wardroom_report::Report;
use wardroom_template::{Budget, LimitedTemplate, VALUE_OVERHEAD_BYTES, binary};

/// Renders the template once for each document. To stop a runaway template, the steps and memory for all documents
/// together are limited by one [`Budget`], which is topped up for each document.
pub fn render<D: Borrow<Json>>(source: &str, documents: impl IntoIterator<Item = D>) -> Result<Vec<String>, Report> {
    let mut documents = documents.into_iter().peekable();
    let Some(first) = documents.peek() else { return Ok(Vec::new()) };
    // When a user types `\t` or `\n` in a shell, we get a backslash and a letter. Turn them into a real tab or newline.
    let source = source.replace("\\t", "\t").replace("\\n", "\n");
    let budget = Budget::default();
    let template = LimitedTemplate::parse(engine_with_docker_functions(&budget), source.as_bytes(), &budget);
    let template = template.map_err(|error| template_error(&error, first.borrow()))?;

    let mut texts = Vec::new();
    for document in documents {
        let document: &Json = document.borrow();
        texts.push(expand(&template, document, &budget).map_err(|error| template_error(&error, document))?);
    }
    Ok(texts)
}

/// Renders the template for one document. First tops up `budget`, the steps and memory that the template may still
/// use, in proportion to the document's size.
fn expand(template: &LimitedTemplate, document: &Json, budget: &Budget) -> Result<String, TemplateError> {
    let row = gotmpl::to_value(document)?;
    budget.add_for_row(&row);
    let mut text = String::new();
    template.execute(&row, &mut text)?;
    // The engine works on strings, so bytes that are not UTF-8 pass through it in an encoded form.
    let bytes = binary::decode(&text);
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the error for an invalid template, with a hint that lists the fields of the document.
fn template_error(error: &TemplateError, document: &Json) -> Report {
    let fields: Vec<String> = match document.as_object() {
        Some(object) => object.keys().map(|field| format!(".{field}")).collect(),
        None => Vec::new(),
    };
    Report::usage(format!("invalid template in --format: {error}"))
        .hint(format!("available fields: {}", fields.join(" ")))
}

/// Splits `text` at each `separator` into a list for use in a template. Fails if so long a list would exceed the
/// template's resource budget.
pub fn split(text: &str, separator: &str, budget: &Budget) -> Result<Value, TemplateError> {
    budget.check_can_afford(text.matches(separator).count(), VALUE_OVERHEAD_BYTES)?;
    Ok(Value::List(text.split(separator).map(ToValue::to_value).collect()))
}

/// Returns the argument at `index` as text, or an empty text if there is none. A nil argument is an error, because it
/// would be printed as `<nil>`.
fn text_arg(args: &[Value], index: usize) -> Result<String, TemplateError> {
    match args.get(index) {
        Some(Value::Nil) => Err(TemplateError::Exec("a field has no value".to_owned())),
        Some(value) => Ok(value.to_string()),
        None => Ok(String::new()),
    }
}

/// Returns a template engine with the functions of Docker's command line.
pub fn engine_with_docker_functions(budget: &Budget) -> Template {
    let split_budget = budget.clone();
    let join_budget = budget.clone();
    Template::new("")
        .missing_key(gotmpl::MissingKey::Error)
        .func("json", |args| {
            let value = args.first().map_or_default(to_json);
            Ok(value.to_string().to_value())
        })
        .func("lower", |args| Ok(text_arg(args, 0)?.to_lowercase().to_value()))
        .func("upper", |args| Ok(text_arg(args, 0)?.to_uppercase().to_value()))
        .func("title", |args| Ok(capitalize(&text_arg(args, 0)?).to_value()))
        .func("split", move |args| split(&text_arg(args, 0)?, &text_arg(args, 1)?, &split_budget))
        .func("join", move |args| join(args, &join_budget))
        .func("truncate", |args| {
            let max_chars = text_arg(args, 1)?.parse().unwrap_or(usize::MAX);
            Ok(text_arg(args, 0)?.chars().take(max_chars).collect::<String>().to_value())
        })
        .func("pad", |args| {
            let (left, text, right) = (padding(args, 1)?, text_arg(args, 0)?, padding(args, 2)?);
            Ok([left, text, right].concat().to_value())
        })
}

fn capitalize(text: &str) -> String {
    let mut letters = text.chars();
    match letters.next() {
        Some(first) => first.to_uppercase().chain(letters).collect(),
        None => String::new(),
    }
}

/// Implements the template function `join`. The list may also come after the separator, as it does in a pipeline.
fn join(args: &[Value], budget: &Budget) -> Result<Value, TemplateError> {
    let ([Value::List(elements), separator] | [separator, Value::List(elements)]) = args else {
        return Err(TemplateError::Exec("join expects a list and a separator".to_owned()));
    };
    let separator = separator.to_string();
    budget.check_can_afford(elements.len(), separator.len())?;
    let texts: Vec<String> = elements.iter().map(ToString::to_string).collect();
    Ok(texts.join(&separator).to_value())
}

/// Returns as many spaces as the argument at `index` specifies, but at most 1,000.
fn padding(args: &[Value], index: usize) -> Result<String, TemplateError> {
    let count: usize = text_arg(args, index)?.parse().unwrap_or(0);
    Ok(" ".repeat(count.min(1_000)))
}

/// Converts a template value to JSON.
pub fn to_json(value: &Value) -> Json {
    match value {
        Value::Bool(boolean) => Json::Bool(*boolean),
        Value::Int(number) => (*number).into(),
        Value::Uint(number) => (*number).into(),
        Value::Float(number) => (*number).into(),
        Value::String(text) => Json::String(text.to_string()),
        Value::List(elements) => elements.iter().map(to_json).collect(),
        Value::Map(fields) => {
            let fields = fields.iter().map(|(name, field)| (name.to_string(), to_json(field)));
            Json::Object(fields.collect())
        }
        _ => Json::Null,
    }
}

#[cfg(test)]
mod tests {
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
