//! Forwards signals, terminal control and exit status between `wardroom run` and its program. The shell sees the same
//! stops and exit codes as if it had started the program itself.

use std::io::IsTerminal;

use nix::sys::signal::{SigSet, SigmaskHow};
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitIdStatus, getpgrp, kill_process, kill_process_group, waitid,
};
use rustix::termios::{tcgetpgrp, tcsetpgrp};
use tokio::sync::mpsc;
use wardroom_report::Report;

use super::grants::EnvVariable;
use super::signals::{CaughtSignal, Signals, Termination};
use super::start_program::ProgramLaunch;

/// The child process that `wardroom run` has started for the user's program.
pub struct Child {
    pid: Pid,
    mode: TerminalMode,
    events: mpsc::UnboundedReceiver<ChildEvent>,
}

/// How the program is connected to the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TerminalMode {
    /// The program has its own process group, which is in the foreground. Only the program receives terminal input.
    Foreground,
    /// There is no controlling terminal, and the program has its own process group.
    Detached,
    /// The program stays in the process group of this process, which may include a whole pipeline or script. The
    /// terminal sends its signals to all processes of that group.
    Shared,
}

impl TerminalMode {
    /// Chooses the mode from the terminal and the process group of this process.
    fn detect() -> Self {
        let is_interactive = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
        // If another process leads our process group, we were probably started by a script. The script must still
        // receive Ctrl-C and Ctrl-Z, so we must not give the terminal to the program alone.
        //
        // The group id is 0 if the leader is in another PID namespace. nix can return that, but rustix cannot.
        let is_group_leader = nix::unistd::getpgrp() == nix::unistd::getpid();
        if is_interactive && is_group_leader && is_in_foreground(getpgrp()) {
            Self::Foreground
        } else if std::fs::File::open("/dev/tty").is_err() {
            Self::Detached
        } else {
            Self::Shared
        }
    }
}

enum ChildEvent {
    Stopped(Signal),
    Ended(Termination),
}

impl Child {
    /// Starts the program. In an interactive shell, also makes it the terminal's foreground job.
    pub fn start(launch: &ProgramLaunch, command: &[String], variables: &[EnvVariable]) -> Result<Self, Report> {
        let mode = TerminalMode::detect();
        let has_own_group = mode != TerminalMode::Shared;
        let process = launch.start(command, variables, has_own_group)?;
        let pid = Pid::from_child(&process);
        let child = Self { pid, mode, events: watch_process(pid) };
        child.move_to_foreground();
        Ok(child)
    }

    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// Waits until the program exits, and forwards signals to it in the meantime.
    pub async fn wait(mut self, signals: &mut Signals) -> Result<Termination, Report> {
        loop {
            tokio::select! {
                status = self.wait_for_exit() => return status,
                caught = signals.next_any() => self.forward_signal(caught),
            }
        }
    }

    /// Waits until the program exits. Whenever the program is stopped, as by Ctrl-Z, this process stops with it.
    /// This method is cancel safe.
    pub async fn wait_for_exit(&mut self) -> Result<Termination, Report> {
        let status = loop {
            match self.events.recv().await {
                Some(ChildEvent::Stopped(signal)) => self.stop_with_program(signal),
                Some(ChildEvent::Ended(status)) => break Ok(status),
                None => break Err(Report::failure("the state of the program is unknown")),
            }
        };
        self.reclaim_terminal();
        status
    }

    /// Sends the signal to the program, unless the program has already received it directly.
    pub fn forward_signal(&self, caught: CaughtSignal) {
        if !self.has_received(caught) {
            self.send_signal(caught.number);
        }
    }

    /// Whether the program has already received this signal directly. That happens if the program shares our process
    /// group and the signal goes to the whole group, as with Ctrl-C.
    fn has_received(&self, caught: CaughtSignal) -> bool {
        let is_for_group = match Signal::from_named_raw(caught.number) {
            Some(Signal::INT | Signal::QUIT | Signal::WINCH) => caught.is_from_terminal,
            Some(Signal::CONT) => true,
            _ => false,
        };
        self.mode == TerminalMode::Shared && is_for_group
    }

