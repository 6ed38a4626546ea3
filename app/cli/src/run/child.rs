//! Forwards signals, terminal control and exit status between `wardroom run` and its program. The shell sees the same
//! stops and exit codes as if it had started the program itself.

use std::io::IsTerminal;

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

pub struct Child {
    pid: Pid,
    mode: TerminalMode,
    events: mpsc::UnboundedReceiver<ChildEvent>,
}

/// How the program is connected to the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TerminalMode {
    /// In its own process group in the foreground: only the program receives the input.
    Foreground,
    /// In its own process group without terminal input.
    Detached,
    /// In the process group of this process, which can be a whole pipeline or script: the terminal sends signals to the
    /// whole group.
    Shared,
}

impl TerminalMode {
    fn here() -> Self {
        let both = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
        // A script that has started this process must receive ctrl-c and ctrl-z, too.
        // In a PID namespace, the group has no id if its leader is outside. Only nix can return that.
        let leads_group = nix::unistd::getpgrp() == nix::unistd::getpid();
        if both && leads_group && is_in_foreground(getpgrp()) {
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
    pub fn start(launch: &ProgramLaunch, program: &[String], variables: &[EnvVariable]) -> Result<Self, Report> {
        let mode = TerminalMode::here();
        let started = launch.start(program, variables, mode != TerminalMode::Shared)?;
        let pid = Pid::from_child(&started);
        let child = Self { pid, mode, events: Self::events(pid) };
        child.move_to_foreground();
        Ok(child)
    }

    pub fn pid(&self) -> Pid {
        self.pid
    }

    /// Passes signals on to the program until it ends.
    pub async fn wait(mut self, signals: &mut Signals) -> Result<Termination, Report> {
        loop {
            tokio::select! {
                status = self.end() => return status,
                caught = signals.next_any() => self.pass_on(caught),
            }
        }
    }

    /// Waits for the end of the program, and stops and continues with it meanwhile. The future can be dropped.
    pub async fn end(&mut self) -> Result<Termination, Report> {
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

    pub fn pass_on(&self, caught: CaughtSignal) {
        if !self.has_received(caught) {
            self.send(caught.number);
        }
    }

    /// Whether the terminal or the shell has sent this signal to the whole process group, with the program in it.
    fn has_received(&self, caught: CaughtSignal) -> bool {
        let is_for_group = match Signal::from_named_raw(caught.number) {
            Some(Signal::INT | Signal::QUIT | Signal::WINCH) => caught.is_from_terminal,
            signal => signal == Some(Signal::CONT),
        };
        self.mode == TerminalMode::Shared && is_for_group
    }

    pub fn send(&self, number: i32) {
        if let Some(signal) = Signal::from_named_raw(number) {
            // Ignore errors: the program may have just exited, which is reported next.
            let _ = kill_process(self.pid, signal);
        }
    }

    /// Stops this process, too, so that the shell sees a stopped job and can continue both.
    fn stop_with_program(&self, signal: Signal) {
        if self.mode == TerminalMode::Shared {
            // The terminal has stopped this process with the program, and will continue both.
            return;
        }
        let reads_too_early = matches!(signal, Signal::TTIN | Signal::TTOU) && is_in_foreground(self.pid);
        if !reads_too_early {
            self.reclaim_terminal();
            let _ = kill_process(rustix::process::getpid(), Signal::STOP);
        }
        self.move_to_foreground();
        let _ = kill_process_group(self.pid, Signal::CONT);
    }

    /// Moves the program to the foreground of the terminal if this process was there.
    fn move_to_foreground(&self) {
        if self.mode == TerminalMode::Foreground && (is_in_foreground(getpgrp()) || is_in_foreground(self.pid)) {
            set_foreground(self.pid);
        }
    }

    fn reclaim_terminal(&self) {
        if self.mode == TerminalMode::Foreground && is_in_foreground(self.pid) {
            set_foreground(getpgrp());
        }
    }

    /// Waits in a thread, because only a blocking call reports stops. The thread ends with the program.
    fn events(pid: Pid) -> mpsc::UnboundedReceiver<ChildEvent> {
        let (sender, receiver) = mpsc::unbounded_channel();
        std::thread::spawn(move || {
            loop {
                let events = match waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::STOPPED) {
                    Ok(Some(status)) => of_status(&status),
                    Ok(None) | Err(Errno::INTR) => continue,
                    Err(_) => return,
                };
                let over = !matches!(events, ChildEvent::Stopped(_));
                if sender.send(events).is_err() || over {
                    return;
                }
            }
        });
        receiver
    }
}

fn of_status(status: &WaitIdStatus) -> ChildEvent {
    if let Some(signal) = status.stopping_signal() {
        return ChildEvent::Stopped(Signal::from_named_raw(signal).unwrap_or(Signal::STOP));
    }
    if let Some(number) = status.terminating_signal() {
        return ChildEvent::Ended(Termination::Signalled(number));
    }
    let status = status.exit_status().unwrap_or_default();
    ChildEvent::Ended(Termination::Exited(u8::try_from(status & 0xff).unwrap_or(u8::MAX)))
}

/// Whether standard input is a terminal with this process group in the foreground.
fn is_in_foreground(group: Pid) -> bool {
    tcgetpgrp(rustix::stdio::stdin()).is_ok_and(|front| front == group)
}

/// Moves a process group to the foreground. The kernel would stop a background process that does this, unless SIGTTOU
/// is blocked.
fn set_foreground(group: Pid) {
    let mut quiet = nix::sys::signal::SigSet::empty();
    quiet.add(nix::sys::signal::Signal::SIGTTOU);
    let Ok(before) = quiet.thread_swap_mask(nix::sys::signal::SigmaskHow::SIG_BLOCK) else {
        return;
    };
    // Ignore errors: the terminal may be closed.
    let _ = tcsetpgrp(rustix::stdio::stdin(), group);
    let _ = before.thread_set_mask();
}
