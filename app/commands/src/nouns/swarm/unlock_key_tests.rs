//! Tests the checks of options, the texts for a key and for shares, the notes about other keys, and the JSON document.

use wardroom_report::Exit;

use super::*;

const KEY: &str = "SWMKEY-1-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

fn shared() -> SwarmUnlockKey {
    SwarmUnlockKey { shares: Some(2), threshold: Some(2), ..SwarmUnlockKey::default() }
}

fn whole() -> v1::GetUnlockKeyResponse {
    let key = Some(v1::Confidential::new(KEY.into()));
    v1::GetUnlockKeyResponse { key, epoch: 3, ..Default::default() }
}

fn in_shares() -> v1::GetUnlockKeyResponse {
    let shares = ["SWMSHARE-1-a", "SWMSHARE-1-b"].map(|share| v1::Confidential::new(share.into()));
    v1::GetUnlockKeyResponse { shares: shares.into(), epoch: 3, ..Default::default() }
}

#[test]
fn invalid_combinations_of_options_are_refused() {
    let refused = |arguments: SwarmUnlockKey| check_threshold(&arguments).unwrap_err().message;
    let too_many = SwarmUnlockKey { threshold: Some(3), ..shared() };
    assert_eq!(refused(too_many), "--threshold 3 is larger than --shares 2");
    assert!(check_threshold(&shared()).is_ok() && check_threshold(&SwarmUnlockKey::default()).is_ok());
}

#[test]
fn managers_that_need_another_key_are_named() {
    let manager = |unlock_key_epoch, locks| v1::ManagerKeys { unlock_key_epoch, locks, ..v1::ManagerKeys::default() };
    assert_eq!(other_key_remark(&manager(3, true), 3), None);
    assert_eq!(
        other_key_remark(&manager(2, true), 3).unwrap(),
        "still needs the unlock key of epoch 2; show it with `wardroom swarm unlock-key --epoch 2`"
    );
    assert_eq!(other_key_remark(&manager(1, false), 3).unwrap(), "does not need a key yet");
}

#[test]
fn the_document_contains_the_key_or_its_shares() {
    let answer = whole();
    let printed_key = PrintedKey::new(&answer, &SwarmUnlockKey::default()).unwrap();
    let document = self::document(&answer, &printed_key);
    assert_eq!((&document["unlock_key"], &document["epoch"]), (&KEY.into(), &3.into()));
    let answer = in_shares();
    let printed_key = PrintedKey::new(&answer, &shared()).unwrap();
    let document = self::document(&answer, &printed_key);
    assert_eq!((&document["shares"][1], &document["threshold"]), (&"SWMSHARE-1-b".into(), &2.into()));
}

#[test]
fn an_unlock_key_that_was_not_printed_is_an_error() {
    let closed = Report::from(std::io::Error::from(std::io::ErrorKind::BrokenPipe));
    let report = key_not_shown_error(closed);
    assert_eq!((report.exit, report.quiet), (Exit::Failure, false));
    assert_eq!(
        report.message,
        "a new unlock key was created, but could not be shown and is not active: the output is closed"
    );
    let report = key_not_shown_error(Report::new(Exit::NoQuorum, "no leader"));
    assert_eq!(report.exit, Exit::NoQuorum);
    assert!(report.message.ends_with(": no leader") && report.hint.unwrap().contains("swarm unlock-key"));
}

#[test]
fn the_key_is_shown_with_dockers_text() {
    let answer = whole();
    let printed_key = PrintedKey::new(&answer, &SwarmUnlockKey::default()).unwrap();
    let with_instructions = "To unlock a swarm manager after it restarts, run the `wardroom swarm unlock`\n\
                command and provide the following key:\n\
                \n    SWMKEY-1-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\n\
                \n\
                Remember to store this key in a password manager, since without it you\n\
                will not be able to restart the manager.\n";
    assert_eq!(*printed_key.with_instructions("wardroom"), with_instructions);
    assert_eq!(*printed_key.plain_text(), format!("{KEY}\n"));
}

#[test]
fn the_text_of_an_earlier_key_names_its_epoch() {
    let arguments = SwarmUnlockKey { epoch: Some(2), ..SwarmUnlockKey::default() };
    let answer = whole();
    let with_instructions = PrintedKey::new(&answer, &arguments).unwrap().with_instructions("wardroom");
    assert!(
        with_instructions.starts_with(
            "To unlock a swarm manager that needs the unlock key of epoch 2, run the `wardroom swarm unlock`\n"
        ),
        "{}",
        *with_instructions
    );
}

#[test]
fn shares_are_numbered_except_in_output_for_programs() {
    let answer = in_shares();
    let printed_key = PrintedKey::new(&answer, &shared()).unwrap();
    assert_eq!(*printed_key.plain_text(), "SWMSHARE-1-a\nSWMSHARE-1-b\n");
    assert_eq!(
        *printed_key.with_instructions("wardroom"),
        "To unlock a swarm manager after it restarts, any 2 of 2 people must run the `wardroom swarm unlock`\n\
         command, one after another, and provide their share:\n\
         \n    1  SWMSHARE-1-a\n    2  SWMSHARE-1-b\n\
         \nThese shares cannot be combined with shares from another run of this command.\n"
    );
}

#[test]
fn without_autolock_there_is_no_unlock_key() {
    let nothing = v1::GetUnlockKeyResponse::default();
    let report = PrintedKey::new(&nothing, &SwarmUnlockKey::default()).err().unwrap();
    assert_eq!((report.message.as_str(), report.exit), ("no unlock key is set", Exit::Conflict));
}
