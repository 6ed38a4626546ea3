//! Builds what the tests of several commands need.

use std::rc::Rc;

use wardroom_api::ClusterView;
use wardroom_view::testing;

use crate::advice::Advice;
use crate::arguments::Format;
use crate::output::{Output, Recorder, Stage};

/// A view of nodes with these ids and hostnames.
pub fn nodes(names: &[(&str, &str)]) -> ClusterView {
    testing::view().with_all(names.iter().map(|&(id, hostname)| testing::node(id, hostname))).build()
}

/// Returns an output for a command, and the recorder that captures everything that is written to it.
pub fn output() -> (Output, Rc<Recorder>) {
    let recorder = Rc::new(Recorder::new(Stage::Run(None), |_| {}));
    (Output { format: Format::Table, advice: Advice::default(), frontend: recorder.clone() }, recorder)
}
