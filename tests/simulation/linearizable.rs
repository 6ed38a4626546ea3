//! Decides whether a history of concurrent calls on one object is linearizable: whether each call can have taken effect
//! at one moment between its request and its answer, so that all answers are right.
//!
//! The search follows Wing and Gong, with the order of Lowe's "just-in-time" variant: it reads the requests and answers
//! in order, and keeps every state in which the object can be, each state once. A call takes effect only when an answer
//! needs it, so the search stays small.

use std::collections::BTreeSet;

/// A call on the object.
pub(crate) struct Operation<E> {
    pub(crate) effect: E,
    pub(crate) sent_ms: u64,
    /// `None` if the outcome is unknown. The call may then take effect at any later time, or never.
    pub(crate) answered_ms: Option<u64>,
}

/// One way in which the history can have gone so far.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Possibility<S> {
    state: S,
    /// The calls that have taken effect, and whose answers have not been read yet.
    done: BTreeSet<usize>,
}

/// Returns the number of the first operation whose answer is impossible; `None` if the history is linearizable. `step`
/// returns the state after an effect, or `None` if the effect is impossible in that state.
pub(crate) fn first_impossible<S: Clone + Ord, E>(
    initial: S,
    operations: &[Operation<E>],
    step: impl Fn(S, &E) -> Option<S>,
) -> Option<usize> {
    let requests = operations.iter().enumerate().map(|(number, call)| (call.sent_ms, false, number));
    let answers = operations.iter().enumerate().filter_map(|(number, call)| Some((call.answered_ms?, true, number)));
    // A request comes before an answer of the same millisecond, because their order is unknown.
    let events: BTreeSet<(u64, bool, usize)> = requests.chain(answers).collect();
    let mut open = BTreeSet::new();
    let mut possible = BTreeSet::from([Possibility { state: initial, done: BTreeSet::new() }]);
    for (_, is_answer, number) in events {
        if !is_answer {
            open.insert(number);
            continue;
        }
        possible = with_effect(number, &possible, &open, |state, call| step(state, &operations[call].effect));
        open.remove(&number);
        if possible.is_empty() {
            return Some(number);
        }
    }
    None
}

/// All possibilities in which the call `number` has taken effect, after any order of open calls before it.
fn with_effect<S: Clone + Ord>(
    number: usize,
    possible: &BTreeSet<Possibility<S>>,
    open: &BTreeSet<usize>,
    step: impl Fn(S, usize) -> Option<S>,
) -> BTreeSet<Possibility<S>> {
    let mut seen = possible.clone();
    let mut next: Vec<Possibility<S>> = possible.iter().cloned().collect();
    let mut reached = BTreeSet::new();
    while let Some(Possibility { state, mut done }) = next.pop() {
        if done.remove(&number) {
            reached.insert(Possibility { state, done });
            continue;
        }
        for call in open.difference(&done) {
            let Some(state) = step(state.clone(), *call) else { continue };
            let later = Possibility { state, done: done.iter().copied().chain([*call]).collect() };
            if seen.insert(later.clone()) {
                next.push(later);
            }
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A call on a register.
    #[derive(Clone, Copy)]
    enum Effect {
        Write(u32),
        Read(u32),
    }
    use Effect::{Read, Write};

    fn impossible(calls: &[(Effect, u64, Option<u64>)]) -> Option<usize> {
        let operation = |&(effect, sent_ms, answered_ms)| Operation { effect, sent_ms, answered_ms };
        let operations: Vec<_> = calls.iter().map(operation).collect();
        first_impossible(0, &operations, |before, effect| match effect {
            Write(written) => Some(*written),
            Read(read) => (before == *read).then_some(before),
        })
    }

    #[test]
    fn a_read_after_a_write_must_see_it() {
        assert_eq!(impossible(&[(Write(1), 0, Some(5)), (Read(1), 6, Some(9))]), None);
        assert_eq!(impossible(&[(Write(1), 0, Some(5)), (Read(0), 6, Some(9))]), Some(1));
    }

    #[test]
    fn concurrent_calls_may_take_effect_in_any_order() {
        let write = (Write(1), 0, Some(9));
        assert_eq!(impossible(&[write, (Read(0), 2, Some(4)), (Read(1), 5, Some(6))]), None);
        assert_eq!(impossible(&[write, (Read(1), 2, Some(4)), (Read(0), 5, Some(6))]), Some(2));
    }

    #[test]
    fn a_call_with_an_unknown_outcome_takes_effect_once_or_never() {
        let unknown = (Write(1), 0, None);
        assert_eq!(impossible(&[unknown, (Read(0), 10, Some(12))]), None);
        assert_eq!(impossible(&[unknown, (Read(0), 10, Some(12)), (Read(1), 20, Some(22))]), None);
        let reads = [(Read(1), 10, Some(12)), (Write(2), 13, Some(14)), (Read(1), 15, Some(16))];
        assert_eq!(impossible(&[&[unknown], reads.as_slice()].concat()), Some(3));
    }
}
