//! Reads a secret's value from a file, standard input or a prompt, into memory that is wiped. The bytes are kept
//! unchanged unless `--trim` is given. Values never come from arguments, because other users can read those.

use std::io;
use std::path::Path;

use wardroom_api::v1;
use wardroom_ca::ForeignCertificate;
use wardroom_keys::normalize_to_utf8;
use wardroom_report::{Report, sanitize};
use wardroom_sources::trim_value;
use wardroom_view::Capabilities;
use zeroize::Zeroizing;

use super::Input;
use super::password_prompt;
use crate::arguments::Source;
use crate::output::Output;
use crate::secret_value::{
    Addition, VALUE_SIZE_LIMIT, additions, certificate_warnings, expiry_note, placeholder_note, validate,
};
use crate::time;

const VALUE_AS_ARGUMENT_HINT: &str =
    "check the path; a value cannot be passed as an argument, so use a file, or - for standard input";

/// Reads a secret value from the file or standard input that `source` names, and prints notes about likely mistakes in
/// the value. Prompts for it if standard input is a terminal. For `--generate`, nothing is read, and the result asks
/// the cluster to generate the value.
pub fn read(source: &Source, input: &Input, output: &Output) -> Result<v1::Value, Report> {
    if let Some(length) = source.generate {
        return Ok(v1::Value::generated(length));
    }
    let Some(path) = &source.file else {
        return Err(
            Report::usage("secret file is required").hint("specify a file, - for standard input, or --generate N")
        );
    };
    if path.as_os_str() == "-" && input.is_terminal() {
        let hint = "pipe the value in, specify a file, or use --generate N";
        let typed = password_prompt::ask_twice("Value (hidden): ", hint, input)?;
        if let Some(note) = placeholder_note(typed.expose()) {
            output.note(&note);
        }
        return Ok(v1::Value::from_bytes(typed.expose().to_vec()));
    }

    let (bytes, origin) = read_file(path, input)?;
    let value = validate(bytes, &origin)?;
    // A console form has already shown these notes while the value was typed.
    let is_from_form = matches!(input, Input::Form(_)) && path.as_os_str() == "-";
    if !is_from_form {
        for note in addition_notes(value.expose(), source.trim) {
            output.note(&note);
        }
        if let Some(note) = placeholder_note(value.expose()) {
            output.note(&note);
        }
    }
    let value = if source.trim { trim_value(&value) } else { value };
    Ok(v1::Value::from_bytes(value.expose().to_vec()))
}

/// If the value contains a certificate, warns of problems with it and explains how its expiry date is treated.
pub fn note_certificate(value: &v1::Value, capabilities: Capabilities, output: &Output) {
    let Some(v1::value::Source::Bytes(bytes)) = &value.source else { return };
    for warning in certificate_warnings(bytes, time::now_ms()) {
        output.warn(&sanitize(&warning));
    }
    if capabilities.has_expiry_dates {
        if let Some(note) = expiry_note(bytes) {
            output.note(&sanitize(&note));
        }
    } else if ForeignCertificate::from_value(bytes).is_some() {
        let reason = wardroom_api::not_on_docker_swarm("expiry dates");
        output.note(&format!("you will not be warned before this certificate expires: {reason}"));
    }
}

/// Reads a secret value from a file, unchanged. Also returns anything that an editor seems to have added, such as a
/// trailing newline (see [`additions`]).
pub fn from_file(path: &Path, input: &Input) -> Result<(v1::Value, Vec<Addition>), Report> {
    let (bytes, origin) = read_file(path, input)?;
    value_with_additions(bytes, &origin)
}

/// Reads a secret value from the environment variable `name`, as a compose file can request. Also returns anything that
/// an editor seems to have added, such as a trailing newline.
pub fn from_variable(name: &str) -> Result<(v1::Value, Vec<Addition>), Report> {
    let value = std::env::var_os(name).ok_or_else(|| {
        Report::failure(format!("the variable {name} is not set"))
            .hint("export the variable, or put the value in a file")
    })?;
    value_with_additions(Zeroizing::new(value.into_encoded_bytes()), name)
}

