//! Counts the bytes that are sent to the terminal, because the console must work over slow connections. Also checks
//! that names from the cluster cannot become sequences that a terminal executes.

use std::cell::RefCell;
use std::io::{self, Write};
use std::rc::Rc;
use std::time::Duration;

use futures_util::stream;
use ratatui::layout::Size;
use tokio::sync::mpsc;
use wardroom_api::Client;

use super::play::{Play, play};
use super::steps::on;
use crate::model::{Dirty, Model, ScreenId};
use crate::operations::Response;
use crate::options::TuiOptions;
use crate::runtime::effects::EffectExecutor;
use crate::runtime::event_loop::{EventLoop, now_ms};
use crate::runtime::events::Signals;
use crate::runtime::terminal::{Screen, TerminalScreen};
use crate::theme::Theme;
use crate::update::{rebuild_rows, store_geometry};

const BEGIN: &[u8] = b"\x1b[?2026h";
const END: &[u8] = b"\x1b[?2026l";

#[derive(Clone, Default)]
struct Wire(Rc<RefCell<Vec<u8>>>);

impl Wire {
    fn take(&self) -> Vec<u8> {
        self.0.take()
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A screen that writes into a buffer, which yields the bytes of each frame.
struct Line {
    wire: Wire,
    screen: TerminalScreen<Wire>,
}

impl Line {
    fn of(play: &Play) -> Self {
        let wire = Wire::default();
        let screen = TerminalScreen::elsewhere(wire.clone(), play.model.size, play.theme).unwrap();
        Self { wire, screen }
    }

    fn frame(&mut self, play: &mut Play) -> Vec<u8> {
        rebuild_rows(&mut play.model);
        let geometry = self.screen.draw(&play.model).unwrap();
        store_geometry(&mut play.model, geometry);
        self.wire.take()
    }
}

#[test]
fn frames_stay_within_their_budgets() {
    for is_ascii in [true, false] {
        let mut play = on(ScreenId::Secrets);
        play.theme.is_ascii = is_ascii;
        let mut line = Line::of(&play);
        let full = line.frame(&mut play).len();
        let unchanged = line.frame(&mut play).len();
        play.keys("j");
        let step = line.frame(&mut play).len();
        play.keys("/p");
        let typed = line.frame(&mut play).len();
        assert!((1000..=4096).contains(&full), "a full paint has {full} bytes");
        assert!(unchanged <= 64, "an unchanged frame has {unchanged} bytes");

        // A step also draws the newly selected secret below the list.
        assert!(step <= 2400, "a step of the selection has {step} bytes");
        assert!(typed <= 2400, "a filter's first letter has {typed} bytes");
    }
}

#[test]
fn every_frame_is_one_synchronized_update() {
    let mut play = play("");
    let mut line = Line::of(&play);
    for keys in ["1", "2", "4", "j", "<enter>", "7", ":", "rot", "<esc>", "?"] {
        play.keys(keys);
        let bytes = line.frame(&mut play);
        assert!(bytes.starts_with(BEGIN) && bytes.ends_with(END), "{keys}");
        assert_eq!(bytes.windows(BEGIN.len()).filter(|part| *part == BEGIN).count(), 1, "{keys}");
    }
}

/// Asserts that a frame contains only the library's own sequences: positions, colours, the cursor and modes. Only these
/// begin with ESC.
fn assert_only_drawing(bytes: &[u8], what: &str) {
    let text = String::from_utf8(bytes.to_vec()).unwrap();
    let mut parts = text.split('\x1b');
    let unescaped = parts.next().unwrap_or_default();
    let mut shown = unescaped.to_owned();
    for part in parts {
        let rest = part.strip_prefix('[').unwrap_or_else(|| panic!("{what}: {part:?}"));
        let end = rest.find(|c: char| c.is_ascii_alphabetic()).unwrap_or_else(|| panic!("{what}: {part:?}"));
        assert!("Hmhl".contains(&rest[end..=end]), "{what}: {part:?}");
        shown.push_str(&rest[end + 1..]);
    }
    let acted_upon = |c: char| c.is_control() || ('\u{202a}'..='\u{202e}').contains(&c) || c == '\u{200b}';
    assert!(!shown.contains(acted_upon), "{what}: {shown:?}");
}

#[test]
fn names_cannot_send_terminal_sequences() {
    let hostile = "evil\x1b[2J\x1b]0;owned\x07\u{202e}txt\u{200b}\u{9b}31m\r\n";
    for keys in super::hidden::SCREENS {
        let mut play = play("");
        let view = &mut play.model.cluster;
        view.secrets.values_mut().for_each(|secret| secret.name = hostile.into());
        view.nodes.values_mut().for_each(|node| node.hostname = hostile.into());
        view.file_records.values_mut().for_each(|file_record| file_record.target = hostile.into());
        view.tasks.values_mut().for_each(|task| task.message = hostile.into());
        view.audit.values_mut().for_each(|record| record.actor = hostile.into());
        view.unreachable_managers.insert("id-mgr-3".into(), hostile.into());
        play.model.show_message(crate::model::Level::Bad, hostile);
        play.recount();
        play.keys(keys);
        play.theme.is_ascii = false;
        let frame = Line::of(&play).frame(&mut play);
        assert_only_drawing(&frame, keys);
    }
}

#[test]
fn a_hidden_token_is_overwritten_and_never_sent_again() {
    let mut play = on(ScreenId::Nodes);
    play.act("show a join token").keys("y");
    let token = wardroom_api::v1::Confidential::new(b"SWMTKN-1-c4n4ry".to_vec());
    play.respond(Ok(Response::JoinToken(wardroom_api::v1::JoinTokenResponse {
        token: Some(token),
        ..Default::default()
    })));
    let mut line = Line::of(&play);
    let sent = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains("c4n4ry");
    assert!(sent(&line.frame(&mut play)));
    let counted = line.frame(&mut play);
    assert!(!sent(&counted) && counted.len() <= 96, "a second costs {} bytes", counted.len());
    play.back();
    assert!(!sent(&line.frame(&mut play)));
    line.screen.invalidate().unwrap();
    assert!(!sent(&line.frame(&mut play)), "a full repaint does not contain it either");
}

#[test]
fn an_unchanged_model_requests_no_frame() {
    let mut play = on(ScreenId::Secrets);
    play.down();
    let mut line = Line::of(&play);
    line.frame(&mut play);
    play.model.dirty = Dirty::No;
    rebuild_rows(&mut play.model);
    line.screen.draw(&play.model).unwrap();
    assert_eq!(play.model.dirty, Dirty::No, "the loop draws only what is dirty");
}

#[tokio::test]
async fn an_idle_console_sends_nothing() {
    let wire = Wire::default();
    let mut screen = TerminalScreen::elsewhere(wire.clone(), Size::new(80, 24), Theme::default()).unwrap();
    let (client, _incoming) = Client::in_memory("embedded");
    let (sender, inbox) = mpsc::channel(8);
    let event_loop = EventLoop::new(
        &mut screen,
        Model::new("embedded", Size::new(80, 24), now_ms()),
        inbox,
        EffectExecutor::new(client, sender, &TuiOptions::default()),
        Signals::listen().unwrap(),
    );
    let mut idle = Box::pin(event_loop.run(stream::pending));
    assert!(tokio::time::timeout(Duration::from_millis(50), &mut idle).await.is_err());
    assert!(wire.take().starts_with(BEGIN), "the first frame");
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut idle).await.is_err());
    assert_eq!(wire.take().len(), 0);
}
