//! Plays what README's animation shows, a rotation and a leader that fails, and checks that the animation has the
//! titles of today's console. This command records it again:
//!
//! ```sh
//! WARDROOM_TAKE_PICTURE=1 cargo test --test program docs::picture
//! ```

use std::fs;
use std::time::Duration;

use harness::process::Demo;
use harness::svg::{self, Frame};
use harness::terminal::Terminal;
use harness::until::until;

use crate::binary;

const PICTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../assets/console.svg");
/// A console that writes nothing for so long has drawn its whole frame.
const DRAWN: Duration = Duration::from_millis(30);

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

    /// The titles of the last frame.
    fn titles(&self) -> Vec<String> {
        let screen = self.frames.last().unwrap().screen.contents();
        let titles = screen.lines().filter(|line| line.contains("───") && !line.contains(['┬', '━']));
        titles.map(|line| line.split(" ─").next().unwrap_or_default().trim_matches([' ', '▌']).to_owned()).collect()
    }
}

fn leader(demo: &Demo) -> String {
    let nodes = demo.line("node ls --format json").json();
    let leader = nodes.as_array().unwrap().iter().find(|node| node["manager_status"] == "leader");
    leader.unwrap()["hostname"].as_str().unwrap().to_owned()
}

#[test]
fn the_picture_in_the_readme_matches_the_console() {
    let folder = tempfile::tempdir().unwrap();
    let demo = Demo::at(&binary(), folder.path(), &[]);
    until("the samples are there", || {
        let services = demo.run(&["service", "ls", "-q"]);
        (services.out.lines().count() == 6).then_some(())
    });
    until("every task has its password", || {
        let files = |service, file| demo.files(service, file).len();
        (files("web", "db_password") == 3 && files("api", "database/password") == 2).then_some(())
    });
    let terminal = Terminal::open(&binary(), &[], &[("WARDROOM_HOST", &demo.host())], 26, 100);
    let mut recording = Recording { terminal, frames: Vec::new() };
    recording.terminal.shows("3/3 managers");
    recording.terminal.keys(":db_password\r");
    recording.keep("Who reads it", 3, "One secret: its versions, and which task has which");
    recording.terminal.keys("r");
    recording.keep("y rotate it", 4, "r plans a rotation");
    recording.terminal.press_until("y", "Rotation to v4");
    recording.keep("Rotation to v4", 2, "y runs it");
    recording.keep("5 of 5 tasks, done", 4, "Every worker has proved the new value, and the erasure of the old one");
    let titles = recording.titles();

    recording.terminal.keys("2");
    recording.keep("leads, term", 3, "2 shows Raft");
    demo.run(&["demo", "fault", "stop", &leader(&demo)]).ok();
    recording.terminal.until("another manager leads", |screen| screen.contains("● 2/3") || screen.contains("▲ 2/3"));
    recording.keep("leads, term", 5, "The leader has stopped, and another manager leads");
    recording.terminal.keys(":q\r");
    recording.terminal.ended();

    if std::env::var_os("WARDROOM_TAKE_PICTURE").is_some() {
        fs::write(PICTURE, svg::animation(&recording.frames)).unwrap();
    }
    let picture = fs::read_to_string(PICTURE).unwrap();
    assert!(titles.len() >= 3, "{titles:?}");
    for title in titles {
        assert!(
            picture.contains(&title),
            "{title:?} is new: record the picture with the command at the top of this file"
        );
    }
}
