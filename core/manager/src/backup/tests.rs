//! Tests that a backup can be read with the right key only, and that every other file gives a clear error.

use std::collections::BTreeMap;

use age::secrecy::ExposeSecret;
use wardroom_ca::{JoinToken, Root, SystemClock};
use wardroom_keys::{MasterKey, Random, SeededRandom, ValueContext};
use wardroom_state::command::{Actor, Command, CreateSecret, NewVersion, Proposal};
use wardroom_state::model::cluster::{Cluster, JoinToken as StoredToken};
use wardroom_state::model::ids::{ClusterId, NodeId, SecretId, VersionId};
use wardroom_state::model::node::{Availability, Certificate, Node, NodeState, Role};
use wardroom_state::model::secret::{EncryptedValue, Template};

use super::*;

const CLUSTER: &str = "c1";
const CANARY: &[u8] = b"c4n4ry-c4n4ry";
const PASSPHRASE: &[u8] = b"correct horse battery staple";

fn random() -> SeededRandom {
    SeededRandom::new(7)
}

fn apply(state: &mut State, command: Command) {
    let actor = Actor { name: "test".into(), from: "local".into() };
    let proposal = Proposal { at_ms: 1_000, actor, command };
    state.apply(state.index() + 1, &proposal).unwrap();
}

/// A cluster with one secret, encrypted with `master_key`.
fn state(master_key: &MasterKey) -> State {
    let authority = Root::create(CLUSTER, &SystemClock, &random()).unwrap();
    let token = |role: &str, random: &dyn Random| {
        let token = JoinToken::create(authority.certificate_der(), random);
        StoredToken {
            encrypted_secret: master_key.encrypt_join_secret(random, CLUSTER, role, token.secret()),
            digest: token.digest(),
            ..StoredToken::default()
        }
    };
    let cluster = Cluster {
        id: ClusterId::new(CLUSTER),
        name: "test".into(),
        created_at_ms: 1,
        root_certificate: authority.certificate_pem().to_owned(),
        root_fingerprint: authority.fingerprint().to_owned(),
        root_key_id: authority.key_id().to_owned(),
        root_not_after_ms: i64::MAX,
        encrypted_root_key: master_key.encrypt_root_key(&random(), CLUSTER, authority.key_der()),
        retiring: Vec::new(),
        certificate_lifetime_ms: 90 * 24 * 3_600_000,
        worker_token: token("worker", &random().derive("worker")),
        manager_token: token("manager", &random().derive("manager")),
        master_key_check: master_key.check(),
        autolock: false,
        heartbeat_ms: 5_000,
        task_history: 5,
        snapshot_every: 10_000,
        refuse_env: false,
        version_index: 0,
    };
    let mut state = State::default();
    let nodes = vec![manager()];
    apply(&mut state, Command::Bootstrap { cluster, nodes });
    apply(&mut state, secret(master_key));
    state
}

fn manager() -> Node {
    Node {
        id: NodeId::new("m1"),
        hostname: "ember".into(),
        role: Role::Manager,
        desired_role: Role::Manager,
        availability: Availability::Active,
        state: NodeState::Ready,
        message: String::new(),
        state_since_ms: 0,
        address: "ember:2377".into(),
        raft_id: 1,
        runs_tasks: false,
        version: String::new(),
        labels: BTreeMap::new(),
        certificate: Certificate::default(),
        created_at_ms: 0,
        version_index: 0,
    }
}

fn secret(master_key: &MasterKey) -> Command {
    let context = ValueContext { cluster: CLUSTER, secret: "s1", version: "v1" };
    let encrypted = master_key.encrypt(&random(), &context, &SecretBytes::new(CANARY.to_vec()));
    Command::CreateSecret(CreateSecret {
        id: SecretId::new("s1"),
        name: "db".into(),
        labels: BTreeMap::new(),
        max_age_ms: 0,
        template: Template::None,
        schedule: None,
        version: NewVersion {
            id: VersionId::new("v1"),
            size: 13,
            encrypted: EncryptedValue::new(&encrypted.wrapped_key, &encrypted.ciphertext, encrypted.key_check),
            receipt_digest: encrypted.receipt_digest,
            fingerprint: encrypted.fingerprint,
        },
    })
}

fn write_backup(state: &State, master_key: &MasterKey, encryption: BackupEncryption) -> Vec<u8> {
    let content =
        BackupContent { cluster_id: CLUSTER, created_at_ms: 5, state, master_key: &master_key.danger_expose() };
    let mut file = Vec::new();
    write(&content, encryption, &mut file).unwrap();
    file
}

