//! Deliberate bugs, used to verify that the checkers in `chaos-tests` detect them.
//!
//! With the feature `planted-bugs`, a process can enable one bug, and the line that enforces the corresponding
//! guarantee then breaks it. Without the feature, each check is a constant `false` and is compiled out. Only the
//! simulator's processes enable a bug.

/// A guarantee that is broken at one line of the code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Bug {
    /// The log acknowledges batches that it has not synced.
    SkipFsync = 1,
    /// Every committed entry takes effect, regardless of its executor run.
    SkipFencing,
    /// A batch takes effect although the one before it never did.
    SkipBatchNumber,
    /// A retried write is executed again although it has a deduplication record.
    ApplyTwice,
    /// A new leader does not know the sessions that its predecessor had.
    ForgetSessions,
    /// Reads are served without confirming leadership.
    StaleRead,
    /// A leader's read lease is much longer than its voters' lease.
    LongLease,
    /// A restarted voter grants its vote although it may have accepted an append just before.
    VoteAtOnce,
    /// A replica whose log is damaged restarts empty under its old id.
    OldReplicaId,
    /// Corruption of durable data is treated as a torn write and truncated.
    CutTail,
    /// A log record with a wrong checksum is accepted.
    IgnoreChecksum,
    /// A replica serves before it has passed the end of the scan that its rows came from.
    ServeEarly,
    /// A new replica votes before it has caught up.
    PromoteEarly,
    /// A restarting replica uses an applied index that is behind its rows, and reapplies the entries in between.
    AppliedTooLow,
    /// An outgoing replica leaves its group before its replacement has caught up.
    LeaveEarly,
    /// A stage deletes its outbox rows before the receivers have acknowledged them.
    TrimEarly,
    /// A stage that starts on a new leader does not know which records it has processed.
    ForgetMarks,
    /// A watermark is promised although older records are still in flight.
    UngatedWatermark,
    /// A sink's batch is published before its content is committed.
    PublishEarly,
    /// A restored split sends all records after its checkpoint, although the saved state has some of them.
    ReplayAll,
    /// A source follows a map from the end of its scan, and misses the changes during it.
    SkipJournal,
    /// An update leaves the entry's old row in an index.
    StaleIndexRow,
    /// A participant applies a repeated decision under a lock that was taken again.
    NoToken,
    /// Reads do not wait for locks.
    ReadThroughLock,
    /// A new leader does not know the decisions that were not delivered.
    ForgetDecision,
    /// A participant does not store its locks.
    LockInMemory,
    /// A participant releases an old lock without asking its home.
    UnlockOnTimeout,
    /// A home answers a participant without confirming that it leads.
    DeposedAnswers,
    /// A home calls a transaction aborted while its decision is in flight.
    IgnoreProposed,
    /// A participant never asks what became of a lock.
    NeverAsk,
    /// A home locks its own slots first, and then waits for lower ones.
    AnyHome,
    /// A snapshot leaves out the decisions that have not reached their partitions.
    SnapshotWithoutDecisions,
    /// A snapshot is used although a partition has resumed its writes early.
    IgnoreExpiredHold,
    /// The check of a scanned table does not wait for the transactions that are about to write it.
    CheckThroughLock,
    /// A split or merge is committed although a parent has not been sealed.
    CommitUnsealed,
    /// A sealed partition serves gets.
    ReadSealed,
    /// The grid switches to the children before their last pieces have arrived.
    OpenUndecided,
    /// A seal is lifted by metadata that is older than its change.
    UnsealStaleView,
    /// A seal has no row, so the next leader does not know it.
    SealInMemory,
    /// A parent's next leader finishes the copy that its predecessor began.
    ResumeCopy,
    /// A child writes a piece that it has had before.
    LatePiece,
    /// A child does not know its parents' sessions.
    DropSessions,
    /// A merged partition starts at the revision of the parent that finished last.
    RevisionOfOneParent,
    /// A watch goes on to the children without the parents' last changes.
    WatchSkipsParent,
    /// Of the steps that share a log entry, only the last is written.
    StepLostInSharedEntry,
    /// A slow task runs on beside its partition without a lock on its slot.
    SlowTaskUnlocked,
    /// A leader with stale metadata starts a cancelled pipeline on its deleted rows.
    RestartCancelled,
    /// The new parts of a shard do not know which records it has processed.
    FreshMarks,
    /// They emit before its older output has been delivered.
    OvertakeParent,
    /// Its older output goes to the shards that had the keys before.
    OutboxNotRerouted,
    /// They leave out the changes of a map that it had yet to process.
    SkipBacklog,
    /// Two peers that cannot reach each other look for no relay.
    NeverRelay,
    /// A voter grants its vote while its promise to the leader lasts.
    VoteEarly,
    /// A candidate requests votes while its promise to the leader lasts.
    CampaignEarly,
    /// A leader keeps its long read lease although it has named a short promise.
    OwnPromise,
    /// A leader takes the time from its own clock alone.
    TrustOwnClock,
    /// A merge drops tombstones although an older run has their rows.
    DropTombstoneEarly,
    /// A flush leaves the earlier values of its rows in the cache.
    StaleCachedRow,
    /// A run's filter lacks one of its keys.
    FilterMissesRow,
    /// The first timer is left out when more are loaded from disk.
    SkipDueTimer,
}

