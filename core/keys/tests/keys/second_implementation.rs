//! Tests that a Python program, which was written from `FORMAT.md` alone, reads this crate's bytes. Its ciphers come
//! from `PyPI`.

use std::process::Command;

use wardroom_workbench::skip::python_or_skip;

#[test]
fn python_agrees_with_every_vector() {
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats/keys.py");
    if !python_or_skip("python_agrees_with_every_vector") {
        return;
    }
    let output = Command::new("python3").arg("-B").arg(program).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{stdout}{}", String::from_utf8_lossy(&output.stderr));
    assert!(stdout.contains(" passed, 0 failed"), "{stdout}");
}
