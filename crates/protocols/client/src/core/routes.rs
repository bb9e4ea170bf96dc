//! Client-side routing: the cached placement, peer health, and the schedule of placement refreshes.

use super::Peer;
use keystead_base::clock::Instant;
use keystead_base::flow::Backoff;
use keystead_base::types::{GridId, Slot};
use keystead_wire::report::PlacementTable;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The shortest time between two requests for the placement.
const REFRESH_PAUSE: Duration = Duration::from_millis(50);
/// The longest time between them, after failures.
const REFRESH_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The time between them while the peers know no partitions.
const REFRESH_PAUSE_EMPTY: Duration = Duration::from_millis(200);
/// The timeout of a placement request; doubles after each failure.
const REFRESH_WITHIN: Duration = Duration::from_millis(400);
/// How long a silent peer is avoided for partitions that it does not lead.
const SILENT_FOR: Duration = Duration::from_secs(1);
/// How long a peer is avoided after its stream broke; doubles up to the maximum.
const DOWN_MIN: Duration = Duration::from_millis(100);
const DOWN_MAX: Duration = Duration::from_secs(2);
/// How long a later term seen in a reply overrides placements from earlier terms.
const OBSERVED_TERM_TTL: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
struct Range {
    first_slot: u16,
    leader: Option<Peer>,
    term: u64,
    /// A later term seen in a reply, and until when placements from earlier terms are ignored.
    observed_term: Option<(u64, Instant)>,
}

#[derive(Clone, Copy, Debug)]
struct Down {
    until: Instant,
    times: u32,
}

/// The cached placement and the peers' state.
#[derive(Debug)]
pub(crate) struct Routes {
    grid: GridId,
    ranges: Vec<Range>,
    endpoints: Vec<Peer>,
    down: BTreeMap<Peer, Down>,
    /// Peers with silent streams, and until when they are avoided.
    silent: BTreeMap<Peer, Instant>,
    turn: usize,
    wanted: bool,
    refresh_in_flight: bool,
    not_before: Option<Instant>,
    failed: u32,
}

impl Routes {
    /// Creates routes from an initial placement. The endpoints always remain known peers.
    pub(crate) fn new(endpoints: Vec<Peer>, table: PlacementTable) -> Self {
        let mut routes = Routes {
            grid: table.grid,
            ranges: Vec::new(),
            endpoints,
            down: BTreeMap::new(),
            silent: BTreeMap::new(),
            turn: 0,
            // A peer reports no partitions until it has bootstrapped or joined its grid.
            wanted: table.partitions.is_empty(),
            refresh_in_flight: false,
            not_before: None,
            failed: 0,
        };
        routes.merge(table, None);
        routes
    }

    /// First slots of the partitions, ascending.
    pub(crate) fn boundaries(&self) -> Vec<u16> {
        self.ranges.iter().map(|range| range.first_slot).collect()
    }

    /// The endpoints and every leader, each once.
    pub(super) fn peers(&self) -> Vec<Peer> {
        let leaders: BTreeSet<&Peer> = self.ranges.iter().filter_map(|range| range.leader.as_ref()).collect();
        let others = leaders.into_iter().filter(|leader| !self.endpoints.contains(leader));
        self.endpoints.iter().chain(others).cloned().collect()
    }

    fn range_of(&self, slot: Slot) -> Option<usize> {
        self.ranges.partition_point(|range| range.first_slot <= slot.0).checked_sub(1)
    }

    pub(super) fn first_slot_of(&self, slot: Slot) -> u16 {
        self.range_of(slot).map_or(0, |at| self.ranges[at].first_slot)
    }

    /// The leader of a slot's partition, if known.
    pub(super) fn leader(&self, slot: Slot) -> Option<&Peer> {
        self.range_of(slot).and_then(|at| self.ranges[at].leader.as_ref())
    }

    /// The latest term that is known of a slot's partition.
    pub(super) fn term(&self, slot: Slot) -> u64 {
        let range = self.range_of(slot).map(|at| &self.ranges[at]);
        range.map_or(0, |range| range.observed_term.map_or(0, |(term, _)| term).max(range.term))
    }

