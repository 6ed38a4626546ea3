//! Creates a stack, an environment or a config from a file on this machine.

use crate::operations::Page;
use crate::operations::form::{Form, choice, line, path, switch};
use crate::operations::page::{args, option_args};

/// Derives a stack's name from its file name. For a generic name such as `compose.yml`, uses the directory's name.
fn default_stack_name(path: &str) -> &str {
    let (parent_path, file_name) = path.rsplit_once('/').unwrap_or(("", path));
    let stem = file_name.split('.').next().unwrap_or_default();
    let dir_name = parent_path.rsplit('/').next().unwrap_or_default();

    let is_generic_stem = matches!(stem, "compose" | "docker-compose" | "stack" | "docker-stack");
    let has_dir_name = !matches!(dir_name, "" | "." | ".." | "~");
    if is_generic_stem && has_dir_name { dir_name } else { stem }
}

/// Builds the page for `stack deploy`. `name` is the stack to update, or empty for a new stack.
pub fn stack_page(name: &str) -> Page {
    let mut form = Form::default();
    let file = form.add(path("Stack file", "").required());
    let name = form.add(line("Name", name).hint("the stack's name; empty: from the file name"));
    let prune = form.add(switch("Prune", false, "remove services that are no longer in the file"));
    let credentials = form.add(switch("Registry", false, "send this machine's registry credentials to the workers"));
    let page = Page::new(form, move |form| {
        let prune = if prune.is_on(form) { "--prune" } else { "" };
        let credentials = if credentials.is_on(form) { "--with-registry-auth" } else { "" };
        let name = match name.text(form) {
            "" => default_stack_name(file.text(form)),
            name => name,
        };
        args(["stack", "deploy", prune, credentials, "-c", file.text(form), name])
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
        let mut line = args(["env", "import", name.text(form), file.text(form)]);
        line.extend(option_args("--dollar", dollar.chosen(form)));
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
        let mut line = args(["config", "create", name.text(form), file.text(form)]);
        if is_template.is_on(form) {
            line.extend(option_args("--template-driver", "golang"));
        }
        line
    });
    page.titled("New config")
}
