//! Catches the signals that `wardroom run` forwards to its program. Signals that the kernel sends because of this
//! process's own children or pipes are not forwarded.

use std::fmt;

use signal_hook::consts::{SIGCHLD, SIGCONT, SIGHUP, SIGINT, SIGPIPE, SIGQUIT, SIGTERM, SIGWINCH};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use tokio::sync::mpsc;
use wardroom_commands::arguments::FORWARDED_SIGNALS;
use wardroom_report::Report;

/// The signals with which a user terminates a program. SIGHUP is not among them, because it can also mean "reload".
pub const TERMINATING_SIGNALS: [i32; 3] = [SIGINT, SIGQUIT, SIGTERM];

#[derive(Clone, Copy)]
pub struct CaughtSignal {
    pub number: i32,
    /// Whether the signal comes from the terminal, as after Ctrl-C, and not from another process.
    pub is_from_terminal: bool,
}

/// The signals that this process catches, in the order of their arrival.
pub struct Signals {
    pub incoming: mpsc::UnboundedReceiver<CaughtSignal>,
    /// The signals that were ignored when this process started, for example because of `nohup`. They terminate neither
    /// this process nor its program. They are still forwarded, because the program may install a handler for them.
    pub ignored: Vec<i32>,
}

impl Signals {
    /// Starts to catch the signals, so that they no longer kill this process.
    pub fn catch() -> Result<Self, Report> {
        let process_status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ignored = parse_ignored_signals(&process_status);
        // Catch SIGCHLD, too: if it stayed ignored, the kernel would discard the exit status of the program.
        let mut listener = SignalsInfo::<WithRawSiginfo>::new(FORWARDED_SIGNALS.into_iter().chain([SIGCHLD]))
            .map_err(|error| Report::failure(format!("cannot listen for signals: {error}")))?;

        let (sender, incoming) = mpsc::unbounded_channel();
        std::thread::spawn(move || {
            for info in listener.forever().filter(|info| info.si_signo != SIGCHLD) {
                let caught =
                    CaughtSignal { number: info.si_signo, is_from_terminal: info.si_code == nix::libc::SI_KERNEL };
                if sender.send(caught).is_err() {
                    return;
                }
            }
        });
        Ok(Self { incoming, ignored })
    }

    /// Waits for a signal that would have killed this process if it were not caught, and returns its number. Use this
    /// while there is no program to forward signals to.
    pub async fn next_fatal(&mut self) -> i32 {
        loop {
            let number = self.next_not_ignored().await;
            if number != SIGCONT && number != SIGWINCH {
                return number;
            }
        }
    }

    /// Like [`Self::next_fatal`], but calls `reload` for a SIGHUP, unless it means that the terminal has closed.
    pub async fn until_fatal(&mut self, reload: impl Fn()) {
        loop {
            match self.next_any().await {
                CaughtSignal { number: SIGHUP, is_from_terminal: false } => reload(),
                CaughtSignal { number, .. }
                    if [SIGCONT, SIGWINCH].contains(&number) || self.ignored.contains(&number) => {}
                CaughtSignal { .. } => return,
            }
        }
    }

    /// Waits for SIGHUP, SIGINT, SIGQUIT or SIGTERM, and returns its number.
    ///
    /// Use this while the program is being restarted. Other signals, such as SIGUSR1, are meant for the program, so
    /// they are dropped instead of ending this process.
    pub async fn next_termination_request(&mut self) -> i32 {
        loop {
            let number = self.next_not_ignored().await;
            if number == SIGHUP || TERMINATING_SIGNALS.contains(&number) {
                return number;
            }
        }
    }

    pub async fn next_not_ignored(&mut self) -> i32 {
        loop {
            let number = self.next_any().await.number;
            if !self.ignored.contains(&number) {
                return number;
            }
        }
    }

    pub async fn next_any(&mut self) -> CaughtSignal {
        match self.incoming.recv().await {
            Some(caught) => caught,
            None => std::future::pending().await,
        }
    }
}

/// Returns the ignored signals from the contents of `/proc/PID/status`. Omits SIGPIPE, because Rust's runtime always
/// ignores it, whether or not the parent process did.
fn parse_ignored_signals(status: &str) -> Vec<i32> {
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    let Some(mask) = mask else { return Vec::new() };
    // The lowest bit of the mask stands for signal 1.
    (1..=64).filter(|number| *number != SIGPIPE && (mask >> (number - 1)) & 1 == 1).collect()
}

/// How a program has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Termination {
    Exited(u8),
    Signalled(i32),
}

impl fmt::Display for Termination {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exited(code) => write!(formatter, "exited with code {code}"),
            Self::Signalled(number) => write!(formatter, "was killed by signal {number}"),
        }
    }
}

impl Termination {
    /// Returns the program's exit code, or kills this process with the signal that killed the program. The difference
    /// matters after Ctrl-C: a shell aborts its script if SIGINT killed a command, but not if it exited with 130.
    pub fn pass_to_caller(self) -> u8 {
        match self {
            Self::Exited(code) => code,
            Self::Signalled(number) => {
                // PID 1, the first process of a container, cannot be killed by a signal that it sends to itself.
                if std::process::id() != 1 {
                    // This fails for a signal that the library does not know. The exit code below then identifies it.
                    let _ = signal_hook::low_level::emulate_default_handler(number);
                }
                u8::try_from(128 + number).unwrap_or(u8::MAX)
            }
        }
    }
}
