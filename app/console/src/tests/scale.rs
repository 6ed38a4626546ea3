//! Tests that a large cluster stays fast, by the number of objects that are visited: a key, a message or a letter costs
//! as much as it shows or changes.

use wardroom_api::v1::{
    AuditRecord, Change, Changes, FileRecord, FileRecordState, ListResponse, Object, Rotation, Secret, SecretsLeftOut,
    Service, Snapshot, VersionState, change, watch_message,
};
use wardroom_api::{CallError, ClusterView, FeedEvent};
use wardroom_view::testing;

use super::fixture::{NOW, cluster};
use super::play::{Play, empty, play, sized};
use crate::model::{ListId, Rebuild, ScreenId, VISITED};
use crate::msg::Msg;
use crate::operations::{Call, Response};

fn record(sequence: u64) -> AuditRecord {
    AuditRecord {
        sequence,
        index: sequence,
        at_ms: NOW - 200 * 86_400_000,
        actor: "admin:jo".into(),
        action: "secret.deliver".into(),
        object: format!("secret_{sequence}"),
        outcome: "ok".into(),
        ..AuditRecord::default()
    }
}

/// The hand-made cluster with this many more secrets, each used once, and audit records.
fn large(secrets: usize, records: u64) -> ClusterView {
    let mut view = cluster();
    let template = view.secrets["s-session_seed"].clone();
    for number in 0..secrets {
        // The ids are in another order than the names, like random ids.
        let secret = Secret {
            id: format!("s{:05}", number * 7919 % 100_003),
            name: format!("secret_{number:05}"),
            ..template.clone()
        };
        let file_record = FileRecord {
            node_id: format!("id-wrk-{}", 1 + number % 2),
            task_id: format!("t-{number}"),
            secret_id: secret.id.clone(),
            version: 1,
            target: secret.name.clone(),
            state: FileRecordState::Present.into(),
            verified: true,
            ..FileRecord::default()
        };
        view.file_records.insert(file_record.id(), file_record);
        view.secrets.insert(secret.id.clone(), secret);
    }
    for sequence in 0..records {
        view.audit.insert(sequence, record(sequence));
    }
    view
}

fn shown(view: ClusterView, keys: &str) -> Play {
    let mut play = play("");
    play.show(view);
    play.keys(keys);
    play
}

fn change(play: &mut Play, put: impl Into<wardroom_api::v1::Object>) {
    let index = play.model.cluster.index + 1;
    let put = Change { action: Some(change::Action::Put(put.into())) };
    play.feed(watch_message::Body::Changes(Changes { changes: vec![put] }), index);
}

/// The number of objects that the action and its frame visit.
fn visited(play: &mut Play, act: impl Fn(&mut Play)) -> usize {
    play.buffer();
    VISITED.set(0);
    act(play);
    play.buffer();
    VISITED.get()
}

type Act<'a> = &'a dyn Fn(&mut Play);

