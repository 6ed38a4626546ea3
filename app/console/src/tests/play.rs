//! Runs a script of keys on a model with the hand-made cluster and a simulated clock, and draws it.

use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::{Buffer, Cell};
use ratatui::layout::Size;
use wardroom_api::v1::{Confidential, PlanAction, WatchMessage, watch_message};
use wardroom_api::{CallError, ClusterView, FeedEvent};
use wardroom_commands::nouns::grammar;
use wardroom_commands::output::{Outcome, Plan, Stage, Transcript};
use wardroom_view::plan_text::PlannedRotation;

use super::fixture::{NOW, cluster};
use crate::effect::{Effect, RequestId};
use crate::input::Key;
use crate::keymap;
use crate::model::operation::PlanningJob;
use crate::model::{Link, Model, Rebuild};
use crate::msg::Msg;
use crate::operations::{Call, Job, Request, Response};
use crate::screens;
use crate::theme::Theme;
use crate::update::{rebuild_rows, store_geometry, update};

/// The time between two keys of a script. It is longer than the delay before a plan can be run.
const KEY_MS: i64 = 400;

pub struct Play {
    pub model: Model,
    /// All requested effects, oldest first.
    pub effects: Vec<Effect>,
    pub now_ms: i64,
    pub theme: Theme,
}

/// A live console on the hand-made cluster, 80x24, ASCII, after these keys.
pub fn play(keys: &str) -> Play {
    sized((80, 24), keys)
}

pub fn sized(size: (u16, u16), keys: &str) -> Play {
    let mut play = empty(size);
    play.show(cluster());
    play.keys(keys);
    play
}

/// A console that has not received any data yet.
pub fn empty(size: (u16, u16)) -> Play {
    Play {
        model: Model::new("unix:///run/w.sock", size.into(), NOW),
        effects: Vec::new(),
        now_ms: NOW,
        theme: Theme::default().in_ascii(true),
    }
}

/// Whether the program accepts the command line, up to a pipe or a redirection.
fn parses(line: &str) -> bool {
    let words = shlex::split(line).unwrap().into_iter();
    let command = words.take_while(|word| !["|", ">", "<"].contains(&word.as_str()));
    grammar::parser().try_get_matches_from(command).is_ok()
}

impl Play {
    pub fn show(&mut self, view: ClusterView) {
        self.model.link = Link::Live;
        self.model.connected_manager = Some("id-mgr-1".into());
        self.model.replace_view(view);
        rebuild_rows(&mut self.model);
    }

    /// Has to be called after a test has changed the view without a message.
    pub fn recount(&mut self) {
        let view = std::mem::take(&mut self.model.cluster);
        self.model.replace_view(view);
    }

    pub fn send(&mut self, msg: Msg) -> &mut Self {
        let effects = update(&mut self.model, self.now_ms, msg);
        self.effects.extend(effects);
        self
    }

    /// Presses the keys of a script. `{lock}` chooses that entry of the menu.
    pub fn keys(&mut self, script: &str) -> &mut Self {
        if let Some((before, rest)) = script.split_once('{')
            && let Some((word, after)) = rest.split_once('}')
        {
            return self.keys(before).choose(word).keys(after);
        }
        for key in Key::script(script) {
            self.press(key);
        }
        self
    }

    pub(super) fn press(&mut self, key: Key) {
        self.now_ms += KEY_MS;
        self.send(Msg::Key(key));
        self.plan();
    }

    pub(super) fn choose(&mut self, word: &str) -> &mut Self {
        self.keys(".");
        let position = keymap::menu(&self.model).iter().position(|offer| offer.binding.label == word);
        let Some(position) = position else { panic!("the menu has no '{word}':\n{}", self.screen()) };
        self.keys(&"j".repeat(position)).keys("<enter>");
        self
    }

    /// Sends keys without time between them.
    pub fn burst(&mut self, script: &str) -> &mut Self {
        for key in Key::script(script) {
            self.send(Msg::Key(key));
        }
        self
    }

    /// Answers the request for a plan, if the page waits for one. The plans of the real commands are tested with a real
    /// cluster, in `tests/console`.
    pub fn plan(&mut self) {
        while let Some(PlanningJob { id: request_id, .. }) =
            self.model.operation.as_ref().and_then(|page| page.planning)
        {
            let plans = self.last_job().1.requests.iter().map(|request| sample_plan(request, &self.model.cluster));
            let transcripts = plans.map(|plan| Transcript { plans: vec![plan], ..Transcript::default() }).collect();
            self.send(Msg::JobFinished(request_id, transcripts));
        }
    }

    pub fn last_job(&self) -> (RequestId, &Job) {
        let mut jobs = self.effects.iter().rev().filter_map(|effect| match effect {
            Effect::Run(request_id, job) => Some((*request_id, job)),
            _ => None,
        });
        jobs.next().unwrap()
    }

    /// The command lines of the last job, which must be a confirmed one.
    #[track_caller]
    pub fn confirmed(&self) -> Vec<String> {
        let (_, job) = self.last_job();
        assert_ne!(job.stage, Stage::Plan, "{:?}", self.model.operation.as_ref().map(|page| &page.note));
        job.requests.iter().map(command_line).collect()
    }

    /// The hidden input of the last job.
    pub fn input(&self) -> Option<&[u8]> {
        self.last_job().1.input.as_ref().map(|input| input.bytes.as_slice())
    }

    /// Answers the last job.
    pub fn ran(&mut self, transcripts: Vec<Transcript>) -> &mut Self {
        let request_id = self.last_job().0;
        self.now_ms += KEY_MS;
        self.send(Msg::JobFinished(request_id, transcripts))
    }

