//! Writes the test vectors with the code of this crate, from seeds. `FORMAT.md` says what they must mean.

use std::fmt::Write as _;

use super::*;

const HEAD: &str =
    "# Test vectors of wardroom-keys; core/keys/FORMAT.md says what the bytes mean. A block is one case.\n";
const NOW_MS: i64 = 1_700_000_000_000;

struct Writer(String);

impl Writer {
    fn new(about: &str) -> Self {
        Self(format!("{HEAD}# {about}\n"))
    }

    fn case(&mut self, name: &str) -> &mut Self {
        self.0.push('\n');
        self.line("case", name)
    }

    fn line(&mut self, name: &str, value: impl std::fmt::Display) -> &mut Self {
        let line = format!("{name}: {value}");
        writeln!(self.0, "{}", line.trim_end()).expect("memory");
        self
    }

    fn keyring(&mut self, name: &str, keyring: &Keyring) {
        let status = keyring.status();
        self.case(name)
            .line("cluster", keyring.cluster())
            .line("node", keyring.node())
            .line("kek-epoch", status.kek_epoch)
            .line("autolock", if status.autolock { "on" } else { "off" })
            .line("created-at-ms", keyring.created_at_ms())
            .line("unlock-key", text(&keyring.unlock_key().text()))
            .line("kek", hex(keyring.unlock_key().bytes()))
            .line("sealing-root", hex(keyring.master_key().bytes()));
        for epoch in [Some(status.dek_epoch), status.pending_dek_epoch].into_iter().flatten() {
            self.line("dek", dek_text(&keyring.dek_for_epoch(epoch).expect("the keyring has this DEK")));
        }
        self.line("file", hex(keyring.encode().expose()));
    }

    fn save(&self, file: &str) {
        std::fs::write(path(file), &self.0).expect("the folder exists");
    }
}

fn first(random: &SeededRandom) -> Keyring {
    let root = MasterKey::generate(random);
    Keyring::create(random, "cluster1", "node1", &root, NOW_MS)
}

#[test]
#[ignore = "writes the vectors of the newest formats again"]
fn write_the_vectors() {
    keyrings(&SeededRandom::new(11));
    encrypted(&SeededRandom::new(12));
    node_keys(&SeededRandom::new(13));
    shares(&SeededRandom::new(14));
    malformed(&SeededRandom::new(15));
}

fn keyrings(random: &SeededRandom) {
    let mut to =
        Writer::new("Keyring files of format 2. `dek` is `epoch order created-at-ms key`, the current one first.");
    let mut keyring = first(random);
    to.keyring("autolock off", &keyring);
    keyring.rewrap(random, &UnlockKey::generate(random), 2, true);
    to.keyring("autolock on, under a second unlock key", &keyring);
    disk_keys(&keyring);
    keyring.begin_dek_rotation(random, 41, NOW_MS + 500);
    to.keyring("autolock on, a DEK rotation for order 41 under way", &keyring);
    keyring.finish_dek_rotation(random);
    keyring.begin_dek_rotation(random, u64::MAX, -1);
    keyring.set_autolock(false);
    to.keyring("autolock off, another rotation under way", &keyring);
    let root = keyring.master_key();
    let kek = keyring.unlock_key();
    let cluster = "c".repeat(255);
    let node = "ä".repeat(127);
    let joined = Keyring::join(random, &cluster, &node, &root, &kek, u32::MAX, 0);
    to.keyring("ids of the largest length, the last KEK epoch", &joined);
    to.save("keyring-2.txt");
}

/// Writes the keys for the ids that `tests/no_copies.rs` uses.
fn disk_keys(keyring: &Keyring) {
    let mut to = Writer::new("Keys derived from a DEK, the one of the second keyring in keyring-2.txt.");
    let cluster = keyring.cluster();
    let node = keyring.node();
    let dek = keyring.dek();
    let segment = dek.segment_cipher(cluster, node, 1, [1; 16]);
    let snapshot = dek.snapshot_cipher(cluster, node, [2; 16]);
    let [record, chain] = segment.keys();
    to.case("segment 1 and a snapshot")
        .line("cluster", cluster)
        .line("node", node)
        .line("dek", dek_text(&dek))
        .line("segment-number", 1)
        .line("segment-id", hex(&[1; 16]))
        .line("record-key", hex(record))
        .line("chain-key", hex(chain))
        .line("snapshot-id", hex(&[2; 16]))
        .line("snapshot-key", hex(snapshot.key()))
        .line("chunk", hex(b"chunk"))
        .line("first-chunk", hex(&snapshot.encrypt_chunk(0, false, b"head", b"chunk")))
        .line("last-chunk", hex(&snapshot.encrypt_chunk(258, true, b"head", b"chunk")));
    to.save("disk-keys.txt");
}

