//! Describes the stacks, which appear as group headings in the list of services.

use std::collections::BTreeSet;

use wardroom_api::teams::STACK_LABEL;
use wardroom_api::v1::Service;
use wardroom_view::access;
use wardroom_view::format::{self, stack_name};
use wardroom_view::order::Natural;

use super::service;
use crate::input::{char_key, ctrl};
use crate::model::screen_cache::{ScreenCache, Stack};
use crate::model::{ListId, Model, ScreenId, Tab, group_name};
use crate::operations::OperationId;
use crate::rows::binding::Binding;
use crate::rows::details::Details;
use crate::rows::lists::actions;
use crate::rows::{Description, Selection};
use crate::widgets::plain;

/// The maximum number of secret ids that are cached for a stack. It is more than any screen can show.
const SECRETS_LISTED: usize = 100;

pub static STACKS: Description = Description {
    tabs: &[Tab::new(5, "Stacks", ScreenId::Services).noun("stack").part(ListId::Stacks)],
    select: |_, row| {
        row.stack = group_name(row.key);
        row.name = row.stack;
    },
    details,
    actions: &[
        Binding::change("new", &[char_key('n'), char_key('+')], OperationId::DeployStack)
            .bar("new stack")
            .help("deploy a stack file"),
        Binding::change("edit", &[char_key('e')], OperationId::UpdateStack)
            .bar("edit")
            .help("deploy a changed file for this stack"),
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveStack)
            .bar("remove")
            .help("remove the stack's services, secrets and configs"),
        service::SHOW_GRANTS,
        actions::MARK_ALL,
    ],
    ..Description::new(service::table)
};

/// Collects the services of each stack in the screen cache, and its secrets: those that it shares, then its own.
pub fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    for service in model.cluster.services.values() {
        let Some(stack) = stack_name(service) else { continue };
        screen_cache.stacks.entry(stack.to_owned()).or_default().services.push(service.id.clone());
    }
    for (name, stack) in &mut screen_cache.stacks {
        let mut shared: BTreeSet<&str> =
            services(model, stack).into_iter().flat_map(access::granted_secret_ids).collect();
        shared.retain(|id| {
            model.cluster.secrets.get(*id).is_some_and(|secret| secret.labels.get(STACK_LABEL) != Some(name))
        });
        stack.secret_count = shared.len();
        stack.secrets = shared.into_iter().take(SECRETS_LISTED).map(str::to_owned).collect();
    }
    for (id, entry) in model.secrets.iter() {
        let Some(name) = &entry.stack else { continue };
        // Try `get_mut` first, because `BTreeMap::entry` would allocate the stack's name for every secret.
        let stack = match screen_cache.stacks.get_mut(&**name) {
            Some(stack) => stack,
            None => screen_cache.stacks.entry(name.to_string()).or_default(),
        };
        stack.secret_count += 1;
        if stack.secrets.len() < SECRETS_LISTED {
            stack.secrets.push(id.clone());
        }
    }
}

/// Returns the services of the stack, sorted by name.
pub fn services<'a>(model: &'a Model, stack: &Stack) -> Vec<&'a Service> {
    let mut services: Vec<&Service> = stack.services.iter().filter_map(|id| model.cluster.services.get(id)).collect();
    services.sort_by_key(|service| Natural(format::service_name(service)));
    services
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let (name, stack) = model.screen_cache.stacks.get_key_value(row.stack?)?;
    let names: Vec<&str> = services(model, stack).into_iter().map(format::service_name).collect();
    let properties =
        vec![("services", plain(names.join(", "))), ("secrets and configs", plain(format::number(stack.secret_count)))];
    Some(Details::new(format!("Stack {name}"), properties))
}
