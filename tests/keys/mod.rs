//! Checks the managers' keys: locking, unlocking and rotations, also while managers crash or are down.

mod crashes;
mod deks;
mod lock;
mod manager_down;

/// The last unlock key in a command's output.
fn key(output: &str) -> String {
    let mut words = output.split_whitespace();
    let key = words.rfind(|word| word.starts_with("SWMKEY-1-"));
    key.unwrap_or_else(|| panic!("no key in: {output}")).to_owned()
}
