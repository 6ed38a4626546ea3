//! Builds the pages that add and change people, runners (accounts for CI jobs and scripts) and teams.

use wardroom_api::teams::NODE_LABEL;
use wardroom_api::v1::{Operator, OperatorRole, Role, Team};
use wardroom_api::{ClusterView, Labeled};
use wardroom_view::due::WARNING_PERIOD_MS;
use wardroom_view::{access, members};

use crate::operations::form::{Choice, Form, NewField, Words, choice, line, new_path, word_list};
use crate::operations::lookup::node_reference;
use crate::operations::page::{args, option_args};
use crate::operations::{Page, PageError};

const RUNNER: &str = "runner";
const ADMIN: &str = "admin";
const NEW_BUNDLE_HINT: &str = "a new file; empty: NAME.bundle";

/// Returns the options for a choice of team, as values and labels. The first has an empty value and means no team.
fn team_options(view: &ClusterView) -> Vec<(String, String)> {
    let mut options = vec![(String::new(), "none: limited only by the role".to_owned())];
    options.extend(access::teams(view).iter().map(|team| (team.name.clone(), team.name.clone())));
    options
}

pub fn add_page(view: &ClusterView, name: &str) -> Page {
    let mut form = Form::default();
    let name = form.add(line("Name", name).required().hint("of a person, or of a CI pipeline"));
    let role = form.add(choice("Role", ["viewer", "operator", ADMIN, RUNNER].map(|role| (role, role))));
    let has_teams = !access::teams(view).is_empty();
    let team = has_teams.then(|| form.add(choice("Team", team_options(view)).only_without(&role, &ADMIN)));

    // Fields for a person.
    let sign_in_methods = [(false, "a certificate"), (true, "a Unix user on the managers")];
    let is_unix_user = form.add(choice("Signs in with", sign_in_methods).only_without(&role, &RUNNER));
    let user = line("Unix user", "").required().hint("the user name on every manager");
    let user = form.add(user.only_with(&is_unix_user, &true));
    let file = form.add(new_path("Key file", "").hint(NEW_BUNDLE_HINT).only_with(&is_unix_user, &false));
    let expiry = line("Expires after", "").hint("such as 30d; empty: same as node certificates");
    let expiry = form.add(expiry.only_with(&is_unix_user, &false));

    // Fields for a runner.
    let secrets = word_list("Secrets", "").required().hint("names or patterns, such as prod.*");
    let secrets = form.add(secrets.only_with(&role, &RUNNER));
    let ttl = form.add(line("Expires after", "").hint("at most 90d; empty: 1d").only_with(&role, &RUNNER));
    let issuer = line("CI system", "").hint("https://...; empty: any job can use the token");
    let issuer = form.add(issuer.only_with(&role, &RUNNER));
    let claims = word_list("Claims", "").hint("claims that a job must have: NAME=PATTERN");
    let claims = form.add(claims.only_with(&role, &RUNNER));

    let page = Page::new(form, move |form| {
        let role = *role.chosen(form);
        let mut line = args(["operator", "add", name.text(form), "--role", role]);
        if role != ADMIN
            && let Some(team) = &team
        {
            line.extend(option_args("--team", team.chosen(form)));
        }
        // The text of an invisible field is empty, so its option is left out.
        line.extend(option_args("--unix-user", user.text(form)));
        line.extend(option_args("--out", file.text(form)));
        line.extend(option_args("--expiry", expiry.text(form)));
        line.extend(option_args("--ttl", ttl.text(form)));
        line.extend(option_args("--issuer", issuer.text(form)));
        if role == RUNNER {
            line.extend(secrets.words(form).iter().flat_map(|pattern| option_args("--secret", pattern)));
            line.extend(claims.words(form).iter().flat_map(|claim| option_args("--claim", claim)));
        }
        line
    });
    page.titled("New person or runner")
}

fn person_role_field(operator: &Operator) -> NewField<Choice<OperatorRole>> {
    let roles = [OperatorRole::Viewer, OperatorRole::Operator, OperatorRole::Admin].map(|role| (role, role.label()));
    choice("Role", roles).choose(&operator.role())
}