    pub fn send_signal(&self, number: i32) {
        if let Some(signal) = Signal::from_named_raw(number) {
            // This fails if the program has just exited, in which case `wait_for_exit` reports the exit.
            let _ = kill_process(self.pid, signal);
        }
    }

    /// Stops this process after the program has stopped, so that the shell sees a stopped job. When the shell continues
    /// this process, continues the program, too.
    fn stop_with_program(&self, signal: Signal) {
        if self.mode == TerminalMode::Shared {
            // The terminal has stopped this process with the program, and will continue both.
            return;
        }
        // If the program used the terminal before we moved it to the foreground, the kernel stopped it with SIGTTIN or
        // SIGTTOU. The user did not ask for that stop, so we just continue the program.
        let used_terminal_too_early = matches!(signal, Signal::TTIN | Signal::TTOU) && is_in_foreground(self.pid);
        if !used_terminal_too_early {
            self.reclaim_terminal();
            let _ = kill_process(rustix::process::getpid(), Signal::STOP);
        }
        self.move_to_foreground();
        let _ = kill_process_group(self.pid, Signal::CONT);
    }

    /// Moves the program to the foreground of the terminal, unless the shell has put this job in the background.
    fn move_to_foreground(&self) {
        if self.mode == TerminalMode::Foreground && (is_in_foreground(getpgrp()) || is_in_foreground(self.pid)) {
            set_foreground(self.pid);
        }
    }

    /// Moves this process back to the foreground of the terminal if the program is there.
    fn reclaim_terminal(&self) {
        if self.mode == TerminalMode::Foreground && is_in_foreground(self.pid) {
            set_foreground(getpgrp());
        }
    }
}

/// Returns a channel that gets an event each time the process is suspended (as by Ctrl-Z), and one when it exits.
///
/// This spawns a thread, because we learn of suspensions from `waitid`, which blocks.
fn watch_process(pid: Pid) -> mpsc::UnboundedReceiver<ChildEvent> {
    let (sender, receiver) = mpsc::unbounded_channel();
    std::thread::spawn(move || {
        loop {
            let event = match waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::STOPPED) {
                Ok(Some(status)) => event_from_status(&status),
                Ok(None) | Err(Errno::INTR) => continue,
                Err(_) => return,
            };
            let has_exited = matches!(event, ChildEvent::Ended(_));
            if sender.send(event).is_err() || has_exited {
                return;
            }
        }
    });
    receiver
}

fn event_from_status(status: &WaitIdStatus) -> ChildEvent {
    if let Some(signal) = status.stopping_signal() {
        return ChildEvent::Stopped(Signal::from_named_raw(signal).unwrap_or(Signal::STOP));
    }
    if let Some(number) = status.terminating_signal() {
        return ChildEvent::Ended(Termination::Signalled(number));
    }
    let code = status.exit_status().unwrap_or_default();
    ChildEvent::Ended(Termination::Exited(u8::try_from(code & 0xff).unwrap_or(u8::MAX)))
}

/// Whether standard input is a terminal with this process group in the foreground.
fn is_in_foreground(group: Pid) -> bool {
    tcgetpgrp(rustix::stdio::stdin()).is_ok_and(|foreground_group| foreground_group == group)
}

/// Makes `group` the terminal's foreground process group.
///
/// We may be in the background when we do this, and the kernel would then suspend us with SIGTTOU. That signal is
/// therefore blocked during the call.
fn set_foreground(group: Pid) {
    let mut blocked_signals = SigSet::empty();
    blocked_signals.add(nix::sys::signal::Signal::SIGTTOU);
    let Ok(previous_mask) = blocked_signals.thread_swap_mask(SigmaskHow::SIG_BLOCK) else {
        return;
    };
    // Ignore errors: the terminal may be closed.
    let _ = tcsetpgrp(rustix::stdio::stdin(), group);
    let _ = previous_mask.thread_set_mask();
}
