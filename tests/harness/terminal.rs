//! Runs the real console in a pseudo terminal, and reads its screen through vt100.

use std::io::{Read, Write};
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use portable_pty::{CommandBuilder, MasterPty, NativePtySystem, PtySize, PtySystem};

use crate::killed_workers::KilledWorkers;
use crate::until::until;

/// How long the last output of a program that has ended may take to be read.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the answer to a key may take on a busy machine.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// A console in its own pseudo terminal.
pub struct Terminal {
    master: Box<dyn MasterPty + Send>,
    writer: Box<dyn Write + Send>,
    child: Box<dyn portable_pty::Child + Send + Sync>,
    screen: Arc<Mutex<vt100::Parser>>,
    output: Arc<Output>,
    reader: JoinHandle<()>,
}

/// All bytes that the program has written, and a signal for new ones.
#[derive(Default)]
struct Output {
    bytes: Mutex<Vec<u8>>,
    more: Condvar,
}

impl Terminal {
    pub fn open(binary: &Path, arguments: &[&str], environment: &[(&str, &str)], rows: u16, columns: u16) -> Self {
        let size = PtySize { rows, cols: columns, pixel_width: 0, pixel_height: 0 };
        let pair = NativePtySystem::default().openpty(size).unwrap();
        let mut command = CommandBuilder::new(binary);
        command.args(arguments);
        command.env("TERM", "xterm-256color");
        command.env("LANG", "C.UTF-8");
        // This terminal does not answer queries, so the console learns its colours from the environment.
        command.env("COLORFGBG", "15;0");
        for (name, value) in environment {
            command.env(name, value);
        }
        let child = pair.slave.spawn_command(command).unwrap();
        drop(pair.slave);
        let screen = Arc::new(Mutex::new(vt100::Parser::new(rows.try_into().unwrap(), columns.try_into().unwrap(), 0)));
        let output = Arc::new(Output::default());
        let mut written = pair.master.try_clone_reader().unwrap();
        let to_screen = Arc::clone(&screen);
        let to_output = Arc::clone(&output);
        let reader = std::thread::spawn(move || {
            let mut buffer = [0u8; 4096];
            while let Ok(read @ 1..) = written.read(&mut buffer) {
                to_screen.lock().unwrap().process(&buffer[..read]);
                to_output.bytes.lock().unwrap().extend_from_slice(&buffer[..read]);
                to_output.more.notify_all();
            }
        });
        let writer = pair.master.take_writer().unwrap();
        Self { master: pair.master, writer, child, screen, output, reader }
    }

    pub fn contents(&self) -> String {
        self.screen.lock().unwrap().screen().contents()
    }

    /// The cells with their colours.
    pub fn screen(&self) -> vt100::Screen {
        self.screen.lock().unwrap().screen().clone()
    }

    /// All bytes that the program has written.
    pub fn bytes(&self) -> Vec<u8> {
        self.output.bytes.lock().unwrap().clone()
    }

    /// Waits until the program has written nothing for `span`.
    pub fn is_quiet_for(&self, span: Duration) {
        while self.writes_within(span) {}
    }

    /// Returns whether the program writes anything within `span`.
    pub fn writes_within(&self, span: Duration) -> bool {
        let bytes = self.output.bytes.lock().unwrap();
        let before = bytes.len();
        let (_bytes, waited) = self.output.more.wait_timeout_while(bytes, span, |bytes| bytes.len() == before).unwrap();
        !waited.timed_out()
    }

    pub fn alternate_screen(&self) -> bool {
        self.screen.lock().unwrap().screen().alternate_screen()
    }

    pub fn cursor_hidden(&self) -> bool {
        self.screen.lock().unwrap().screen().hide_cursor()
    }

    pub fn keys(&mut self, keys: &str) {
        self.writer.write_all(keys.as_bytes()).unwrap();
        self.writer.flush().unwrap();
    }

    /// Presses a key, and waits until the program has written something. A key may have no effect, so the wait is
    /// limited. Returns whether there was output.
    pub fn press_and_await_output(&mut self, key: &str) -> bool {
        let before = self.output.bytes.lock().unwrap().len();
        self.keys(key);
        let bytes = self.output.bytes.lock().unwrap();
        let (_bytes, waited) =
            self.output.more.wait_timeout_while(bytes, ANSWER_TIMEOUT, |bytes| bytes.len() == before).unwrap();
        !waited.timed_out()
    }

