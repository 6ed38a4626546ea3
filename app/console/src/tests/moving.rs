//! Tests navigation: going back, filters, names and the mouse.

use ratatui::layout::Position;

use super::play::{play, sized};
use super::steps::on;
use crate::effect::Effect;
use crate::model::{ListId, Overlay, ScreenId};
use crate::msg::{Mouse, Msg};

#[test]
fn esc_goes_back_to_the_previous_screen() {
    let mut play = on(ScreenId::Secrets);
    play.open_row("pay_tls_cert").back();
    assert_eq!(
        (play.model.screen(), play.model.selected(ListId::Secrets)),
        (&ScreenId::Secrets, Some("s-pay_tls_cert"))
    );
    play.keys("u");
    play.shows("edge");
    play.hides("batch");
    play.back();
    assert_eq!(*play.model.screen(), ScreenId::Secrets);
    play.open(ScreenId::Services).act("access matrix").act("logs").back();
    assert_eq!(*play.model.screen(), ScreenId::Grants);
}

#[test]
fn a_filter_starts_empty_and_matches_the_text_on_the_screen() {
    let mut play = on(ScreenId::Services);
    play.filter("api").keys("/");
    let Some(Overlay::Filter(_, line)) = &play.model.overlay else { panic!() };
    assert_eq!(line.text(), "");
    for (filter, found) in
        [("state=rotating", 2), ("state=running", 2), ("!api", 3), ("secrets=pay", 2), ("tasks=3", 1)]
    {
        play.keys(&format!("<esc><esc>5/{filter}<enter>"));
        assert_eq!(play.model.list(ListId::Services).unwrap().keys.len(), found, "{filter}\n{}", play.screen());
    }
}

#[test]
fn a_part_of_a_name_finds_the_object() {
    for (line, place) in [
        ("session", ScreenId::Secret("s-session_seed".into())),
        ("batch", ScreenId::Service("v-batch".into())),
        ("wrk-2", ScreenId::Node("id-wrk-2".into())),
        ("services edge", ScreenId::Services),
        ("raft", ScreenId::Raft),
        ("svc", ScreenId::Services),
        ("pods", ScreenId::Tasks),
    ] {
        let mut play = on(ScreenId::Cluster);
        play.command(line);
        assert_eq!(*play.model.screen(), place, "{line}: {:?}", play.model.messages);
    }
}

#[test]
fn a_filtered_matrix_has_no_empty_columns() {
    let mut play = on(ScreenId::Services);
    play.act("access matrix").filter("worker");
    play.shows("pay_webhook");
    play.hides("session_seed");
    play.back();
    play.shows("db_password");
}

#[test]
fn the_mouse_chooses_screens_and_rows() {
    let mut play = sized((120, 40), "");
    let mut click = |x, y| {
        play.send(Msg::Mouse(Mouse::Click(Position::new(x, y))));
        play.buffer();
        play.model.screen().clone()
    };
    assert_eq!(click(30, 1), ScreenId::Secrets);
    assert_eq!(click(5, 6), ScreenId::Secrets);
    assert_eq!(click(5, 6), ScreenId::Secret("s-pay_tls_cert".into()), "a selected row opens");
    assert_eq!(click(119, 39), ScreenId::Secret("s-pay_tls_cert".into()));
    assert_eq!(play.changes(), 0);
}

#[test]
fn the_selection_stays_on_its_object_while_rows_change() {
    let mut play = on(ScreenId::Secrets);
    play.last_row();
    play.model.cluster.secrets.remove("s-db_password");
    play.recount();
    play.buffer();
    assert_eq!(play.model.selected(ListId::Secrets), Some("s-smtp_key"));
}

#[test]
fn held_output_does_not_scroll_when_lines_arrive() {
    let lines = |from: u32, to: u32| {
        let line = |number: u32| wardroom_api::v1::LogLine {
            text: format!("line {number}").into_bytes(),
            task_name: "api.1".into(),
            ..Default::default()
        };
        (from..to).map(line).collect::<Vec<_>>()
    };
    let mut play = on(ScreenId::Services);
    play.act("logs");
    let Some(Effect::ReadLogs(request_id, _)) = play.effects.last() else { panic!("{:?}", play.effects) };
    let request_id = *request_id;
    play.send(Msg::LogLines(request_id, lines(0, 40)));
    play.shows("line 39");
    play.keys(" ");
    play.send(Msg::LogLines(request_id, lines(40, 5040)));
    play.shows("line 39");
    play.shows("5,000 lines unseen");
    play.keys(" ");
    play.shows("line 5039");
}

#[test]
fn a_refusal_takes_the_place_of_the_output() {
    let mut play = on(ScreenId::Services);
    let request_id = play.act("logs").model.logs.as_ref().unwrap().request_id;
    let refusal = wardroom_api::CallError::PermissionDenied("ben of team pay may not read the output of api".into());
    play.send(Msg::LogsEnded(request_id, Err(refusal)));
    play.shows("may not read the output of api");
    play.hides("no output yet");
}

#[test]
fn ctrl_z_does_not_stop_a_program_that_runs_managers() {
    let mut play = play("");
    play.model.options.hosts_cluster = true;
    play.send(Msg::Tick).effects.clear();
    play.keys("<ctrl-z>");
    assert!(play.effects.is_empty());
    play.shows("ctrl-z would also stop the managers");
}

#[test]
fn a_failure_replaces_a_success_and_a_success_disappears() {
    use crate::model::Level;
    let mut play = play("");
    play.model.show_message(Level::Good, "it worked");
    play.shows("it worked");
    play.now_ms += 11_000;
    play.send(Msg::Tick);
    play.hides("it worked");
    play.model.show_message(Level::Bad, "it failed");
    play.shows("it failed");
}