    pub fn succeed(&mut self, outcome: Outcome) -> &mut Self {
        self.ran(vec![success(outcome)])
    }

    pub fn fail(&mut self, error: CallError) -> &mut Self {
        self.ran(vec![failure(error)])
    }

    pub fn paste(&mut self, text: &str) -> &mut Self {
        self.now_ms += KEY_MS;
        self.send(Msg::Paste(Confidential::new(text.as_bytes().to_vec())))
    }

    pub fn feed(&mut self, body: watch_message::Body, index: u64) -> &mut Self {
        let message = WatchMessage { index, body: Some(body) };
        self.send(Msg::Feed(Box::new(FeedEvent::Message(message))))
    }

    /// Answers the last call.
    pub fn respond(&mut self, response: Result<Response, CallError>) -> &mut Self {
        let request_id = self.last_call().0;
        self.now_ms += KEY_MS;
        self.send(Msg::Response(request_id, response))
    }

    pub fn last_call(&self) -> (RequestId, &Call) {
        let calls = self.effects.iter().rev().filter_map(|effect| match effect {
            Effect::Call(request_id, call) => Some((*request_id, call)),
            _ => None,
        });
        calls.into_iter().next().unwrap()
    }

    /// The number of calls and jobs that would change the cluster.
    pub fn changes(&self) -> usize {
        self.effects.iter().filter(|effect| changes_cluster(effect)).count()
    }

    pub fn buffer(&mut self) -> Buffer {
        if self.model.cluster_changed {
            self.model.request_rebuild(Rebuild::Rows);
        }
        rebuild_rows(&mut self.model);
        let Size { width, height } = self.model.terminal;
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal
            .draw(|frame| {
                let drawn = screens::draw(&self.model, frame.buffer_mut(), self.theme);
                store_geometry(&mut self.model, drawn.geometry);
                if let Some(cursor) = drawn.cursor {
                    frame.set_cursor_position(cursor);
                }
            })
            .unwrap();
        terminal.backend().buffer().clone()
    }

    /// Returns the screen as text, without trailing spaces. Asserts that a command line on it is valid.
    pub fn screen(&mut self) -> String {
        let screen = text(&self.buffer());
        if let Some(page) = &self.model.operation
            && page.operation.is_ok()
            && page.page.console_change.is_none()
        {
            for line in page.page.shell_commands() {
                assert!(parses(&line), "{line}");
            }
        }
        screen
    }

    #[track_caller]
    pub fn shows(&mut self, words: &str) {
        let screen = self.screen();
        assert!(screen.contains(words), "no '{words}' in\n{screen}");
    }

    #[track_caller]
    pub fn hides(&mut self, words: &str) {
        let screen = self.screen();
        assert!(!screen.contains(words), "'{words}' in\n{screen}");
    }
}

fn command_line(request: &Request) -> String {
    let Request::Line(args) = request else { panic!("{request:?}") };
    args.join(" ")
}

fn changes_cluster(effect: &Effect) -> bool {
    match effect {
        Effect::Call(_, call) => !only_reads(call),
        Effect::Run(_, job) => job.stage != Stage::Plan,
        _ => false,
    }
}

fn only_reads(call: &Call) -> bool {
    matches!(
        call,
        Call::Status | Call::List(_) | Call::ReadConfig(_) | Call::GetLock | Call::ProbeDemo | Call::ProbeDaemon
    )
}

pub fn success(outcome: Outcome) -> Transcript {
    Transcript { outcomes: vec![outcome], has_changed: true, ..Transcript::default() }
}

pub fn failure(error: CallError) -> Transcript {
    Transcript { error: Some(error.into()), ..Transcript::default() }
}

/// A plan for the object that the request names.
fn sample_plan(request: &Request, view: &ClusterView) -> Plan {
    let words = if let Request::Line(words) = request { words.as_slice() } else { &[] };
    let mut plan = match (words, words.last()) {
        ([_, verb, name, ..], _) if verb == "rotate" && view.secret_named(name).is_some() => {
            let secrets = vec![view.secret_named(name).unwrap().id.clone()];
            let rotated = PlannedRotation {
                secret_ids: secrets,
                erases_old: words.iter().any(|word| word == "--erase-old"),
                restored_version: None,
            };
            Plan { rotated: Some(rotated), ..Plan::new(format!("Rotate {name}"), "rotate it", name) }
        }
        (_, name) => Plan::new("A change", "do it", name.map_or("", String::as_str)),
    };
    plan.step(PlanAction::Swap, "service edge", "pay_tls_cert changes in place in 2 tasks on id-wrk-1, id-wrk-2");
    plan.step(PlanAction::Destroy, "version 1", "once every task has confirmed the new one");
    plan.effects.arrives = vec!["id-wrk-1".into(), "id-wrk-2".into()];
    plan.effects.basis = "b1".into();
    Plan { is_checked: true, ..plan }
}

pub fn text(buffer: &Buffer) -> String {
    let width = usize::from(buffer.area.width).max(1);
    buffer.content().chunks(width).map(row_text).collect::<Vec<_>>().join("\n")
}

fn row_text(cells: &[Cell]) -> String {
    let text: String = cells.iter().map(Cell::symbol).collect();
    text.trim_end().to_owned()
}

/// Asserts that neither the screen nor any `Debug` output contains what was typed into a hidden field.
#[track_caller]
pub fn assert_no_canary(play: &mut Play) {
    let texts = [
        play.screen(),
        format!("{:?}", play.model),
        format!("{:?}", play.effects),
        format!("{:#?}", play.model).replace([' ', '\n'], ""),
    ];
    for text in &texts {
        assert!(!text.contains("c4n4ry"), "{text}");
        assert!(!text.contains("99,52,110") && !text.contains("99, 52, 110"), "{text}");
    }
}
