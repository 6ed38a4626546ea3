//! Holds the state of the console: cluster view, current screen, overlays and messages. The model is plain data. Only
//! `update` changes it, and `screens` draws it.

pub mod activity;
pub mod filter;
mod followed;
pub mod geometry;
pub mod key_cache;
pub mod leadership;
pub mod lesson_state;
pub mod list;
pub mod lock;
pub mod logs;
pub mod map;
pub mod motion;
pub mod navigation;
pub mod operation;
pub mod overlay;
pub mod records;
pub mod screen_cache;
pub mod secret_order;
pub mod size;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ratatui::layout::{Rect, Size};
use wardroom_api::ClusterView;
use wardroom_api::Word;
use wardroom_api::v1::{ManagerStatus, Operator, OperatorRole};
use wardroom_api::v1::{WatchMessage, watch_message};
use wardroom_view::attention::Attention;
use wardroom_view::rotations;
use wardroom_view::states::States;

use crate::effect::{Effect, RequestId};
use crate::operations::{Call, Edit, Pair};
use crate::options::TuiOptions;
use crate::theme::Tone;
use activity::Activity;
pub use filter::{Fields, Filter};
pub use followed::FollowedChanges;
use leadership::Leadership;
use lesson_state::{DemoReset, LessonState};
pub use list::{FOLD, Folded, List, Sort, SortOrder, group_key, group_name};
pub use lock::{Locked, PendingRequest};
use logs::Logs;
pub use navigation::{AuditView, History, ListId, ScreenId, TABS, Tab};
pub use operation::{Editing, OperationPage, UnmarkedPaste};
pub use overlay::{Overlay, RevealKind, RevealStage};
use records::OlderRecords;
use screen_cache::{ConfigText, ScreenCache};
use secret_order::SecretOrder;
use wardroom_commands::output::Created;

const MESSAGES_MAX: usize = 200;
/// How long a message is shown. The progress of a running change stays longer.
pub const MESSAGE_SHOWN_MS: i64 = 10_000;

/// How current the view is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Link {
    /// No data has arrived yet. Contains the reason of the last failure, if there was one.
    Connecting(Option<String>),
    Live,
    /// The connection is lost, and the console reconnects. The view is from that time.
    Stale {
        since_ms: i64,
        reason: String,
    },
}

impl Default for Link {
    fn default() -> Self {
        Self::Connecting(None)
    }
}

/// Whether the console may change the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Access {
    #[default]
    ReadWrite,
    ReadOnly,
    /// Started with `--read-only`: `:rw` is refused.
    Locked,
    /// The session's certificate belongs to a viewer. The cluster would refuse every change.
    Viewer,
}

/// The view of a connected manager whose data is older than what the screen shows.
#[derive(Debug)]
pub struct LaggingView {
    pub view: ClusterView,
    /// How long the console waits for the manager to catch up.
    pub until_ms: i64,
}

/// The secrets that a summary has left out, while they are read page by page.
#[derive(Debug, Default)]
pub struct UnreadSecrets {
    /// The summary's index. An older page lacks changes that no message repeats.
    pub from: u64,
    /// The call for the next page.
    pub call: Option<RequestId>,
    /// Where it begins.
    pub after: String,
    /// The secrets that were removed since the summary.
    pub removed: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Info,
    Good,
    Warn,
    Bad,
}

