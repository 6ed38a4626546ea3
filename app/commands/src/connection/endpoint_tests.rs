//! Tests which cluster is selected, and which selections are refused.

use wardroom_report::Exit;

use super::*;

/// Chooses an endpoint on a machine whose daemon, if the test creates one, has its files in `dir`.
fn choose_in(dir: &Path, selection: &Selection, pairs: &[(&str, &str)]) -> Result<ClusterEndpoint, Report> {
    let variable = |name: &str| {
        let found = pairs.iter().find(|(key, _)| *key == name);
        found.map(|(_, value)| OsString::from(value))
    };
    ClusterEndpoint::choose_with_daemon(selection, &variable, &dir.join("w.sock"), &dir.join("state"))
}

fn choose(selection: &Selection, pairs: &[(&str, &str)]) -> Result<ClusterEndpoint, Report> {
    choose_in(tempfile::tempdir().unwrap().path(), selection, pairs)
}

fn host(text: &str) -> Selection {
    Selection { host: Some(text.to_owned()), ..Selection::default() }
}

#[test]
fn the_state_directory_follows_xdg() {
    let with = |pairs: &'static [(&str, &str)]| {
        embedded_cluster_dir(&move |name| {
            let found = pairs.iter().find(|(key, _)| *key == name);
            found.map(|(_, value)| OsString::from(value))
        })
    };
    assert_eq!(with(&[("XDG_STATE_HOME", "/s"), ("HOME", "/h")]).unwrap(), Path::new("/s/wardroom"));
    assert_eq!(with(&[("XDG_STATE_HOME", "relative"), ("HOME", "/h")]).unwrap(), Path::new("/h/.local/state/wardroom"));
    assert!(with(&[]).is_err());
}

#[test]
fn the_error_for_an_invalid_host_shows_valid_ones() {
    let report = choose(&host("/run/wardroom.sock"), &[]).unwrap_err();
    assert_eq!(report.exit, Exit::Usage);
    assert!(report.message.contains("unix:///run/wardroom.sock"));
}

#[test]
fn options_override_variables_and_variables_override_the_current_context() {
    let config = tempfile::tempdir().unwrap();
    let text = config.path().to_str().unwrap();
    let dir = config.path().join("wardroom");
    context_store::change(&dir, |contexts| {
        for name in ["flag", "variable", "current"] {
            contexts.add(name, &Host::parse(&format!("unix:///{name}")).unwrap(), None)?;
        }
        contexts.select("current")
    })
    .unwrap();
    let all = [("WARDROOM_HOST", "unix:///host"), ("WARDROOM_CONTEXT", "variable"), ("XDG_CONFIG_HOME", text)];
    let by_context = Selection { context: Some("flag".into()), ..Selection::default() };
    let shown = |selection: &Selection, pairs: &[(&str, &str)]| choose(selection, pairs).unwrap().to_string();
    assert_eq!(shown(&host("unix:///option"), &all), "unix:///option");
    assert_eq!(shown(&by_context, &all), "unix:///flag (context flag)");
    let none = Selection::default();
    assert_eq!(shown(&none, &all), "unix:///host");
    assert_eq!(shown(&none, &all[1..]), "unix:///variable (context variable)");
    assert_eq!(shown(&none, &all[2..]), "unix:///current (context current)");
    let empty = [("WARDROOM_HOST", ""), ("WARDROOM_CONTEXT", ""), ("XDG_CONFIG_HOME", text)];
    assert_eq!(shown(&none, &empty), "unix:///current (context current)");
    let local = Selection { context: Some("default".into()), ..Selection::default() };
    let home = [("XDG_CONFIG_HOME", text), ("XDG_STATE_HOME", "/s")];
    assert_eq!(choose(&local, &home).unwrap().context, None);
}

#[test]
fn managers_on_other_machines_require_a_bundle() {
    let report = choose(&host("wardroom://a"), &[]).unwrap_err();
    assert_eq!(report.exit, Exit::Usage);
    assert!(report.hint.unwrap().contains("--bundle"));
    let target = choose(&host("wardroom://a"), &[("WARDROOM_BUNDLE", "/b")]).unwrap();
    let expected = EndpointKind::Managers { addresses: vec!["a:2377".into()], bundle: "/b".into() };
    assert_eq!(target.kind, expected);
    let alone = Selection { bundle: Some("/b".into()), ..Selection::default() };
    assert_eq!(choose(&alone, &[]).unwrap_err().exit, Exit::Usage);
}

#[test]
fn a_bundle_is_refused_with_a_context() {
    let both = Selection { context: Some("prod".into()), bundle: Some("/b".into()), ..Selection::default() };
    let report = choose(&both, &[("WARDROOM_HOST", "wardroom://a")]).unwrap_err();
    assert_eq!(report.message, "--bundle cannot be used with --context");
    assert_eq!(report.exit, Exit::Usage);
}

#[test]
fn daemon_commands_are_refused_for_clusters_on_other_machines() {
    let variable = |_: &str| None;
    assert_eq!(
        ClusterEndpoint::daemon(&Selection::default(), &variable).unwrap().kind,
        EndpointKind::Socket(DAEMON_SOCKET.into())
    );
    let elsewhere = Selection { bundle: Some("/b".into()), ..host("wardroom://a") };
    let report = ClusterEndpoint::daemon(&elsewhere, &variable).unwrap_err();
    assert!(report.message.contains("wardroom://a:2377"), "{}", report.message);
}

#[test]
fn a_daemon_that_has_left_its_socket_or_its_state_is_down() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("w.sock");
    let state = dir.path().join("state");
    assert!(!is_daemon_down(&socket, &state), "there was never a daemon");
    let listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    assert!(!is_daemon_down(&socket, &state));
    drop(listener);
    assert!(is_daemon_down(&socket, &state), "a killed daemon leaves its socket");
    std::fs::remove_file(&socket).unwrap();
    std::fs::create_dir(&state).unwrap();
    std::fs::write(state.join(MEMBERSHIP), "{}").unwrap();
    assert!(is_daemon_down(&socket, &state), "after a restart of the machine only the state is left");
    let home = dir.path().to_str().unwrap();
    let chosen = choose_in(dir.path(), &Selection::default(), &[("HOME", home)]).unwrap();
    assert_eq!(chosen.kind, EndpointKind::Socket(socket), "no new cluster takes its place");
}

#[test]
fn only_demos_that_listen_are_named() {
    let temp_dir = tempfile::tempdir().unwrap();
    let listen = |dir: &str| {
        fs::create_dir(temp_dir.path().join(dir)).unwrap();
        std::os::unix::net::UnixListener::bind(temp_dir.path().join(dir).join(SOCKET)).unwrap()
    };
    let _listeners = [listen("wardroom-running"), listen("other")];
    drop(listen("wardroom-killed"));
    assert_eq!(running_demos(temp_dir.path()), [temp_dir.path().join("wardroom-running").join(SOCKET)]);
}
