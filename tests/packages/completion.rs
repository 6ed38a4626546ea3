//! Completes command lines in a real bash, with the completion that the package installs.

use std::process::Command;

use harness::process::{CommandOutput, Demo};

use super::ASSETS;
use crate::binary;

/// What bash offers for the end of the line. Like bash, it replaces what follows the last blank, `=` or `:`.
fn completed(demo: &Demo, line: &str) -> Vec<String> {
    let replaced = line.rsplit([' ', '=', ':']).next().unwrap();
    let script = format!(
        "source {ASSETS}/packages/completion.bash; COMP_LINE='{line}'; COMP_POINT=${{#COMP_LINE}}; COMP_WORDS=(wardroom)
         _clap_complete_wardroom wardroom '{replaced}'; printf '%s\\n' \"${{COMPREPLY[@]}}\""
    );
    let path = format!("{}:{}", binary().parent().unwrap().display(), std::env::var("PATH").unwrap());
    let output =
        Command::new("bash").args(["-c", &script]).env("PATH", path).env("WARDROOM_HOST", demo.host()).output();
    CommandOutput::from(output.unwrap()).ok().lines().map(str::to_owned).collect()
}

#[test]
fn bash_completes_commands_and_the_names_of_secrets_and_services() {
    let demo = Demo::reused(&binary());
    demo.run(&["secret", "create", "db_password", "--generate", "32"]).ok();
    demo.line("service create --name web --detach --secret db_password -- sleep 1000").ok();
    let offers = |line: &str, word: &str| completed(&demo, line).iter().any(|offered| offered == word);
    let dir = demo.dir.display();
    std::fs::create_dir_all(demo.dir.join("my dir")).unwrap();
    let directory = format!("{dir}/my\\ dir/");
    for (line, word) in [
        ("wardroom ", "secret"),
        ("wardroom secret ", "rotate"),
        ("wardroom secret rotate ", "db_password"),
        ("wardroom service create --secret ", "db_password"),
        ("wardroom service ps ", "web"),
        ("wardroom run --secret=", "db_password"),
        ("wardroom run --secret target=x,source=d", "db_password"),
        ("wardroom run --env V=", "db_password"),
        ("wardroom run --secret db_password -- sle", "sleep"),
        (&format!("wardroom run --secret db_password -- ls {dir}/my"), &directory),
        (&format!("wardroom stack deploy -c {dir}/my"), &directory),
        (&format!("wardroom scan {dir}/my"), &directory),
        (&format!("wardroom render t:{dir}/my"), &directory),
    ] {
        assert!(offers(line, word), "{line}: {:?}", completed(&demo, line));
    }
    assert!(!offers(&format!("wardroom --host unix://{dir}/none service ps "), "web"), "another cluster is selected");
}
