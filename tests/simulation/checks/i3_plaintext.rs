//! I3: checks that no manager's disk contains plaintext. Every value of a run begins with the same text, which is
//! searched for.

use std::fmt::Write as _;

use aho_corasick::AhoCorasick;

use super::Findings;
use crate::workload::canary;
use crate::world::World;

pub(crate) fn check(world: &World) -> Findings {
    let text = canary(world.seed);
    let texts = AhoCorasick::new([text.as_bytes(), hex(text.as_bytes()).as_bytes()]).expect("two short texts fit");
    let mut findings = Findings::new();
    for machine in &world.cluster.managers {
        let files = machine.disk.memory.dump();
        let plain = files.iter().filter(|(_, bytes)| texts.is_match(bytes));
        findings.extend(plain.map(|(path, _)| format!("I3 {}: {path} contains a plaintext value", machine.name)));
    }
    findings
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a string cannot fail");
        text
    })
}
