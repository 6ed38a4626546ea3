//! Tests the folds of a long list of secrets, the environments, and pinned versions.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Finding, Monitoring, Version, VersionState};
use wardroom_view::environments::LABEL;

use super::charts::{add_secret, line_with};
use super::fixture::cluster;
use super::looks::looks;
use super::play::{Play, play};
use crate::model::{ListId, ScreenId};
use crate::msg::Msg;
use crate::rows::lists;
use crate::rows::lists::secrets::search::sort_key_from_entry;
use crate::rows::lists::secrets::secret::SecretColumn;

fn showing(view: ClusterView, screen: ScreenId) -> Play {
    let mut play = play("");
    play.show(view);
    play.open(screen);
    play
}

/// `ident_` has 1,202 secrets, and `mail.` 5.
fn with_prefixes() -> ClusterView {
    let mut view = cluster();
    let tenants = (0..1_200).map(|number| format!("ident_tenant_{number}_token"));
    let mails = (0..5).map(|number| format!("mail.KEY{number}"));
    for name in tenants.chain(mails).chain(["ident_db", "Ident_key", "config/web"].map(str::to_owned)) {
        add_secret(&mut view, &name);
    }
    view.secrets.get_mut("ident_tenant_900_token").unwrap().max_age_ms = 1;
    view
}

fn on_ident() -> Play {
    let mut play = showing(with_prefixes(), ScreenId::Secrets);
    play.keys("j");
    play
}

#[test]
fn a_long_list_is_folded_by_prefix_and_a_fold_counts_all_its_secrets() {
    looks("secrets_folded", &with_prefixes(), |play| _ = play.open(ScreenId::Secrets).keys("j<enter>"));
    let mut play = on_ident();
    let row = line_with(&mut play, "> ident_*");
    assert!(row.contains("1,202") && row.contains("! 1 too old"), "{row}");
    play.hides("config/");
    play.hides("r rotate");
    play.keys("<enter>jjj");
    assert!(line_with(&mut play, "> ident_tenant_*").contains("1,200"));
    play.keys("<enter><pgdn><pgdn>").shows("r rotate");
    play.keys("<left>").shows("> ident_tenant_*");
    play.keys("<left>").shows("> ident_*");
}

#[test]
fn filters_and_orders_see_through_folds_and_the_selection_is_never_hidden() {
    let mut play = on_ident();
    play.keys("/tenant_77_<enter>").shows("1 of 1,213 match");
    play.keys("<esc>").shows("~77_token");
    assert_eq!(play.model.selected(ListId::Secrets), Some("ident_tenant_77_token"));
    play.keys("A");
    assert_eq!(play.model.list(ListId::Secrets).unwrap().keys.len(), 1_213);
}

#[test]
fn a_mark_on_a_fold_marks_its_secrets() {
    let mut play = on_ident();
    play.keys("j ").shows("- 5 marked");
    play.shows("+> mail.*");
    play.keys("kr");
    assert_eq!(play.last_job().1.requests.len(), 5);
    on_ident().keys("*").shows("1,213 marked");
}

#[test]
fn the_entries_sort_like_the_cells() {
    let play = showing(with_environments(&["prod"]), ScreenId::Secrets);
    let table = lists::table(&play.model, ListId::Secrets);
    for (id, entry) in play.model.secrets.iter() {
        for (at, column) in SecretColumn::ALL.into_iter().enumerate() {
            assert!(
                sort_key_from_entry(column, entry).is_none_or(|key| key == table.sort_key(id, at)),
                "{id}: {column:?}"
            );
        }
    }
}

pub(super) fn with_environments(names: &[&str]) -> ClusterView {
    let mut view = cluster();
    for environment in names {
        for variable in ["DATABASE_URL", "DEBUG_USER", "PAYMENT_WEBHOOK_KEY", "STRIPE_SECRET_KEY"] {
            let is_set = match variable {
                "DEBUG_USER" => *environment == "dev",
                "PAYMENT_WEBHOOK_KEY" => *environment != "eu",
                _ => true,
            };
            if is_set {
                let secret = add_secret(&mut view, &format!("{environment}.{variable}"));
                secret.labels.insert(LABEL.into(), (*environment).into());
            }
        }
    }
    let secret_ids = vec!["dev.STRIPE_SECRET_KEY".into(), "prod.STRIPE_SECRET_KEY".into()];
    let same = Finding { name: "same-value/dev.STRIPE_SECRET_KEY".into(), secret_ids, ..Finding::default() };
    view.monitoring = Some(Monitoring { findings: vec![same], ..Monitoring::default() });
    view
}

const ENVIRONMENTS: [&str; 10] = ["dev", "eu", "preview", "prod", "qa", "sandbox", "staging", "test", "training", "us"];

