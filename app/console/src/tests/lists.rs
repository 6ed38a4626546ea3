//! Tests lists, text fields, the command line and the mouse: which keys are offered, sorting, columns, marks and
//! search.

use ratatui::layout::Position;
use wardroom_view::testing;

use super::fixture::cluster;
use super::play::{Play, play, sized};
use super::steps::{on, on_sized};
use crate::effect::Effect;
use crate::model::{AuditView, ListId, Overlay, ScreenId};
use crate::msg::{Mouse, Msg};

fn last_line(play: &mut Play) -> String {
    play.screen().lines().last().unwrap_or_default().to_owned()
}

#[test]
fn a_text_field_offers_no_letter_as_a_command() {
    for keys in ["4r<right><tab>", "4n", "4Gxy", "5n", "4/", ":"] {
        let mut play = play(keys);
        let line = last_line(&mut play);
        let words = line.split("   ").filter_map(|part| part.split_whitespace().next());
        // The position, such as `1 of 6`, is no key.
        for word in words.filter(|word| !word.starts_with(|first: char| first.is_ascii_digit())) {
            assert!(word.len() > 1, "{keys}: {line}");
        }
    }
    let mut play = on(ScreenId::Secrets);
    play.act("rotate").keys("<right><tab>");
    assert!(last_line(&mut play).contains("enter continue"));
    play.keys("y");
    play.shows("(1 byte, hidden)");
    assert_eq!(play.changes(), 0);
    play.keys("<tab>");
    assert!(last_line(&mut play).contains("y rotate it"));
}

#[test]
fn the_command_line_lists_commands_and_opens_the_marked_match() {
    let mut play = play(":");
    play.shows("secret create");
    play.keys("pass<enter>");
    assert_eq!(*play.model.screen(), ScreenId::Secret("s-db_password".into()));
    play.keys(":mess");
    play.shows("messages");
    play.keys("<enter>");
    assert!(matches!(&play.model.overlay, Some(Overlay::Page(page)) if page.title == "Messages"));
    play.back().command("q");
    assert!(matches!(play.effects.last(), Some(Effect::Quit)), "a known word is run as it was typed");
}

#[test]
fn a_chosen_command_asks_for_its_object() {
    let mut play = play(":secret rot<enter>");
    play.back().command("rotate");
    play.shows(":secret rotate");
    play.shows("db_password");
    play.keys("session_seed<enter>");
    assert!(play.model.operation.is_some(), "{}", play.screen());
}

#[test]
fn q_says_how_to_quit() {
    let mut play = on(ScreenId::Secrets);
    play.keys("q");
    play.shows("to quit, type :q");
    assert!(play.effects.is_empty());
}

#[test]
fn marks_that_a_filter_hides_are_not_changed() {
    let mut play = on(ScreenId::Secrets);
    play.keys("  /session<enter>");
    play.shows("2 marked, 0 of them shown");
    play.keys("r");
    play.shows("no marked row is shown");
    assert!(play.model.operation.is_none());
    play.keys(" r");
    play.shows("Rotate session_seed");
}

#[test]
fn lists_are_sorted_by_any_column() {
    let order = |play: &Play| play.model.list(ListId::Secrets).unwrap().keys.join(" ").replace("s-", "");
    let mut play = on_sized((120, 40), ScreenId::Secrets);
    play.screen();
    // By the columns from left to right.
    play.keys("OOOOOOOO");
    play.shows("by age");
    assert!(order(&play).starts_with("db_password pay_tls_key session_seed"), "{}", order(&play));
    play.keys("I");
    assert!(order(&play).starts_with("smtp_key"), "{}", order(&play));
    let screen = play.screen();
    let (y, line) = screen.lines().enumerate().find(|(_, line)| line.contains("USED BY")).unwrap();
    let x = line.find("USED BY").unwrap();
    let at = |number: usize| u16::try_from(number).unwrap();
    play.send(Msg::Mouse(Mouse::Click(Position::new(at(x), at(y)))));
    play.shows("by used by");
}

/// The console with these secrets more, whose ids are their names.
fn with_secrets(names: &[&str]) -> Play {
    let mut view = cluster();
    for name in names.iter().copied().map(str::to_owned) {
        view.secrets.insert(name.clone(), testing::secret(name.clone(), name));
    }
    let mut play = sized((120, 40), "");
    play.show(view);
    play
}

