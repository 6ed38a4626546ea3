//! Keeps the newest lines of the tasks' log output, sorted by time.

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
    pub follows_gap: bool,
    /// Whether the line describes how the task has ended, instead of being its output.
    pub is_exit_note: bool,
    /// Whether the line contains the text that the user searches for.
    pub is_hit: bool,
    pub text: String,
}

/// Why the console is reading the logs of tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The logs are read for display on this screen. Leaving the screen ends the log stream.
    Screen(ScreenId),
    /// The logs are read to show the last lines next to each of these failed tasks, given by id.
    Failures(Vec<String>),
}

/// A task that has appeared in the log. If the task is replaced by one with the same name, such as `web.1`, this entry
/// is reused, so that the lines keep their colour.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoggedTask {
    pub name: String,
    task_id: String,
    pub node_id: String,
    /// A description of how the task has ended, or `None` while it runs.
    pub exit_note: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stream {
    Open,
    Ended,
    Broken(String),
}

#[derive(Debug)]
pub struct Logs {
    pub request_id: RequestId,
    pub subject: Subject,
    pub stream: Stream,
    pub tasks: Vec<LoggedTask>,
    /// The text that the user searches for, in lower case.
    search: String,
    /// Whether long lines are wrapped instead of cut.
    pub wraps: bool,
    /// The number of columns that are scrolled out of view while long lines are cut.
    pub scrolled_columns: usize,
    /// Whether the user has paused scrolling. New lines then go to `pending` instead of `visible`.
    is_held: bool,
    pending: LineBuffer,
    visible: LineBuffer,
}

/// The newest lines, up to the limits. Each line has a number, which stays the same when older lines are dropped.
#[derive(Debug, Default)]
struct LineBuffer {
    lines: VecDeque<Line>,
    /// The number of the first line, which equals the count of lines that were dropped.
    first_number: u64,
    bytes: usize,
}

impl LineBuffer {
    /// Inserts a line at its place by time, and drops the oldest lines if the buffer is over its limits.
    ///
    /// Lines can arrive out of order, because a new stream sends the past lines one task at a time.
    fn push(&mut self, mut line: Line) {
        let newest_ms = match self.lines.back() {
            Some(newest) => newest.at_ms,
            None => 0,
        };
        // A line without a timestamp goes to the end.
        if line.at_ms == 0 {
            line.at_ms = newest_ms;
        }

        self.bytes += line.text.len();
        if line.at_ms >= newest_ms {
            self.lines.push_back(line);
        } else {
            let index = self.lines.partition_point(|other| other.at_ms <= line.at_ms);
            self.lines.insert(index, line);
        }

        while self.lines.len() > LINES_MAX || self.bytes > BYTES_MAX {
            let Some(oldest) = self.lines.pop_front() else { break };
            self.bytes -= oldest.text.len();
            self.first_number += 1;
        }
    }

    /// The number of lines that were ever pushed, including the dropped ones.
    fn total_count(&self) -> u64 {
        self.first_number + u64::try_from(self.lines.len()).unwrap_or(0)
    }
}

impl Logs {
    pub fn new(subject: Subject, request_id: RequestId) -> Self {
        Self {
            request_id,
            subject,
            stream: Stream::Open,
            tasks: Vec::new(),
            search: String::new(),
            wraps: false,
            scrolled_columns: 0,
            is_held: false,
            pending: LineBuffer::default(),
            visible: LineBuffer::default(),
        }
    }

    pub fn search(&self) -> &str {
        &self.search
    }

    /// Sets the text to search for, and marks every line that contains it. Case is ignored.
    pub fn set_search(&mut self, text: &str) {
        self.search = text.to_ascii_lowercase();
        for line in self.visible.lines.iter_mut().chain(&mut self.pending.lines) {
            line.is_hit = matches_search(&line.text, &self.search);
        }
    }

    /// The numbers of the lines that match the search, oldest first.
    pub fn hits(&self) -> Vec<u64> {
        self.line_numbers().filter(|number| self.get(*number).is_some_and(|line| line.is_hit)).collect()
    }

    /// The index of a task in `tasks`, which decides its colour. An unknown task gets 0.
    pub fn task_index(&self, task_name: &str) -> usize {
        self.tasks.iter().position(|task| task.name == task_name).unwrap_or(0)
    }

    /// Adds the task that wrote this line to `tasks`, or updates its entry.
    fn record_task(&mut self, line: &LogLine) {
        let index = if let Some(index) = self.tasks.iter().position(|task| task.name == line.task_name) {
            index
        } else {
            self.tasks.push(LoggedTask { name: line.task_name.clone(), ..LoggedTask::default() });
            self.tasks.len() - 1
        };

        let task = &mut self.tasks[index];
        if line.ended {
            task.exit_note = Some(display_text(&line.text));
        } else if task.task_id != line.task_id {
            // A new task has taken over the name.
            task.exit_note = None;
        }
        task.task_id.clone_from(&line.task_id);
        task.node_id.clone_from(&line.node_id);
    }

