//! Finds the secret that a leaked value belongs to, and saves the report of a leak.

use wardroom_view::exposure::Exposure;

use crate::operations::Page;
use crate::operations::form::{Form, hidden, new_path};
use crate::operations::page::args;

pub fn find_page() -> Page {
    let mut form = Form::default();
    let text = form.add(hidden("Leaked text").hint("the value, or any text that contains it"));
    Page::new(form, |_| args(["scan", "-"]))
        .titled("Find a leaked value")
        .with_verb("search")
        .with_secret_field(Some(text))
}

/// Builds the page that writes the report of a leak to a new file.
pub fn report_page(leak: &Exposure) -> Page {
    // Several versions can have the leaked value, as after a rollback. The oldest one stands for them.
    let version = leak.versions[0];
    let mut form = Form::default();
    let default_file = format!("leak-{}-v{version}.md", leak.secret_name.replace('/', "-"));
    let file = form.add(new_path("File", &default_file).required().hint("a new file on this machine"));
    let reference =
        if leak.covers_all_versions { leak.secret_name.clone() } else { format!("{}@{version}", leak.secret_name) };
    Page::new(form, move |form| args(["secret", "exposure", &reference, "--report", file.text(form)]))
        .titled("Save the report")
}