/// Validates the bytes and returns them unchanged as a secret value, together with anything that an editor seems to
/// have added (see [`additions`]).
fn value_with_additions(bytes: Zeroizing<Vec<u8>>, origin: &str) -> Result<(v1::Value, Vec<Addition>), Report> {
    let value = validate(bytes, origin)?;
    Ok((v1::Value::from_bytes(value.expose().to_vec()), additions(value.expose())))
}

/// Reads the file at `path`, or `input` if the path is `-`. Returns the bytes, and the name to use for the file in
/// messages.
fn read_file(path: &Path, input: &Input) -> Result<(Zeroizing<Vec<u8>>, String), Report> {
    let origin = if path.as_os_str() == "-" { "STDIN".to_owned() } else { display_path(path) };
    let bytes = input.read(path, VALUE_SIZE_LIMIT).map_err(|error| read_error(&origin, &error))?;
    Ok((bytes, origin))
}

fn read_error(origin: &str, error: &io::Error) -> Report {
    match error.kind() {
        io::ErrorKind::NotFound => {
            Report::failure(format!("open {origin}: no such file or directory")).hint(VALUE_AS_ARGUMENT_HINT)
        }
        io::ErrorKind::IsADirectory => {
            Report::failure(format!("read {origin}: is a directory")).hint("specify a file that contains the value")
        }
        _ => Report::failure(format!("error reading from {origin}: {error}"))
            .hint("check the file's permissions, then run the command again"),
    }
}

/// Formats a path for an error message. An argument that does not look like a path is hidden, because it may be a
/// secret value that was typed instead of a file name.
pub(super) fn display_path(path: &Path) -> String {
    let text = path.to_string_lossy();
    let has_extension = path.extension().is_some_and(|extension| extension.len() <= 5);
    let is_in_existing_dir = path.parent().is_some_and(|parent| parent != Path::new("/") && parent.is_dir());
    // A value in base64 can contain slashes too, but almost always has capital letters.
    let looks_like_path = text.contains('/') && !text.contains(char::is_uppercase);
    if path.exists() || has_extension || is_in_existing_dir || looks_like_path {
        sanitize(&text).into_owned()
    } else {
        "the specified file (name hidden in case it is a secret value)".to_owned()
    }
}

