//! Sends log lines to a file while the console runs, otherwise to standard error. Third-party crates log only warnings
//! and errors, because their lower levels print protocol data, which can contain secret values.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Mutex;

use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{fmt, registry};

/// The environment variable that sets the log level of wardroom's crates: `error`, `warn`, `info`, `debug` or `trace`.
const LEVEL_VARIABLE: &str = "WARDROOM_LOG";

/// Writes log lines to a file that only its owner can read. If the file cannot be opened, there is no log.
pub fn to_file(path: &Path) -> io::Result<()> {
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    let layer = fmt::layer().with_ansi(false).with_writer(Mutex::new(file));
    // This only fails if the process has set up logging before, in which case the first destination stays in use.
    let _ = registry().with(layer).with(level_filter(Level::INFO)).try_init();
    Ok(())
}

/// Writes log lines to standard error: by default, only warnings and errors.
pub fn to_stderr() {
    let layer = fmt::layer().with_ansi(false).with_target(false).with_writer(io::stderr);
    let _ = registry().with(layer).with(level_filter(Level::WARN)).try_init();
}

/// Writes the log of a daemon to standard error. Omits timestamps if that goes to the journal, which adds its own.
pub fn to_journal() {
    let layer = fmt::layer().with_ansi(false).with_target(false).with_writer(io::stderr);
    let registry = registry().with(level_filter(Level::INFO));
    // This only fails if logging is already set up.
    let _ = if std::env::var_os("JOURNAL_STREAM").is_some() {
        registry.with(layer.without_time()).try_init()
    } else {
        registry.with(layer).try_init()
    };
}

/// Returns the log level of each crate. wardroom's crates use `default_level`, unless the environment sets another.
fn level_filter(default_level: Level) -> Targets {
    let level = match std::env::var(LEVEL_VARIABLE) {
        Ok(text) => text.parse().unwrap_or(default_level),
        Err(_) => default_level,
    };
    Targets::new()
        .with_default(LevelFilter::WARN)
        // openraft warns about every late response, which floods the log during elections. The manager logs the
        // important Raft events itself.
        .with_target("openraft", LevelFilter::OFF)
        .with_target("wardroom", level)
}
