//! Checks that `wardroom run --image` takes ports, volumes, input and a terminal as `docker run` does, and how it ends.

use std::fs::File;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Stdio};

use harness::engine::image_or_skip;
use harness::ports::reserved_address;
use harness::process::{CommandOutput, Demo};
use harness::terminal::Terminal;
use harness::until::{exit_of, until};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::binary;
use crate::containers::docker;

pub(super) fn demo() -> Demo {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "pw", "-"], b"Zq8vT2mB").ok();
    demo
}

pub(super) fn line<'a>(options: &[&'a str], image: &'a str, script: &'a str) -> Vec<&'a str> {
    [&["run", "--secret", "pw"], options, &["--image", image, "sh", "-c", script]].concat()
}

#[test]
fn a_port_is_published_until_the_container_is_removed() {
    let Some(image) = image_or_skip("a published port of run --image") else { return };
    let demo = demo();
    let address = reserved_address();
    let port = format!("-ip{address}:80");
    let mut run = demo.command(&line(&["--rm", &port], image, "httpd -h /run/secrets; read end"));
    let mut run = run.stdin(Stdio::piped()).spawn().unwrap();
    until("the container serves its secret", || {
        let mut stream = TcpStream::connect(&address).ok()?;
        stream.write_all(b"GET /pw HTTP/1.0\r\n\r\n").ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        answer.ends_with("Zq8vT2mB").then_some(())
    });
    let listed = docker(&["ps", "--format", "{{.ID}} {{.Ports}}"]);
    let (id, _) = listed.lines().find(|line| line.contains(&address)).unwrap().split_once(' ').unwrap();
    demo.run(&line(&["-p", &format!("{address}:80")], image, "true")).refused(126, &["publish another port"]);
    run.stdin.take().unwrap().write_all(b"\n").unwrap();
    assert!(exit_of(&mut run).success());
    assert_eq!(docker(&["ps", "--all", "--quiet", "--filter", &format!("id={id}")]), "");
}

#[test]
fn directories_and_volumes_are_mounted() {
    let Some(image) = image_or_skip("volumes of run --image") else { return };
    let demo = demo();
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("in"), "given ").unwrap();
    let named = format!("{image}-data:/data");
    let run = |options: &[&str], script| {
        let output = demo.command(&line(options, image, script)).current_dir(dir.path()).output();
        CommandOutput::from(output.unwrap())
    };
    run(&["-v", ".:/here:ro", "--volume", &named, "-v", "/scratch"], "cp /here/in /scratch; cp /scratch/in /data").ok();
    let kept = run(&["-v", &named, "-v", "./new:/new", "-v", "/run"], "cat /data/in /run/secrets/pw");
    docker(&["volume", "rm", &format!("{image}-data")]);
    assert_eq!(kept.ok(), "given Zq8vT2mB");
    assert!(dir.path().join("new").is_dir());
    run(&["-v", &format!("{}:/here:ro", dir.path().display())], "rm /here/in").refused(1, &["Read-only"]);
}

#[test]
fn wrong_options_are_refused_with_their_cause() {
    let demo = demo();
    for (options, cause) in [
        ("-v /tmp:/run/secrets/", "would hide the secrets"),
        ("-v data:/run/x/../secrets/pw", "would hide the secrets"),
        ("-v /tmp:/var/run", "would hide the secrets"),
        ("-v /tmp:tmp", "must be absolute"),
        ("-v :/data", "the source is empty"),
        ("-v a/b:/data", "start a relative path with ./"),
        ("-v /tmp:/tmp:readonly", "unknown option 'readonly'"),
        ("-p 80:http", "invalid --publish '80:http'"),
        ("-p localhost:80:80", "expected an IP address"),
        ("-p 80-82:80-81", "the same length"),
        ("-p 80:0", "invalid --publish '80:0'"),
        ("-e =1", "the variable has no name"),
        ("-e A=1 --env A=pw", "variable A is set twice"),
        ("--network a --network b", "docker network connect"),
        ("--network name=a,alias=b", "docker network connect"),
        ("--network=", "is empty"),
        ("-itp 80:80", "the input device is not a TTY"),
    ] {
        demo.line(&format!("run --secret pw {options} --image any true")).refused(2, &[cause]);
    }
    for option in ["-p 80", "-v /a:/a", "--rm", "-i", "-t", "-e A=1", "--name a", "--net a", "--entrypoint a", "--init"]
    {
        demo.line(&format!("run --secret pw {option} true")).refused(2, &["only to containers", "--image"]);
    }
    assert_eq!(demo.line("run --secret pw echo a -v -p 1 --rm -- -t").ok(), "a -v -p 1 --rm -- -t\n");
}