#[test]
fn numbers_in_names_are_sorted_by_value() {
    let mut play = with_secrets(&["key_9", "key_10"]);
    play.open(ScreenId::Secrets).screen();
    play.keys("O").shows("by secret");
    let keys = play.model.list(ListId::Secrets).unwrap().keys.join(" ");
    assert!(keys.contains("key_9 key_10"), "{keys}");
}

#[test]
fn a_filter_searches_all_secrets_after_the_list_had_only_problems() {
    on(ScreenId::Secrets).keys("!/s<enter>!/e").shows(" of 6 match 'e'");
}

#[test]
fn a_secret_is_suggested_before_a_node_that_fits_as_well() {
    let mut play = with_secrets(&["wrk_key"]);
    play.keys(":wrk");
    let Some(Overlay::Command(open)) = &play.model.overlay else { panic!("no command line") };
    assert_eq!(open.suggestions[0].line, "wrk_key");
}

#[test]
fn columns_are_hidden_and_scrolled() {
    let mut play = on(ScreenId::Secrets);
    play.hides("LABELS");
    play.keys("<right><right><right><right>");
    play.shows("SECRET");
    play.shows("LABELS");
    play.keys("<left><left><left><left>C");
    play.shows("[x] VERSION");
    play.keys("j <esc>");
    play.hides("VERSION");
    play.shows("STATE");
}

#[test]
fn a_click_on_the_last_line_presses_the_key() {
    let mut play = on_sized((120, 40), ScreenId::Secrets);
    let click = |play: &mut Play, word: &str| {
        let line = last_line(play);
        let x = u16::try_from(line.find(word).unwrap_or_else(|| panic!("{line}"))).unwrap();
        play.now_ms += 400;
        play.send(Msg::Mouse(Mouse::Click(Position::new(x, 39))));
        play.plan();
    };
    click(&mut play, "r rotate");
    play.shows("Rotate db_password");
    play.now_ms += 400;
    click(&mut play, "y rotate it");
    assert_eq!(play.changes(), 0, "changes cannot be made with the mouse");
    play.shows("press y on the keyboard");
    click(&mut play, "esc close");
    assert!(play.model.operation.is_none());
}

#[test]
fn the_help_and_the_manual_are_searched() {
    let mut play = on(ScreenId::Secrets);
    play.act("help");
    play.shows("Change the cluster");
    play.keys("/columns");
    play.shows("choose the columns");
    play.keys("<enter>");
    assert!(matches!(&play.model.overlay, Some(Overlay::Page(page)) if page.search_input.is_none()));
    play.keys("?");
    play.shows("enter opens start");
    play.keys("<tab><enter>");
    assert!(matches!(&play.model.overlay, Some(Overlay::Page(page)) if page.title == "concepts"));
    play.back().back();
    assert!(play.model.overlay.is_none());
}

#[test]
fn a_search_in_the_table_of_contents_selects_the_page() {
    let mut play = on(ScreenId::Secrets);
    play.act("help");
    play.keys("?/training<enter><enter>");
    assert!(matches!(&play.model.overlay, Some(Overlay::Page(page)) if page.title == "lessons"));
}

#[test]
fn a_link_of_the_manual_opens_its_section() {
    let mut play = on(ScreenId::Secrets);
    play.command("manual concepts");
    let Some(Overlay::Page(page)) = &mut play.model.overlay else { panic!("the manual is not open") };
    let section = wardroom_commands::manual::Section::find("secrets", Some("templates"));
    page.selected_link = page.links.iter().position(|link| Some(link.section) == section);
    play.keys("<enter>");
    play.shows("--template-driver golang");
}

#[test]
fn the_command_of_a_plan_is_copied() {
    let mut play = on(ScreenId::Secrets);
    play.down().act("rotate").keys("c");
    let line = "wardroom secret rotate pay_tls_cert --generate 32 --erase-old";
    assert!(matches!(play.effects.last(), Some(Effect::Copy(copied)) if copied == line), "{:?}", play.effects.last());
}

