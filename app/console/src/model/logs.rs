//! Keeps the newest lines of one log stream, up to a limit, in the order of their times.

use std::collections::VecDeque;

use anstream::adapter::strip_str;
use wardroom_api::v1::LogLine;

use super::ScreenId;
use crate::effect::RequestId;

/// The most lines and bytes that are kept.
const LINES_MAX: usize = 5000;
const BYTES_MAX: usize = 4 * 1024 * 1024;
/// The most characters of one line that are kept.
const LENGTH_MAX: usize = 4096;
const TAB: &str = "    ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    pub at_ms: i64,
    pub task: String,
    /// Whether earlier lines of this task were lost.
    pub lost: bool,
    /// The line is not output, but describes how the task has ended.
    pub ended: bool,
    /// Whether the line has the text that the user searches.
    pub hit: bool,
    pub text: String,
}

/// What a stream is read for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The screen that shows it. Leaving that screen ends the stream.
    Screen(ScreenId),
    /// The last lines of these failed tasks, by id. They are shown beside the tasks.
    Failures(Vec<String>),
}

/// A task whose output was read. A task that replaces another one keeps its name and its colour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedTask {
    pub name: String,
    task_id: String,
    pub node_id: String,
    /// How the task has ended.
    pub ended: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stream {
    Open,
    Over,
    Broken(String),
}

#[derive(Debug)]
pub struct Logs {
    pub request_id: RequestId,
    pub about: Subject,
    pub stream: Stream,
    pub tasks: Vec<LoggedTask>,
    /// The text that the user searches, in lower case.
    search: String,
    /// Whether long lines are broken. Otherwise they are cut, and `shift` columns are scrolled out of view.
    pub wraps: bool,
    pub shift: usize,
    /// The view does not scroll. New lines are collected in `waiting`.
    held: bool,
    waiting: Lines,
    lines: Lines,
}

/// The newest lines, up to the limits.
#[derive(Debug, Default)]
struct Lines {
    kept: VecDeque<Line>,
    /// The number of the first line that is kept.
    first: u64,
    bytes: usize,
}

impl Lines {
    /// Inserts the line by its time, because the earlier lines arrive task by task.
    fn push(&mut self, mut line: Line) {
        let newest_ms = self.kept.back().map_or(0, |last| last.at_ms);
        if line.at_ms == 0 {
            line.at_ms = newest_ms;
        }
        self.bytes += line.text.len();
        if line.at_ms >= newest_ms {
            self.kept.push_back(line);
        } else {
            let at = self.kept.partition_point(|before| before.at_ms <= line.at_ms);
            self.kept.insert(at, line);
        }
        while self.kept.len() > LINES_MAX || self.bytes > BYTES_MAX {
            let Some(gone) = self.kept.pop_front() else { break };
            self.bytes -= gone.text.len();
            self.first += 1;
        }
    }
}

impl Logs {
    pub fn new(about: Subject, request_id: RequestId) -> Self {
        Self {
            request_id,
            about,
            stream: Stream::Open,
            tasks: Vec::new(),
            search: String::new(),
            wraps: false,
            shift: 0,
            held: false,
            waiting: Lines::default(),
            lines: Lines::default(),
        }
    }

    pub fn search(&self) -> &str {
        &self.search
    }

    /// Marks every line that has the text. Upper and lower case are the same.
    pub fn find(&mut self, text: &str) {
        self.search = text.to_ascii_lowercase();
        for line in self.lines.kept.iter_mut().chain(&mut self.waiting.kept) {
            line.hit = has(&self.search, &line.text);
        }
    }

    /// The numbers of the lines that have the searched text, oldest first.
    pub fn hits(&self) -> Vec<u64> {
        self.numbers().filter(|number| self.get(*number).is_some_and(|line| line.hit)).collect()
    }

    /// The place of a task in the list of tasks, which decides its colour.
    pub fn place_of(&self, task: &str) -> usize {
        self.tasks.iter().position(|known| known.name == task).unwrap_or(0)
    }

    fn note_task(&mut self, line: &LogLine) {
        let at = self.tasks.iter().position(|known| known.name == line.task_name).unwrap_or_else(|| {
            let name = line.task_name.clone();
            let node_id = line.node_id.clone();
            self.tasks.push(LoggedTask { name, task_id: String::new(), node_id, ended: None });
            self.tasks.len() - 1
        });
        let known = &mut self.tasks[at];
        if line.ended {
            known.ended = Some(readable(&line.text));
        } else if known.task_id != line.task_id {
            known.ended = None;
        }
        known.task_id.clone_from(&line.task_id);
        known.node_id.clone_from(&line.node_id);
    }

    pub fn is_held(&self) -> bool {
        self.held
    }

    /// The number of lines that arrived while the view was held.
    pub fn unseen(&self) -> u64 {
        self.waiting.first + u64::try_from(self.waiting.kept.len()).unwrap_or(0)
    }

