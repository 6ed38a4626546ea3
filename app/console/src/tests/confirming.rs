//! Tests that text is no confirmation, however slowly it is typed, and that a page shows and follows its object.

use wardroom_api::ClusterView;
use wardroom_api::v1::{FormerOperator, Team, Version, watch_message};
use wardroom_commands::output::{Note, NoteLevel, Outcome, Transcript};
use wardroom_view::testing;

use super::play::{Play, play, success};
use super::slips::shell;
use super::steps::{on, on_sized};
use crate::model::ScreenId;
use crate::operations::catalog::operators;

const OPEN_SECRET: &str = ":db_password<enter>";
const ROTATE: &str = "r";

fn rotation_of_generated_value() -> Play {
    let mut play = play(OPEN_SECRET);
    play.keys(ROTATE);
    play
}

#[test]
fn y_rotates_a_generated_secret_at_once_and_only_once() {
    let mut play = rotation_of_generated_value();
    assert_eq!(play.keys("y").changes(), 1);
    assert_eq!(play.keys("yyy8").changes(), 1);
}

#[test]
fn a_y_that_comes_before_the_plan_can_be_read_says_that_nothing_was_changed() {
    let mut play = rotation_of_generated_value();
    play.burst("y").shows("nothing was changed");
    play.keys("8").shows("nothing was changed");
    assert_eq!(play.changes(), 0);
}

/// The test of the lessons needs these words on one line, but only sees them on a busy machine.
#[test]
fn a_y_that_comes_too_early_must_be_pressed_again() {
    let mut play = play(OPEN_SECRET);
    play.burst(ROTATE).burst("y").shows("the plan was not ready");
    play.plan();
    play.burst("y").shows("read the plan first, then press the key again");
    assert_eq!(play.changes(), 0);
    assert_eq!(play.keys("y").changes(), 1);
}

#[test]
fn a_y_within_a_text_confirms_nothing_on_any_page() {
    let pages = [":secret rotate db_password", ":service scale api", ":node update wrk-1", ":swarm dek --rotate"];
    for page in pages {
        for text in ["my key", "eye", "copy", "hunter-y", "%y"] {
            let mut play = play(&format!("{page}<enter>"));
            for character in text.chars() {
                play.now_ms += 60_000;
                play.keys(&character.to_string());
            }
            assert_eq!(play.changes(), 0, "{page}: {text}");
        }
    }
}

#[test]
fn after_stray_text_enter_and_y_confirm() {
    let mut play = play(":swarm dek --rotate<enter>");
    play.keys("oy").shows("press enter, and then confirm");
    assert_eq!(play.keys("<enter>y").changes(), 1);
}

#[test]
fn a_value_that_begins_with_y_runs_nothing_and_is_not_taken_in_part() {
    let mut switched = rotation_of_generated_value();
    switched.keys("<right>");
    for mut play in [switched, play(":secret create pw<enter><tab>")] {
        play.keys("yellow");
        play.shows("nothing was changed");
        play.hides("hidden)");
        assert_eq!(play.changes(), 0);
    }
}

#[test]
fn a_value_from_a_source_has_a_choice_of_sources_and_a_path_of_its_own() {
    let mut play = play("");
    for name in ["services", "vault"] {
        let credentials = testing::secret(name, format!("source/{name}"));
        play.model.cluster.sources.insert(credentials.id.clone(), credentials);
    }
    play.keys(":secret create pw<enter><tab><left><tab>v<tab>kv/app");
    assert_eq!(shell(&play), "wardroom secret create pw --from vault:kv/app");
}

/// Somebody else gives the secret a manual value.
fn rotate_elsewhere(play: &mut Play) {
    let secret = play.model.cluster.secrets.get_mut("s-db_password").unwrap();
    let number = secret.versions.iter().map(|version| version.number).max().unwrap() + 1;
    secret.versions.push(Version { number, generated: false, ..secret.current_version().unwrap().clone() });
    secret.current = number;
}

