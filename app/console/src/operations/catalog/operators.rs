//! Adds and changes people, runners and teams.

use wardroom_api::teams::NODE_LABEL;
use wardroom_api::v1::{Node, Operator, OperatorRole, Role, Team};
use wardroom_api::{ClusterView, Word};
use wardroom_view::due::SOON_MS;
use wardroom_view::{access, members};

use crate::operations::form::{Choice, Form, NewField, choice, line, new_path, word_list};
use crate::operations::lookup::node_reference;
use crate::operations::page::{option, words};
use crate::operations::{Page, PageError};

const RUNNER: &str = "runner";
const ADMIN: &str = "admin";
const NEW_BUNDLE_HINT: &str = "a new file; empty: NAME.bundle";

/// The names of the teams with their labels, after the empty name for none.
fn teams(view: &ClusterView) -> Vec<(String, String)> {
    let teams = access::teams(view).iter().map(|team| (team.name.clone(), team.name.clone()));
    [(String::new(), "none: limited only by the role".to_owned())].into_iter().chain(teams).collect()
}

pub fn add_page(view: &ClusterView, name: &str) -> Page {
    let mut form = Form::default();
    let name = form.add(line("Name", name).required().hint("of a person, or of a CI pipeline"));
    let role = form.add(choice("Role", ["viewer", "operator", ADMIN, RUNNER].map(|role| (role, role))));
    let has_teams = !access::teams(view).is_empty();
    let team = has_teams.then(|| form.add(choice("Team", teams(view)).only_without(&role, &ADMIN)));
    let ways = [(false, "a certificate"), (true, "a Unix user on the managers")];
    let is_unix_user = form.add(choice("Signs in with", ways).only_without(&role, &RUNNER));
    let user = line("Unix user", "").required().hint("the user name on every manager");
    let user = form.add(user.only_with(&is_unix_user, &true));
    let file = form.add(new_path("Key file", "").hint(NEW_BUNDLE_HINT).only_with(&is_unix_user, &false));
    let expiry = line("Expires after", "").hint("such as 30d; empty: same as node certificates");
    let expiry = form.add(expiry.only_with(&is_unix_user, &false));
    let secrets = word_list("Secrets", "").required().hint("names or patterns, such as prod.*");
    let secrets = form.add(secrets.only_with(&role, &RUNNER));
    let ttl = form.add(line("Expires after", "").hint("at most 90d; empty: 1d").only_with(&role, &RUNNER));
    let issuer = line("CI system", "").hint("https://...; empty: any job can use the token");
    let issuer = form.add(issuer.only_with(&role, &RUNNER));
    let claims = word_list("Claims", "").hint("claims that a job must have: NAME=PATTERN");
    let claims = form.add(claims.only_with(&role, &RUNNER));
    let page = Page::new(form, move |form| {
        let role = *role.chosen(form);
        let mut line = words(["operator", "add", name.text(form), "--role", role]);
        line.extend(team.iter().filter(|_| role != ADMIN).flat_map(|team| option("--team", team.chosen(form))));
        let options =
            [("--unix-user", user), ("--out", file), ("--expiry", expiry), ("--ttl", ttl), ("--issuer", issuer)];
        line.extend(options.into_iter().flat_map(|(name, field)| option(name, field.text(form))));
        if role == RUNNER {
            line.extend(secrets.words(form).iter().flat_map(|pattern| option("--secret", pattern)));
            line.extend(claims.words(form).iter().flat_map(|claim| option("--claim", claim)));
        }
        line
    });
    page.titled("New person or runner")
}

fn role_of_person(operator: &Operator) -> NewField<Choice<OperatorRole>> {
    let roles = [OperatorRole::Viewer, OperatorRole::Operator, OperatorRole::Admin].map(|role| (role, role.word()));
    choice("Role", roles).choose(&operator.role())
}

pub fn renew_page(operator: &Operator, now_ms: i64) -> Result<Page, PageError> {
    let name = operator.name.clone();
    if !operator.unix_user.is_empty() {
        return Err(PageError::NothingToRenew(name));
    }
    let is_person = operator.role() != OperatorRole::Runner;
    let title = format!("New {} for {name}", if is_person { "certificate" } else { "token" });
    let mut form = Form::default();
    let expiry = form.add(line("Expires after", "").hint("such as 30d; empty: same as before"));
    let role = is_person.then(|| form.add(role_of_person(operator)));
    let file =
        is_person.then(|| form.add(new_path("Key file", &new_bundle(&name, now_ms)).required().hint("a new file")));
    // `y` works at once, unless the same length of time would soon end again.
    let lifetime_ms = members::operator_lifetime(operator).1 - operator.created_at_ms;
    form.focus = if (1..SOON_MS).contains(&lifetime_ms) { 0 } else { form.fields.len() };
    let role_before = operator.role();
    let page = Page::new(form, move |form| {
        let mut line = words(["operator", "renew", &name]);
        let role = role.as_ref().map(|role| *role.chosen(form)).filter(|role| *role != role_before);
        line.extend(role.into_iter().flat_map(|role| option("--role", role.word())));
        line.extend(option("--expiry", expiry.text(form)));
        line.extend(file.into_iter().flat_map(|file| option("--out", file.text(form))));
        line
    });
    Ok(page.titled(title))
}