#[expect(deprecated, reason = "backups use the X25519 keys that `age-keygen` makes")]
fn identity() -> (age::x25519::Identity, Vec<String>) {
    let identity = age::x25519::Identity::generate();
    let recipient = identity.to_public().to_string();
    (identity, vec![recipient])
}

fn key_of(identity: &age::x25519::Identity) -> BackupKey {
    let text = identity.to_string();
    let file = format!("# created by age-keygen\n\n{}\n", text.expose_secret());
    BackupKey::Identity(SecretBytes::new(file.into_bytes()))
}

fn passphrase(text: &[u8]) -> BackupKey {
    BackupKey::Passphrase(SecretBytes::new(text.to_vec()))
}

fn refusal(file: &[u8], key: &BackupKey) -> BackupError {
    read(file, key).err().expect("the backup is refused")
}

#[test]
fn each_recipient_can_read_the_whole_backup_alone() {
    let master_key = MasterKey::generate(&random());
    let state = state(&master_key);
    let (one, mut recipients) = identity();
    let (two, more) = identity();
    recipients.extend(more);
    let file = write_backup(&state, &master_key, BackupEncryption::to_recipients(&recipients).unwrap());
    for holder in [&one, &two] {
        let opened = read(&file, &key_of(holder)).unwrap();
        assert_eq!(opened.state, state);
        assert_eq!((opened.cluster_id.as_str(), opened.index, opened.created_at_ms), (CLUSTER, 2, 5));
        assert!(opened.master_key.equals(master_key.danger_expose().expose()));
    }
    assert!(matches!(refusal(&file, &key_of(&identity().0)), BackupError::WrongKey));
    assert!(matches!(refusal(&file, &passphrase(PASSPHRASE)), BackupError::WantsIdentity));
    for secret in [CANARY, master_key.danger_expose().expose()] {
        assert!(!file.windows(secret.len()).any(|window| window == secret));
    }
}

#[test]
fn a_backup_with_a_passphrase_opens_with_that_passphrase_only() {
    let master_key = MasterKey::generate(&random());
    let state = state(&master_key);
    let began = std::time::Instant::now();
    let encryption = BackupEncryption::to_passphrase(&SecretBytes::new(PASSPHRASE.to_vec())).unwrap();
    let file = write_backup(&state, &master_key, encryption);
    assert!(began.elapsed() < std::time::Duration::from_secs(20), "the limit is high enough for an unoptimised build");
    assert_eq!(read(&file, &passphrase(PASSPHRASE)).unwrap().state, state);
    assert!(matches!(refusal(&file, &passphrase(b"correct horse battery")), BackupError::WrongKey));
    assert!(matches!(refusal(&file, &key_of(&identity().0)), BackupError::WantsPassphrase));
}

#[test]
fn a_passphrase_that_was_stored_with_a_byte_order_mark_works_without_it() {
    let master_key = MasterKey::generate(&random());
    let state = state(&master_key);
    let marked = SecretBytes::new([b"\xef\xbb\xbf", PASSPHRASE].concat());
    let file = write_backup(&state, &master_key, BackupEncryption::to_passphrase(&marked).unwrap());
    assert_eq!(read(&file, &passphrase(PASSPHRASE)).unwrap().state, state);
}

#[test]
fn invalid_keys_are_refused_with_a_clear_error() {
    let recipient = |text: &str| BackupEncryption::to_recipients(&[text.to_owned()]).err().unwrap();
    assert!(matches!(recipient("AGE-SECRET-KEY-1QQ"), BackupError::RecipientIsPrivate));
    for text in ["", "age1nonsense", "ssh-ed25519 AAAA", "\u{1b}[2J"] {
        let error = recipient(text);
        assert!(matches!(error, BackupError::Recipient { .. }), "{text:?}");
        assert!(!error.to_string().contains('\u{1b}'));
    }
    assert!(matches!(BackupEncryption::to_recipients(&[]).err(), Some(BackupError::NoKey)));
    let short = BackupEncryption::to_passphrase(&SecretBytes::new(b"elevenchars".to_vec())).err();
    assert!(matches!(short, Some(BackupError::PassphraseShort)));
    let binary = BackupEncryption::to_passphrase(&SecretBytes::new(vec![0xff; 20])).err();
    assert!(matches!(binary, Some(BackupError::PassphraseText)));
    let master_key = MasterKey::generate(&random());
    let file = write_backup(&state(&master_key), &master_key, BackupEncryption::to_recipients(&identity().1).unwrap());
    for text in ["", "# nothing\n", "age1abc", "AGE-SECRET-KEY-1QQQQ"] {
        let key = BackupKey::Identity(SecretBytes::new(text.as_bytes().to_vec()));
        assert!(matches!(refusal(&file, &key), BackupError::Identity), "{text:?}");
    }
}

