//! Has the pages that create and scale services.

use wardroom_api::ClusterView;
use wardroom_api::v1::Service;
use wardroom_view::format::service_name;

use crate::operations::Page;
use crate::operations::form::{Form, choice, line, number, switch, word_list};
use crate::operations::page::words;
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
    let mut secrets: Vec<&str> = view.secrets.values().map(|secret| secret.name.as_str()).collect();
    secrets.sort_unstable();
    let secrets = std::iter::once((None, "none")).chain(secrets.into_iter().map(|name| (Some(name.to_owned()), name)));
    let runs = [
        (Runs::Process, "a program on the workers"),
        (Runs::Container, "a container"),
        (Runs::Files, "only files"),
        (Runs::Swarm, "sync to a Docker Swarm"),
    ];
    let mut form = Form::default();
    let name = form.add(line("Name", "").required());
    let runs = form.add(choice("Runs", runs));
    let image = form.add(line("Image", "").required().only_with(&runs, &Runs::Container).hint("such as redis:7"));
    let command = form.add(word_list("Command", "").only_with(&runs, &Runs::Process).hint("such as sleep 1000"));
    let replicas = form.add(number("Tasks", 1).only_without(&runs, &Runs::Swarm));
    let take_over = switch("Take over", false, "also replace existing Swarm secrets");
    let take_over = form.add(take_over.only_with(&runs, &Runs::Swarm));
    let secret = form.add(choice("Secret", secrets).hint("more can be granted later"));
    let page = Page::new(form, move |form| {
        let mut line = words(["service", "create", "--name"]);
        // An empty name stays an argument, or else `--replicas` would be the name.
        line.push(name.text(form).to_owned());
        if replicas.is_visible(form) {
            line.extend(words(["--replicas", replicas.text(form)]));
        }
        if let Some(secret) = secret.chosen(form) {
            line.extend(words(["--secret", secret]));
        }
        match runs.chosen(form) {
            Runs::Files => line.extend(words(["--executor", "files"])),
            Runs::Swarm => {
                line.extend(words(["--executor", "swarm"]));
                line.extend(take_over.is_on(form).then(|| "--take-over".to_owned()));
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

/// `typed` is the number of tasks that the user has already typed.
pub fn scale_page(services: &Targets<'_, Service>, typed: Option<u32>) -> Page {
    let current = |service: &Service| service.spec.as_ref().map_or(0, |spec| spec.replicas);
    let hint = services.common(current).map_or_else(String::new, |replicas| format!("{replicas} now"));
    let mut form = Form::default();
    let replicas = form.add(number("Tasks", typed.unwrap_or_else(|| current(services.first()))).hint(hint));
    Page::for_each(form, services.map(service_name).to_vec(), move |form, name| {
        words(["service", "scale", &format!("{name}={}", replicas.text(form))])
    })
}
