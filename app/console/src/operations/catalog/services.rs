//! Builds the pages that create and scale services.

use wardroom_api::ClusterView;
use wardroom_api::v1::Service;
use wardroom_view::format::service_name;

use super::grant_secret::secret_items;
use crate::operations::Page;
use crate::operations::form::{Form, choice, line, number, objects, proposed_line, switch, word_list};
use crate::operations::page::args;
use crate::operations::selected::Targets;

/// What the tasks of a new service run.
#[derive(PartialEq, Eq)]
enum Runs {
    Process,
    Container,
    Files,
    Swarm,
}

pub fn create_page(view: &ClusterView) -> Page {
    let runs = [
        (Runs::Process, "a program"),
        (Runs::Container, "a container"),
        (Runs::Files, "only files"),
        (Runs::Swarm, "sync to a Swarm"),
    ];

    let mut form = Form::default();
    let name = form.add(line("Name", "").required());
    let runs = form.add(choice("Runs", runs));
    let image = form.add(line("Image", "").required().only_with(&runs, &Runs::Container).hint("such as redis:7"));
    let command = word_list("Command", "").required().hint("such as sleep 1000");
    let command = form.add(command.only_with(&runs, &Runs::Process));
    let replicas = form.add(number("Tasks", 1).only_without(&runs, &Runs::Swarm));
    let take_over = switch("Take over", false, "also replace existing Swarm secrets");
    let take_over = form.add(take_over.only_with(&runs, &Runs::Swarm));
    let secrets = form.add(objects("Secrets", secret_items(view, ""), 0, false).hint("more can be granted later"));

    let page = Page::new(form, move |form| {
        let mut line = args(["service", "create", "--name"]);
        // The name is added even if it is empty, because otherwise `--replicas` would be parsed as the name.
        line.push(name.text(form).to_owned());
        if replicas.is_visible(form) {
            line.extend(args(["--replicas", replicas.text(form)]));
        }
        for secret in secrets.names(form) {
            line.extend(args(["--secret", secret]));
        }
        match runs.chosen(form) {
            Runs::Files => line.extend(args(["--executor", "files"])),
            Runs::Swarm => {
                line.extend(args(["--executor", "swarm"]));
                if take_over.is_on(form) {
                    line.push("--take-over".to_owned());
                }
            }
            Runs::Container => line.push(image.text(form).to_owned()),
            Runs::Process => {
                line.push("--".to_owned());
                line.extend(command.words(form));
            }
        }
        line
    });
    page.titled("New service")
}

/// Builds the page that starts a first service, which only reads the secret. It prints just four digits of a hash,
/// because more would help to guess a weak value.
pub fn sample_page(secret: &str) -> Page {
    let mut form = Form::default();
    let name =
        form.add(proposed_line("Service", "app").required().hint("prints a fingerprint of each value that it reads"));
    let replicas = form.add(number("Tasks", 2));
    form.focus = form.position_after_fields();

    let title = format!("No service yet: start one that reads {secret}");
    // The shell opens the file itself, which proves after a rotation that it has the new value.
    let print = "echo fingerprint $(sha256sum | cut -c-4)";
    let script = format!("while :; do {{ {print}; }} <$WARDROOM_SECRETS_DIR/{secret}; sleep 2; done");
    let secret = secret.to_owned();
    let page = Page::new(form, move |form| {
        let mut line = args(["service", "create", "--name", name.text(form), "--replicas", replicas.text(form)]);
        line.extend(args(["--secret", &secret, "--", "sh", "-c", &script]));
        line
    });
    page.with_own_wording(title, "start it")
}

fn replica_count(service: &Service) -> u32 {
    service.spec.as_ref().map_or(0, |spec| spec.replicas)
}

/// Builds the page for `service scale`. If the user has typed a number of tasks, as in `web=3`, it is passed as
/// `typed_count` and fills the field.
pub fn scale_page(services: &Targets<'_, Service>, typed_count: Option<u32>) -> Page {
    let hint = match services.common_value(replica_count) {
        Some(replicas) => format!("{replicas} now"),
        None => String::new(),
    };
    let initial_count = typed_count.unwrap_or(replica_count(services.first()));

    let mut form = Form::default();
    let replicas = form.add(number("Tasks", initial_count).hint(hint));
    Page::for_each(form, services.map(service_name).to_vec(), move |form, name| {
        args(["service", "scale", &format!("{name}={}", replicas.text(form))])
    })
}