#[test]
fn the_work_follows_from_what_is_shown_and_not_from_the_number_of_secrets() {
    let press = |keys: &'static str| move |play: &mut Play| _ = play.keys(keys);
    let acts: [(&str, Act<'_>); 17] = [
        ("", &press("j")),
        ("", &|play| change(play, record(7))),
        ("", &|play| change(play, testing::secret("s-new", "new"))),
        ("", &|play| {
            change(play, FileRecord { secret_id: "s00000".into(), erasure_pending: true, ..FileRecord::default() });
        }),
        ("", &|play| _ = play.send(Msg::Tick)),
        ("3", &press("j")),
        ("4", &press("jk<pgdn>j")),
        ("4", &press("/")),
        ("4/", &press("s")),
        ("4/s", &press("ec")),
        ("5m<tab>/", &press("s")),
        ("5m", &press("<right>")),
        (":", &press("s")),
        (":secret_0000", &press("7")),
        // No name has these letters. Only the first of them is searched in all names.
        (":q", &press("z")),
        ("4", &press("N")),
        ("4N/s", &press("e")),
    ];
    for size in [(80, 24), (200, 60)] {
        for (at, (keys, act)) in acts.iter().enumerate() {
            let work = |secrets| {
                let mut play = sized(size, "");
                play.show(large(secrets, 0));
                play.keys(keys);
                visited(&mut play, act)
            };
            let few = work(1_000);
            let many = work(6_000);
            assert!(many <= few && many < 500, "{size:?}, act {at}: {few}, then {many}");
        }
    }
}

#[test]
fn all_secrets_are_counted_once_for_a_new_view() {
    let mut play = play("");
    let count = visited(&mut play, |play| play.show(large(3_000, 0)));
    assert!((3_000..3_050).contains(&count), "{count}");
}

#[test]
fn a_filter_is_applied_to_all_rows_before_another_key_uses_them() {
    let mut play = shown(large(3_000, 0), "4/secret");
    play.shows("200+ of 3,006 match 'secret'");
    play.keys("<enter>");
    play.shows("3,000 of 3,006 match 'secret'");
    let mut play = shown(large(3_000, 0), "4/");
    play.burst("secret<enter>");
    play.shows("3,000 of 3,006 match 'secret'");
    let mut play = shown(large(3_000, 0), "4/");
    play.burst("secret_0001");
    assert_eq!(play.model.rebuild, Rebuild::Filter(ListId::Secrets), "the rows wait for the frame");
    play.buffer();
    assert_eq!(play.model.list(ListId::Secrets).unwrap().keys.len(), 10);
    play.keys("<ctrl-w>version=v2");
    play.shows("1 of 3,006 match 'version=v2'");
}

#[test]
fn the_first_letters_of_a_filter_are_searched_only_in_as_many_records_as_are_shown() {
    let mut play = shown(large(0, 1_000), "7<tab>/");
    for letter in ["d", "e"] {
        play.keys(letter);
        play.shows("200+ of 1,005 match");
    }
    play.keys("<enter>");
    play.shows(" of 1,005 match 'de'");
    play.keys("/secret_99");
    play.shows("11 of 1,005 match");
}

#[test]
fn the_best_names_are_suggested_among_many() {
    let mut view = large(3_000, 0);
    let secret = testing::secret("s-shop", "x_Shop_key");
    view.secrets.insert(secret.id.clone(), secret);
    let mut play = shown(view, ":cret_00042");
    play.shows("secret_00042");
    // It contains the word, while the letters of `secret_...` are only in it.
    play.keys("<ctrl-w>shop");
    play.shows("x_Shop_key");
    play.keys("<ctrl-w>xky");
    play.shows("x_Shop_key");
    play.keys("<enter>");
    play.shows("Who reads it");
}

#[test]
fn many_messages_build_only_the_rows_that_are_shown() {
    let renamed = |number: usize| testing::secret("s-smtp_key", format!("renamed_{number}"));
    let mut play = shown(large(3_000, 0), "4");
    let count = visited(&mut play, |play| (0..200).for_each(|number| change(play, renamed(number))));
    assert!(count <= 224, "{count}");
    play.filter("renamed");
    play.shows("renamed_199");
}

#[test]
fn the_changed_rows_are_the_same_as_if_all_were_built() {
    for keys in ["1", "4", "4/s", "4!", "4A"] {
        let mut play = shown(large(100, 0), keys);
        let view = play.model.cluster.clone();
        let secret = |id: &str, name: &str| Secret { id: id.into(), name: name.into(), ..view.secrets[id].clone() };
        let service =
            view.services.values().find(|service| service.spec.as_ref().is_some_and(|spec| !spec.grants.is_empty()));
        let file_record = FileRecord { erasure_pending: true, ..view.file_records.values().next().unwrap().clone() };
        let rotation = view.rotations.values().next().unwrap().clone();
        let objects: [Object; 6] = [
            secret("s-smtp_key", "a_first").into(),
            Secret { schedule_error: "no hook".into(), ..secret("s-session_seed", "z_last") }.into(),
            testing::secret("s-new", "m_new").into(),
            Service { spec: None, ..service.unwrap().clone() }.into(),
            file_record.into(),
            Rotation { paused: !rotation.paused, ..rotation }.into(),
        ];
        let removed = objects[2].key().map(change::Action::Removed);
        let changes = objects.into_iter().map(|object| Some(change::Action::Put(object))).chain([removed]);
        for (step, action) in changes.enumerate() {
            let index = play.model.cluster.index + 1;
            play.feed(watch_message::Body::Changes(Changes { changes: vec![Change { action }] }), index);
            assert_same(&mut play, &format!("{keys}, change {step}"));
        }
        play.now_ms += 400 * 86_400_000;
        play.send(Msg::Tick);
        assert_same(&mut play, &format!("{keys}, later"));
    }
}

/// Asserts that the frame is the same after everything was built again.
fn assert_same(play: &mut Play, what: &str) {
    let frame = play.screen();
    play.recount();
    assert_eq!(frame, play.screen(), "{what}");
}

#[test]
fn building_all_rows_visits_each_a_few_times() {
    for keys in ["1", "4", "7", "4/secret_0", "4A", "4O", "4OO", "6"] {
        let work = |rows: u16| {
            let mut play = shown(large(usize::from(rows), u64::from(rows)), keys);
            visited(&mut play, Play::recount)
        };
        let few = work(100);
        let many = work(2_000);
        assert!(many <= few + 6 * 1_900, "{keys}: {few}, then {many}");
    }
}

#[test]
fn secrets_that_a_summary_leaves_out_are_read_page_by_page() {
    let secret = |number: usize| -> Object {
        let version = testing::version(1, VersionState::Current);
        let id = format!("s{number:02}");
        let name = format!("secret_{number:02}");
        Secret { current: 1, versions: vec![version], ..testing::secret(id, name) }.into()
    };
    let left_out = SecretsLeftOut { all: 39, current: 39, alike: [("s20".to_owned(), 39)].into() };
    let mut play = empty((80, 24));
    play.feed(
        watch_message::Body::Snapshot(Snapshot { caller: None, objects: vec![secret(20)], left_out: Some(left_out) }),
        7,
    );
    play.shows("40 secrets or configs are not used by any service");
    play.open(ScreenId::Secrets).shows("loading secrets");
    // A manager that has just restarted may lack entries that the summary contains.
    let older = ListResponse { index: 6, objects: vec![secret(1)], ..ListResponse::default() };
    play.respond(Ok(Response::Listed(older))).shows("loading secrets");
    play.send(Msg::Tick);
    let page = |play: &mut Play, numbers: std::ops::Range<usize>, next: &str| {
        let objects = numbers.map(secret).collect();
        play.respond(Ok(Response::Listed(ListResponse {
            index: 7,
            objects,
            next: next.into(),
            ..ListResponse::default()
        })));
    };
    page(&mut play, 0..15, "secret_14");
    play.shows("16 of 40 loaded");
    assert_eq!(play.model.selected(ListId::Secrets), Some("s00"));
    play.command("secret inspect secret_33").shows("secret_33 has not been loaded yet");
    play.open(ScreenId::Cluster).shows("40 secrets or configs are not used by any service");

    // A page that was on its way still has the removed secret.
    let removed = Change { action: secret(30).key().map(change::Action::Removed) };
    play.feed(watch_message::Body::Changes(Changes { changes: vec![removed] }), 8);
    let lost = || CallError::Unavailable("cut".into());
    play.respond(Err(lost())).send(Msg::Feed(Box::new(FeedEvent::Lost(lost()))));
    play.send(Msg::Feed(Box::new(FeedEvent::Connected)));
    assert!(matches!(play.last_call().1, Call::List(page) if page.after == "secret_14"), "the page is read again");
    page(&mut play, 15..40, "");
    play.open(ScreenId::Secrets).shows("1 of 39");
    play.open(ScreenId::Cluster).shows("39 secrets or configs are not used by any service");
    assert_eq!((play.model.cluster.secret_count(), play.model.cluster.current_secret_count()), (39, 39));
}

#[test]
fn audit_records_are_bounded_on_this_side() {
    let mut play = shown(large(0, 100_000), "7<tab>");
    change(&mut play, record(100_000));
    assert_eq!(play.model.cluster.audit.len(), 1_001);
    play.buffer();
    assert_eq!(play.model.list(ListId::Audit).unwrap().keys[0], "100000");
}

#[test]
fn each_of_many_marked_secrets_has_its_own_command_line() {
    for key in ["x", "r"] {
        let play = shown(large(3_000, 0), &format!("4/secret_<enter>*{key}"));
        let requests = &play.last_job().1.requests;
        let distinct: std::collections::BTreeSet<String> =
            requests.iter().map(|request| format!("{request:?}")).collect();
        assert_eq!((requests.len(), distinct.len()), (3_000, 3_000), "{key}");
    }
}

/// Such a search is not counted as a visit, so it is looked for in the code.
#[test]
fn no_frame_goes_through_the_secrets_of_the_view() {
    const SEARCHES: [&str; 3] = ["cluster.secrets.values()", "view.secrets.values()", "view.secrets.iter()"];
    let source = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut paths = Vec::from(["keymap", "rows", "screens"].map(|part| source.join(part)));
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else {
            let code = std::fs::read_to_string(&path).unwrap();
            let search = SEARCHES.iter().find(|search| code.contains(**search));
            assert_eq!(search, None, "{}: use `Model::secrets`", path.display());
        }
    }
}