#[test]
fn a_page_is_built_again_when_its_secret_gets_another_value() {
    for page in [":db_password<enter>r", ":secret rotate db_password<enter>"] {
        let mut play = play(page);
        play.shows("Erase v4");
        rotate_elsewhere(&mut play);
        let index = play.model.cluster.index + 1;
        play.feed(watch_message::Body::Changes(wardroom_api::v1::Changes::default()), index).plan();
        play.shows("db_password has changed, so this page was reloaded");
        play.shows("Keep v5");
        assert_eq!(shell(&play), "wardroom secret rotate db_password -");
        assert_eq!(play.keys("yy").changes(), 0);
    }
}

#[test]
fn a_rotation_does_not_run_with_the_defaults_of_an_earlier_version() {
    let mut play = rotation_of_generated_value();
    rotate_elsewhere(&mut play);
    assert_eq!(play.keys("yy").changes(), 0);
    play.shows("Keep v5");
}

#[test]
fn the_page_of_a_removed_secret_does_not_move_on_to_the_next_row() {
    let mut play = play(":secrets<enter>r");
    play.model.cluster.secrets.remove("s-db_password");
    play.recount();
    play.screen();
    assert_eq!(play.keys("yy").changes(), 0);
    play.shows("db_password was changed or removed");
}

#[test]
fn the_plan_of_a_rotation_shows_the_new_name_behind_the_same_file() {
    let mut play = on(ScreenId::Secrets);
    play.select("pay_tls_key").act("rotate").shows("pay_tls_key_v3 ---+-> edge  **  /run/secrets/pay_tls_key");
    play.shows("Store              Deliver            Watch              Erase v2");
    play.keys("<tab><tab> ").shows("Keep v2");
}

#[test]
fn a_value_that_is_not_checked_yet_has_no_good_mark() {
    let mut play = on(ScreenId::Secrets);
    play.act("new").keys("pw<tab>").paste("hunter2").plan();
    play.shows("o the value is checked when the command runs");
}

#[test]
fn a_new_person_can_be_added_to_a_team() {
    let team = Team { name: "shop".into(), patterns: Vec::new() };
    let mut page = operators::member_page(&ClusterView::default(), &team);
    page.form.focus_next();
    page.paste("zoe").unwrap();
    assert_eq!(page.shell_commands(), ["wardroom operator add zoe --role operator --team shop"]);
}

#[test]
fn the_removal_of_a_person_who_knows_values_leads_to_their_rotation() {
    let mut play = play(":operator rm ben<enter>ben<enter>");
    let patterns = vec!["db_*".to_owned()];
    let ben = FormerOperator { name: "ben".into(), removed_at_ms: play.now_ms, patterns, ..FormerOperator::default() };
    play.model.cluster.monitoring.get_or_insert_default().former_operators.push(ben);
    let note = Note { level: NoteLevel::Warning, text: "ben has set or could read 1 current value".into() };
    play.ran(vec![Transcript { notes: vec![note], ..success(Outcome::Done("ben is removed".into())) }]);
    assert_eq!(shell(&play), "wardroom operator exposure --rotate ben");
    // The command makes no plan if all values have to be rotated manually.
    play.ran(vec![Transcript::default()]).shows("rotate each of them manually");
    assert_eq!(play.keys("y").changes(), 1);
}

#[test]
fn revoking_starts_with_the_whole_secret_and_offers_its_versions() {
    let mut play = on_sized((120, 40), ScreenId::Secrets);
    play.select("pay_tls_key").act("revoke");
    play.shows("wardroom secret revoke pay_tls_key");
    play.shows("Type pay_tls_key to confirm");
    play.shows("* all of pay_tls_key");
    play.shows("o v2, current");
    play.keys("<tab><right>");
    play.shows("secret prune --keep 0 pay_tls_key");
}
