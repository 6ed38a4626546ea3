//! Describes the keys around one value, from the unlock key to the key of its version. `core/keys/DESIGN.md` has the
//! hierarchy.

use wardroom_api::ClusterView;
use wardroom_api::audit::{UnlockEpoch, UnlockKeyForm};
use wardroom_api::v1::Secret;
use wardroom_view::keys::{self, ManagerKeyInfo};
use wardroom_view::{Capabilities, copies, format, time};

use super::theft::Protection;
use super::{AUTOLOCK, LOCK, ROTATE_DISK_KEYS, ROTATE_KEY, ROTATE_ROOT, SHOW_UNLOCK_KEY, values};
use crate::input::{Code, char_key, key};
use crate::model::key_cache::{Item, Opens, Theft};
use crate::model::screen_cache::ScreenCache;
use crate::model::{ListId, Model, ScreenId, Tab};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, when};
use crate::rows::lists::actions;
use crate::rows::lists::cluster::raft;
use crate::rows::{Description, Destination, Row, Selection, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, plain};

pub static KEYS: Description = Description {
    tabs: &[Tab::new(3, "Keys", ScreenId::Keys)],
    across: Some(ListId::KeyValues),
    filters: Some(ListId::KeyValues),
    gather,
    select,
    details,
    open,
    actions: &[
        actions::OPEN,
        ROTATE_KEY.only_if(|_, row| row.key != MASTER),
        Binding::new("next", &[key(Code::Tab)], Action::Next).bar("next pane").help("the next list on this screen"),
        Binding::new("right", &[key(Code::Right)], Action::Right).help("show the next secret"),
        Binding::new("left", &[key(Code::Left)], Action::Left).help("show the previous secret"),
        Binding::new("filter", &[char_key('/')], Action::Filter).bar("another secret").help("show a secret by name"),
        SHOW_UNLOCK_KEY,
        AUTOLOCK,
        LOCK,
        ROTATE_DISK_KEYS,
        ROTATE_ROOT,
        actions::SHOW_JOIN_TOKEN,
    ],
    ..Description::new(table)
};

// The keys of the rows. `r` finds what to rotate by the part before the slash.
const UNLOCK: &str = "unlock-key";
const DISK: &str = "disk/";
const SWARM_DISKS: &str = "unreported";
pub const MASTER: &str = "master";
pub const VERSION: &str = "secret/chosen";

/// A younger key has no age worth showing.
const NEW_MS: i64 = 60_000;

/// One key. It contains what it encrypts.
pub struct Layer {
    pub key: String,
    /// The manager that has this disk key.
    pub hostname: Option<String>,
    pub name: String,
    /// The colour that tells it from the other layers.
    pub tone: Tone,
    /// A short fact, such as its age.
    pub note: String,
    pub purpose: String,
    /// The size of what it encrypts, if that is known.
    pub bytes: Option<u64>,
    pub alert: Option<Alert>,
    /// Whether it protects nothing, or nobody knows its state.
    pub is_broken: bool,
}

/// What is wrong with a key, or is happening to it.
pub enum Alert {
    /// With the step that is running, from 1.
    Replacing(u64),
    Warning(String),
    Failure(String),
}

impl Alert {
    pub fn symbol(&self) -> &'static str {
        match self {
            Self::Replacing(_) => symbol::UNDER_WAY,
            Self::Warning(_) => symbol::WARNING,
            Self::Failure(_) => symbol::BAD,
        }
    }

    pub fn tone(&self) -> Tone {
        match self {
            Self::Replacing(_) => Tone::Accent,
            Self::Warning(_) => Tone::Warning,
            Self::Failure(_) => Tone::Bad,
        }
    }

    pub fn text(&self) -> String {
        match self {
            Self::Replacing(step) => format!("changing its key, step {step} of {}", keys::STEPS.len()),
            Self::Warning(text) | Self::Failure(text) => text.clone(),
        }
    }
}

impl Layer {
    fn new(key: impl Into<String>, name: impl Into<String>, tone: Tone, purpose: impl Into<String>) -> Self {
        let (key, name, purpose) = (key.into(), name.into(), purpose.into());
        Self {
            key,
            hostname: None,
            name,
            tone,
            note: String::new(),
            purpose,
            bytes: None,
            alert: None,
            is_broken: false,
        }
    }