#[test]
fn a_broken_chain_leads_to_its_fix() {
    let mut play = on(ScreenId::Services);
    play.down().enter().act("why");
    play.shows("From the grant to the program");
    play.keys("<enter>");
    play.shows("assignment");
    play.back();
    play.model.cluster.nodes.get_mut("id-wrk-2").unwrap().state = wardroom_api::v1::NodeState::Down.into();
    play.recount();
    play.shows("batch.1 fails at the assignment step");
    play.keys("c");
    assert!(matches!(play.effects.last(), Some(Effect::Copy(copied)) if copied == "wardroom node ls"));
    play.keys("f");
    assert_eq!(*play.model.screen(), ScreenId::Nodes);
    assert_eq!(play.changes(), 0);
}

#[test]
fn every_command_of_a_fix_opens_its_screen_or_page() {
    for (line, screen) in [
        ("rotation ls db_password", ScreenId::Secret("s-db_password".into())),
        ("node inspect wrk-1 --pretty", ScreenId::Node("id-wrk-1".into())),
        ("service ps api", ScreenId::Service("v-api".into())),
    ] {
        assert_eq!(*play(&format!(":{line}<enter>")).model.screen(), screen, "{line}");
    }
    let mut play = on(ScreenId::Services);
    play.down().enter().act("why");
    let secret = play.model.cluster.secrets.get_mut("s-db_password").unwrap();
    secret.current = 0;
    play.recount();
    play.shows("batch fails at the version step");
    play.keys("f");
    play.shows("Rotate db_password");
}

#[test]
fn a_record_shows_what_was_before_and_after() {
    let mut play = on(ScreenId::Audit(AuditView::People));
    play.down();
    play.shows("scaled api 1 -> 3");
    play.keys("<enter>");
    play.shows("before   1 replica");
    play.shows("after    3 replicas");
}

#[test]
fn the_keys_and_words_of_another_program_are_understood() {
    for keys in ["5l", "8<tab>l"] {
        assert!(matches!(play(keys).model.screen(), ScreenId::Logs { .. }), "{keys}");
    }
    for keys in ["5h", "4h"] {
        assert!(matches!(play(keys).model.screen(), ScreenId::Audit(_)), "{keys}");
    }
    let mut services = on(ScreenId::Services);
    let line = last_line(&mut services);
    for word in ["l logs", "s scale", "e edit", ". more"] {
        assert!(line.contains(word), "{word}: {line}");
    }
    for (word, command) in [("delete", "service rm"), ("describe", "node inspect"), ("edit", "service update")] {
        play(&format!(":{word}")).shows(command);
    }
    on(ScreenId::Services).command("sort").shows("Columns of this list");
}

#[test]
fn a_key_without_a_meaning_says_where_it_has_one() {
    let mut play = on(ScreenId::Secrets);
    play.keys("s");
    play.shows("s does nothing here; press . (dot) to list the actions");
    play.open(ScreenId::Keys).keys("L");
    play.shows("L does nothing here; use the . menu for \"lock\"");
    play.open(ScreenId::Services).keys("S");
    play.shows("by state");
    play.open(ScreenId::Secrets).keys("y");
    play.shows("y does nothing here; use d for \"details\"");
    play.keys("d");
    play.shows("  Name: db_password");
}

#[test]
fn the_command_of_a_problem_is_one_key_away() {
    // The certificate of mgr-3, then the old webhook signature.
    let mut play = play("<tab>jf");
    play.shows("Rotate pay_webhook_sig to v2");
    assert_eq!(play.changes(), 0);
    play.keys("<esc>c");
    assert!(matches!(play.effects.last(), Some(Effect::Copy(copied)) if copied.contains("secret rotate")));
}

#[test]
fn many_equal_problems_are_one_line_that_opens_their_list() {
    let mut view = super::fixture::cluster();
    let unused = view.secrets["s-smtp_key"].clone();
    for number in 0..5 {
        let id = format!("s-unused-{number}");
        view.secrets.insert(id.clone(), wardroom_api::v1::Secret { name: id.clone(), id, ..unused.clone() });
    }
    let mut play = play("");
    play.show(view);
    play.keys("<tab>G<enter>");
    play.shows("6 of 11 match 'state=unused'");
    play.back();
    assert_eq!(*play.model.screen(), ScreenId::Cluster);
}

#[test]
fn the_details_of_an_object_are_yaml() {
    let mut play = on(ScreenId::Secrets);
    play.act("details");
    play.shows("Spec:");
    play.shows("  Name: db_password");
}