#[test]
fn piped_input_reaches_the_container_unless_only_a_terminal_is_asked_for() {
    let Some(image) = image_or_skip("input of run --image") else { return };
    let demo = demo();
    let script = "if test -t 1; then read -t 1 got; echo terminal $got; else cat; fi";
    let fed = |options| demo.feed(&line(options, image, script), b"piped\n").ok();
    assert_eq!(fed(&[]), "piped\n");
    assert_eq!(fed(&["-i"]), "piped\n");
    assert_eq!(fed(&["-t"]), "terminal\r\n");
}

#[test]
fn a_terminal_is_raw_follows_its_size_and_is_restored() {
    let Some(image) = image_or_skip("a terminal of run --image") else { return };
    let demo = demo();
    let open = |arguments: &[&str]| {
        let script = r#"before=$(stty -g); "$@"; echo "exit $?"; test "$before" = "$(stty -g)" && echo restored"#;
        let program = binary().display().to_string();
        let args = [&["-c", script, "sh", &program], arguments].concat();
        Terminal::open(Path::new("/bin/sh"), &args, &[("WARDROOM_HOST", &demo.host())], 30, 100)
    };
    let sizes = "trap 'exit 3' INT; echo ready; while read line; do busybox stty size; done";
    let mut terminal = open(&line(&["-it"], image, sizes));
    terminal.shows("ready");
    terminal.press_until("\r", "30 100");
    terminal.resize(40, 120);
    terminal.press_until("\r", "40 120");
    // Outside of raw mode, this key would end the shell around the program.
    terminal.keys("\x03");
    assert!(terminal.shows("restored").contains("exit 3"));

    let failed = open(&["run", "--secret", "pw", "-it", "--image", image, "missing"]);
    assert!(failed.shows("restored").contains("exit 127"));
    let without = open(&line(&["-i"], image, "test -t 0"));
    assert!(without.shows("restored").contains("exit 1"));
}

/// Starts a container with this name, in a process group of its own, and waits for its first output.
pub(super) fn start(demo: &Demo, name: &str, options: &[&str], image: &str, script: &str) -> Child {
    let mut run = demo.command(&line(&[&["--name", name], options].concat(), image, script));
    let mut run = run.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).spawn().unwrap();
    run.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    run
}

fn exists(name: &str) -> bool {
    !docker(&["ps", "--all", "--quiet", "--filter", &format!("name=^{name}$")]).is_empty()
}

#[test]
fn a_container_ends_when_its_output_cannot_be_written() {
    let Some(image) = image_or_skip("a broken pipe of run --image") else { return };
    let demo = demo();
    let name = format!("{image}-pipe");
    let mut run = start(&demo, &name, &[], image, "busybox yes");
    drop(run.stdout.take());
    assert_eq!(exit_of(&mut run).signal(), Some(Signal::PIPE.as_raw()));
    assert!(!exists(&name));

    let mut run = demo.command(&line(&["--name", &name], image, "busybox yes"));
    let output = run.stdout(File::create("/dev/full").unwrap()).output().unwrap();
    CommandOutput::from(output).refused(1, &["the container was removed", "No space left"]);
    assert!(!exists(&name));
}

#[test]
fn a_container_is_removed_after_its_command_was_killed() {
    let Some(image) = image_or_skip("a killed run --image") else { return };
    let demo = demo();
    let [name, other_name] = ["killed", "spared"].map(|word| format!("{image}-{word}"));
    let mut other = start(&demo, &other_name, &[], image, "echo; read end; exit 7");
    let mut run = start(&demo, &name, &["--rm"], image, "echo; sleep 1000");
    assert_eq!(docker(&["inspect", "--format", "{{.HostConfig.AutoRemove}}", &name]), "true");
    kill_process_group(Pid::from_child(&run), Signal::KILL).unwrap();
    exit_of(&mut run);
    until("the container is removed", || (!exists(&name)).then_some(()));
    assert_eq!(exit_of_input(&mut other), Some(7));
}

/// Ends a container that waits for its input.
pub(super) fn exit_of_input(run: &mut Child) -> Option<i32> {
    drop(run.stdin.take());
    exit_of(run).code()
}
