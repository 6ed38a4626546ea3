//! Plays what README's animation shows, a rotation on the map and a leader that fails, and then opens the
//! screens of README's four still pictures. Checks that each picture has the titles of today's console. This command
//! records them all again:
//!
//! ```sh
//! WARDROOM_TAKE_PICTURE=1 cargo test --features system-tests --test program docs::picture
//! ```

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use harness::page;
use harness::process::Demo;
use harness::svg::{self, Frame};
use harness::terminal::Terminal;
use harness::until::{DEADLINE, until};

use crate::binary;

const PICTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../assets/console.svg");
const STILLS_DIR: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../assets/pictures");
const RECORD_AGAIN: &str = "record the pictures with the command at the top of this file";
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

fn is_recording() -> bool {
    std::env::var_os("WARDROOM_TAKE_PICTURE").is_some()
}

fn open_console(demo: &Demo, rows: u16, columns: u16) -> Terminal {
    let host = demo.host();
    Terminal::open(&binary(), &[], &[("WARDROOM_HOST", host.as_str()), ("COLORTERM", "truecolor")], rows, columns)
}

fn leader(demo: &Demo) -> String {
    let nodes = demo.line("node ls --format json").json();
    let leader = nodes.as_array().unwrap().iter().find(|node| node["manager_status"] == "leader");
    leader.unwrap()["hostname"].as_str().unwrap().to_owned()
}

#[test]
fn the_pictures_in_the_readme_match_the_console() {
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
    check_picture_in_manual(&demo);
    let mut recording = Recording { terminal: open_console(&demo, 37, 116), frames: Vec::new() };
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

    let failed_leader = leader(&demo);
    demo.run(&["demo", "fault", "stop", &failed_leader]).ok();
    recording.film("The leader fails", |screen| screen.contains("2 of 3 managers") && screen.contains(" leader ─"));
    recording.keep(" leader ─", 5, "Another manager has taken over, and the tasks have kept their secrets");
    recording.terminal.keys(":q\r");
    recording.terminal.ended();

    if is_recording() {
        fs::write(PICTURE, svg::animation(&recording.frames)).unwrap();
    }
    let picture = fs::read_to_string(PICTURE).unwrap();
    assert!(titles.len() >= 2, "{titles:?}");
    for title in titles {
        assert!(picture.contains(&title), "{title:?} is new: {RECORD_AGAIN}");
    }

    demo.run(&["demo", "fault", "start", &failed_leader]).ok();
    check_stills(&demo);
}

/// The manual is read in a terminal too, so its picture is ASCII, and is copied from the screen by hand.
fn check_picture_in_manual(demo: &Demo) {
    let page = page::markdown("console");
    let picture = page.split("```").nth(1).unwrap().strip_prefix("text\n").unwrap();
    let mut terminal = Terminal::open(&binary(), &["--ascii"], &[("WARDROOM_HOST", demo.host().as_str())], 24, 80);
    terminal.shows("jwt_key is in 5 files");
    terminal.keys("r");
    terminal.until(picture, |screen| picture.lines().all(|line| screen.contains(line)));
}

/// README shows these pictures at half its width, so the console is as narrow as it can be.
fn check_stills(demo: &Demo) {
    let mut terminal = open_console(demo, 26, 80);
    terminal.shows("3/3 managers");

    terminal.keys("2");
    if is_recording() {
        begin_new_term(demo, &terminal);
    }
    check_still(&terminal, "raft", &["Replicated log", "Entry ", "Leaders ─", "left older entry"]);

    terminal.keys("3");
    check_still(&terminal, "keys", &["Master key", "If this is stolen", "Who is trusted", "autolock, lock, more"]);

    terminal.keys(":jwt_key\r");
    check_still(&terminal, "versions", &["Versions ─", "Who reads it", "v4 ● verified", "b roll back"]);

    terminal.keys(":grants\r");
    check_still(&terminal, "grants", &["6 services", "Who can read", "space add or remove"]);

    terminal.keys(":q\r");
    terminal.ended();
}

/// The Raft screen shows only the newest 16 entries, and the leader's failure was followed by more than that. A
/// handover adds only a few, so that the end of the previous term stays in view.
fn begin_new_term(demo: &Demo, terminal: &Terminal) {
    until("the leader steps down", || (demo.line("swarm step-down").code == 0).then_some(()));
    terminal.until("the log shows two terms", |screen| {
        let has_two_terms = screen.lines().any(|line| line.matches(" term ").count() == 2);
        has_two_terms && screen.contains("was asked to step down") && screen.contains("can lose any one manager")
    });
}

/// Waits until the screen has all the texts, and compares its titles with those of the picture. One text must be from
/// the last line, which the console draws last.
fn check_still(terminal: &Terminal, name: &str, texts: &[&str]) {
    terminal.until(&format!("the screen shows {texts:?}"), |screen| texts.iter().all(|text| screen.contains(text)));
    let path = Path::new(STILLS_DIR).join(format!("{name}.svg"));
    if is_recording() {
        terminal.is_quiet_for(STILL);
        fs::create_dir_all(STILLS_DIR).unwrap();
        fs::write(&path, svg::still(&terminal.screen())).unwrap();
    }

    let picture = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{name}.svg: {error}: {RECORD_AGAIN}"));
    let recorded_titles = still_titles(&picture);
    assert!(recorded_titles.len() >= 2, "{name}.svg: {recorded_titles:?}");
    // On a busy machine, the screen may show a passing state such as an election.
    terminal.until(&format!("the screen has the titles {recorded_titles:?}; otherwise {RECORD_AGAIN}"), |_| {
        let today = svg::still(&terminal.screen());
        still_titles(&today) == recorded_titles
    });
}

/// The titles in a still picture. They are bold like some names and keys, but begin with a capital and are longer than
/// one letter. Each is cut at its first digit, because numbers differ between runs.
fn still_titles(picture: &str) -> BTreeSet<&str> {
    let mut titles = BTreeSet::new();
    for text in svg::bold_texts(picture) {
        let end = text.find(char::is_numeric).unwrap_or(text.len());
        let title = text[..end].trim();
        if title.len() > 1 && title.starts_with(char::is_uppercase) {
            titles.insert(title);
        }
    }
    titles
}