impl Level {
    pub fn tone(self) -> Tone {
        match self {
            Self::Info => Tone::Plain,
            Self::Good => Tone::Good,
            Self::Warn => Tone::Warning,
            Self::Bad => Tone::Bad,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Message {
    pub at_ms: i64,
    pub level: Level,
    pub text: String,
    /// How often it was repeated in a row.
    pub times: usize,
}

/// How soon the next frame is needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dirty {
    #[default]
    No,
    /// The cluster has changed. A few frames a second are enough.
    Background,
    /// The user has pressed a key or used the mouse.
    Now,
}

/// What has to be built again before the next frame or key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rebuild {
    #[default]
    Nothing,
    /// The filter of this list has changed.
    Filter(ListId),
    Rows,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Model {
    pub cluster: ClusterView,
    pub link: Link,
    pub lagging: Option<Box<LaggingView>>,
    pub unread: Option<UnreadSecrets>,
    pub leadership: Leadership,
    /// The node id of the connected manager.
    pub attached: Option<String>,
    pub address: String,
    pub options: TuiOptions,
    /// Whether the cluster is a demo, whose nodes can be stopped.
    pub is_demo: bool,
    /// Whether all nodes of the cluster run in one process.
    pub is_embedded: bool,
    /// The calls whose answers give these two facts.
    pub demo_probe: Option<RequestId>,
    pub daemon_probe: Option<RequestId>,
    pub now_ms: i64,
    pub terminal: Size,
    /// The part of the terminal that the screens use. A lesson may take some columns.
    pub size: Size,
    pub history: History,
    /// Where the last frame has drawn the names of tabs.
    pub tab_places: Vec<(Rect, ScreenId)>,
    pub machine_places: Vec<map::MachinePlace>,
    pub motions: motion::Motions,
    pub rebuild: Rebuild,
    /// The titles of the columns that the user has hidden.
    pub hidden_columns: BTreeMap<ListId, Vec<String>>,
    /// The cluster has changed since the rows were built. A key need not wait for new rows.
    pub cluster_moved: bool,
    /// These two follow each message.
    pub states: States,
    pub secrets: SecretOrder,
    /// Built together with the rows: the problems, worst first, and the first audit record that does not follow from
    /// the one before.
    pub problems: Vec<Attention>,
    pub broken_record: Option<u64>,
    pub screen_cache: ScreenCache,
    pub older_records: OlderRecords,
    /// What the user has just created, until the cluster has it and its row is selected.
    pub created: Option<Created>,
    /// The text of the selected config.
    pub config_text: Option<ConfigText>,
    pub activity: Activity,
    pub problems_only: bool,
    pub editing: Option<Editing>,
    /// Changes of grants that have not been sent yet.
    pub staged: BTreeMap<Pair, Edit>,
    /// The output of tasks, while its screen is shown.
    pub logs: Option<Box<Logs>>,
    pub overlay: Option<Overlay>,
    /// The page of a change that is being prepared.
    pub operation: Option<Box<OperationPage>>,
    /// Changes that were sent, and whose page was closed before the answer.
    pub detached_jobs: Vec<operation::DetachedJob>,
    /// The last accepted change, and its progress.
    pub last_change: Option<FollowedChanges>,
    /// Those before it that are still under way.
    pub earlier_changes: Vec<FollowedChanges>,
    /// Set while the connected manager is locked. The unlock screen then hides all others.
    pub lock: Option<Box<Locked>>,
    pub lesson_state: Option<Box<LessonState>>,
    pub finished_lessons: BTreeSet<String>,
    pub demo_reset: DemoReset,
    pub messages: VecDeque<Message>,
    /// When the user last opened a screen or a page, or ran a command. Of earlier messages only errors stay.
    pub opened_ms: i64,
    pub access: Access,
    pub dirty: Dirty,
    /// Whether the user has pressed a key or used the mouse since the start.
    pub has_had_input: bool,
    /// ctrl-c was pressed once.
    pub quit_armed: bool,
    /// Keys before this time are dropped, because they belong to a paste that ended early.
    pub swallow_until_ms: i64,
    pub unmarked_paste: Option<UnmarkedPaste>,
    pub next_request_id: RequestId,
    /// What the last message has caused and the event loop has to execute.
    pub effects: Vec<Effect>,
}

impl Model {
    pub fn new(address: &str, size: Size, now_ms: i64) -> Self {
        let rebuild = Rebuild::Rows;
        let dirty = Dirty::Now;
        Self { address: address.to_owned(), terminal: size, size, now_ms, rebuild, dirty, ..Self::default() }
    }

    pub fn with(self, options: TuiOptions) -> Self {
        let is_viewer = options.myself.as_ref().is_some_and(|myself| myself.role == "viewer");
        Self {
            access: match (options.read_only, is_viewer) {
                (true, _) => Access::Locked,
                (false, true) => Access::Viewer,
                (false, false) => Access::ReadWrite,
            },
            options,
            ..self
        }
    }

    /// The operator of this session. `None` for an admin whom no operator names, and until the cluster is known.
    pub fn myself(&self) -> Option<&Operator> {
        let by_certificate = self.options.myself.as_ref().map(|myself| &myself.id);
        self.cluster.operators.get(by_certificate.or(self.cluster.caller.as_ref().map(|caller| &caller.operator_id))?)
    }

    /// Who uses this session: `ada, admin`, or `ben, team shop`. Only the role while the name is unknown.
    pub fn identity(&self) -> Option<String> {
        match (self.myself(), &self.options.myself) {
            (Some(myself), _) if myself.team.is_empty() => Some(format!("{}, {}", myself.name, myself.role().word())),
            (Some(myself), _) => Some(format!("{}, team {}", myself.name, myself.team)),
            (None, Some(myself)) => Some(myself.role.to_owned()),
            // Whoever runs a cluster of their own knows who they are.
            (None, None) if self.is_demo || self.options.is_own => None,
            (None, None) => self.cluster.caller.as_ref().map(|caller| format!("{}, admin", caller.name)),
        }
    }

    fn is_viewer(&self) -> bool {
        self.myself().is_some_and(|myself| myself.role() == OperatorRole::Viewer)
    }

    pub fn read_only(&self) -> bool {
        self.access != Access::ReadWrite || self.is_viewer()
    }

    /// Whether this is the user's own cluster, and nothing is in it yet.
    pub fn is_first_visit(&self) -> bool {
        self.options.offers_demo && self.cluster.secret_count() == 0 && self.cluster.services.is_empty()
    }

    pub fn screen(&self) -> &ScreenId {
        &self.history.here().screen
    }

    /// The list that receives the keys.
    pub fn focused(&self) -> ListId {
        let lists = self.screen().lists();
        lists[self.history.here().focus.min(lists.len() - 1)]
    }

    /// A list of this screen, or `None` if its rows have not been built yet.
    pub fn list(&self, id: ListId) -> Option<&List> {
        self.history.here().lists.get(&id)
    }

    pub fn list_mut(&mut self, id: ListId) -> &mut List {
        self.history.here_mut().lists.entry(id).or_default()
    }

    pub fn selected(&self, id: ListId) -> Option<&str> {
        self.list(id).and_then(|list| list.selected.as_deref())
    }

    pub fn wants_frame(&mut self, dirty: Dirty) {
        self.dirty = self.dirty.max(dirty);
    }

    pub fn show_message(&mut self, level: Level, text: impl Into<String>) {
        let message = Message { at_ms: self.now_ms, level, text: text.into(), times: 1 };
        match self.messages.back_mut().filter(|last| (last.level, &last.text) == (level, &message.text)) {
            Some(last) => *last = Message { times: last.times + 1, ..message },
            None => self.messages.push_back(message),
        }
        if self.messages.len() > MESSAGES_MAX {
            self.messages.pop_front();
        }
        self.wants_frame(Dirty::Now);
    }

    /// The latest message, while it is shown.
    pub fn message(&self) -> Option<&Message> {
        let last = self.messages.back()?;
        let is_over = last.level != Level::Bad && last.at_ms < self.opened_ms;
        (!is_over && self.now_ms.saturating_sub(last.at_ms) < MESSAGE_SHOWN_MS).then_some(last)
    }

    pub fn warn_read_only(&mut self) {
        let text = match self.access {
            Access::Locked => "this session was started with --read-only, which :rw cannot override",
            Access::ReadOnly if !self.is_viewer() => "this session is read-only; type :rw to allow changes",
            _ => "a viewer cannot change the cluster; ask an admin for another role",
        };
        self.show_message(Level::Warn, text);
    }

    pub fn request_id(&mut self) -> RequestId {
        self.next_request_id += 1;
        self.next_request_id
    }

    /// Makes a call. The answer comes with the returned ticket.
    pub fn call(&mut self, call: Call) -> RequestId {
        let request_id = self.request_id();
        self.effects.push(Effect::Call(request_id, call));
        request_id
    }

    pub fn needs(&mut self, rebuild: Rebuild) {
        self.rebuild = self.rebuild.max(rebuild);
    }

    /// Applies a message about the cluster. Returns false if it changed nothing.
    pub fn apply(&mut self, message: WatchMessage) -> bool {
        let is_whole = matches!(message.body, Some(watch_message::Body::Snapshot(_)));
        if self.shows_motion() {
            self.motions.observe(&self.cluster, &message, self.now_ms);
        }
        let moved = self.states.take(&mut self.cluster, message, self.now_ms);
        if is_whole {
            self.older_records = OlderRecords::NotRead;
        }
        if !is_whole {
            self.refresh_states();
        } else if self.cluster.left_out.all > 0 {
            // The rows come with the first page, so that no row is inserted above the selected one.
            self.secrets = SecretOrder::default();
        } else {
            self.order_secrets();
        }
        moved
    }

    /// Only the map has motion.
    pub fn shows_motion(&self) -> bool {
        *self.screen() == ScreenId::Cluster && !self.options.no_motion
    }

    /// Whether the console has a later status of that manager. After a reconnection, the next manager passes on the
    /// last status that it has heard, which lacks what a cut-off leader has added to its log.
    pub fn has_later_status(&self, status: &ManagerStatus) -> bool {
        self.cluster.managers.get(&status.node_id).is_some_and(|known| {
            known.term == status.term && known.at_ms > status.at_ms && known.last_index > status.last_index
        })
    }

    pub fn order_secrets(&mut self) {
        self.secrets = SecretOrder::of(&self.cluster, &self.states, self.now_ms);
    }

    /// Replaces the whole view of the cluster.
    pub fn show(&mut self, view: ClusterView) {
        self.cluster = view;
        self.older_records = OlderRecords::NotRead;
        #[cfg(test)]
        count_visits(self.cluster.secrets.len());
        self.states = States::of(&self.cluster, self.now_ms);
        self.order_secrets();
        self.cluster_moved = true;
        self.needs(Rebuild::Rows);
    }

    /// Puts the secrets at their places whose state has changed, by a message or in time.
    pub fn refresh_states(&mut self) {
        let changed = self.states.refresh(&self.cluster, self.now_ms);
        #[cfg(test)]
        count_visits(changed.len());
        self.secrets.place(&self.cluster, &self.states, &changed, self.now_ms);
        self.states.new.clear();
    }

    /// Searches the rest of a list after its filter was typed.
    pub fn finish_search(&mut self) {
        let has_more = |id: &ListId| self.list(*id).is_some_and(|list| list.has_more);
        if matches!(self.rebuild, Rebuild::Filter(_)) || self.screen().lists().iter().any(has_more) {
            self.needs(Rebuild::Rows);
        }
    }

    /// When the data on the screen was last known to be current, if it is not now.
    pub fn old_since_ms(&self) -> Option<i64> {
        match self.link {
            Link::Stale { since_ms, .. } => Some(since_ms),
            Link::Live => self.leadership.gone_since_ms,
            Link::Connecting(_) => None,
        }
    }

    /// Whether a page of secrets has to be requested again.
    pub fn lacks_secrets(&self) -> bool {
        self.link == Link::Live && self.unread.as_ref().is_some_and(|unread| unread.call.is_none())
    }

    /// The next time at which the screen changes without an event, in Unix milliseconds.
    pub fn next_change_ms(&self, now_ms: i64) -> Option<i64> {
        if let Some(locked) = &self.lock {
            return (locked.until_ms > 0).then(|| locked.until_ms.max(now_ms));
        }
        if matches!(self.link, Link::Connecting(_)) {
            return None;
        }
        let minute = wardroom_view::time::next_minute(now_ms);
        // The next whole second, so that keys in between do not delay it.
        let second = now_ms.saturating_sub(now_ms.rem_euclid(1000)).saturating_add(1000);
        let is_rotating = |id| self.cluster.rotations.get(id).is_some_and(rotations::is_running);
        let counts = self.followed_changes().any(FollowedChanges::is_under_way)
            || self.lacks_secrets()
            || self.old_since_ms().is_some_and(|since| now_ms.saturating_sub(since) < 60_000)
            || matches!(self.screen(), ScreenId::Rotation(id) if is_rotating(id))
            || matches!(&self.overlay, Some(Overlay::Shown(shown)) if shown.until_ms().is_some());
        let fades = self.messages.back().map(|message| message.at_ms.saturating_add(MESSAGE_SHOWN_MS));
        let lagging = self.lagging.as_ref().map(|lagging| lagging.until_ms);

        let frame = self.motions.next_frame_ms(now_ms);
        let soon =
            [fades.filter(|at| *at > now_ms), lagging, frame, counts.then_some(second), self.next_lesson_key_ms()];
        soon.into_iter().flatten().min().map_or(Some(minute), |soon| Some(soon.min(minute)))
    }
}

#[cfg(test)]
thread_local! {
    /// The number of rows that were built, compared with a filter, or changed by a message: the work that a frame
    /// causes.
    pub static VISITED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

#[cfg(test)]
pub fn count_visits(count: usize) {
    VISITED.set(VISITED.get() + count);
}