    /// Records the leader that a peer reported.
    pub(super) fn set_leader(&mut self, slot: Slot, leader: Peer) {
        if let Some(at) = self.range_of(slot) {
            self.ranges[at].leader = Some(leader);
        }
    }

    /// Records that `by` served or forwarded a request in `term` after the cached leader failed.
    ///
    /// If the term is later than the cached one, the old leader is deposed even if it is reachable, so requests go to
    /// `by` until a placement of that term arrives. The override expires, because the reply may come from another
    /// partition than the slot's if the peers route the map differently from the client.
    pub(super) fn answered(&mut self, slot: Slot, by: &Peer, term: u64, now: Instant) {
        let Some(range) = self.range_of(slot).map(|at| &mut self.ranges[at]) else { return };
        // A placement's terms have the generation of the partitions in their upper half, and those of replies do not.
        let term = range.term >> 32 << 32 | term;
        if term > range.term {
            range.leader = Some(by.clone());
            range.observed_term = Some((term, now + OBSERVED_TERM_TTL));
        }
    }

    /// Chooses the peer for a slot: the leader unless it is down or to be avoided, otherwise another peer in
    /// round-robin order. Peers that are down are a last resort.
    pub(super) fn choose(&mut self, slot: Slot, avoid: Option<&Peer>, now: Instant) -> Option<Peer> {
        if let Some(leader) = self.leader(slot)
            && Some(leader) != avoid
            && !self.is_down(leader, now)
        {
            return Some(leader.clone());
        }
        self.any(avoid, now)
    }

    /// The first responsive endpoint, otherwise any peer.
    pub(super) fn endpoint(&mut self, avoid: Option<&Peer>, now: Instant) -> Option<Peer> {
        let responsive = self.endpoints.iter().find(|peer| Some(*peer) != avoid && self.is_responsive(peer, now));
        responsive.cloned().or_else(|| self.any(avoid, now))
    }

    fn any(&mut self, avoid: Option<&Peer>, now: Instant) -> Option<Peer> {
        let peers = self.peers();
        let responsive: Vec<&Peer> = peers.iter().filter(|peer| self.is_responsive(peer, now)).collect();
        let up = match responsive.is_empty() {
            true => peers.iter().filter(|peer| !self.is_down(peer, now)).collect(),
            false => responsive,
        };
        let best: Vec<&Peer> = up.iter().copied().filter(|peer| Some(*peer) != avoid).collect();
        self.turn = self.turn.wrapping_add(1);
        let turn = self.turn;
        let pick = |peers: &[&Peer]| (!peers.is_empty()).then(|| peers[turn % peers.len()].clone());
        pick(&best).or_else(|| pick(&up)).or_else(|| pick(&peers.iter().collect::<Vec<_>>()))
    }

    fn is_down(&self, peer: &Peer, now: Instant) -> bool {
        self.down.get(peer).is_some_and(|down| now < down.until)
    }

    /// Neither broken nor silent.
    fn is_responsive(&self, peer: &Peer, now: Instant) -> bool {
        !self.is_down(peer, now) && self.silent.get(peer).is_none_or(|until| now >= *until)
    }

    /// Records that a peer sends nothing although replies are due.
    pub(super) fn mark_silent(&mut self, peer: Peer, now: Instant) {
        self.silent.insert(peer, now + SILENT_FOR);
    }

    /// A peer's stream broke.
    pub(super) fn mark_down(&mut self, peer: &Peer, now: Instant) {
        let times = self.down.get(peer).map_or(0, |down| down.times);
        let pause = Backoff::new(DOWN_MIN, DOWN_MAX).delay(times);
        self.down.insert(peer.clone(), Down { until: now + pause, times: times + 1 });
    }

    /// A peer has answered.
    pub(super) fn mark_up(&mut self, peer: &Peer) {
        if !self.down.is_empty() {
            self.down.remove(peer);
        }
        if !self.silent.is_empty() {
            self.silent.remove(peer);
        }
    }

    /// Requests a placement refresh.
    pub(super) fn want_refresh(&mut self) {
        self.wanted = true;
    }

