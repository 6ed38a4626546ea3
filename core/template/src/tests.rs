//! Tests that the limits stop runaway templates, and do not change the result of any other template.

use gotmpl::{ToValue, tmap};
use proptest::prelude::*;

use super::*;

fn data() -> Value {
    let binary = binary::encode(b"\xff\x00a").to_value();
    tmap! { "Name" => "web", "Ports" => vec![80, 443], "Labels" => tmap! { "a.b" => "c" }, "Binary" => binary }
}

fn expand_with(source: &str, budget: &Budget) -> Result<String, String> {
    let mut result = String::new();
    let template = LimitedTemplate::parse(Template::new(""), source.as_bytes(), budget);
    let outcome = template.and_then(|template| template.execute(&data(), &mut result));
    outcome.map(|()| result).map_err(|error| error.to_string())
}

fn expand(source: &str) -> Result<String, String> {
    expand_with(source, &Budget::default())
}

/// Returns a template that sets `$x` to `text`, and then doubles it this many times.
fn doubled(text: &str, doublings: u32) -> String {
    format!("{{{{$x := `{text}`}}}}{{{{range {doublings}}}}}{{{{$x = print $x $x}}}}{{{{end}}}}")
}

#[test]
fn results_and_errors_are_those_of_the_library() {
    let long_chain = format!("{{{{if 0}}}}{}{{{{else}}}}last{{{{end}}}}", "{{else if 0}}".repeat(199));
    let many_chains = "{{if 0}}{{else if 1}}x{{end}}".repeat(1_000);
    let deep = format!("{{{{{}1{}}}}}", "(print ".repeat(98), ")".repeat(98));
    let deep_in_recursion = format!("{{{{define `a`}}}}{deep}{{{{template `a`}}}}{{{{end}}}}{{{{template `a`}}}}");
    for source in [
        "",
        "a {{- .Name -}} b{{/* {{if */}}",
        r#"{{printf "%-5s|%03d|%[1]q|%*d|100%%" .Name 7 3 4}} {{.Name | printf "%s!" | len}} {{printf "%v" nil}}"#,
        r#"{{index .Labels "a.b"}} {{"a.b" | index .Labels}} {{index .Ports 1}} {{slice .Name 1}} {{len .Ports}}"#,
        "{{range $i, $p := .Ports}}{{if eq $p 80}}{{continue}}{{end}}{{$i}}:{{$p}}{{else}}none{{end}}",
        "{{or .Name (index .Ports 9)}} {{and 0 (index .Ports 9)}} {{.Name | not}} {{eq .Gone nil}} {{.Gone}}",
        r#"{{define "a"}}{{end}}{{define "a"}}<{{.}}>{{end}}{{template "a" .Name}}{{block "b" 1}}{{.}}{{end}}"#,
        "{{with $x := .Gone}}a{{else with .Name}}{{.}}{{end}}{{(index . `Labels`).x}} {{html `<`}}",
        "{{'}'}}{{'''}}{{'\\''}}{{\"\\\"}}\"}}",
        "{{1 | 2}}",
        "{{nothing 1}}",
        "{{template `gone`}}",
        "{{.Name",
        &long_chain,
        &many_chains,
        &deep,
        &deep_in_recursion,
    ] {
        let expected = gotmpl::execute(source, &data()).map_err(|error| error.to_string());
        assert_eq!(expand(source), expected, "{source:.100}");
    }
    let twice = expand("{{define `a`}}1{{end}}{{define `a`}}2{{end}}").unwrap_err();
    assert!(twice.contains("multiple definition"), "{twice}");
}

#[test]
fn deep_templates_are_refused() {
    for branch in [
        "{{else if 0}}",
        "{{- else\nwith 0}}",
        "{{else if `}}{{end}}`}}",
        "{{else if \"\\\"}}{{end}}\"}}",
        "{{else if '\"'}}{{\"{{end}}\"}}",
        "{{else if 0}}{{/* }}{{end}} */}}",
        "{{else if 0}}{{if 0}}{{end}}",
    ] {
        let refusal = expand(&format!("{{{{if 0}}}}{}{{{{end}}}}", branch.repeat(20_000))).unwrap_err();
        assert!(refusal.contains("more than 200 levels"), "{branch}: {refusal}");
    }
}

#[test]
fn long_running_templates_are_refused() {
    let level = |at: u32| format!("{{{{define `{}`}}}}{1}{1}{{{{end}}}}", at + 1, format!("{{{{template `{at}`}}}}"));
    let calls = format!("{{{{define `0`}}}}{{{{end}}}}{}{{{{template `40`}}}}", (0..40).map(level).collect::<String>());
    let long_name = format!("{{{{range 10000}}}}{{{{${} := 1}}}}{{{{end}}}}", "a".repeat(100_000));
    let wide_body = format!("{{{{range 1000}}}}{{{{if and{}}}}}{{{{end}}}}{{{{end}}}}", " 1".repeat(10_000));
    for source in [&calls, "{{range 9999}}{{range 9999}}{{end}}{{end}}", &long_name, &wide_body] {
        let refusal = expand(source).unwrap_err();
        assert!(refusal.contains("1,000,000 steps"), "{source:.100}: {refusal}");
    }
}

#[test]
fn templates_that_handle_too_much_text_are_refused() {
    for source in [
        doubled("a", 40),
        doubled("a", 20) + &format!("{{{{print{}}}}}", " $x".repeat(10_000)),
        doubled("a", 20) + "{{range 10000}}{{$x}}{{end}}",
        doubled("a", 20) + "{{range 10000}}{{if eq $x $x}}{{end}}{{end}}",
        doubled("a", 20) + &format!("{{{{$x | printf `{}`}}}}", "%[1]s".repeat(1_000)),
        doubled("%[x", 16) + "{{printf $x}}",
        doubled("%9999d", 14) + "{{printf $x 1}}",
    ] {
        let refusal = expand(&source).unwrap_err();
        assert!(refusal.contains("64 MiB"), "{source:.100}: {refusal}");
    }
    for source in ["{{printf `%.65535e` 1.5}}", "{{printf `%.*e` 65535 1.5}}"] {
        assert!(expand(source).unwrap_err().contains("above 10,000"), "{source}");
    }
}

#[test]
fn templates_with_one_budget_share_its_limits() {
    let budget = Budget::default();
    let source = format!("{{{{range 600}}}}{{{{if or{}}}}}{{{{end}}}}{{{{end}}}}", " 1".repeat(1_000));
    assert!(expand_with(&source, &budget).is_ok());
    assert!(expand_with(&source, &budget).is_err());
}

#[test]
fn bytes_pass_through_and_no_function_miscounts_them() {
    let result = expand("{{.Binary}}|{{print .Binary}}|{{printf `%s` .Binary}}").unwrap();
    assert_eq!(*binary::decode(&result), *b"\xff\x00a|\xff\x00a|\xff\x00a");
    for action in ["len .Binary", ".Binary | urlquery", "slice .Binary 1", "index .Binary 0", "printf `%x` .Binary"] {
        assert!(expand(&format!("{{{{{action}}}}}")).unwrap_err().contains("not UTF-8"), "{action}");
    }
}

proptest! {
    #[test]
    fn any_bytes_are_decoded_as_they_were(before: Vec<u8>, private in 0x10_ff00_u32..=0x10_ffff, after: Vec<u8>) {
        let bytes = [before, char::from_u32(private).unwrap().to_string().into_bytes(), after].concat();
        prop_assert_eq!(binary::decode(&binary::encode(&bytes)).into_owned(), bytes);
    }
}
