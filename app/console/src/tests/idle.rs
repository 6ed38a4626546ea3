//! Tests the event loop: it draws once for each batch of messages, and nothing while idle. The end of the stream, a key
//! or a command ends it.

use std::io;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use ratatui::layout::Size;
use tokio::sync::mpsc;
use wardroom_api::Client;

use crate::input::Key;
use crate::model::Model;
use crate::model::geometry::Geometry;
use crate::msg::Msg;
use crate::options::TuiOptions;
use crate::runtime::Exit;
use crate::runtime::effects::EffectExecutor;
use crate::runtime::event_loop::{EventLoop, now_ms};
use crate::runtime::events::Signals;
use crate::runtime::terminal::Screen;

#[derive(Default)]
struct Counted {
    draws: usize,
    forgotten: usize,
    copied: usize,
}

impl Screen for Counted {
    fn size(&self) -> Size {
        Size::new(120, 40)
    }

    fn draw(&mut self, _model: &Model) -> io::Result<Geometry> {
        self.draws += 1;
        Ok(Geometry::default())
    }

    fn invalidate(&mut self) -> io::Result<()> {
        self.forgotten += 1;
        Ok(())
    }

    fn copy(&mut self, _text: &[u8]) -> io::Result<()> {
        self.copied += 1;
        Ok(())
    }

    fn suspend(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn release(&mut self) {}

    fn resume(&mut self) -> io::Result<()> {
        Ok(())
    }
}

async fn run(keys: &str) -> (Counted, Exit) {
    let mut screen = Counted::default();
    let (client, _incoming) = Client::in_memory("embedded");
    let (sender, inbox) = mpsc::channel(8);
    let model = Model::new("embedded", Size::new(80, 24), now_ms());
    let signals = Signals::listen().unwrap();
    let event_loop =
        EventLoop::new(&mut screen, model, inbox, EffectExecutor::new(client, sender, &TuiOptions::default()), signals);
    // The terminal closes when the keys are long complete.
    let closing = || stream::once(tokio::time::sleep(Duration::from_secs(1))).map(|()| None);
    let input = || stream::iter(Key::script(keys).into_iter().map(|key| Some(Msg::Key(key)))).chain(closing()).boxed();
    let exit = event_loop.run(input).await.unwrap();
    (screen, exit)
}

#[tokio::test]
async fn waiting_keys_are_taken_before_one_frame_is_drawn() {
    let (screen, exit) = run("4567j").await;
    // The first frame is drawn before any message. All waiting keys then share the second frame.
    assert_eq!((screen.draws, exit), (2, Exit::Signal(1)), "the end of the stream counts as a hang-up");
}

#[tokio::test]
async fn a_command_quits_and_a_redraw_forgets_the_screen() {
    let (screen, exit) = run("<ctrl-l>:q<enter>jjj").await;
    assert_eq!((screen.forgotten, exit), (1, Exit::Quit));
}

#[tokio::test]
async fn an_idle_console_draws_once() {
    let mut screen = Counted::default();
    let (client, _incoming) = Client::in_memory("embedded");
    let (sender, inbox) = mpsc::channel(8);
    let model = Model::new("embedded", Size::new(80, 24), now_ms());
    let signals = Signals::listen().unwrap();
    let event_loop =
        EventLoop::new(&mut screen, model, inbox, EffectExecutor::new(client, sender, &TuiOptions::default()), signals);
    let idle = event_loop.run(stream::pending);
    assert!(tokio::time::timeout(Duration::from_millis(300), idle).await.is_err(), "it waits");
    assert_eq!(screen.draws, 1);
}
