//! Measures whether the time to deploy a stack grows in proportion to its services.

use std::fmt::Write as _;
use std::time::Instant;

use harness::process::Demo;

use crate::{binary, ms, row};

const FEW: usize = 100;
const MANY: usize = 500;

pub(crate) fn report() {
    let demo = Demo::empty(&binary());
    let dir = tempfile::tempdir().unwrap();
    let [few, many] = [FEW, MANY].map(|count| {
        let file = dir.path().join(format!("{count}.yml"));
        let services = (0..count).fold(String::from("services:\n"), |mut text, number| {
            writeln!(text, "  s{number}: {{x-wardroom: {{executor: files}}}}").unwrap();
            text
        });
        std::fs::write(&file, services).unwrap();
        let stack = format!("s{count}");
        let started = Instant::now();
        demo.run(&["stack", "deploy", "-c", file.to_str().unwrap(), &stack]).ok();
        let taken = started.elapsed();
        row(&format!("stack deploy of {count} services"), &ms(taken), "");
        demo.run(&["stack", "rm", &stack]).ok();
        taken
    });
    let times = many.as_secs_f64() / few.as_secs_f64();
    row("five times as many take", &format!("{times:.1} times"), "goal 6");
}