#[test]
fn environments_are_symbols_that_scroll_beside_production() {
    let view = with_environments(&ENVIRONMENTS);
    looks("environments", &view, |play| _ = play.open(ScreenId::Environments).keys("G<right>"));
    showing(view, ScreenId::Environments).shows("1 missing, 1 shared value");

    let names: Vec<String> = (10..40).map(|number| format!("preview-{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).chain(["prod"]).collect();
    let mut play = showing(with_environments(&names), ScreenId::Environments);
    assert!(line_with(&mut play, "VARIABLE").ends_with(" more >"));
    for _ in names {
        play.keys("<right>").shows("PAYMENT_WEBHOOK_KEY");
    }
    let headings = line_with(&mut play, "VARIABLE");
    assert!(headings.contains('<'), "{headings}");
    play.shows("+prod");
    play.shows("preview-39.DATABASE_URL");
    play.keys("<left>");
    assert_eq!(line_with(&mut play, "VARIABLE"), headings, "the columns stay while the selection is among them");
}

#[test]
fn values_are_only_called_equal_or_different_if_that_is_known() {
    let mut view = with_environments(&["dev", "prod"]);
    let mut play = showing(view.clone(), ScreenId::Environments);
    play.hides("length");
    play.keys("G<right>").shows("also knows prod.STRIPE_SECRET_KEY");
    view.secrets.get_mut("dev.STRIPE_SECRET_KEY").unwrap().versions[0].size += 1;
    play.show(view);
    play.shows("No other environment has a value of this length");
    play.hides("[=]");
}

#[test]
fn a_version_that_a_service_pins_is_shown_as_pinned() {
    let mut view = cluster();
    let secret = view.secrets.get_mut("s-session_seed").unwrap();
    secret.versions.push(Version { number: 2, ..secret.versions[0].clone() });
    secret.versions[0].set_state(VersionState::Superseded);
    secret.current = 2;
    let grants = view.services.values_mut().flat_map(|service| &mut service.spec).flat_map(|spec| &mut spec.grants);
    grants.filter(|grant| grant.secret_id == "s-session_seed").for_each(|grant| grant.pinned = 1);
    let mut play = showing(view, ScreenId::Secrets);
    play.keys("/session<enter><enter>");
    let row = line_with(&mut play, "* pinned");
    assert!(row.contains("v1") && row.contains("api pins it"), "{row}");
    play.hides("kept");
    play.send(Msg::Resize((120, 40).into())).shows("pinned to v1");
}

#[test]
fn the_tasks_of_a_service_with_a_long_name_keep_their_numbers() {
    let mut view = cluster();
    let name = "customer_support_platform_satisfaction_surveys";
    view.services.get_mut("v-api").unwrap().spec.as_mut().unwrap().name = name.into();
    for task in view.tasks.values_mut().filter(|task| task.service_id == "v-api") {
        task.name = format!("{name}.{}", task.slot);
    }
    showing(view, ScreenId::Secrets).keys("/session<enter><enter>").shows("`- 3 ");
}

#[test]
fn a_rotated_secret_is_still_selected_after_going_back_to_the_map() {
    let mut play = play("4");
    play.select("session_seed").keys("ry").succeed(wardroom_commands::output::Outcome::Done("rotated".into()));
    play.keys("<esc>");
    assert_eq!(*play.model.screen(), ScreenId::Cluster);
    play.keys("x").shows("secret revoke session_seed");
}

/// Shows Secrets with a secret whose two versions are in these states, and a manager that has missed that.
fn with_lost_manager(states: [VersionState; 2]) -> Play {
    let mut view = cluster();
    let versions = (1..).zip(states).map(|(number, state)| wardroom_view::testing::version(number, state)).collect();
    let secret = wardroom_api::v1::Secret {
        versions,
        version_index: u64::MAX,
        ..wardroom_view::testing::secret("gone", "gone")
    };
    view.secrets.insert(secret.id.clone(), secret);
    view.unreachable_managers.insert("id-mgr-3".into(), "stopped".into());
    let mut play = play("");
    play.show(view);
    play.keys("4/gone<enter>");
    play
}

#[test]
fn a_version_is_not_called_erased_while_a_manager_may_have_it() {
    let mut play = with_lost_manager([VersionState::Destroyed; 2]);
    play.shows("may still be on mgr-3");
    play.shows("? may remain");
    play.hides("erased");
}

#[test]
fn a_secret_that_keeps_an_earlier_version_is_not_called_revoked() {
    let mut play = with_lost_manager([VersionState::Superseded, VersionState::Destroyed]);
    play.shows("no current version");
    play.hides("revoked");
}