    /// Holds the view, or shows all lines that arrived meanwhile.
    pub fn hold(&mut self, held: bool) {
        self.held = held;
        if !held {
            let waiting = std::mem::take(&mut self.waiting);
            waiting.kept.into_iter().for_each(|line| self.lines.push(line));
        }
    }

    pub fn append(&mut self, lines: Vec<LogLine>) {
        for line in lines {
            self.note_task(&line);
            let text = readable(&line.text);
            let line = Line {
                at_ms: line.at_ms,
                task: line.task_name,
                lost: line.lost,
                ended: line.ended,
                hit: has(&self.search, &text),
                text,
            };
            if self.held {
                self.waiting.push(line);
            } else {
                self.lines.push(line);
            }
        }
    }

    /// The numbers of the lines that are kept, oldest first.
    pub fn numbers(&self) -> std::ops::Range<u64> {
        self.lines.first..self.lines.first + u64::try_from(self.lines.kept.len()).unwrap_or(0)
    }

    pub fn get(&self, number: u64) -> Option<&Line> {
        let at = usize::try_from(number.checked_sub(self.lines.first)?).ok()?;
        self.lines.kept.get(at)
    }

    /// When the newest line was written.
    pub fn newest_ms(&self) -> i64 {
        let all = self.lines.kept.iter().chain(&self.waiting.kept);
        all.map(|line| line.at_ms).max().unwrap_or(0)
    }
}

fn has(search: &str, text: &str) -> bool {
    !search.is_empty() && text.to_ascii_lowercase().contains(search)
}

/// Returns the line as a terminal would show it: without escape sequences and without the text before the last carriage
/// return, which was overwritten, and with spaces for tabs.
fn readable(bytes: &[u8]) -> String {
    let text = strip_str(&String::from_utf8_lossy(bytes)).to_string();
    let text = text.trim_end_matches(['\r', '\n']);
    let text = text.rsplit('\r').next().unwrap_or_default().replace('\t', TAB);
    text.chars().filter(|character| !character.is_control()).take(LENGTH_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> LogLine {
        LogLine { text: text.as_bytes().to_vec(), ..LogLine::default() }
    }

    #[test]
    fn lines_are_bounded_and_keep_their_numbers() {
        let mut logs = Logs::new(Subject::Screen(ScreenId::Tasks), 1);
        logs.append((0..6000).map(|number| line(&number.to_string())).collect());
        assert_eq!(logs.numbers(), 1000..6000);
        assert_eq!(logs.get(1000).map(|line| line.text.as_str()), Some("1000"));
        assert!(logs.get(999).is_none() && logs.get(6000).is_none());
        logs.append((0..1100).map(|_| line(&"x".repeat(LENGTH_MAX + 1))).collect());
        assert!(logs.lines.bytes <= BYTES_MAX, "{}", logs.lines.bytes);
        let last = logs.numbers().end - 1;
        assert_eq!(logs.get(last).map(|line| line.text.len()), Some(LENGTH_MAX));
    }

    #[test]
    fn lines_of_several_tasks_are_merged_by_time() {
        let at = |at_ms, task: &str| LogLine { at_ms, task_name: task.into(), ..line(task) };
        let mut logs = Logs::new(Subject::Screen(ScreenId::Tasks), 1);
        logs.append(vec![at(10, "a"), at(20, "a"), at(30, "a"), at(5, "b"), at(20, "b"), at(40, "b")]);
        let times = logs.numbers().filter_map(|number| logs.get(number)).map(|line| (line.at_ms, line.task.as_str()));
        let expected = [(5, "b"), (10, "a"), (20, "a"), (20, "b"), (30, "a"), (40, "b")];
        assert_eq!(times.collect::<Vec<_>>(), expected);
        logs.find("B");
        assert_eq!(logs.hits(), [0, 3, 5]);
    }

    #[test]
    fn a_line_reads_as_a_terminal_would_show_it() {
        assert_eq!(readable(b"\x1b[1;31mred\x1b[0m\tend\r\n"), "red    end");
        assert_eq!(readable(b"10%\r50%\x1b[2K\r100%\r"), "100%");
        assert_eq!(readable(b"\x1b]0;title\x07text\x1b(B\x07\x1bPq\x1b\\!"), "text!");
        assert_eq!(readable(b"\xff\x1b["), "\u{fffd}");
        assert_eq!(readable("สวัสดี Bu\u{308}ro".as_bytes()), "สวัสดี Bu\u{308}ro");
    }

    #[test]
    fn lines_that_arrive_while_the_view_is_held_are_collected() {
        let mut logs = Logs::new(Subject::Screen(ScreenId::Tasks), 1);
        logs.append(vec![line("a")]);
        logs.hold(true);
        logs.append((0..9000).map(|number| line(&number.to_string())).collect());
        assert_eq!((logs.unseen(), logs.numbers()), (9000, 0..1));
        logs.hold(false);
        assert_eq!((logs.unseen(), logs.numbers().count()), (0, LINES_MAX));
        let last = logs.numbers().end - 1;
        assert_eq!(logs.get(last).map(|line| line.text.as_str()), Some("8999"));
    }
}
