//! Runs command lines in a *lab*: a shell with the functions of `lab.sh`, and the machines that it has started.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::rc::Rc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::NamedTempFile;

use crate::inspector::Inspector;
use crate::scenario::Capabilities;
use crate::servers::Servers;

const FUNCTIONS: &str = concat!(include_str!("lab.sh"), include_str!("units.sh"));
/// Longer than any command waits.
const HANGS_AFTER: Duration = Duration::from_secs(240);
/// The exit code with which a function of `lab.sh` says that it could not do its work.
pub(crate) const LAB_FAILED: i32 = 99;

#[derive(Clone, Debug, Default)]
pub(crate) struct Output {
    pub code: i32,
    /// Standard output and standard error.
    pub text: String,
}

impl Output {
    /// Whether the command was refused, because its arguments were wrong, or its object is missing, forbidden or in
    /// use.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.code, 2 | 3 | 4 | 7)
    }

    pub(crate) fn json(&self) -> Value {
        let mut documents = serde_json::Deserializer::from_str(&self.text).into_iter();
        documents.next().and_then(Result::ok).unwrap_or_default()
    }

    pub(crate) fn has_word(&self, word: &str) -> bool {
        self.text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').any(|candidate| candidate == word)
    }
}

pub(crate) struct Lab {
    /// The directory that contains the state and the log of each machine.
    pub disks: PathBuf,
    /// The directory that contains the in-memory files of each machine.
    pub memory: PathBuf,
    pub servers: Servers,
    pub inspector: Rc<Inspector>,
    shell: Child,
    exit_codes: Receiver<String>,
    output: NamedTempFile,
}

impl Lab {
    pub(crate) fn new(setup: &str, capabilities: Capabilities) -> Result<Self, Output> {
        let inherited_variables = ["PATH", "TMPDIR", "DOCKER_HOST"].into_iter();
        let mut shell = Command::new("sh")
            .env_clear()
            .envs(inherited_variables.filter_map(|name| Some((name, std::env::var_os(name)?))))
            .env("WARDROOM", harness::process::binary(env!("CARGO_BIN_EXE_wardroom")))
            .env("IMAGE", capabilities.image.unwrap_or_default())
            .env("POSTGRES", capabilities.postgres.unwrap_or(Path::new("")))
            .env("DATABASE_CACHE", env!("CARGO_TARGET_TMPDIR"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        shell.stdin.as_ref().unwrap().write_all(FUNCTIONS.as_bytes()).unwrap();

        let (sender, exit_codes) = mpsc::channel();
        let lines = BufReader::new(shell.stdout.take().unwrap()).lines();
        std::thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));

        let output = NamedTempFile::new().unwrap();
        let (disks, memory) = (PathBuf::new(), PathBuf::new());
        let mut lab =
            Self { disks, memory, servers: Servers::default(), inspector: Rc::default(), shell, exit_codes, output };
        let setup_output = lab.run(setup);
        lab.disks = lab.run("printf %s \"$LAB\"").text.into();
        lab.memory = lab.run("printf %s \"$MEMORY\"").text.into();
        lab.servers = Servers::new(lab.disks.join("provider"), lab.run("printf %s \"$DATABASE\"").text.into());
        lab.inspector = Rc::new(Inspector::new(&lab.run("printf %s \"$CGROUPS\"").text));
        if setup_output.code == 0 { Ok(lab) } else { Err(setup_output) }
    }

    pub(crate) fn run(&self, line: &str) -> Output {
        self.run_watching(line, || {})
    }

    /// Runs a command line, and calls `watch` repeatedly until it has ended.
    pub(crate) fn run_watching(&self, line: &str, mut watch: impl FnMut()) -> Output {
        self.inspector.log_out_if_idle();
        let path = self.output.path();
        writeln!(self.shell.stdin.as_ref().unwrap(), "{{ {line}\n}} </dev/null >'{}' 2>&1; echo $?", path.display())
            .unwrap();
        let started = Instant::now();
        loop {
            match self.exit_codes.recv_timeout(Duration::from_millis(40)) {
                Ok(code) => {
                    let text = String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned();
                    return Output { code: code.parse().unwrap(), text };
                }
                Err(RecvTimeoutError::Timeout) => watch(),
                Err(RecvTimeoutError::Disconnected) => panic!("the shell has ended at: {line}"),
            }
            if started.elapsed() > HANGS_AFTER {
                return self.give_up(line);
            }
        }
    }

    /// Kills the command that hangs, so that the shell can go on and clean up.
    fn give_up(&self, line: &str) -> Output {
        let children = std::fs::read_to_string(format!("/proc/{0}/task/{0}/children", self.shell.id())).unwrap();
        Command::new("sh").args(["-c", &format!("kill -9 {children}")]).status().unwrap();
        self.exit_codes.recv().unwrap();
        Output { code: LAB_FAILED, text: format!("`{line}` has not ended after {HANGS_AFTER:?}") }
    }
}

impl Drop for Lab {
    /// At the end of its input, the shell removes the lab.
    fn drop(&mut self) {
        self.inspector.log_out();
        drop(self.shell.stdin.take());
        let _ = self.shell.wait();
    }
}