#[test]
fn a_key_of_another_state_is_detected() {
    let master_key = MasterKey::generate(&random());
    let (holder, recipients) = identity();
    let other = MasterKey::generate(&SeededRandom::new(8));
    let mixed = write_backup(&state(&master_key), &other, BackupEncryption::to_recipients(&recipients).unwrap());
    let text = refusal(&mixed, &key_of(&holder)).to_string();
    assert!(text.contains("its key does not belong to its state"), "{text}");
    let empty = write_backup(&State::default(), &master_key, BackupEncryption::to_recipients(&recipients).unwrap());
    assert!(refusal(&empty, &key_of(&holder)).to_string().contains("it contains no cluster"));
}

#[test]
fn a_value_that_cannot_be_decrypted_is_named() {
    let master_key = MasterKey::generate(&random());
    let mut state = state(&master_key);
    let other = MasterKey::generate(&SeededRandom::new(8));
    let Command::CreateSecret(CreateSecret { mut version, labels, .. }) = secret(&other) else {
        unreachable!("a creation")
    };
    version.id = VersionId::new("v2");
    apply(
        &mut state,
        Command::CreateSecret(CreateSecret {
            id: SecretId::new("s2"),
            name: "lost".into(),
            labels,
            max_age_ms: 0,
            template: Template::None,
            schedule: None,
            version,
        }),
    );
    let (holder, recipients) = identity();
    let file = write_backup(&state, &master_key, BackupEncryption::to_recipients(&recipients).unwrap());
    let text = refusal(&file, &key_of(&holder)).to_string();
    assert!(text.contains("the value of lost cannot be decrypted"), "{text}");
    assert!(!text.contains("the value of db"), "{text}");
}

#[test]
fn every_truncation_is_detected() {
    let master_key = MasterKey::generate(&random());
    let (holder, recipients) = identity();
    let file = write_backup(&state(&master_key), &master_key, BackupEncryption::to_recipients(&recipients).unwrap());
    let key = key_of(&holder);
    for length in (0..file.len()).step_by(7) {
        assert!(read(&file[..length], &key).is_err(), "cut at {length} of {}", file.len());
    }
    let longer = [file.as_slice(), b"x"].concat();
    assert!(read(&longer, &key).is_err());
    assert!(matches!(refusal(b"not an age file at all, but long enough", &key), BackupError::NotAge));
}

/// A random number below `below`.
fn random_below(random: &SeededRandom, below: usize) -> usize {
    usize::try_from(random.next_u64() % below as u64).unwrap()
}

#[test]
fn any_content_is_read_or_refused() {
    let random = random();
    for round in 0..2_000 {
        let mut content = vec![0; random_below(&random, 400)];
        random.fill(&mut content);
        if round % 2 == 0 {
            content.splice(0..0, *b"WARDBKUP\x01");
        }
        assert!(decode(&content).is_err());
    }
}

#[test]
fn the_digest_is_checked_unless_it_is_of_another_kind() {
    let master_key = MasterKey::generate(&random());
    let mut state = state(&master_key);
    let opens_with_another_digest = |state: &State, format: u8| {
        let content =
            BackupContent { cluster_id: CLUSTER, created_at_ms: 5, state, master_key: &master_key.danger_expose() };
        let mut bytes = encode(&content).expose().to_vec();
        assert_eq!((bytes[MAGIC.len()], &decode(&bytes).unwrap().state), (legacy::backup_format(state), state));
        bytes[MAGIC.len()] = format;
        *bytes.last_mut().unwrap() ^= 1;
        decode(&bytes).is_ok()
    };
    assert_eq!([1, 2].map(|format| opens_with_another_digest(&state, format)), [false, false]);
    apply(&mut state, Command::RaiseFormat { format: 5 });
    assert_eq!([1, 2].map(|format| opens_with_another_digest(&state, format)), [true, false]);
}

#[test]
fn any_damage_is_detected() {
    let master_key = MasterKey::generate(&random());
    let (holder, recipients) = identity();
    let file = write_backup(&state(&master_key), &master_key, BackupEncryption::to_recipients(&recipients).unwrap());
    let random = random();
    let key = key_of(&holder);
    for _ in 0..300 {
        let at = random_below(&random, file.len());
        let by = random_below(&random, 255) + 1;
        let mut damaged = file.clone();
        damaged[at] ^= u8::try_from(by).unwrap();
        assert!(read(&damaged, &key).is_err(), "byte {at}");
    }
}