/// The role of a person with a certificate is in that certificate, so another role renews it.
pub fn update_page(view: &ClusterView, operator: &Operator, now_ms: i64) -> Page {
    let mut form = Form::default();
    let role = (operator.role() != OperatorRole::Runner).then(|| form.add(role_of_person(operator)));
    let has_certificate = role.is_some() && operator.unix_user.is_empty();
    let team = choice("Team", teams(view)).choose(&operator.team);
    let (team, file) = match &role {
        Some(role) if has_certificate => {
            let file = new_path("Key file", &new_bundle(&operator.name, now_ms))
                .required()
                .hint("changing the role creates a new key");
            (
                form.add(team.only_with(role, &operator.role())),
                Some(form.add(file.only_without(role, &operator.role()))),
            )
        }
        Some(role) => (form.add(team.only_without(role, &OperatorRole::Admin)), None),
        None => (form.add(team), None),
    };
    let title = format!("{} of {}", if role.is_some() { "Role and team" } else { "Team" }, operator.name);
    let name = operator.name.clone();
    let page = Page::new(form, move |form| {
        let role = role.as_ref().map_or("", |role| role.chosen(form).word());
        if let Some(file) = file.filter(|file| file.is_visible(form)) {
            return words(["operator", "renew", &name, "--role", role, "--out", file.text(form)]);
        }
        let mut line = words(["operator", "update", &name]);
        line.extend(option("--role", if has_certificate { "" } else { role }));
        let team = if team.is_visible(form) { team.chosen(form).as_str() } else { "" };
        line.extend(if team.is_empty() { words(["--no-team"]) } else { words(["--team", team]) });
        line
    });
    page.titled(title).editing()
}

/// The file of the first certificate may still be there, so this name has the time.
fn new_bundle(name: &str, now_ms: i64) -> String {
    format!("{name}-{}.bundle", jiff::Timestamp::from_millisecond(now_ms).unwrap_or_default().strftime("%Y%m%d-%H%M%S"))
}

pub fn own_node_page(view: &ClusterView, team: &Team) -> Result<Page, PageError> {
    let workers = view.nodes.values().filter(|node| node.role() == Role::Worker && !node.runner && !node.has_left());
    let free = workers.filter(|node| !node.labels.contains_key(NODE_LABEL));
    let label = |node: &Node| format!("{} ({})", node.hostname, node.availability().word());
    let mut nodes: Vec<(String, String)> = free.map(|node| (node_reference(node).to_owned(), label(node))).collect();
    if nodes.is_empty() {
        return Err(PageError::NoFreeWorker);
    }
    nodes.sort();
    let mut form = Form::default();
    let node = form.add(choice("Worker", nodes));
    let label = format!("{NODE_LABEL}={}", team.name);
    let page = Page::new(form, move |form| words(["node", "update", "--label-add", &label, node.chosen(form)]));
    Ok(page.titled(format!("Assign a drained worker to team {}", team.name)))
}

pub fn member_page(view: &ClusterView, team: &Team) -> Page {
    let others = view.operators.values().filter(|it| it.role() != OperatorRole::Admin && it.team != team.name);
    let mut others: Vec<&Operator> = others.collect();
    // Those who would have to leave another team come last.
    others.sort_by_key(|it| (!it.team.is_empty(), &it.name));
    let label = |it: &Operator| match it.team.as_str() {
        "" => it.name.clone(),
        team => format!("{} (leaves {team})", it.name),
    };
    let known = others.into_iter().map(|it| (Some(it.name.clone()), label(it)));
    let mut form = Form::default();
    let member = form.add(choice("Who", known.chain([(None, "a new person".to_owned())])));
    let name = form.add(line("Name", "").required().only_with(&member, &None));
    let role = form.add(choice("Role", ["operator", "viewer"].map(|role| (role, role))).only_with(&member, &None));
    let file = form.add(new_path("Key file", "").hint(NEW_BUNDLE_HINT).only_with(&member, &None));
    let title = format!("New member of team {}", team.name);
    let team = team.name.clone();
    let page = Page::new(form, move |form| {
        if let Some(known) = member.chosen(form) {
            return words(["operator", "update", known, "--team", &team]);
        }
        let mut line = words(["operator", "add", name.text(form), "--role", role.chosen(form), "--team", &team]);
        line.extend(option("--out", file.text(form)));
        line
    });
    page.titled(title)
}

pub fn team_page(known: Option<&Team>) -> Page {
    let mut form = Form::default();
    let name = known.is_none().then(|| form.add(line("Name", "").required().hint("such as shop")));
    let Team { name: known_name, patterns: before } = known.cloned().unwrap_or_default();
    let patterns = word_list("Patterns", &before.join(" ")).required();
    let patterns = form.add(patterns.hint("such as shop_* shop.* vault:kv/shop/*"));
    let page = Page::new(form, move |form| {
        let after = patterns.words(form);
        if let Some(name) = name {
            return [words(["team", "create", name.text(form)]), after].concat();
        }
        let mut line = words(["team", "update", &known_name]);
        line.extend(after.iter().filter(|it| !before.contains(it)).flat_map(|it| option("--add", it)));
        line.extend(before.iter().filter(|it| !after.contains(it)).flat_map(|it| option("--rm", it)));
        line
    });
    match known {
        Some(team) => page.titled(format!("Patterns of team {}", team.name)).editing(),
        None => page.titled("New team"),
    }
}
