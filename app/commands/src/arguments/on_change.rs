//! Parses `wardroom run --on-change`.

use std::str::FromStr;

use super::ValueError;

/// The signals that are forwarded to the program: HUP, INT, QUIT, USR1, USR2, ALRM, TERM, CONT and WINCH.
pub const FORWARDED_SIGNALS: [i32; 9] = [1, 2, 3, 10, 12, 14, 15, 18, 28];

/// The number of the signal with a name such as `HUP` or `sighup`. Returns `None` unless it is one of the signals that
/// `wardroom run` passes on to its program.
fn signal_number(name: &str) -> Option<i32> {
    let name = name.to_ascii_uppercase();
    let short = name.strip_prefix("SIG").unwrap_or(&name);
    let signal: nix::sys::signal::Signal = format!("SIG{short}").parse().ok()?;
    let number = signal as i32;
    FORWARDED_SIGNALS.contains(&number).then_some(number)
}

/// How the program that `run` has started is told that one of its secrets has a new version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnChange {
    Restart,
    /// Sends the signal with this number.
    Signal(i32),
}

impl FromStr for OnChange {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        if text == "restart" {
            return Ok(Self::Restart);
        }
        let Some(("signal", name)) = text.split_once([':', '=']) else {
            return Err(ValueError::OnChange);
        };
        signal_number(name).map(Self::Signal).ok_or(ValueError::OnChange)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn on_change_is_parsed_as_in_a_grant() {
        assert_eq!("restart".parse(), Ok(OnChange::Restart));
        assert_eq!("signal:HUP".parse(), Ok(OnChange::Signal(1)));
        assert_eq!("signal:SIGUSR1".parse(), Ok(OnChange::Signal(10)));
        assert!("swap".parse::<OnChange>().is_err() && "signal:KILL".parse::<OnChange>().is_err());
    }
}
