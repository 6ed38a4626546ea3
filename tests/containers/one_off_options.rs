//! Checks that `wardroom run --image` takes the common options of `docker run`, and gives advice for all others.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::Command;
use std::sync::mpsc::{Sender, channel};

use harness::engine::image_or_skip;
use harness::ports::reserved_address;
use harness::process::CommandOutput;
use serde_json::{Value, json};

use super::docker;
use super::one_off::{demo, exit_of_input, line, start};
use crate::binary;

#[test]
fn plain_variables_are_set_beside_those_with_secrets() {
    let Some(image) = image_or_skip("variables of run --image") else { return };
    let options = ["-e", "LOG=a=b c", "-eNAME=pw", "-e", "MINE", "-e", "UNSET", "--env", "PW=pw"];
    let demo = demo();
    let script = "echo $LOG,$NAME,$MINE,${UNSET-unset},$PW";
    let output = demo.command(&line(&options, image, script)).env("MINE", "mine").env_remove("UNSET").output().unwrap();
    assert_eq!(CommandOutput::from(output).ok(), "a=b c,pw,mine,unset,Zq8vT2mB\n");
}

#[test]
fn the_entrypoint_is_replaced_or_removed_and_an_init_process_is_added() {
    let Some(image) = image_or_skip("the entrypoint of run --image") else { return };
    let demo = demo();
    let echoing = format!("{image}-echoing");
    let created = docker(&["create", "--entrypoint", "echo", image, "default"]);
    docker(&["commit", &created, &echoing]);
    docker(&["rm", &created]);
    let run = |rest: &str| demo.line(&format!("run --secret pw --image {echoing} {rest}"));
    let output = ["id -u", "--entrypoint id -- -u", "--entrypoint= id -u", "--entrypoint echo"].map(run);
    docker(&["image", "rm", &echoing]);
    assert_eq!(output.map(CommandOutput::ok), ["id -u\n", "0\n", "0\n", "\n"]);

    assert_eq!(demo.run(&line(&[], image, "echo $$")).ok(), "1\n");
    assert_ne!(demo.run(&line(&["--init"], image, "echo $$")).ok(), "1\n");
}

#[test]
fn a_container_gets_its_name_and_its_network() {
    let Some(image) = image_or_skip("the network of run --image") else { return };
    let demo = demo();
    let name = format!("{image}-named");
    let mut first = start(&demo, &name, &["--network", "none"], image, "httpd -h /run/secrets; echo; read end; exit 7");
    assert_eq!(docker(&["inspect", "--format", "{{.HostConfig.NetworkMode}}", &name]), "none");
    let shared = format!("container:{name}");
    assert_eq!(demo.run(&line(&["--net", &shared], image, "wget -qO- 127.0.0.1/pw")).ok(), "Zq8vT2mB");
    for (options, next) in [
        (["--name", &name], "choose another --name"),
        (["--name", "a&b"], "choose another --name"),
        (["--network", "wardroom-no-such-network"], "docker network ls"),
        (["--network", "container:wardroom-no-such-container"], "docker ps"),
    ] {
        demo.run(&line(&options, image, "true")).refused(126, &[next]);
    }
    assert_eq!(exit_of_input(&mut first), Some(7), "a run with the same name leaves it alone");
    demo.run(&line(&["--name", &name], image, "true")).ok();
}

#[test]
fn the_engine_chooses_a_port() {
    let Some(image) = image_or_skip("chosen ports of run --image") else { return };
    let demo = demo();
    let name = format!("{image}-ports");
    let address = reserved_address();
    let (host, port) = address.split_once(':').unwrap();
    let range = format!("{port}-{}", port.parse::<u16>().unwrap() + 1);
    let options = ["-p", &format!("{host}:{range}:80"), "-p", &format!("{host}:0:81")];
    let mut run = start(&demo, &name, &options, image, "echo; read end; exit 7");
    let bindings = docker(&["inspect", "--format", "{{json .HostConfig.PortBindings}}", &name]);
    let published = docker(&["port", &name]);
    assert_eq!(exit_of_input(&mut run), Some(7));
    assert!(bindings.contains(&format!("\"{range}\"")), "{bindings}");
    assert!(["80", "81"].iter().all(|port| published.contains(&format!("{port}/tcp -> {host}:"))), "{published}");
}

