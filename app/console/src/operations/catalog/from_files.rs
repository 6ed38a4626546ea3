//! Creates a stack, an environment or a config from a file on this machine.

use crate::operations::Page;
use crate::operations::form::{Form, choice, line, path, switch};
use crate::operations::page::{option, words};

/// The name of the file, or that of its folder if the file has one of the usual names.
fn name_of_stack(path: &str) -> &str {
    let (folders, file) = path.rsplit_once('/').unwrap_or(("", path));
    let stem = file.split('.').next().unwrap_or_default();
    let folder = folders.rsplit('/').next().filter(|folder| !matches!(*folder, "" | "." | ".." | "~"));
    folder.filter(|_| matches!(stem, "compose" | "docker-compose" | "stack" | "docker-stack")).unwrap_or(stem)
}

/// `name` is that of a stack to update, or empty.
pub fn stack_page(name: &str) -> Page {
    let mut form = Form::default();
    let file = form.add(path("Stack file", "").required());
    let name = form.add(line("Name", name).hint("the stack's name; empty: from the file name"));
    let prune = form.add(switch("Prune", false, "remove services that are no longer in the file"));
    let credentials = form.add(switch("Registry", false, "send this machine's registry credentials to the workers"));
    let page = Page::new(form, move |form| {
        let prune = if prune.is_on(form) { "--prune" } else { "" };
        let credentials = if credentials.is_on(form) { "--with-registry-auth" } else { "" };
        let name = Some(name.text(form)).filter(|name| !name.is_empty()).unwrap_or(name_of_stack(file.text(form)));
        words(["stack", "deploy", prune, credentials, "-c", file.text(form), name])
    });
    page.titled("Deploy a stack").with_slow_plan()
}

pub fn environment_page() -> Page {
    let mut form = Form::default();
    let name = form.add(line("Environment", "").required().hint("such as prod; its secrets are prod.VARIABLE"));
    let file = form.add(path(".env file", "").required());
    let meanings = [("", "an error"), ("literal", "plain text"), ("expand", "a variable")];
    let dollar = form.add(choice("A $ in a value", meanings));
    let page = Page::new(form, move |form| {
        let mut line = words(["env", "import", name.text(form), file.text(form)]);
        line.extend(option("--dollar", dollar.chosen(form)));
        line
    });
    page.titled("Import an environment").with_slow_plan()
}

pub fn config_page() -> Page {
    let mut form = Form::default();
    let name = form.add(line("Name", "").required());
    let file = form.add(path("File", "").required());
    let is_template = form.add(switch("Template", false, "expand it for each task, as a Go template"));
    let page = Page::new(form, move |form| {
        let mut line = words(["config", "create", name.text(form), file.text(form)]);
        line.extend(option("--template-driver", if is_template.is_on(form) { "golang" } else { "" }));
        line
    });
    page.titled("New config")
}