/// Builds the page that issues a new certificate for a person, or a new token for a runner.
pub fn renew_page(operator: &Operator, now_ms: i64) -> Result<Page, PageError> {
    let name = operator.name.clone();
    // An operator who signs in as a Unix user has neither a certificate nor a token.
    if !operator.unix_user.is_empty() {
        return Err(PageError::NothingToRenew(name));
    }
    let is_person = operator.role() != OperatorRole::Runner;
    let title = format!("New {} for {name}", if is_person { "certificate" } else { "token" });

    let mut form = Form::default();
    let expiry = form.add(line("Expires after", "").hint("such as 30d; empty: same as before"));
    let mut person_fields = None;
    if is_person {
        let role = form.add(person_role_field(operator));
        let file = form.add(new_path("Key file", &new_bundle_name(&name, now_ms)).required().hint("a new file"));
        person_fields = Some((role, file));
    }

    // Normally no field has the focus, so that `y` confirms the renewal at once. But the lifetime defaults to the
    // previous one. If that was so short that the new certificate or token would get an expiry warning right away,
    // start on the expiry field.
    let (_, expires_at_ms) = members::operator_lifetime(operator);
    let lifetime_ms = expires_at_ms - operator.created_at_ms;
    let is_short_lived = lifetime_ms > 0 && lifetime_ms < WARNING_PERIOD_MS;
    let (expiry_position, no_focus) = (0, form.fields.len());
    form.focus = if is_short_lived { expiry_position } else { no_focus };

    let old_role = operator.role();
    let page = Page::new(form, move |form| {
        let mut line = args(["operator", "renew", &name]);
        if let Some((role, _)) = &person_fields
            && *role.chosen(form) != old_role
        {
            line.extend(option_args("--role", role.chosen(form).label()));
        }
        line.extend(option_args("--expiry", expiry.text(form)));
        if let Some((_, file)) = &person_fields {
            line.extend(option_args("--out", file.text(form)));
        }
        line
    });
    Ok(page.titled(title))
}

/// Builds the page that changes an operator's role and team. A certificate contains the role, so changing the role of
/// a person with a certificate runs `operator renew` instead of `operator update`.
pub fn update_page(view: &ClusterView, operator: &Operator, now_ms: i64) -> Page {
    let is_person = operator.role() != OperatorRole::Runner;
    let has_certificate = is_person && operator.unix_user.is_empty();

    let mut form = Form::default();
    let role = is_person.then(|| form.add(person_role_field(operator)));
    let team = choice("Team", team_options(view)).choose(&operator.team);
    let team = form.add(match &role {
        // A new role runs `operator renew` without a team, so the team is offered only while the role is unchanged.
        Some(role) if has_certificate => team.only_with(role, &operator.role()),
        // An admin belongs to no team.
        Some(role) => team.only_without(role, &OperatorRole::Admin),
        None => team,
    });
    let mut key_file = None;
    if has_certificate && let Some(role) = &role {
        let field = new_path("Key file", &new_bundle_name(&operator.name, now_ms))
            .required()
            .hint("changing the role creates a new key");
        key_file = Some(form.add(field.only_without(role, &operator.role())));
    }

    let title = format!("{} of {}", if is_person { "Role and team" } else { "Team" }, operator.name);
    let name = operator.name.clone();
    let page = Page::new(form, move |form| {
        let role = role.as_ref().map_or_default(|role| role.chosen(form).label());
        // The field for the key file is visible only if the role in a certificate changes.
        if let Some(key_file) = key_file
            && key_file.is_visible(form)
        {
            return args(["operator", "renew", &name, "--role", role, "--out", key_file.text(form)]);
        }

        let mut line = args(["operator", "update", &name]);
        if !has_certificate {
            line.extend(option_args("--role", role));
        }
        let team = if team.is_visible(form) { team.chosen(form).as_str() } else { "" };
        line.extend(if team.is_empty() { args(["--no-team"]) } else { args(["--team", team]) });
        line
    });
    page.titled(title).requiring_change()
}

/// Returns a file name for a person's renewed credentials, such as `ada-20270301-120000.bundle`. The timestamp avoids a
/// clash with the previous file.
fn new_bundle_name(name: &str, now_ms: i64) -> String {
    let now = jiff::Timestamp::from_millisecond(now_ms).unwrap_or_default();
    format!("{name}-{}.bundle", now.strftime("%Y%m%d-%H%M%S"))
}

