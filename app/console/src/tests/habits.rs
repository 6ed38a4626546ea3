//! Checks that the command line of the console understands the same habits as a shell.

use super::play::play;

#[test]
fn a_habit_with_the_same_meaning_opens_the_page_of_the_command() {
    let play = play(":service delete api --dry-run -y<enter>");
    let operation = play.model.operation.as_ref().unwrap_or_else(|| panic!("{:?}", play.model.messages));
    assert_eq!(operation.page.shell_commands(), ["wardroom service rm api"]);
    assert_eq!(play.changes(), 0);
}

#[test]
fn another_habit_gets_advice() {
    for (line, advice) in [
        ("secret get db_password", "has no command `get`"),
        ("compose down", "no command `compose down`"),
        ("swarm unlock --dry-run", "has no dry run"),
    ] {
        play(&format!(":{line}<enter>")).shows(advice);
    }
}
