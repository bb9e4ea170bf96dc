//! Counterexamples from the protocol models, replayed against the real code.
//!
//! Models of the fence, overlays and reads (section A), fuzzy snapshots (section S), parked groups (section E) and splits (section R) were
//! searched for incorrect rules. Each refuted rule has a scenario here, named after the finding. The schedule is fixed;
//! the seed chooses timing, crash modes and the backend. A scenario fails if it never reaches its critical state.

mod answers;
mod ask;
mod checkpoint_while_applying;
mod commit_after_arrival;
mod deposed_leader_reads;
mod fenced_entry_answers_nobody;
mod full_disk;
mod fuzzy_snapshot;
mod injected;
mod leases;
mod lost_proposal;
mod old_batch_in_a_new_term;
mod overlay_is_dropped;
mod overload;
mod overtaken_proposal;
mod overwritten_entry;
mod pacing;
mod parked;
mod peers;
mod progress;
mod read_waits_for_what_it_saw;
mod replica;
mod round_begun_before;
mod run_begins_after_its_marker;
mod splits;
mod steps;
mod trio;
mod whole_peers;
mod wire;
mod write_skew;

use crate::runner::Scenario;
use steps::{ScriptResult, ends_with, fresh, let_commit, overtaken, put_alone};

/// A finding with its scenario.
#[derive(Clone, Copy, Debug)]
pub struct Finding {
    /// The scenario's name on the command line.
    pub name: &'static str,
    /// The finding's number, with the names that the models give its counterexamples.
    pub finding: &'static str,
    /// Runs it with a seed.
    pub run: Scenario,
}

/// The scenarios of this build, in the order of the findings.
pub fn findings() -> Vec<Finding> {
    let finding = |name, finding, run| Finding { name, finding, run };
    let all = [
        finding("run-begins-after-its-marker", "A (a-bug-start-early)", run_begins_after_its_marker::scenario),
        finding("overlay-is-dropped", "A (a-bug-keep-overlay)", overlay_is_dropped::scenario),
        finding("old-batch-in-a-new-term", "A (a-no-fence)", old_batch_in_a_new_term::scenario),
        finding("lost-proposal", "A-1 (a-term-drop)", lost_proposal::scenario),
        finding("overtaken-proposal", "A-1 (a-term-reorder)", overtaken_proposal::scenario),
        finding("fenced-entry-answers-nobody", "A-2 (a-bug-answer-on-commit)", fenced_entry_answers_nobody::scenario),
        finding("overwritten-entry", "A-2, rule: an overwritten index", overwritten_entry::by_an_entry),
        finding("snapshot-over-an-entry", "A-2, rule: a snapshot over it", overwritten_entry::by_a_snapshot),
        finding("no-answer-before-the-commit", "A (a-bug-answer-before-commit)", answers::not_before_the_commit),
        finding("retry-elsewhere", "A (a-bug-no-request-ids)", answers::retry_elsewhere),
        finding("retry-in-the-overlay", "A-3, text: a retry waits for the verdict", answers::retry_in_the_overlay),
        finding("late-copy", "A-3, text: the low-water mark", answers::late_copy),
        finding("deposed-leader-reads", "A-3 (a-bug-read-unconfirmed)", deposed_leader_reads::cut_off),
        finding("paused-leader-reads", "A-3, rule: no lease outlives a pause", deposed_leader_reads::paused),
        finding(
            "refused-condition",
            "A-3, rule: what wrote nothing is a read",
            deposed_leader_reads::refused_condition,
        ),
        finding("deposed-home", "A-3, rule: a home's answer is a read", deposed_leader_reads::asked_about_a_claim),
        finding("voter-starts-again", "A-3, rule: a restarted voter is silent", leases::voter_starts_again),
        finding("handed-over", "A-3, rule: no lease outlives a hand-over", leases::handed_over),
        finding("promise-of-a-voter", "A-3, rule: a bound voter grants no vote", leases::promise_of_a_voter),
        finding("promise-of-a-candidate", "A-3, rule: a bound voter requests none", leases::promise_of_a_candidate),
        finding("short-promise", "A-3, rule: a lease rests on the named promise", leases::short_promise),
        finding("lone-suspicion", "rule: a pre-vote needs the voter's suspicion", leases::lone_suspicion),
        finding("round-begun-before", "A-3, rule: asked after the read arrived", round_begun_before::scenario),
        finding("commit-after-arrival", "A-3 (a-read-any-commit)", commit_after_arrival::scenario),
        finding("read-waits-for-what-it-saw", "A-3 (a-bug-read-before-commit)", read_waits_for_what_it_saw::scenario),
        finding("power-loss-at-each-change", "A (a-bug-no-request-ids), on whole peers", whole_peers::power_loss),
        finding("cut-off-leader-of-peers", "A-3 (a-bug-read-unconfirmed), on whole peers", whole_peers::cut_off_leader),
        finding("serves-after-the-scan", "S (s-bug-serves-at-once)", fuzzy_snapshot::serves_after_the_scan),
        finding("fence-is-no-row", "S-2 (s-fence-row-scanned)", fuzzy_snapshot::fence_is_no_row),
        finding("scan-end-survives", "S-2, text: the scan's end is stored", fuzzy_snapshot::scan_end_survives),
        finding(
            "checkpoint-while-applying",
            "S (s-holds-replica), of a replica's own checkpoint",
            checkpoint_while_applying::scenario,
        ),
        finding("incarnation-ignored", "E (e-incarnation-ignored)", parked::incarnation_ignored),
        finding("parked-after-restart", "E (e-parked-after-restart)", parked::parked_after_restart),
        finding("return-ignored", "E (e-return-ignored)", parked::return_ignored),
        finding("parks-too-early", "E (e-parks-too-early)", parked::parks_too_early),
        finding("forward-fails", "E, rule: a failed forward wakes the group", parked::forward_fails),
        finding("sealed-parent-reads", "R, rule: a sealed parent serves no read", splits::sealed_parent_reads),
        finding("stale-leader-of-a-parent", "R, rule: only a decision lifts a seal", splits::stale_leader),
        finding("sealed-parent-is-lost", "R, rule: no commit without the last piece", splits::sealed_parent_is_lost),
        finding("copier-dies", "R, rule: one run copies", splits::copier_dies),
        finding("retry-in-a-child", "R, rule: a child knows its parents' sessions", splits::retry_in_a_child),
        finding("late-piece", "R, rule: a piece is written once", splits::late_piece),
        finding("write-skew", "rule: the check of a scan waits for locks", write_skew::scenario),
        finding("job-on-a-full-disk", "rule: a refused start is not repeated at once", full_disk::jobs),
        finding("cancelled-pipeline", "rule: deleted rows are no new start", whole_peers::cancelled_pipeline),
        finding("paced-connectors", "rule: other systems see the commit interval", pacing::other_systems),
        finding("stalled-receiver", "rule: small batches do not fill a window", pacing::stalled_receiver),
        finding("own-clients", "a subscriber made the steps of all pipelines small", pacing::own_clients),
        finding("idle-subscribers", "rule: long polls leave room for other calls", pacing::idle_subscribers),
        finding("one-cut-link", "rule: what a majority can do goes on", progress::one_cut_link),
        finding("clock-jumps", "rule: time follows a majority's clocks", progress::clock_jumps),
        finding("slow-network", "rule: timeouts follow the round trip", progress::slow_network),
        finding("slow-disk", "rule: a slow peer leads nothing", progress::slow_disk),
        finding("overload", "rule: what cannot be served is refused quickly", overload::scenario),
    ];
    all.into_iter().filter(|finding: &Finding| injected::can_run(finding.name)).collect()
}