fn encrypted(random: &SeededRandom) {
    let mut to = Writer::new("Sealed bytes of the replicated state.");
    let values = [("a password", b"hunter2".to_vec()), ("an empty value", Vec::new()), ("bytes", (0..=255).collect())];
    for (name, value) in values {
        let root = MasterKey::generate(random);
        let key = UnlockKey::generate(random);
        let context = ValueContext { cluster: "cluster1", secret: "secret1", version: "version1" };
        let value = SecretBytes::new(value);
        let encrypted = root.encrypt(random, &context, &value);
        let root_key = SecretBytes::new(vec![0x30; 138]);
        let join_secret = SecretBytes::new((0..16).collect());
        to.case(name)
            .line("sealing-root", hex(root.bytes()))
            .line("cluster", context.cluster)
            .line("secret", context.secret)
            .line("version", context.version)
            .line("value", hex(value.expose()))
            .line("wrapped-key", hex(&encrypted.wrapped_key))
            .line("ciphertext", hex(&encrypted.ciphertext))
            .line("key-check", hex(&encrypted.key_check))
            .line("receipt-digest", hex(&encrypted.receipt_digest))
            .line("fingerprint", hex(&encrypted.fingerprint))
            .line("root-key", hex(root_key.expose()))
            .line("sealed-root-key", hex(&root.encrypt_root_key(random, "cluster1", &root_key)))
            .line("role", "worker")
            .line("join-secret", hex(join_secret.expose()))
            .line("sealed-join-secret", hex(&root.encrypt_join_secret(random, "cluster1", "worker", &join_secret)))
            .line("kek-epoch", 3)
            .line("unlock-key", text(&key.text()))
            .line("sealed-unlock-key", hex(&root.encrypt_unlock_key(random, "cluster1", 3, &key)));
    }
    to.save("sealed.txt");
}

fn node_key(to: &mut Writer, random: &SeededRandom, dek: &Dek, der: &SecretBytes) -> Vec<u8> {
    let file = dek.encrypt_node_key(random, "cluster1", "node1", der);
    to.line("cluster", "cluster1")
        .line("node", "node1")
        .line("dek", dek_text(dek))
        .line("der", hex(der.expose()))
        .line("file", hex(&file));
    file
}

fn node_keys(random: &SeededRandom) {
    let mut to = Writer::new("Sealed node keys. `dek` is `epoch order created-at-ms key`.");
    for (name, epoch, len) in [("of the usual length", 1, 138), ("the last epoch", u32::MAX, 1), ("empty", 2, 0)] {
        let dek = Dek::generate(random, epoch, 0, NOW_MS);
        node_key(to.case(name), random, &dek, &SecretBytes::new(vec![0x30; len]));
    }
    to.save("node-key.txt");
}

fn shares(random: &SeededRandom) {
    let mut to = Writer::new("Shares that give an unlock key together: just enough of them, or more.");
    for (name, share_count, threshold, given) in [
        ("3 of 5, three given", 5, 3, vec![5, 1, 3]),
        ("2 of 2", 2, 2, vec![1, 2]),
        ("2 of 255, more than enough given", 255, 2, vec![255, 128, 7]),
        ("16 of 16", 16, 16, (1..=16).collect()),
    ] {
        let key = UnlockKey::generate(random);
        let set = split(random, &key, 9, share_count, threshold).expect("the numbers are valid");
        to.case(name)
            .line("unlock-key", text(&key.text()))
            .line("kek-epoch", 9)
            .line("set", hex(&set[0].set))
            .line("threshold", threshold);
        for number in given {
            to.line("share", text(&set[usize::from(u8::try_from(number).expect("small")) - 1].text()));
        }
    }
    to.save("shares.txt");
}