impl Bug {
    /// All of them.
    pub const ALL: [Bug; 60] = [
        Bug::SkipFsync,
        Bug::SkipFencing,
        Bug::SkipBatchNumber,
        Bug::ApplyTwice,
        Bug::ForgetSessions,
        Bug::StaleRead,
        Bug::LongLease,
        Bug::VoteAtOnce,
        Bug::OldReplicaId,
        Bug::CutTail,
        Bug::IgnoreChecksum,
        Bug::ServeEarly,
        Bug::PromoteEarly,
        Bug::AppliedTooLow,
        Bug::LeaveEarly,
        Bug::TrimEarly,
        Bug::ForgetMarks,
        Bug::UngatedWatermark,
        Bug::PublishEarly,
        Bug::ReplayAll,
        Bug::SkipJournal,
        Bug::StaleIndexRow,
        Bug::NoToken,
        Bug::ReadThroughLock,
        Bug::ForgetDecision,
        Bug::LockInMemory,
        Bug::UnlockOnTimeout,
        Bug::DeposedAnswers,
        Bug::IgnoreProposed,
        Bug::NeverAsk,
        Bug::AnyHome,
        Bug::SnapshotWithoutDecisions,
        Bug::IgnoreExpiredHold,
        Bug::CheckThroughLock,
        Bug::CommitUnsealed,
        Bug::ReadSealed,
        Bug::OpenUndecided,
        Bug::UnsealStaleView,
        Bug::SealInMemory,
        Bug::ResumeCopy,
        Bug::LatePiece,
        Bug::DropSessions,
        Bug::RevisionOfOneParent,
        Bug::WatchSkipsParent,
        Bug::StepLostInSharedEntry,
        Bug::SlowTaskUnlocked,
        Bug::RestartCancelled,
        Bug::FreshMarks,
        Bug::OvertakeParent,
        Bug::OutboxNotRerouted,
        Bug::SkipBacklog,
        Bug::NeverRelay,
        Bug::VoteEarly,
        Bug::CampaignEarly,
        Bug::OwnPromise,
        Bug::TrustOwnClock,
        Bug::DropTombstoneEarly,
        Bug::StaleCachedRow,
        Bug::FilterMissesRow,
        Bug::SkipDueTimer,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Bug::SkipFsync => "skip-fsync",
            Bug::SkipFencing => "skip-fencing",
            Bug::SkipBatchNumber => "skip-batch-number",
            Bug::ApplyTwice => "apply-twice",
            Bug::ForgetSessions => "forget-sessions",
            Bug::StaleRead => "stale-read",
            Bug::LongLease => "long-lease",
            Bug::VoteAtOnce => "vote-at-once",
            Bug::OldReplicaId => "old-replica-id",
            Bug::CutTail => "cut-tail",
            Bug::IgnoreChecksum => "ignore-checksum",
            Bug::ServeEarly => "serve-early",
            Bug::PromoteEarly => "promote-early",
            Bug::AppliedTooLow => "applied-too-low",
            Bug::LeaveEarly => "leave-early",
            Bug::TrimEarly => "trim-early",
            Bug::ForgetMarks => "forget-marks",
            Bug::UngatedWatermark => "ungated-watermark",
            Bug::PublishEarly => "publish-early",
            Bug::ReplayAll => "replay-all",
            Bug::SkipJournal => "skip-journal",
            Bug::StaleIndexRow => "stale-index-row",
            Bug::NoToken => "no-token",
            Bug::ReadThroughLock => "read-through-lock",
            Bug::ForgetDecision => "forget-decision",
            Bug::LockInMemory => "lock-in-memory",
            Bug::UnlockOnTimeout => "unlock-on-timeout",
            Bug::DeposedAnswers => "deposed-answers",
            Bug::IgnoreProposed => "ignore-proposed",
            Bug::NeverAsk => "never-ask",
            Bug::AnyHome => "any-home",
            Bug::SnapshotWithoutDecisions => "snapshot-without-decisions",
            Bug::IgnoreExpiredHold => "ignore-expired-hold",
            Bug::CheckThroughLock => "check-through-lock",
            Bug::CommitUnsealed => "commit-unsealed",
            Bug::ReadSealed => "read-sealed",
            Bug::OpenUndecided => "open-undecided",
            Bug::UnsealStaleView => "unseal-stale-view",
            Bug::SealInMemory => "seal-in-memory",
            Bug::ResumeCopy => "resume-copy",
            Bug::LatePiece => "late-piece",
            Bug::DropSessions => "drop-sessions",
            Bug::RevisionOfOneParent => "revision-of-one-parent",
            Bug::WatchSkipsParent => "watch-skips-parent",
            Bug::StepLostInSharedEntry => "step-lost-in-shared-entry",
            Bug::SlowTaskUnlocked => "slow-task-unlocked",
            Bug::RestartCancelled => "restart-cancelled",
            Bug::FreshMarks => "fresh-marks",
            Bug::OvertakeParent => "overtake-parent",
            Bug::OutboxNotRerouted => "outbox-not-rerouted",
            Bug::SkipBacklog => "skip-backlog",
            Bug::NeverRelay => "never-relay",
            Bug::VoteEarly => "vote-early",
            Bug::CampaignEarly => "campaign-early",
            Bug::OwnPromise => "own-promise",
            Bug::TrustOwnClock => "trust-own-clock",
            Bug::DropTombstoneEarly => "drop-tombstone-early",
            Bug::StaleCachedRow => "stale-cached-row",
            Bug::FilterMissesRow => "filter-misses-row",
            Bug::SkipDueTimer => "skip-due-timer",
        }
    }

    /// The bug of this name.
    pub fn named(name: &str) -> Option<Bug> {
        Bug::ALL.into_iter().find(|bug| bug.name() == name)
    }
}