    /// Types the name that confirms a plan, and waits until the console has read it. A console that is held up would
    /// otherwise read the name together with the following presses of enter, and refuse them all as a paste.
    #[track_caller]
    pub fn type_name(&mut self, name: &str) {
        self.keys(name);
        self.shows(&format!("to confirm  ▏{name}"));
    }

    /// Confirms a plan with its name, and waits for `text`. Presses enter again only after a refusal, because it would
    /// otherwise act on the screen that follows the plan.
    #[track_caller]
    pub fn confirm_with_name(&mut self, name: &str, text: &str) {
        self.type_name(name);
        let is_refusal = |screen: &str| screen.contains("press the key again");
        for _ in 0..200 {
            self.keys("\r");
            if self.until(text, |screen| screen.contains(text) || is_refusal(screen)).contains(text) {
                return;
            }
            // Clear the refusal, or it would look like the answer to the next press. Two presses that the console reads
            // together are a paste.
            self.keys("\x7f");
            self.until("the refusal is gone", |screen| !is_refusal(screen));
            self.keys(&name[name.len() - 1..]);
            self.shows(&format!("to confirm  ▏{name}"));
        }
        self.shows(text);
    }

    /// Presses `keys` repeatedly until the screen shows `text`, because a dialog ignores keys right after it opens.
    #[track_caller]
    pub fn press_until(&mut self, keys: &str, text: &str) {
        for _ in 0..40 {
            self.keys(keys);
            let pressed_at = Instant::now();
            while pressed_at.elapsed() < Duration::from_millis(500) {
                if self.contents().contains(text) {
                    return;
                }
                std::thread::park_timeout(Duration::from_millis(10));
            }
        }
        panic!("{text:?} does not appear; the screen is:\n{}", self.contents());
    }

    /// Waits until the screen shows `text`.
    #[track_caller]
    pub fn shows(&self, text: &str) -> String {
        let caller = std::panic::Location::caller();
        self.until(&format!("{caller}: the screen shows {text:?}"), |screen| screen.contains(text))
    }

    /// Waits until the screen satisfies `is_expected`, and returns its text. After a timeout, panics with the last
    /// screen.
    pub fn until(&self, what: &str, is_expected: impl Fn(&str) -> bool) -> String {
        let mut screen = String::new();
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            until(what, || {
                screen = self.contents();
                is_expected(&screen).then_some(())
            });
        }));
        assert!(result.is_ok(), "{what}; the screen was:\n{screen}");
        screen
    }

    pub fn resize(&self, rows: u16, columns: u16) {
        // Resize the emulator first, because the program repaints as soon as it learns the new size.
        // A late frame for the old size may still arrive, and the emulator cannot show a wide character in a single
        // column.
        self.screen.lock().unwrap().screen_mut().set_size(rows.try_into().unwrap(), columns.max(2).try_into().unwrap());
        let size = PtySize { rows, cols: columns, pixel_width: 0, pixel_height: 0 };
        self.master.resize(size).unwrap();
    }

    pub fn pid(&self) -> u32 {
        self.child.process_id().expect("the console runs")
    }

    pub fn signal(&self, signal: rustix::process::Signal) {
        let pid = rustix::process::Pid::from_raw(i32::try_from(self.pid()).unwrap()).unwrap();
        rustix::process::kill_process(pid, signal).unwrap();
    }

    /// Waits until the program has exited and its output is read. Returns the exit code.
    pub fn ended(&mut self) -> u32 {
        let code = until("the program ends", || self.child.try_wait().unwrap()).exit_code();
        // A program that another test has started may have inherited the terminal, which then never reports its end.
        let ended_at = Instant::now();
        until("the output is read", || {
            (self.reader.is_finished() || ended_at.elapsed() > OUTPUT_TIMEOUT).then_some(())
        });
        code
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let mut killed = KilledWorkers::default();
        if let (Ok(None), Some(pid)) = (self.child.try_wait(), self.child.process_id()) {
            killed.note(pid);
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
