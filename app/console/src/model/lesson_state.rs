//! Keeps the state of the lesson that is shown beside the screens.

use std::collections::VecDeque;

use super::Model;
use crate::effect::RequestId;
use crate::input::Key;
use crate::lesson::Opened;
use crate::lesson::file::{self, Lesson};

/// The lesson beside the screens.
#[derive(Debug)]
pub struct LessonState {
    pub lesson: Lesson,
    /// `None` for a trainer's own lesson.
    pub number: Option<usize>,
    pub stage: LessonStage,
    /// The changes up to this Raft index belong to earlier lessons, or have prepared this one.
    pub earlier_index: u64,
    /// The number of goals that are reached. The next one is checked.
    pub reached: usize,
    /// At the end of the lesson, the answer to its question takes the place of the hint.
    pub shows_hint: bool,
    pub is_hidden: bool,
    /// The keys that the coach still presses, each with the pause after it.
    pub typing: VecDeque<(Key, i64)>,
    pub typed_at_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LessonStage {
    /// The lesson removes what this demo contains, so the user has to confirm it.
    Confirming,
    /// The cluster is starting.
    Starting,
    Preparing(RequestId),
    /// The demo is prepared at this index, which the view has not reached yet.
    CatchingUp(u64),
    Running,
    Ended,
    Failed(String),
}

/// How far the return of a demo to its samples is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DemoReset {
    #[default]
    No,
    /// The key was pressed once, and has to be pressed again.
    Asked,
    Running(RequestId),
}

impl LessonState {
    pub fn new(Opened { lesson, number }: Opened, stage: LessonStage) -> Self {
        Self {
            lesson,
            number,
            stage,
            earlier_index: 0,
            reached: 0,
            shows_hint: false,
            is_hidden: false,
            typing: VecDeque::new(),
            typed_at_ms: 0,
        }
    }

    pub fn goal(&self) -> Option<&file::Goal> {
        self.lesson.goals.get(self.reached).filter(|_| self.stage == LessonStage::Running)
    }

    /// The current goal, or the last one once all are reached.
    pub fn latest_goal(&self) -> Option<&file::Goal> {
        if self.stage == LessonStage::Ended { self.lesson.goals.last() } else { self.goal() }
    }
}

impl Model {
    /// The lesson, unless the user has hidden it.
    pub fn shown_lesson(&self) -> Option<&LessonState> {
        self.lesson_state.as_deref().filter(|lesson_state| !lesson_state.is_hidden)
    }

    /// Whether a change at this Raft index was made before the current lesson began.
    pub fn is_before_lesson(&self, index: u64) -> bool {
        self.lesson_state.as_ref().is_some_and(|lesson_state| index <= lesson_state.earlier_index)
    }

    pub fn is_in_slow_motion(&self) -> bool {
        // A manager that is lost keeps its last status.
        let mut managers = self.cluster.managers.iter();
        managers.any(|(id, status)| status.is_slowed && !self.cluster.lost_managers.contains_key(id))
    }

    /// When the coach presses its next key.
    pub fn next_lesson_key_ms(&self) -> Option<i64> {
        self.lesson_state
            .as_ref()
            .filter(|lesson_state| !lesson_state.typing.is_empty())
            .map(|lesson_state| lesson_state.typed_at_ms)
    }
}
