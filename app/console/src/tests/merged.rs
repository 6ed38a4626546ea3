//! Tests the screens that join several lists: Health, People, Services and Audit, and the menu and hints of all lists.

use ratatui::layout::Size;
use wardroom_api::ClusterView;
use wardroom_api::v1::{AuditRecord, Monitoring, Mute};
use wardroom_spec::compose::NAMESPACE_LABEL;

use super::fixture::{DAY, MINUTE, NOW, cluster};
use super::looks::looks;
use super::play::{Play, empty, play};
use super::steps::on;
use super::teams::with_teams;
use crate::keymap;
use crate::model::{AuditView, ListId, ScreenId};
use crate::msg::Msg;
use crate::rows::selection;

fn showing(view: ClusterView) -> Play {
    let mut play = empty((120, 40));
    play.show(view);
    play
}

fn last_line(play: &mut Play) -> String {
    play.screen().lines().last().unwrap().to_owned()
}

fn command_line(play: &Play) -> String {
    play.model.operation.as_ref().unwrap().page.command_lines()[0].join(" ")
}

/// api and edge are in the stack shop.
fn with_stack() -> ClusterView {
    let mut view = cluster();
    for id in ["v-api", "v-edge"] {
        view.services.get_mut(id).unwrap().spec.as_mut().unwrap().labels.insert(NAMESPACE_LABEL.into(), "shop".into());
    }
    view
}

/// After the records of the test cluster, jo has imported 2,000 secrets.
fn with_import() -> ClusterView {
    let mut view = cluster();
    let mut last = view.audit.values().next_back().unwrap().clone();
    for number in 0..2_000 {
        last = AuditRecord {
            sequence: last.sequence + 1,
            at_ms: NOW,
            actor: "admin:jo".into(),
            action: "secret.create".into(),
            object: format!("prod.KEY_{number}"),
            outcome: "ok".into(),
            previous: last.hash,
            hash: format!("{number:016x}"),
            ..AuditRecord::default()
        };
        view.audit.insert(last.sequence, last.clone());
    }
    view
}

#[test]
fn the_merged_screens_have_their_looks() {
    looks("health", &cluster(), |play| _ = play.open(ScreenId::Checks));
    looks("people_by_team", &with_teams(), |play| _ = play.command("teams"));
    looks("stacks", &with_stack(), |play| _ = play.command("stacks"));
    looks("audit_burst", &with_import(), |play| _ = play.keys("7"));
}

#[test]
fn the_names_of_former_tabs_lead_to_their_part() {
    let mut play = showing(with_teams());
    play.command("due");
    assert_eq!((play.model.screen(), play.model.focused_list()), (&ScreenId::Checks, ListId::Due));
    for line in ["teams", "team ls"] {
        play.keys("1").command(line);
        assert_eq!(selection::current(&play.model).team.unwrap().name, "pay", "{line}");
    }
    play.command("stacks").shows("nothing here yet; press + to create one");
    play.command("refused");
    assert_eq!(*play.model.screen(), ScreenId::Audit(AuditView::Refused));
}

#[test]
fn a_finding_is_shown_in_full_and_its_name_only_in_the_details() {
    let mut play = on(ScreenId::Checks);
    let finding = selection::current(&play.model).finding.unwrap().clone();
    let screen = play.screen();
    assert!(screen.split_whitespace().collect::<Vec<_>>().join(" ").contains(&finding.text()), "{screen}");
    play.hides(&finding.name);
    play.act("details").shows(&finding.name);
}

#[test]
fn muted_findings_come_last() {
    let first = selection::current(&on(ScreenId::Checks).model).finding.unwrap().name.clone();
    let mut view = cluster();
    let mute = Mute { name: first, until_ms: NOW + DAY, ..Mute::default() };
    view.monitoring = Some(Monitoring { mutes: vec![mute], ..Monitoring::default() });
    let mut rows = showing(view).open(ScreenId::Checks).rows();
    rows.retain(|row| !row.is_empty());
    assert!(rows.len() > 1 && rows.last().unwrap().ends_with("muted"), "{rows:?}");
}

#[test]
fn the_keys_act_on_the_selected_team_or_on_its_member() {
    let mut play = showing(with_teams());
    play.command("teams").keys("x");
    assert_eq!(command_line(&play), "team rm pay");
    play.back().down().keys("x");
    assert!(command_line(&play).starts_with("operator rm ben"));
    play.back().keys("+").shows("New team");
}