/// Answers as an engine with `SELinux` that refuses to create containers, and passes on those requests.
fn answer(stream: &UnixStream, created: &Sender<Value>) -> io::Result<()> {
    let mut input = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if input.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut sent = vec![0; length.unwrap_or(0)];
        input.read_exact(&mut sent)?;
        let mut status = "200 OK";
        if head.contains("/containers/create") {
            created.send(serde_json::from_slice(&sent)?).map_err(io::Error::other)?;
            status = "500 Refused";
        }
        let body = json!({ "SecurityOptions": ["name=seccomp,profile=default", "name=selinux"] }).to_string();
        write!(&mut &*stream, "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
    }
}

#[test]
fn the_secrets_are_labelled_for_an_engine_with_selinux() {
    let demo = demo();
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("engine.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    let (sender, created) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let sender = sender.clone();
            std::thread::spawn(move || answer(&stream, &sender));
        }
    });
    let mut run = demo.command(&line(&["-p", "published=8080,target=80"], "any", "true"));
    CommandOutput::from(run.env("DOCKER_HOST", &socket).output().unwrap()).refused(126, &["status 500"]);
    let host = &created.try_recv().unwrap()["HostConfig"];
    assert!(host["Binds"][0].as_str().unwrap().ends_with(":/run/secrets:ro,z"), "{host}");
    assert_eq!(host["Mounts"], json!([]));
    assert_eq!(host["PortBindings"]["80/tcp"][0]["HostPort"], "8080");
}

/// Runs a command for a cluster that does not exist.
fn without_cluster(words: &str) -> CommandOutput {
    let mut command = Command::new(binary());
    command.args(words.split(' ')).env("WARDROOM_HOST", "unix:///no/such/socket").output().unwrap().into()
}

/// The options at the beginning of the lines of a help text.
fn options(help: &str) -> Vec<&str> {
    let lines = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    let words = lines.flat_map(|line| line.split_whitespace().take_while(|word| word.starts_with('-')));
    words.map(|word| word.split([',', '[']).next().unwrap()).collect()
}

#[test]
fn every_option_of_docker_run_is_accepted_or_gets_advice() {
    if image_or_skip("the options of docker run").is_none() {
        return;
    }
    let own = without_cluster("run --help").ok();
    let of_service = without_cluster("service create --help").ok();
    let of_docker = docker(&["run", "--help"]);
    let others: Vec<&str> = options(&of_docker).into_iter().filter(|option| !options(&own).contains(option)).collect();
    assert!(others.contains(&"--mount") && others.contains(&"-d"), "{others:?}");
    for option in others {
        let output = without_cluster(&format!("run --secret pw {option} hunter2 --image any true"));
        if let Some((_, rest)) = output.err.split_once("`wardroom service create` has ") {
            let named = rest.split([' ', ';', '\n']).next().unwrap();
            assert!(options(&of_service).contains(&named), "{}", output.err);
        }
        assert!(!output.err.contains("hunter2"), "{}", output.err);
        output.refused(2, &[&format!("has no option `{option}`\nNext: ")]);
    }
}

#[test]
fn habits_of_other_tools_get_the_command_to_type() {
    for (words, next) in [
        ("--env-file=.env -- true", "`wardroom env import NAME FILE`"),
        ("--command true", "-- sh -c COMMAND`"),
        ("-itd --secret pw --image any", "`wardroom service create --name"),
        ("--image any --oom-score-adj -500 true", "has --oom-score-adj"),
    ] {
        without_cluster(&format!("run {words}")).refused(2, &[next]);
    }
    let demo = demo();
    for (words, code, next) in [
        ("--env LOG=debug --image any", 3, "for a plain variable, use -e VAR=VALUE"),
        ("--env URL=http://a/b?c=d --image any", 3, "for a plain variable, use -e VAR=VALUE"),
        ("--env DEBUG --image any", 2, "for a plain variable, use -e VAR=VALUE"),
        ("--env LOG=debug", 3, "put VAR=VALUE before the whole command"),
        ("--env pw=DB_PASSWORD", 3, "write --env DB_PASSWORD=pw"),
        ("--env db-password=DB_PASSWORD", 2, "write --env DB_PASSWORD=db-password"),
        ("--env-path pw=PW_FILE", 3, "write --env-path PW_FILE=pw"),
        ("-e PASSWORD=pw --image any", 2, "use --env VAR=NAME for a secret"),
    ] {
        demo.line(&format!("run {words} true")).refused(code, &[next]);
    }
    let other = demo.line("run --env PW=pw --secret pw2 true");
    assert!(other.code == 3 && !other.err.contains("VAR="), "{}", other.err);
}