    /// Whether a thief who has this can decrypt what the key protects.
    pub fn is_opened_by(&self, theft: &Theft) -> bool {
        let is_master_or_inside = self.key == MASTER || self.key == VERSION;
        match (&theft.item, theft.opens) {
            (Item::UnlockKey, _) => self.key == UNLOCK,
            (Item::Disk | Item::DiskAndKey, Opens::Everything) => true,
            // A backup has the master key, and so does a machine that joins as a manager.
            (Item::BackupAndKey, _) | (Item::JoinToken(_), Opens::Everything) => is_master_or_inside,
            // The others get values that a manager has decrypted for them.
            _ => false,
        }
    }
}

/// All layers from the outside in, with one disk key for each manager.
pub fn all(model: &Model) -> Vec<Layer> {
    let mut layers = vec![unlock_key(model)];
    if !Capabilities::of(&model.cluster).reports_disk_keys {
        let purpose = "each manager's key encrypts its log";
        let note = "not reported by Docker".to_owned();
        layers.push(Layer { note, ..Layer::new(SWARM_DISKS, "Disk keys", Tone::FirstTask, purpose) });
        return layers;
    }
    layers.extend(keys::of_managers(&model.cluster).iter().map(|manager| disk_key(model, manager)));
    layers.extend([master_key(model), version_key(values::chosen(model))]);
    layers
}

fn unlock_key(model: &Model) -> Layer {
    let view = &model.cluster;
    let capabilities = Capabilities::of(view);
    let purpose =
        if capabilities.has_master_key { "encrypts disk keys and master key" } else { "encrypts each disk key" };
    let mut layer = Layer::new(UNLOCK, "Unlock key", Tone::ThirdTask, purpose);
    let protection = Protection::of(view);
    layer.is_broken = protection.is_readable();
    layer.alert = match protection {
        Protection::Off => Some(Alert::Warning("autolock is off: disks are readable".to_owned())),
        _ if !keys::is_unlock_key_active(view) => Some(Alert::Warning("the new key is not confirmed yet".to_owned())),
        Protection::Lacking(names) => Some(Alert::Warning(format!("not in use on {}", copies::list(&names)))),
        Protection::Unconfirmed | Protection::Unknown | Protection::Full => None,
    };
    layer.note = match &model.screen_cache.keys.unlock_key_form {
        _ if !keys::autolock(view) && !capabilities.always_has_unlock_key => "none".to_owned(),
        _ if !keys::autolock(view) => "unencrypted on disk".to_owned(),
        _ if layer.is_broken => String::new(),
        Some(form @ UnlockKeyForm::Shares { .. }) => format!("not on disk; last shown {form}"),
        _ => "not on disk; kept by the admins".to_owned(),
    };
    layer
}

fn disk_key(model: &Model, manager: &ManagerKeyInfo<'_>) -> Layer {
    let hostname = &manager.node.hostname;
    let uses = manager.live().into_iter().flat_map(|live| &live.uses);
    let bytes: u64 = uses.map(|used| used.log_bytes.saturating_add(used.snapshot_bytes)).sum();
    let purpose = "encrypts log and snapshots";
    let note = match manager.dek_since_ms() {
        0 => String::new(),
        since_ms if model.now_ms.saturating_sub(since_ms) < NEW_MS => "just created".to_owned(),
        since_ms => format!("{} old", time::long(model.now_ms.saturating_sub(since_ms))),
    };
    Layer {
        hostname: Some(hostname.clone()),
        note,
        bytes: if bytes == 0 { None } else { Some(bytes) },
        alert: disk_alert(model, manager),
        is_broken: manager.unreachable,
        ..Layer::new(format!("{DISK}{}", manager.node.id), format!("Disk key of {hostname}"), Tone::FirstTask, purpose)
    }
}

fn disk_alert(model: &Model, manager: &ManagerKeyInfo<'_>) -> Option<Alert> {
    if let Some(error) = manager.trouble() {
        return Some(Alert::Failure(error.to_owned()));
    }
    if let Some(pending) = manager.pending() {
        return Some(Alert::Replacing(keys::step_number(&pending.step)));
    }
    let warning = match (manager.unreachable, manager.outdated_unlock_key(&model.cluster)) {
        (true, Some(_)) => "unreachable; old unlock key",
        (true, None) => "unreachable",
        (false, Some(_)) => "still needs an old unlock key",
        (false, None) if !manager.is_known() => "no report yet",
        (false, None) if (1..=model.now_ms).contains(&manager.dek_due_ms()) => "due for rotation",
        (false, None) => return None,
    };
    Some(Alert::Warning(warning.to_owned()))
}