/// Returns a note for each thing that an editor seems to have added to the value: a trailing newline, a byte order mark
/// or UTF-16 encoding. `trim` says whether `--trim` was given.
fn addition_notes(value: &[u8], trim: bool) -> Vec<String> {
    let stored_as_is = format!("(stored as is, {} bytes)", value.len());
    let mut notes = Vec::new();
    if trim && value.ends_with(b"\n") && std::str::from_utf8(value).is_err() && normalize_to_utf8(value).is_none() {
        notes.push("the value is not text, and --trim removes its last byte; omit --trim for a binary key".to_owned());
    }
    for addition in additions(value) {
        match addition {
            Addition::Newline if trim && (value.ends_with(b"\n\n") || value.ends_with(b"\n\r\n")) => {
                notes.push("the value ends with an empty line, and --trim removes only one newline".to_owned());
            }
            Addition::Newline if trim => {}
            Addition::Newline => notes.push(format!("{addition} {stored_as_is}; use --trim to strip it")),
            Addition::ByteOrderMark | Addition::Utf16 if trim && normalize_to_utf8(value).is_some() => {
                notes.push(format!("{addition}; it was converted to plain UTF-8"));
            }
            Addition::ByteOrderMark | Addition::Utf16 => {
                notes.push(format!("{addition} {stored_as_is}; use --trim to convert it to plain UTF-8"));
            }
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn an_argument_that_may_be_a_value_is_not_shown() {
        for value in ["hunter2", "Zq8v/T2mBx4Kd==", "/q8vT2mBx4Kd"] {
            assert!(display_path(Path::new(value)).contains("hidden"), "{value}");
        }
        for path in ["key.pem", "keys/missing", "/etc/Missing", "./Missing"] {
            assert_eq!(display_path(Path::new(path)), path);
        }
    }

    fn read(source: &Source) -> Result<v1::Value, Report> {
        super::read(source, &Input::Standard, &crate::fixture::output().0)
    }

    fn source(path: &Path, trim: bool) -> Source {
        Source { file: Some(path.to_owned()), generate: None, trim }
    }

    fn bytes_of(mut value: v1::Value) -> Vec<u8> {
        match value.source.take() {
            Some(v1::value::Source::Bytes(bytes)) => bytes,
            _ => panic!("not bytes"),
        }
    }

    fn file_with(bytes: &[u8]) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(bytes).unwrap();
        file
    }

    #[test]
    fn values_are_kept_unchanged_by_default() {
        let file = file_with(b"\xff\x00value\r\n");
        assert_eq!(bytes_of(read(&source(file.path(), false)).unwrap()), b"\xff\x00value\r\n");
        assert_eq!(bytes_of(read(&source(file.path(), true)).unwrap()), b"\xff\x00value");
    }

    #[test]
    fn a_note_reports_a_trailing_newline_and_the_length() {
        assert_eq!(
            addition_notes(b"sixteen-letters.\n", false),
            ["the value ends with a newline (stored as is, 17 bytes); use --trim to strip it"]
        );
        assert!(addition_notes(b"no newline", false).is_empty());
    }

    #[test]
    fn byte_order_marks_and_utf_16_are_reported_and_trimmed() {
        let wide: Vec<u8> = "\u{feff}pw\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (saved, word) in [(b"\xef\xbb\xbfpw\r\n".to_vec(), "byte order mark"), (wide, "UTF-16")] {
            assert!(addition_notes(&saved, false).concat().contains(word));
            let file = file_with(&saved);
            assert_eq!(bytes_of(read(&source(file.path(), false)).unwrap()), saved);
            assert_eq!(bytes_of(read(&source(file.path(), true)).unwrap()), b"pw");
        }
    }

    #[test]
    fn a_value_of_only_white_space_is_refused() {
        let file = file_with(b"\n");
        let report = read(&source(file.path(), false)).unwrap_err();
        assert!(report.message.ends_with("contains only whitespace"), "{report}");
    }

    #[test]
    fn empty_and_oversized_values_are_refused_with_dockers_messages() {
        let empty = file_with(b"");
        let report = read(&source(empty.path(), false)).unwrap_err();
        assert_eq!(report.message, format!("error reading from {}: data is empty", empty.path().display()));
        let only_a_newline = file_with(b"\n");
        assert!(read(&source(only_a_newline.path(), true)).unwrap_err().message.ends_with("only whitespace"));
        let large = file_with(&vec![7; 511_999]);
        assert_eq!(bytes_of(read(&source(large.path(), false)).unwrap()).len(), 511_999);
        let too_large = file_with(&vec![7; 512_000]);
        assert_eq!(
            read(&source(too_large.path(), false)).unwrap_err().message,
            "secret data must be larger than 0 and less than 512000 bytes"
        );
    }

    #[test]
    fn errors_do_not_repeat_a_word_that_may_be_a_value() {
        let report = read(&source(Path::new("hunter2"), false)).unwrap_err();
        assert!(!report.to_string().contains("hunter2"));
        assert_eq!(report.hint.as_deref(), Some(VALUE_AS_ARGUMENT_HINT));
        let report = read(&source(Path::new("/no/such/file"), false)).unwrap_err();
        assert_eq!(report.message, "open /no/such/file: no such file or directory");
        let directory = tempfile::tempdir().unwrap();
        assert!(read(&source(directory.path(), false)).unwrap_err().message.ends_with("is a directory"));
    }

    #[test]
    fn a_source_for_the_value_is_required() {
        let report = read(&Source { file: None, generate: None, trim: false }).unwrap_err();
        assert_eq!(report.message, "secret file is required");
    }
}
