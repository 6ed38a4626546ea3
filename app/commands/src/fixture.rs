//! Builds what the tests of several commands need.

use std::rc::Rc;

use wardroom_api::{ClusterView, v1};

use crate::advice::Advice;
use crate::arguments::Format;
use crate::output::{Output, Recorder, Stage};

/// A view of nodes with these ids and hostnames.
pub fn nodes(names: &[(&str, &str)]) -> ClusterView {
    let mut view = ClusterView::default();
    for (id, hostname) in names {
        let node = v1::Node { id: (*id).into(), hostname: (*hostname).into(), ..v1::Node::default() };
        view.nodes.insert(node.id.clone(), node);
    }
    view
}

/// An output, and the recorder of what it gets.
pub fn output() -> (Output, Rc<Recorder>) {
    let recorder = Rc::new(Recorder::new(Stage::Run(None), |_| {}));
    (Output { format: Format::Table, advice: Advice::default(), frontend: recorder.clone() }, recorder)
}