fn master_key(model: &Model) -> Layer {
    let purpose = match model.cluster.left_out.all {
        0 => format!("encrypts {}", format::count(model.screen_cache.keys.version_keys, "version key")),
        _ => "encrypts the version keys".to_owned(),
    };
    let note = "one for the cluster".to_owned();
    Layer { note, alert: master_alert(&model.cluster), ..Layer::new(MASTER, "Master key", Tone::SecondTask, purpose) }
}

fn master_alert(view: &ClusterView) -> Option<Alert> {
    let mismatched = keys::mismatched_master_keys(view, view.cluster.as_ref()?);
    if mismatched.is_empty() {
        return None;
    }
    Some(Alert::Failure(format!("{} has a different key: restore that manager", mismatched.join(", "))))
}

fn version_key(secret: Option<&Secret>) -> Layer {
    let layer = |name: &str, purpose: &str| Layer::new(VERSION, name, Tone::FourthTask, purpose);
    let Some(secret) = secret else { return layer("Version key", "encrypts one value") };
    let Some(version) = secret.current_version() else {
        return Layer { is_broken: true, ..layer("Version key", "no version is current") };
    };
    let number = version.number;
    let (note, bytes) = (format!("only for v{number}"), Some(version.size.into()));
    Layer { note, bytes, ..layer(&format!("Key of v{number}"), "XChaCha20-Poly1305") }
}

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let view = &model.cluster;
    screen_cache.keys.version_keys = model.secrets.entries().iter().map(|entry| entry.data_keys).sum();
    // The cluster does not store whether the key was split, but each reading is on record.
    let epoch = UnlockEpoch(keys::unlock_epoch(view));
    let mut readings = view.audit.values().filter(|it| it.action == "unlock-key.read" && it.outcome == "ok");
    let last_reading = readings.rfind(|record| UnlockEpoch::parse(&record.object) == Some(epoch));
    screen_cache.keys.unlock_key_form = last_reading.and_then(|record| UnlockKeyForm::parse(&record.detail));
}

fn table(model: &Model) -> Table<'_> {
    let row = |layer: Layer| Row::new(layer.key, layer.name).problem(layer.alert.is_some());
    let cells = |key: &str| Some(vec![plain(all(model).into_iter().find(|layer| layer.key == key)?.name)]);
    Table::new([Column::untitled()], move || all(model).into_iter().map(row).collect(), cells)
}

fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    if row.key == VERSION {
        row.secret = values::chosen(model);
    } else if let Some(id) = row.key.strip_prefix(DISK) {
        row.node = model.cluster.nodes.get(id);
    }
}

fn open(model: &Model, row: &Selection<'_>) -> Option<Destination> {
    if row.key == UNLOCK && !model.read_only() {
        return Some(Destination::UnlockKey);
    }
    Destination::secret(model, row).or_else(|| Destination::node(model, row))
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let explain = |title: &str, text: &str| Details::new(title, vec![("", plain(text))]);
    match row.key {
        UNLOCK => Some(unlock_key_details(model)),
        SWARM_DISKS => Some(explain("Disk keys", "A Docker Swarm does not report anything about its disk keys.")),
        MASTER => Some(explain(
            "Master key",
            "The master key encrypts the key of each version, and is never rotated. Every manager stores it, \
             encrypted with the unlock key.",
        )),
        VERSION => Some(explain(
            "Version key",
            "Each version of a secret has its own key, which is erased when the version is destroyed. Rotating the \
             secret creates a new version with a new key.",
        )),
        _ => raft::manager_details(model, row),
    }
}

fn unlock_key_details(model: &Model) -> Details {
    let autolock = if keys::autolock(&model.cluster) {
        "on: a manager that restarts waits until somebody enters the key"
    } else {
        "off: each manager's disk holds the key to its own data"
    };
    let mut facts = vec![("autolock", plain(autolock))];
    if let Some(cluster_keys) = keys::of_cluster(&model.cluster) {
        facts.extend([
            (
                "generation",
                plain(format!("{}; increases with each rotation of this key", keys::unlock_epoch(&model.cluster))),
            ),
            ("created", when(model, cluster_keys.unlock_key_since_ms)),
            ("confirmed", when(model, cluster_keys.unlock_key_kept_at_ms)),
        ]);
    }
    Details::new("Unlock key", facts)
}
