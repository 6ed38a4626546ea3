//! Catches the signals that `wardroom run` forwards to its program. Signals that the kernel sends because of this
//! process's own children or pipes are not forwarded.

use std::fmt;

use signal_hook::consts::{SIGCHLD, SIGCONT, SIGHUP, SIGINT, SIGPIPE, SIGQUIT, SIGTERM, SIGWINCH};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use tokio::sync::mpsc;
use wardroom_commands::arguments::FORWARDED_SIGNALS;
use wardroom_report::Report;

/// The signals with which a user ends a program. SIGHUP may also ask it to reload.
pub const TERMINATING_SIGNALS: [i32; 3] = [SIGINT, SIGQUIT, SIGTERM];

#[derive(Clone, Copy)]
pub struct CaughtSignal {
    pub number: i32,
    /// Whether the terminal has sent it, and not a process.
    pub is_from_terminal: bool,
}

pub struct Signals {
    pub incoming: mpsc::UnboundedReceiver<CaughtSignal>,
    /// The signals that were ignored when this process started, for example by `nohup`. They end neither this process
    /// nor its program. They are still forwarded, because the program can set a handler.
    pub ignored: Vec<i32>,
}

impl Signals {
    /// Starts to catch the signals, so that they no longer end this process.
    pub fn catch() -> Result<Self, Report> {
        let ignored = ignored(&std::fs::read_to_string("/proc/self/status").unwrap_or_default());
        // While SIGCHLD is ignored, the kernel discards the status of the program.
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

    /// Waits for the next signal that ends a program. Used while no program is running.
    pub async fn next_fatal(&mut self) -> i32 {
        loop {
            let number = self.next_not_ignored().await;
            if number != SIGCONT && number != SIGWINCH {
                return number;
            }
        }
    }

    /// Waits for a request to end. Used between two runs of a program, for which the other signals are meant.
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

/// The ignored signals in a text of `/proc/PID/status`. Rust's runtime ignores SIGPIPE before `main`, so it says
/// nothing about the caller.
fn ignored(status: &str) -> Vec<i32> {
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    (1..=64).filter(|number| *number != SIGPIPE && mask.unwrap_or(0) >> (number - 1) & 1 == 1).collect()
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
    /// Returns the exit code, or ends this process by the same signal. A shell stops a script after ctrl-c only if the
    /// command has ended by that signal, not if it has exited with 130.
    pub fn pass_to_caller(self) -> u8 {
        match self {
            Self::Exited(code) => code,
            Self::Signalled(number) => {
                // The first process of a container cannot end by a signal of its own.
                if std::process::id() != 1 {
                    // Fails for a signal that the library does not know. The exit code names it then.
                    let _ = signal_hook::low_level::emulate_default_handler(number);
                }
                u8::try_from(128 + number).unwrap_or(u8::MAX)
            }
        }
    }
}