    /// When the next placement refresh is due.
    pub(super) fn refresh_at(&self) -> Option<Instant> {
        if self.wanted && !self.refresh_in_flight { self.not_before } else { None }
    }

    /// If a refresh is due, marks it as in flight and returns the peer to query and the timeout.
    pub(super) fn due_refresh(&mut self, now: Instant) -> Option<(Peer, Duration)> {
        if !self.wanted || self.refresh_in_flight || self.not_before.is_some_and(|at| now < at) {
            return None;
        }
        let peer = self.any(None, now)?;
        self.refresh_in_flight = true;
        self.wanted = false;
        Some((peer, Backoff::doubling(REFRESH_WITHIN, 8).delay(self.failed)))
    }

    /// Applies the result of a refresh and returns the slot ranges whose leader changed.
    pub(super) fn refreshed(&mut self, table: Option<PlacementTable>, now: Instant) -> Vec<(u16, u16)> {
        self.refresh_in_flight = false;
        self.failed = if table.is_some() { 0 } else { self.failed.saturating_add(1) };
        let is_empty = table.as_ref().is_some_and(|table| table.partitions.is_empty());
        let pause = Backoff::new(REFRESH_PAUSE, REFRESH_PAUSE_MAX).delay(self.failed);
        self.not_before = Some(now + if is_empty && self.ranges.is_empty() { REFRESH_PAUSE_EMPTY } else { pause });
        // A peer that does not know the partitions yet must not erase them here, so another one is asked.
        match table.filter(|_| !is_empty) {
            Some(table) => self.merge(table, Some(now)),
            None => {
                self.wanted = true;
                Vec::new()
            }
        }
    }

    /// Ends a refresh whose credentials were refused. It is not repeated, because each attempt is a failed login.
    pub(super) fn refresh_refused(&mut self, now: Instant) {
        self.refreshed(None, now);
        self.wanted = false;
    }

    /// Merges a placement. The higher term wins for each partition, since a peer may be lagging.
    fn merge(&mut self, table: PlacementTable, now: Option<Instant>) -> Vec<(u16, u16)> {
        let same_shape = self.grid == table.grid
            && self.ranges.len() == table.partitions.len()
            && self.ranges.iter().zip(&table.partitions).all(|(mine, theirs)| mine.first_slot == theirs.0);
        let fresh = |(first_slot, leader, term): (u16, String, u64)| Range {
            first_slot,
            leader: Some(leader).filter(|leader| !leader.is_empty()).map(Peer::from),
            term,
            observed_term: None,
        };
        let ranges: Vec<Range> = table.partitions.into_iter().map(fresh).collect();
        if !same_shape {
            self.grid = table.grid;
            self.ranges = ranges;
            return vec![(0, u16::MAX)];
        }
        let lasts: Vec<u16> = ranges.iter().skip(1).map(|range| range.first_slot - 1).chain([u16::MAX]).collect();
        let mut changed = Vec::new();
        for ((mine, theirs), last) in self.ranges.iter_mut().zip(ranges).zip(lasts) {
            let observed_term =
                mine.observed_term.filter(|(_, until)| now.is_some_and(|now| now < *until)).map_or(0, |(term, _)| term);
            let newer = theirs.term > mine.term || (theirs.term == mine.term && theirs.leader.is_some());
            let newer = newer && theirs.term >= observed_term;
            if newer && theirs.leader != mine.leader {
                changed.push((mine.first_slot, last));
            }
            if newer {
                *mine = theirs;
            }
        }
        changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_placement_is_asked_for_again_and_erases_nothing() {
        let empty = || PlacementTable { grid: GridId::default(), version: 0, partitions: Vec::new() };
        let full = PlacementTable { grid: GridId(1), version: 1, partitions: vec![(0, "a".into(), 1)] };
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let mut routes = Routes::new(vec![Peer::from("a")], empty());
        for (second, table) in [(0, empty()), (1, full)] {
            assert!(routes.due_refresh(at(second)).is_some());
            routes.refreshed(Some(table), at(second));
        }
        assert!(routes.due_refresh(at(2)).is_none());
        routes.refreshed(Some(empty()), at(2));
        assert_eq!(routes.boundaries(), [0]);
    }
}