/// An injected loss of a proposal between the executor and Raft. This is not a bug but a fault that the fence must make
/// harmless. Raft also rejects proposals, but too rarely for tests to rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The proposal never arrives; the executor learns this only when it may have sent the next one.
    ForGood,
    /// The proposal is reported as lost but arrives later.
    ForAWhile,
}

/// Whether this process has the bug.
#[cfg(not(feature = "planted-bugs"))]
#[inline(always)]
pub const fn planted(_: Bug) -> bool {
    false
}

/// The fault to inject for the current proposal, if any.
#[cfg(not(feature = "planted-bugs"))]
#[inline(always)]
pub const fn lost_proposal() -> Option<Loss> {
    None
}

/// Whether a copy of the current step of a transaction is to arrive late, as it can after a retry.
#[cfg(not(feature = "planted-bugs"))]
#[inline(always)]
pub const fn repeated_step() -> bool {
    false
}

/// How long a [`slow_call`] takes.
pub const SLOW_CALL: std::time::Duration = std::time::Duration::from_millis(40);

/// Whether the current task or script is to be slow. Otherwise user code takes no simulated time.
#[cfg(not(feature = "planted-bugs"))]
#[inline(always)]
pub const fn slow_call() -> bool {
    false
}

/// Whether this peer is to keep its copy of the metadata as it is.
#[cfg(not(feature = "planted-bugs"))]
#[inline(always)]
pub const fn is_view_frozen(_: &str) -> bool {
    false
}

