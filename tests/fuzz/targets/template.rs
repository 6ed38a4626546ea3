//! Fuzzes templates: their parsing and expansion under limits, alone and with the functions of `render`.
#![no_main]

use std::path::Path;

use gotmpl::{Template, TemplateError, Value, tmap};
use wardroom_cli::run::template::{expand, secret_names};
use wardroom_fuzz::{assert_printable, run_limited};
use wardroom_template::{Budget, LimitedTemplate, binary};

const SECRETS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/secrets");
/// A part of the value of every file in `SECRETS`.
const VALUE: &str = "c4n4ry";

libfuzzer_sys::fuzz_target!(|input: &[u8]| run_limited(input, run));

fn run(input: &[u8]) {
    let source = binary::encode(input);
    assert_eq!(*binary::decode(&source), *input);
    let data = tmap! { "Name" => "web", "Ports" => vec![80, 443], "Labels" => tmap! { "a.b" => "c" } };
    match limited(input, &data) {
        // The limits change no result.
        Ok(result) => assert_eq!(gotmpl::execute(&source, &data).map_err(|error| error.to_string()), Ok(result)),
        // `render` has the same limits, and would take as long to reach them.
        Err(error) if ["steps", "MiB"].iter().any(|limit| error.to_string().contains(limit)) => return,
        Err(_) => {}
    }
    secret_names(&source);
    if let Err(error) = expand(&source, Path::new(SECRETS)) {
        let message = error.to_string();
        assert_printable(&message);
        assert!(!message.contains(VALUE) || source.contains(VALUE), "{message}");
    }
}

fn limited(source: &[u8], data: &Value) -> Result<String, TemplateError> {
    let mut result = String::new();
    LimitedTemplate::parse(Template::new(""), source, &Budget::default())?.execute(data, &mut result)?;
    Ok(result)
}
