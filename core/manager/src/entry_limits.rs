//! Limits the size of log entries, and decides which of them still fit on a full disk.

/// The maximum size of an encoded proposal. Every follower must be able to receive an entry and write it to disk within
/// one heartbeat. A larger entry would stay in the leader's log and block all later ones. Values are at most 500 KB.
pub(crate) const PROPOSAL_BYTES_MAX: usize = 1 << 20;
/// The number of bytes on a nearly full disk that only small entries may use. Those include the entries that Raft needs
/// to establish a leader, and most removals, which free up space.
pub(crate) const RESERVED_FOR_SMALL_ENTRIES: usize = 256 << 10;
/// The maximum payload size of an entry that counts as small.
const SMALL_ENTRY_BYTES_MAX: usize = 4 << 10;
/// The maximum number of bytes that an entry takes in the log in addition to its payload.
pub(crate) const ENTRY_OVERHEAD: usize = 128;

/// Returns how many free bytes a follower with a nearly full disk needs to accept entries with these payload sizes.
pub(crate) fn needed_space(payload_sizes: impl Iterator<Item = usize> + Clone) -> usize {
    let are_all_small = payload_sizes.clone().all(|size| size <= SMALL_ENTRY_BYTES_MAX);
    let reserved_bytes = if are_all_small { 0 } else { RESERVED_FOR_SMALL_ENTRIES };
    let entry_bytes: usize = payload_sizes.map(|size| size + ENTRY_OVERHEAD).sum();
    entry_bytes + reserved_bytes
}

/// Returns whether a proposal of this size becomes a "small" log entry, which may use the space that is reserved on a
/// nearly full disk. The check allows for the bytes that the entry adds to the proposal.
pub(crate) fn is_small(proposal_bytes: usize) -> bool {
    proposal_bytes + ENTRY_OVERHEAD <= SMALL_ENTRY_BYTES_MAX
}

/// Returns whether a follower with a nearly full disk will accept a proposal of this size.
///
/// `free_bytes` is the space that the follower last reported. `lag` is the number of entries that it has not
/// acknowledged yet, if the leader knows it. Those entries will use some of that space.
pub(crate) fn fits_on_full_disk(free_bytes: u64, lag: Option<u64>, proposal_bytes: usize) -> bool {
    let needed_bytes = needed_space(std::iter::once(proposal_bytes + ENTRY_OVERHEAD));
    if is_small(proposal_bytes) {
        return needed_bytes as u64 <= free_bytes;
    }
    // Entries that are still on their way to the follower will use some of its free space. So accept a large proposal
    // only if at most one entry is on its way, and assume that this entry has the maximum size.
    lag.is_some_and(|lag| lag <= 1) && (needed_bytes + PROPOSAL_BYTES_MAX) as u64 <= free_bytes
}
