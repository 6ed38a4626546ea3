//! Limits the size of log entries, and decides which of them still fit on a full disk.

/// Largest encoded proposal, in bytes. Every follower must receive an entry and write it to disk within one heartbeat.
/// A larger entry would stay in the leader's log and block everything behind it. Values are at most 500 KB.
pub(crate) const PROPOSAL_BYTES_MAX: usize = 1 << 20;
/// Part of the last space on a full disk that only small entries may use: those that Raft writes after an election, and
/// most removals.
pub(crate) const KEPT_FOR_SMALL_ENTRIES: usize = 256 << 10;
/// Largest payload of a small entry. Without Raft's own entries after an election there would be no leader, and without
/// removals no free space.
const SMALL_ENTRY: usize = 4 << 10;
/// Most bytes that an entry takes in the log beside its payload.
pub(crate) const ENTRY_OVERHEAD: usize = 128;

/// Space that a follower's full disk must have before the follower accepts entries with payloads of these sizes.
pub(crate) fn needed_space(payloads: impl Iterator<Item = usize> + Clone) -> usize {
    let kept = if payloads.clone().all(|payload| payload <= SMALL_ENTRY) { 0 } else { KEPT_FOR_SMALL_ENTRIES };
    payloads.map(|payload| payload + ENTRY_OVERHEAD).sum::<usize>() + kept
}

/// Whether the entry of a proposal counts as small. Its payload is a few bytes longer than the proposal.
pub(crate) fn is_small(proposal_bytes: usize) -> bool {
    proposal_bytes + ENTRY_OVERHEAD <= SMALL_ENTRY
}

/// Whether a follower with a full disk accepts a proposal. The disk takes `left` more bytes, including those of the
/// `lag` entries that the follower has not acknowledged yet.
pub(crate) fn fits_on_full_disk(left: u64, lag: Option<u64>, proposal_bytes: usize) -> bool {
    let needed = needed_space(std::iter::once(proposal_bytes + ENTRY_OVERHEAD));
    if is_small(proposal_bytes) {
        return needed as u64 <= left;
    }
    // One entry of the greatest size may be under way.
    lag.is_some_and(|lag| lag <= 1) && (needed + PROPOSAL_BYTES_MAX) as u64 <= left
}