/// Whether peers may look for a relay. Without one, a cut link stays cut.
#[cfg(not(feature = "planted-bugs"))]
#[inline(always)]
pub const fn allows_relays() -> bool {
    true
}

#[cfg(feature = "planted-bugs")]
pub use repeats::{allow_relays, allows_relays, freeze_views, is_view_frozen, repeat_steps, repeated_step, slow_call};

#[cfg(feature = "planted-bugs")]
mod repeats {
    use std::cell::{Cell, RefCell};

    thread_local! {
        /// The steps so far, if some are to be repeated. A simulation runs on one thread.
        static STEPS: Cell<Option<u64>> = const { Cell::new(None) };
        static CALLS: Cell<u64> = const { Cell::new(0) };
        static RELAYS: Cell<bool> = const { Cell::new(true) };
        static FROZEN: RefCell<Vec<&'static str>> = const { RefCell::new(Vec::new()) };
    }

    /// Has a part of this thread's steps repeated from now on, or none.
    pub fn repeat_steps(repeats: bool) {
        STEPS.set(repeats.then_some(0));
        CALLS.set(0);
    }

    /// Whether the current task or script is to be slow. Some are while steps are repeated.
    pub fn slow_call() -> bool {
        STEPS.get().is_some() && CALLS.replace(CALLS.get() + 1) % 16 == 7
    }

    /// Lets this thread's peers look for relays, or not.
    pub fn allow_relays(allows: bool) {
        RELAYS.set(allows);
    }

    /// See [`allow_relays`].
    pub fn allows_relays() -> bool {
        RELAYS.get()
    }

    /// Names the peers that keep their copies of the metadata as they are.
    pub fn freeze_views(peers: Vec<&'static str>) {
        FROZEN.set(peers);
    }

    /// See [`freeze_views`].
    pub fn is_view_frozen(peer: &str) -> bool {
        FROZEN.with_borrow(|peers| peers.contains(&peer))
    }

    /// Whether a copy of the current step is to arrive late. It is so for runs of steps, which hold whole transactions.
    pub fn repeated_step() -> bool {
        STEPS.replace(STEPS.get().map(|steps| steps + 1)).is_some_and(|steps| steps % 128 < 24)
    }
}

#[cfg(feature = "planted-bugs")]
mod chosen {
    use super::{Bug, Loss};
    use std::sync::atomic::{AtomicU8, AtomicU64, Ordering::Relaxed};

    /// The number of the bug; 0 for none.
    static CHOSEN: AtomicU8 = AtomicU8::new(0);
    /// One in this many proposals is lost; 0 for none.
    static LOSE_EVERY: AtomicU64 = AtomicU64::new(0);
    static PROPOSALS: AtomicU64 = AtomicU64::new(0);

    /// Enables a bug for the lifetime of this process.
    pub fn choose(bug: Bug) {
        CHOSEN.store(bug as u8, Relaxed);
    }

    /// Whether this process has the bug.
    pub fn planted(bug: Bug) -> bool {
        CHOSEN.load(Relaxed) == bug as u8
    }

    /// From now on, loses one in `every` proposals.
    pub fn lose_proposals(every: u64) {
        LOSE_EVERY.store(every, Relaxed);
    }

    /// How many proposals were lost so far.
    pub fn proposals_lost() -> u64 {
        PROPOSALS.load(Relaxed).checked_div(LOSE_EVERY.load(Relaxed)).unwrap_or(0)
    }

    /// The fault to inject for the current proposal, if any.
    pub fn lost_proposal() -> Option<Loss> {
        let every = LOSE_EVERY.load(Relaxed);
        if every == 0 {
            return None;
        }
        let number = PROPOSALS.fetch_add(1, Relaxed) + 1;
        let kinds = [Loss::ForGood, Loss::ForAWhile];
        number.is_multiple_of(every).then(|| kinds[(number / every % 2) as usize])
    }
}

#[cfg(feature = "planted-bugs")]
pub use chosen::{choose, lose_proposals, lost_proposal, planted, proposals_lost};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bug_has_a_name_of_its_own_and_none_is_chosen() {
        for bug in Bug::ALL {
            assert_eq!(Bug::named(bug.name()), Some(bug));
            assert!(!planted(bug));
        }
        assert_eq!(Bug::named("none"), None);
    }
}
