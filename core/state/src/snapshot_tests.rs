//! Tests that a state is opened from a snapshot as far as it is needed, and that damage is found.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crate::command::{Actor, Command, Proposal};
use crate::testing::{Script, create, rotate};
use crate::{DecodeError, ReadPart, State, StoredState};

fn snapshot_of(state: &State) -> (Vec<u8>, Range<u64>) {
    let mut bytes = Vec::new();
    let start = state.snapshot().encode(&mut |piece| bytes.extend_from_slice(piece));
    assert_eq!(bytes[..usize::try_from(start).unwrap()], state.encode());
    let end = bytes.len() as u64;
    (bytes, start..end)
}

/// Unlike a script, this does not read the whole state to check it.
fn apply(state: &mut State, command: Command) {
    let actor = Actor { name: "test".into(), from: "local".into() };
    state.apply(state.index() + 1, &Proposal { at_ms: 9, actor, command }).unwrap();
}

fn with_many_secrets() -> State {
    let mut state = Script::with_web(&["db"]).state;
    (0..200).for_each(|number| apply(&mut state, create(&format!("many-{number}"))));
    state
}

fn reader(bytes: Vec<u8>, parts: Arc<Mutex<Vec<Range<u64>>>>) -> ReadPart {
    Arc::new(move |part| {
        parts.lock().unwrap().push(part.clone());
        let part = usize::try_from(part.start).unwrap()..usize::try_from(part.end).unwrap();
        bytes.get(part).map(<[u8]>::to_vec).ok_or_else(|| "there is no such part".to_owned())
    })
}

fn open(read: ReadPart, index: Range<u64>) -> Result<State, DecodeError> {
    StoredState::open(read, index)?.decode()
}

#[test]
fn a_start_reads_only_the_secrets_that_it_needs() {
    let mut script = Script::with_web(&["db"]);
    let few = (0..65).map(|number| format!("few-{number}"));
    few.for_each(|name| drop(script.play(create(&name))));
    let of_few = snapshot_of(&script.state);
    (0..150).for_each(|number| drop(script.play(create(&format!("many-{number}")))));
    let of_many = snapshot_of(&script.state);
    assert!(of_many.1.end - of_many.1.start < of_many.1.start / 2, "managers leave no more room for an index");
    let mut read = Vec::new();
    for (bytes, index) in [of_few, of_many] {
        let parts = Arc::new(Mutex::new(Vec::new()));
        let state = open(reader(bytes.clone(), Arc::clone(&parts)), index).unwrap();
        state.find_secret("few-7").unwrap();
        read.push(parts.lock().unwrap().len());
        state.snapshot().check().unwrap();
        assert_eq!(state, State::decode(&state.encode()).unwrap());
    }
    assert_eq!(read[0], read[1]);
    let mut opened = script;
    let (bytes, index) = snapshot_of(&opened.state);
    opened.state = open(reader(bytes, Arc::default()), index).unwrap();
    opened.play(rotate("many-7", 2));
    assert_eq!(opened.state.check(), Vec::<String>::new());
}

#[test]
fn a_change_after_a_start_reads_at_most_its_own_secret() {
    let (bytes, index) = snapshot_of(&with_many_secrets());
    let parts = Arc::new(Mutex::new(Vec::new()));
    let mut state = open(reader(bytes, Arc::clone(&parts)), index.clone()).unwrap();
    let mut read_of_state = |command| {
        parts.lock().unwrap().clear();
        apply(&mut state, command);
        let parts = parts.lock().unwrap();
        parts.iter().filter(|part| part.start < index.start).map(|part| part.end - part.start).collect::<Vec<_>>()
    };
    assert_eq!(read_of_state(create("many-7a")), []);
    assert!(matches!(read_of_state(rotate("many-150", 2))[..], [one] if one < index.start / 200));
}

#[test]
fn a_change_reads_nothing_that_was_read_ahead() {
    let mut whole = with_many_secrets();
    let (bytes, index) = snapshot_of(&whole);
    let parts = Arc::new(Mutex::new(Vec::new()));
    let stored = StoredState::open(reader(bytes, Arc::clone(&parts)), index).unwrap();
    let remove = Command::RemoveSecret { secret: whole.find_secret("many-30").unwrap().id.clone() };
    let commands = [create("Many-7a"), Command::All(vec![rotate("many-150", 2)]), remove];
    let mut state = stored.decode().unwrap();
    for command in &commands {
        stored.read_ahead(command);
    }
    drop(stored);
    parts.lock().unwrap().clear();
    for command in commands {
        apply(&mut state, command.clone());
        apply(&mut whole, command);
    }
    assert_eq!(*parts.lock().unwrap(), []);
    assert_eq!(state, whole);
}

#[test]
fn damage_does_not_stop_reading_ahead() {
    let (bytes, index) = snapshot_of(&with_many_secrets());
    let (good, is_damaged) = (reader(bytes, Arc::default()), Arc::new(AtomicBool::new(false)));
    let damage = Arc::clone(&is_damaged);
    let read = move |part| if is_damaged.load(Ordering::Relaxed) { Err("damaged".to_owned()) } else { good(part) };
    let stored = StoredState::open(Arc::new(read), index).unwrap();
    let state = stored.decode().unwrap();
    damage.store(true, Ordering::Relaxed);
    stored.read_ahead(&rotate("many-7", 2));
    assert_eq!(state.snapshot().check(), Err(DecodeError::Unreadable("damaged".into())));
}

#[test]
fn the_file_is_released_once_a_copy_of_the_state_is_read() {
    let (bytes, index) = snapshot_of(&with_many_secrets());
    let file = reader(bytes, Arc::default());
    let mut state = open(Arc::clone(&file), index).unwrap();
    let copy = state.snapshot();
    apply(&mut state, rotate("many-7", 2));
    copy.check().unwrap();
    assert_eq!(Arc::strong_count(&file), 1);
    assert_eq!(state.find_secret("many-7").unwrap().current, Some(2));
    assert_eq!(state.check(), Vec::<String>::new());
}

#[test]
fn without_an_index_of_this_program_the_whole_state_is_decoded() {
    let state = Script::with_web(&["db"]).state;
    let (mut bytes, index) = snapshot_of(&state);
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    let read = reader(bytes, Arc::default());
    for index in [index.clone(), index.start..index.start] {
        assert_eq!(open(Arc::clone(&read), index).as_ref(), Ok(&state));
    }
    let error = open(reader(Vec::new(), Arc::default()), 100..100);
    assert_eq!(error, Err(DecodeError::Unreadable("there is no such part".into())));
}

#[test]
fn a_check_compares_the_objects_with_the_digest() {
    let (good, index) = snapshot_of(&Script::with_web(&["db", "special"]).state);
    // The key of the map, the secret's id, and its name.
    for (place, _) in good.windows(7).enumerate().filter(|(_, part)| part == b"special").take(3) {
        let mut bytes = good.clone();
        bytes[place] = b'S';
        let opened = open(reader(bytes, Arc::default()), index.clone()).unwrap();
        assert!(matches!(opened.snapshot().check(), Err(DecodeError::Damaged { .. })), "byte {place}");
    }
}
