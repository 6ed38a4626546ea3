//! Plays what README's animation shows, a rotation on the map and a leader that fails, and checks that the
//! animation has the titles of today's console. This command records it again:
//!
//! ```sh
//! WARDROOM_TAKE_PICTURE=1 cargo test --features system-tests --test program docs::picture
//! ```

use std::fs;
use std::time::{Duration, Instant};

use harness::process::Demo;
use harness::svg::{self, Frame};
use harness::terminal::Terminal;
use harness::until::{DEADLINE, until};

use crate::binary;

const PICTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../assets/console.svg");
/// A console that writes nothing for so long has drawn its whole frame.
const DRAWN: Duration = Duration::from_millis(30);
/// A map that writes nothing for so long has ended its motion.
const STILL: Duration = Duration::from_millis(400);
/// The longest time that the animation shows a frame in the middle of a motion.
const PAUSE_MAX: Duration = Duration::from_millis(700);

struct Recording {
    terminal: Terminal,
    frames: Vec<Frame>,
}

impl Recording {
    /// Waits until the screen has the text, and keeps it as a frame.
    #[track_caller]
    fn keep(&mut self, text: &str, seconds: u64, caption: &'static str) {
        self.terminal.shows(text);
        self.terminal.is_quiet_for(DRAWN);
        self.frames.push(Frame { screen: self.terminal.screen(), caption, shown_for: Duration::from_secs(seconds) });
    }

    /// Keeps every frame, at its own speed, until the screen is as wanted and nothing moves.
    fn film(&mut self, caption: &'static str, is_done: impl Fn(&str) -> bool) {
        let started = Instant::now();
        loop {
            assert!(started.elapsed() < DEADLINE, "{caption}:\n{}", self.terminal.contents());
            self.terminal.is_quiet_for(DRAWN);
            let (screen, drawn) = (self.terminal.screen(), Instant::now());
            let is_still = !self.terminal.writes_within(STILL);
            let is_last = is_still && is_done(&screen.contents());
            match self.frames.last_mut() {
                Some(last) if last.screen.contents_formatted() == screen.contents_formatted() => {
                    last.shown_for = last.shown_for.max(PAUSE_MAX);
                }
                _ => self.frames.push(Frame { screen, caption, shown_for: DRAWN + drawn.elapsed() }),
            }
            if is_last {
                return;
            }
        }
    }

    /// The titles of the last frame.
    fn titles(&self) -> Vec<String> {
        let screen = self.frames.last().unwrap().screen.contents();
        let titles = screen.lines().filter(|line| line.contains(" ───") && !line.contains(['│', '╭', '╰']));
        titles.filter_map(|line| line.trim_matches([' ', '▌']).split(' ').next()).map(str::to_owned).collect()
    }
}

fn leader(demo: &Demo) -> String {
    let nodes = demo.line("node ls --format json").json();
    let leader = nodes.as_array().unwrap().iter().find(|node| node["manager_status"] == "leader");
    leader.unwrap()["hostname"].as_str().unwrap().to_owned()
}

#[test]
fn the_picture_in_the_readme_matches_the_console() {
    let dir = tempfile::tempdir().unwrap();
    let demo = Demo::at(&binary(), dir.path(), &[]);
    until("the samples are there", || {
        let services = demo.run(&["service", "ls", "-q"]);
        (services.out.lines().count() == 6).then_some(())
    });
    until("the samples' own rotation is done", || {
        let rotations = demo.line("rotation ls --format json").json();
        let is_last = |rotation: &&serde_json::Value| rotation["secret"] == "jwt_key" && rotation["to"] == 3;
        (rotations.as_array()?.iter().find(is_last)?["phase"] == "done").then_some(())
    });
    let environment = [("WARDROOM_HOST", demo.host()), ("COLORTERM", "truecolor".to_owned())];
    let environment = environment.each_ref().map(|(name, value)| (*name, value.as_str()));
    let terminal = Terminal::open(&binary(), &[], &environment, 37, 116);
    let mut recording = Recording { terminal, frames: Vec::new() };
    recording.terminal.shows("3 of 3 managers");
    // After a key, the selection of a demo stays where it is.
    recording.terminal.keys("1");
    recording.keep("jwt_key is in 5 files", 4, "The selected secret lights up wherever it is in memory");
    recording.terminal.keys("r");
    recording.keep("y rotate it", 4, "r shows the plan of a rotation");
    recording.terminal.is_quiet_for(STILL);
    recording.terminal.keys("y");
    recording.film("y runs it: the new version travels to the tasks", |screen| {
        screen.contains("jwt_key is in 5 files") && screen.contains("v3 · erased")
    });
    recording.keep("v3 · erased", 4, "Every worker has verified the new value and erased the old one");
    let titles = recording.titles();

    demo.run(&["demo", "fault", "stop", &leader(&demo)]).ok();
    recording.film("The leader fails", |screen| screen.contains("2 of 3 managers") && screen.contains(" leader ─"));
    recording.keep(" leader ─", 5, "Another manager has taken over, and the tasks have kept their secrets");
    recording.terminal.keys(":q\r");
    recording.terminal.ended();

    if std::env::var_os("WARDROOM_TAKE_PICTURE").is_some() {
        fs::write(PICTURE, svg::animation(&recording.frames)).unwrap();
    }
    let picture = fs::read_to_string(PICTURE).unwrap();
    assert!(titles.len() >= 2, "{titles:?}");
    for title in titles {
        assert!(
            picture.contains(&title),
            "{title:?} is new: record the picture with the command at the top of this file"
        );
    }
}