/// Builds the page that assigns a worker to the team. Only workers that belong to no team are offered.
pub fn assign_node_page(view: &ClusterView, team: &Team) -> Result<Page, PageError> {
    let mut options = Vec::new();
    for node in view.nodes.values() {
        let is_worker = node.role() == Role::Worker && !node.runner && !node.has_left();
        let has_team = node.labels.contains_key(NODE_LABEL);
        if is_worker && !has_team {
            let text = format!("{} ({})", node.hostname, node.availability().label());
            options.push((node_reference(node).to_owned(), text));
        }
    }
    if options.is_empty() {
        return Err(PageError::NoFreeWorker);
    }
    options.sort();

    let mut form = Form::default();
    let node = form.add(choice("Worker", options));
    let label = format!("{NODE_LABEL}={}", team.name);
    let page = Page::new(form, move |form| args(["node", "update", "--label-add", &label, node.chosen(form)]));
    Ok(page.titled(format!("Assign a drained worker to team {}", team.name)))
}

/// Returns the options for who joins the team: each operator who is neither an admin nor a member already, and finally
/// `None`, which stands for a new person.
fn member_options(view: &ClusterView, team: &Team) -> Vec<(Option<String>, String)> {
    let mut candidates: Vec<&Operator> = view
        .operators
        .values()
        .filter(|operator| operator.role() != OperatorRole::Admin && operator.team != team.name)
        .collect();
    // Operators who would have to leave another team come last.
    candidates.sort_by_key(|operator| (!operator.team.is_empty(), &operator.name));

    let mut options = Vec::new();
    for operator in candidates {
        let text = match operator.team.as_str() {
            "" => operator.name.clone(),
            other_team => format!("{} (leaves {other_team})", operator.name),
        };
        options.push((Some(operator.name.clone()), text));
    }
    options.push((None, "a new person".to_owned()));
    options
}

/// Builds the page that adds an existing operator or a new person to the team.
pub fn member_page(view: &ClusterView, team: &Team) -> Page {
    let mut form = Form::default();
    let member = form.add(choice("Who", member_options(view, team)));
    let name = form.add(line("Name", "").required().only_with(&member, &None));
    let role = form.add(choice("Role", ["operator", "viewer"].map(|role| (role, role))).only_with(&member, &None));
    let file = form.add(new_path("Key file", "").hint(NEW_BUNDLE_HINT).only_with(&member, &None));

    let team_name = team.name.clone();
    let page = Page::new(form, move |form| {
        if let Some(existing_operator) = member.chosen(form) {
            return args(["operator", "update", existing_operator, "--team", &team_name]);
        }
        let mut line = args(["operator", "add", name.text(form), "--role", role.chosen(form), "--team", &team_name]);
        line.extend(option_args("--out", file.text(form)));
        line
    });
    page.titled(format!("New member of team {}", team.name))
}

fn patterns_field(patterns: &[String]) -> NewField<Words> {
    word_list("Patterns", &patterns.join(" ")).required().hint("such as shop_* shop.* vault:kv/shop/*")
}

pub fn create_team_page() -> Page {
    let mut form = Form::default();
    let name = form.add(line("Name", "").required().hint("such as shop"));
    let patterns = form.add(patterns_field(&[]));
    let page = Page::new(form, move |form| {
        let mut line = args(["team", "create", name.text(form)]);
        line.extend(patterns.words(form));
        line
    });
    page.titled("New team")
}

/// Builds the page that edits a team's name patterns, such as `shop_*`, which decide what the team owns. Its command
/// adds and removes only the patterns that the user has changed.
pub fn edit_team_page(team: &Team) -> Page {
    let Team { name, patterns: old_patterns } = team.clone();
    let mut form = Form::default();
    let patterns = form.add(patterns_field(&old_patterns));
    let page = Page::new(form, move |form| {
        let new_patterns = patterns.words(form);
        let mut line = args(["team", "update", &name]);
        for added in new_patterns.iter().filter(|pattern| !old_patterns.contains(pattern)) {
            line.extend(option_args("--add", added));
        }
        for removed in old_patterns.iter().filter(|pattern| !new_patterns.contains(pattern)) {
            line.extend(option_args("--rm", removed));
        }
        line
    });
    page.titled(format!("Patterns of team {}", team.name)).requiring_change()
}