fn malformed(random: &SeededRandom) {
    let mut to = Writer::new("Bytes that must be refused, and the kind of the refusal.");
    let mut keyring = first(random);
    let good = keyring.encode().expose().to_vec();
    keyring.set_autolock(true);
    let locked = keyring.encode().expose().to_vec();
    let key = text(&keyring.unlock_key().text()).to_owned();
    let other = text(&UnlockKey::generate(random).text()).to_owned();
    let with = |at: usize, bytes: &[u8]| {
        let mut damaged_copy = good.clone();
        damaged_copy[at..at + bytes.len()].copy_from_slice(bytes);
        damaged_copy
    };
    let longer = [good.as_slice(), b"x"].concat();
    let len = good.len();
    let root_at = 28 + 9 + 6;
    let slot_at = 28 + 9 + 6 + 72;
    for (name, expect, unlock, file) in [
        ("another magic", "NotAKeyring", &key, with(0, b"X")),
        ("a newer format", "Newer", &key, with(8, &[3, 0])),
        ("format 0", "Damaged", &key, with(8, &[0, 0])),
        ("the same bytes said to be of format 1", "Damaged", &key, with(8, &[1, 0])),
        ("autolock 2", "Damaged", &key, with(10, &[2])),
        ("no slots", "Damaged", &key, with(11, &[0])),
        ("three slots", "Damaged", &key, with(11, &[3])),
        ("another KEK epoch", "Damaged", &key, with(12, &[2])),
        ("another check value", "Damaged", &key, with(16, &[0])),
        ("another time", "Damaged", &key, with(20, &[1])),
        ("the sealing root bent", "Damaged", &key, with(root_at + 30, &[0])),
        ("another DEK epoch", "Damaged", &key, with(slot_at, &[2])),
        ("another order", "Damaged", &key, with(slot_at + 4, &[1])),
        ("another clear KEK", "Damaged", &key, with(len - 1, &[good[len - 1] ^ 1])),
        ("cut off", "Damaged", &key, good[..len - 1].to_vec()),
        ("empty", "Damaged", &key, Vec::new()),
        ("a byte too many", "Damaged", &key, longer),
        ("another unlock key", "WrongKey", &other, locked),
    ] {
        to.case(&format!("keyring: {name}"))
            .line("kind", "keyring")
            .line("expect", expect)
            .line("cluster", "cluster1")
            .line("node", "node1")
            .line("unlock-key", unlock)
            .line("file", hex(&file));
    }
    malformed_node_keys(&mut to, random);
    malformed_shares(&mut to, random);
    to.save("malformed.txt");
}

fn malformed_node_keys(to: &mut Writer, random: &SeededRandom) {
    let dek = Dek::generate(random, 1, 0, NOW_MS);
    let good = dek.encrypt_node_key(random, "cluster1", "node1", &SecretBytes::new(vec![0x30; 138]));
    let of_another = dek.encrypt_node_key(random, "cluster1", "node2", &SecretBytes::new(vec![0x30; 138]));
    let with = |at: usize, byte: u8| {
        let mut damaged_copy = good.clone();
        damaged_copy[at] = byte;
        damaged_copy
    };
    for (name, expect, file) in [
        ("a key in clear", "NotANodeKey", vec![0x30, 0x81, 0x87]),
        ("a newer format", "Newer", with(8, 2)),
        ("format 0", "Damaged", with(8, 0)),
        ("another epoch", "OtherEpoch", with(10, 2)),
        ("a bent tag", "Damaged", with(good.len() - 1, good[good.len() - 1] ^ 0x80)),
        ("cut off in its header", "Damaged", good[..13].to_vec()),
        ("cut off", "Damaged", good[..good.len() - 1].to_vec()),
        ("of another node", "Damaged", of_another),
    ] {
        to.case(&format!("node key: {name}"))
            .line("kind", "node-key")
            .line("expect", expect)
            .line("cluster", "cluster1")
            .line("node", "node1")
            .line("dek", dek_text(&dek))
            .line("file", hex(&file));
    }
}

fn malformed_shares(to: &mut Writer, random: &SeededRandom) {
    let key = UnlockKey::generate(random);
    let good = text(&split(random, &key, 1, 3, 2).expect("the numbers are valid")[0].text()).to_owned();
    let swapped = format!("{}{}{}{}", &good[..30], &good[31..32], &good[30..31], &good[32..]);
    for (name, expect, share) in [
        ("an unlock key", "NotAShare", text(&key.text()).to_owned()),
        ("a newer kind", "NotAShare", good.replacen("-1-", "-2-", 1)),
        ("in lower case", "NotAShare", good.to_lowercase()),
        ("one character short", "NotAShare", good[..77].to_owned()),
        ("one character long", "NotAShare", format!("{good}A")),
        ("two characters swapped", "Mistyped", swapped),
        ("a character that no share has", "Mistyped", format!("{}!{}", &good[..40], &good[41..])),
    ] {
        to.case(&format!("share: {name}")).line("kind", "share").line("expect", expect).line("share", share);
    }
}