#[test]
fn an_admin_reads_everything_and_the_hash_is_only_in_the_details() {
    let mut play = showing(cluster());
    play.open(ScreenId::People).select("jo").shows("pay_webhook_sig  * read and change");
    play.hides("7710aa");
    play.act("details").shows("7710aa");
}

#[test]
fn the_keys_act_on_the_first_service_until_its_stack_is_selected() {
    let mut play = showing(with_stack());
    assert_eq!(play.open(ScreenId::Services).rows(), ["Stack shop", "api", "edge", "batch", "worker"]);
    assert_eq!(selection::name(&play.model).unwrap(), "api");
    play.keys("kx");
    assert_eq!(command_line(&play), "stack rm shop");
    play.back().mark_all().shows("4 marked");
    assert_eq!(play.back().filter("stack==shop").rows(), ["api", "edge"]);
}

#[test]
fn an_import_is_one_row_until_it_is_opened() {
    let mut play = showing(with_import());
    let rows = play.keys("7").rows().len();
    play.shows("> 1,999 more");
    assert_eq!(play.enter().rows().len(), rows + 2_000);
    assert_eq!(play.enter().rows().len(), rows);
    assert_eq!(play.filter("KEY_199").rows().len(), 11);
}

#[test]
fn other_audit_records_are_a_filter_that_keeps_the_search() {
    let mut play = play("47/who=jo<enter><tab>");
    play.shows("* everything");
    play.shows("match 'who=jo'");
    play.keys("<tab>").shows("* refused");
    play.back().back();
    assert_eq!(*play.model.screen(), ScreenId::Secrets);
}

#[test]
fn a_short_history_has_a_bar_for_each_minute() {
    let mut view = cluster();
    for record in view.audit.values_mut() {
        record.at_ms = NOW - 10 * MINUTE;
    }
    showing(view).keys("7").shows("records per minute");
}

#[test]
fn the_chart_follows_the_selected_record() {
    let mut view = cluster();
    view.audit.values_mut().next().unwrap().at_ms = NOW - 10 * DAY - MINUTE;
    let mut play = showing(view);
    play.keys("7").shows("22 Nov");
    play.last_row().hides("22 Nov");
}

#[test]
fn the_main_keys_and_the_next_tab_are_hinted_at_80_columns() {
    for keys in ["4", "4<enter>", "5<enter><tab>"] {
        let mut play = play(keys);
        assert!(last_line(&mut play).contains("r rotate  x re"), "{keys}: {}", play.screen());
        assert!(matches!(play.keys("X").model.screen(), ScreenId::Leak { .. }), "{keys}");
    }
    for keys in ["1", "4"] {
        assert!(last_line(&mut play(keys)).contains("n new  a access  r rotate  x revoke"), "{keys}");
    }
    for keys in ["1", "4", "5"] {
        assert!(last_line(&mut play(keys)).contains("] next tab"), "{keys}");
    }
}

#[test]
fn the_menu_has_fixed_letters_and_no_digits() {
    for keys in ["4.", "4<enter>."] {
        let mut play = play(keys);
        let offers = keymap::menu(&play.model);
        let mut letters = offers.iter().flat_map(|offer| &offer.keys).filter_map(|key| key.typed_char());
        assert!(!letters.any(|letter| letter.is_ascii_digit()));
        assert_eq!(*play.keys("W").model.screen(), ScreenId::Grants, "{keys}");
    }
    assert!(matches!(play("4.h").model.screen(), ScreenId::Audit(_)));
}

#[test]
fn the_merged_screens_draw_at_small_sizes() {
    for keys in ["1]", "1]G", ":due<enter>G", "5", "5k.", "7", "9G"] {
        let mut play = showing(ClusterView { services: with_stack().services, ..with_teams() });
        play.keys(keys);
        for (width, height) in [(40, 10), (41, 11), (40, 13), (60, 15), (40, 40), (200, 10)] {
            play.send(Msg::Resize(Size::new(width, height))).buffer();
        }
    }
}

#[test]
fn a_docker_swarm_has_health_and_stacks_but_no_refusals_or_teams() {
    let mut view = with_stack();
    view.cluster.as_mut().unwrap().keys = None;
    let mut play = showing(view);
    play.command("due").shows("root certificate");
    play.command("stacks").shows("Stack shop");
    play.command("teams");
    assert_eq!(*play.model.screen(), ScreenId::Services);
    play.keys("7<tab><tab>").shows("* changes");
    play.hides("o refused");
    play.keys("4a").shows("On rotation: always restart");
}
