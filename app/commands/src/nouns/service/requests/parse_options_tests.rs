//! Tests Docker's formats of mounts, ports and variables.

use super::*;

#[test]
fn mounts_are_parsed_as_in_docker() {
    let bind = parse_mount("type=bind,src=/srv,DST=/data,readonly").unwrap();
    assert_eq!(
        bind,
        v1::Mount {
            kind: MountKind::Bind.into(),
            source: "/srv".into(),
            target: "/data".into(),
            read_only: true,
            ..v1::Mount::default()
        }
    );
    assert_eq!(parse_mount("source=v,target=/v,ro=false").unwrap().kind(), MountKind::Volume);
    assert_eq!(parse_mount("type=tmpfs,target=/t").unwrap().kind(), MountKind::Tmpfs);
    for (text, message) in [
        ("type=bind,source=/a", "target is required"),
        ("type=bind,target=/a", "source is required for a bind mount"),
        ("type=bind,source=a,target=/a", "invalid mount source 'a': it must be an absolute path"),
        ("type=tmpfs,source=a,target=/a", "a tmpfs mount cannot have a source"),
        ("type=disk,target=/a", "invalid mount type: expected bind or volume or tmpfs"),
        ("target=a", "invalid mount target 'a': it must be an absolute path"),
        ("tagret=/a", "invalid field in mount: tagret"),
    ] {
        assert_eq!(parse_mount(text).unwrap_err().message, message);
    }
    assert!(parse_mount("tagret=/a").unwrap_err().hint.unwrap().starts_with("did you mean target?"));
}

#[test]
fn ports_are_parsed_as_in_docker() {
    let made = |published, target, protocol: Protocol| v1::Port {
        published,
        target,
        protocol: protocol.into(),
        address: String::new(),
        on_host: false,
    };
    let port = |text: &str| parse_ports(text).map(|mut ports| ports.remove(0));
    assert_eq!(port("8080:80").unwrap(), made(8080, 80, Protocol::Tcp));
    assert_eq!(port("53/udp").unwrap(), made(0, 53, Protocol::Udp));
    assert_eq!(port("published=1,target=2,protocol=sctp,mode=host").unwrap(), made(1, 2, Protocol::Sctp));
    for (text, message) in [
        ("0", "invalid port '0': expected for example 8080:80, 8080-8081:80-81 or 53:53/udp"),
        ("80/http", "invalid port '80/http': expected for example 8080:80, 8080-8081:80-81 or 53:53/udp"),
        ("1-9:1-8", "invalid port '1-9:1-8': both ranges must have the same length"),
        ("target=80,mode=mesh", "invalid publish mode 'mesh': expected host or ingress"),
        ("published=80", "a target port is required"),
    ] {
        assert_eq!(port(text).unwrap_err().message, message);
    }
    assert_eq!(parse_ports("127.0.0.1:80-81:8080-8081").unwrap()[1].address, "127.0.0.1");
    assert_eq!(parse_ports("target=80,published=80,mode=ingress").unwrap(), [made(80, 80, Protocol::Tcp)]);
}

#[test]
fn networks_need_a_name_and_can_have_aliases() {
    assert_eq!(parse_network("front").unwrap(), parse_network("name=front").unwrap());
    let front = parse_network("name=front,alias=x,alias=y").unwrap();
    assert_eq!((front.name.as_str(), front.aliases.len()), ("front", 2));
    assert_eq!(parse_network("name=front,colour=x").unwrap_err().message, "invalid field in network: colour");
}

#[test]
fn the_last_value_of_a_variable_applies() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "# a remark\n\nA=1\nHERE\nB=x=y\n").unwrap();
    let lookup = |name: &str| (name == "HERE").then(|| "home".to_owned());
    let in_files =
        read_env_files(&[file.path().to_owned()], &Input::Standard, &lookup, &mut Problems::default()).unwrap();
    let options = ["A=2", "NONE", "C="].iter().filter_map(|option| parse_variable(option, &lookup).unwrap()).collect();
    assert_eq!(deduplicate_variables([in_files, options].concat()), ["A=2", "HERE=home", "B=x=y", "C="]);
    assert!(parse_variable("=x", &lookup).is_err());
}

#[test]
fn text_is_split_into_words_as_in_a_shell() {
    assert_eq!(split_arguments("--args", "sh -c \"sleep 5\"").unwrap(), ["sh", "-c", "sleep 5"]);
    assert!(split_arguments("--args", "sh 'x").unwrap_err().message.starts_with("invalid --args"));
}
