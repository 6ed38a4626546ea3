//! Keeps the state of the lesson that is shown beside the screens.

use std::collections::VecDeque;

use super::Model;
use crate::effect::RequestId;
use crate::input::Key;
use crate::lesson::OpenedLesson;
use crate::lesson::file::{self, Lesson};

/// The open lesson (an interactive tutorial) and the learner's progress in it. It is shown next to the normal screens.
#[derive(Debug)]
pub struct LessonState {
    pub lesson: Lesson,
    /// The number of a built-in lesson, or `None` for a lesson from a trainer's own file.
    pub number: Option<usize>,
    pub stage: LessonStage,
    /// The Raft index at which the lesson began. Changes up to this index come from earlier lessons or from this
    /// lesson's setup, and not from the learner.
    pub start_index: u64,
    /// The number of goals that the user has reached, which is also the index of the current goal.
    pub goals_reached: usize,
    /// Whether the hint is visible. At the end of the lesson, the answer to its question is shown instead.
    pub shows_hint: bool,
    pub is_hidden: bool,
    /// The keys that the lesson still has to press to demonstrate a goal, each with the pause after it in milliseconds.
    pub pending_keys: VecDeque<(Key, i64)>,
    /// When the console simulates the next key press in `pending_keys`, to show the learner a solution.
    pub next_key_at_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LessonStage {
    /// Starting the lesson would delete what is in the demo, so we are waiting for the user to confirm that.
    Confirming,
    /// The cluster is starting.
    Starting,
    Preparing(RequestId),
    /// The setup commands have finished at this Raft index. We are waiting for the console's view to catch up with it.
    CatchingUp(u64),
    Running,
    Ended,
    Failed(String),
}

/// The progress of resetting a demo to its sample secrets and services, which the user starts by pressing F4 twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DemoReset {
    #[default]
    Idle,
    /// F4 was pressed once. A second press starts the reset.
    AwaitingConfirmation,
    Running(RequestId),
}

impl LessonState {
    pub fn new(OpenedLesson { lesson, number }: OpenedLesson, stage: LessonStage) -> Self {
        Self {
            lesson,
            number,
            stage,
            start_index: 0,
            goals_reached: 0,
            shows_hint: false,
            is_hidden: false,
            pending_keys: VecDeque::new(),
            next_key_at_ms: 0,
        }
    }

    /// The current goal, or `None` unless the lesson is running.
    pub fn goal(&self) -> Option<&file::Goal> {
        if self.stage == LessonStage::Running { self.lesson.goals.get(self.goals_reached) } else { None }
    }

    /// The current goal, or the last one once all are reached.
    pub fn latest_goal(&self) -> Option<&file::Goal> {
        if self.stage == LessonStage::Ended { self.lesson.goals.last() } else { self.goal() }
    }
}

impl Model {
    /// Whether a lesson is pressing keys to show its solution.
    pub fn is_demonstrating(&self) -> bool {
        self.lesson_state.as_ref().is_some_and(|state| !state.pending_keys.is_empty())
    }

    /// The lesson, unless the user has hidden it.
    pub fn visible_lesson(&self) -> Option<&LessonState> {
        let lesson_state = self.lesson_state.as_deref()?;
        (!lesson_state.is_hidden).then_some(lesson_state)
    }

    /// Whether a change at this Raft index was made before the current lesson began.
    pub fn is_before_lesson(&self, index: u64) -> bool {
        self.lesson_state.as_ref().is_some_and(|lesson_state| index <= lesson_state.start_index)
    }

    /// Whether the demo's slow motion is on, which slows down deliveries and elections so that they can be watched.
    pub fn is_in_slow_motion(&self) -> bool {
        // Ignore unreachable managers, because the view keeps their last status, which may be out of date.
        let mut managers = self.cluster.managers.iter();
        managers.any(|(id, status)| status.is_slowed && !self.cluster.unreachable_managers.contains_key(id))
    }

    /// When the lesson presses its next key, if it is demonstrating a goal.
    pub fn next_lesson_key_ms(&self) -> Option<i64> {
        let lesson_state = self.lesson_state.as_ref()?;
        (!lesson_state.pending_keys.is_empty()).then_some(lesson_state.next_key_at_ms)
    }
}
