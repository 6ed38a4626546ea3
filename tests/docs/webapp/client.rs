//! Runs the guide's loop of requests, and checks its output. Every request uses a new connection and prints one line.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Child;

use harness::until::until;
use rustix::process::{Pid, Signal, kill_process_group};

use super::site::Site;

/// So many responses in a row are very unlikely to come from only one of the app's two tasks.
const IN_A_ROW: usize = 10;

pub(super) struct Client {
    shell: Child,
    output: PathBuf,
}

impl Client {
    pub(super) fn start(site: &Site, script: &str) -> Self {
        let output = site.path("responses");
        let file = File::options().create(true).append(true).open(&output).unwrap();
        let mut shell = site.shell(script);
        shell.process_group(0).stdout(file.try_clone().unwrap()).stderr(file);
        Self { shell: shell.spawn().unwrap(), output }
    }

    fn responses(&self) -> Vec<String> {
        let text = fs::read_to_string(&self.output).unwrap();
        let complete = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        complete.map(str::to_owned).collect()
    }

    /// Waits for new responses, which must all show this account. Fails if any request has failed since the start.
    #[track_caller]
    pub(super) fn await_responses(&self, account: &str) {
        // The request that is in progress was sent before this call.
        let first = self.responses().len() + 1;
        let all = until("more responses", || Some(self.responses()).filter(|all| all.len() >= first + IN_A_ROW));
        let failed: Vec<_> = all.iter().filter(|line| *line != "shop_1" && *line != "shop_2").collect();
        assert!(failed.is_empty(), "{} of {} requests failed: {failed:#?}", failed.len(), all.len());
        assert!(all[first..].iter().all(|line| line == account), "not all from {account}: {:?}", &all[first..]);
    }
}

impl Drop for Client {
    #[expect(clippy::print_stderr, reason = "--nocapture shows how many requests were sent")]
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.shell), Signal::KILL);
        let _ = self.shell.wait();
        eprintln!("{} requests", self.responses().len());
    }
}