    pub fn is_held(&self) -> bool {
        self.is_held
    }

    /// The number of lines that have arrived since the user paused scrolling.
    pub fn unseen_count(&self) -> u64 {
        self.pending.total_count()
    }

    /// Pauses or resumes scrolling. Resuming shows all lines that arrived during the pause.
    pub fn set_held(&mut self, is_held: bool) {
        self.is_held = is_held;
        if !is_held {
            for line in std::mem::take(&mut self.pending).lines {
                self.visible.push(line);
            }
        }
    }

    /// Adds lines from the log stream, and records their tasks. While scrolling is paused, the lines are held back.
    pub fn append(&mut self, lines: Vec<LogLine>) {
        for line in lines {
            self.record_task(&line);
            let text = display_text(&line.text);
            let line = Line {
                at_ms: line.at_ms,
                task: line.task_name,
                follows_gap: line.lost,
                is_exit_note: line.ended,
                is_hit: matches_search(&text, &self.search),
                text,
            };
            if self.is_held {
                self.pending.push(line);
            } else {
                self.visible.push(line);
            }
        }
    }

    /// The numbers of the lines that can be shown, oldest first.
    pub fn line_numbers(&self) -> std::ops::Range<u64> {
        self.visible.first_number..self.visible.total_count()
    }

    pub fn get(&self, number: u64) -> Option<&Line> {
        let index = number.checked_sub(self.visible.first_number)?;
        self.visible.lines.get(usize::try_from(index).ok()?)
    }

    /// When the newest line was written, or 0 if there are no lines.
    pub fn newest_ms(&self) -> i64 {
        let lines = self.visible.lines.iter().chain(&self.pending.lines);
        lines.map(|line| line.at_ms).max().unwrap_or(0)
    }
}

/// Whether `text` contains `search`, which must be in lower case. An empty search matches nothing.
fn matches_search(text: &str, search: &str) -> bool {
    !search.is_empty() && text.to_ascii_lowercase().contains(search)
}

/// Returns a line of output as a terminal would show it. Removes escape sequences and the text that a carriage return
/// would overwrite, and replaces tabs with spaces.
fn display_text(bytes: &[u8]) -> String {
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
        assert_eq!(logs.line_numbers(), 1000..6000);
        assert_eq!(logs.get(1000).map(|line| line.text.as_str()), Some("1000"));
        assert!(logs.get(999).is_none() && logs.get(6000).is_none());
        logs.append((0..1100).map(|_| line(&"x".repeat(LENGTH_MAX + 1))).collect());
        assert!(logs.visible.bytes <= BYTES_MAX, "{}", logs.visible.bytes);
        let last = logs.line_numbers().end - 1;
        assert_eq!(logs.get(last).map(|line| line.text.len()), Some(LENGTH_MAX));
    }

    #[test]
    fn lines_of_several_tasks_are_merged_by_time() {
        let at = |at_ms, task: &str| LogLine { at_ms, task_name: task.into(), ..line(task) };
        let mut logs = Logs::new(Subject::Screen(ScreenId::Tasks), 1);
        logs.append(vec![at(10, "a"), at(20, "a"), at(30, "a"), at(5, "b"), at(20, "b"), at(40, "b")]);
        let times =
            logs.line_numbers().filter_map(|number| logs.get(number)).map(|line| (line.at_ms, line.task.as_str()));
        let expected = [(5, "b"), (10, "a"), (20, "a"), (20, "b"), (30, "a"), (40, "b")];
        assert_eq!(times.collect::<Vec<_>>(), expected);
        logs.set_search("B");
        assert_eq!(logs.hits(), [0, 3, 5]);
    }

    #[test]
    fn a_line_reads_as_a_terminal_would_show_it() {
        assert_eq!(display_text(b"\x1b[1;31mred\x1b[0m\tend\r\n"), "red    end");
        assert_eq!(display_text(b"10%\r50%\x1b[2K\r100%\r"), "100%");
        assert_eq!(display_text(b"\x1b]0;title\x07text\x1b(B\x07\x1bPq\x1b\\!"), "text!");
        assert_eq!(display_text(b"\xff\x1b["), "\u{fffd}");
        assert_eq!(display_text("สวัสดี Bu\u{308}ro".as_bytes()), "สวัสดี Bu\u{308}ro");
    }

    #[test]
    fn lines_that_arrive_while_the_view_is_held_are_collected() {
        let mut logs = Logs::new(Subject::Screen(ScreenId::Tasks), 1);
        logs.append(vec![line("a")]);
        logs.set_held(true);
        logs.append((0..9000).map(|number| line(&number.to_string())).collect());
        assert_eq!((logs.unseen_count(), logs.line_numbers()), (9000, 0..1));
        logs.set_held(false);
        assert_eq!((logs.unseen_count(), logs.line_numbers().count()), (0, LINES_MAX));
        let last = logs.line_numbers().end - 1;
        assert_eq!(logs.get(last).map(|line| line.text.as_str()), Some("8999"));
    }
}
