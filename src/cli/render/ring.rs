//! Draws the ring with one track per peer and the slots running clockwise from the upper left corner. The picture is at
//! most 74 columns wide and is readable without colour. No I/O.

use super::paint::{Colour, Paint};
use keystead_node::{PartitionInfo, ReplicaState};

/// Maximum number of cells in the upper half. The lower half has the same number or one fewer.
const HALF: usize = 32;
/// Maximum number of columns between the ring's sides.
pub(crate) const INSIDE: usize = 2 * HALF;
/// Maximum number of tracks. With more peers, a single track shows only the leaders.
pub(crate) const TRACKS: usize = 6;
/// Columns for a peer's name.
const NAME: usize = 5;
const COLOURS: [Colour; TRACKS] =
    [Colour::Green, Colour::Blue, Colour::Magenta, Colour::Yellow, Colour::Cyan, Colour::Red];

/// Explains the symbols.
pub(crate) const LEGEND: &str = "██ leads  ░░ holds a copy  ++ a copy comes  -- a copy goes  ·· peer away";

/// A peer on the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Track {
    /// Its name.
    pub(crate) name: String,
    /// Whether it is reachable.
    pub(crate) is_reachable: bool,
}

/// The partitions that share some columns.
type Cell<'a> = &'a [PartitionInfo];

/// A peer's role in a cell. If the cell has several partitions, the first applicable variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Sign {
    Coming,
    Leaving,
    Leads,
    Holds,
    Unreachable,
    Nothing,
}

impl Sign {
    fn of(peer: &Track, partition: &PartitionInfo) -> Sign {
        let Some(replica) = partition.replicas.iter().find(|replica| replica.name == peer.name) else {
            return Sign::Nothing;
        };
        match replica.state {
            _ if !peer.is_reachable => Sign::Unreachable,
            _ if partition.leader.as_ref() == Some(&peer.name) => Sign::Leads,
            ReplicaState::Coming => Sign::Coming,
            ReplicaState::Leaving => Sign::Leaving,
            ReplicaState::Holding => Sign::Holds,
        }
    }

    fn letter(self) -> char {
        match self {
            Sign::Coming => '+',
            Sign::Leaving => '-',
            Sign::Leads => '█',
            Sign::Holds => '░',
            Sign::Unreachable => '·',
            Sign::Nothing => ' ',
        }
    }
}

/// Draws the ring around the lines in `middle`.
pub(crate) fn picture(partitions: &[PartitionInfo], peers: &[Track], middle: &[String], paint: Paint) -> String {
    let each = partitions.len().div_ceil(2 * HALF).max(1);
    let cells = partitions.len().div_ceil(each).div_ceil(2).max(1);
    let (upper, lower) = partitions.split_at((cells * each).min(partitions.len()));
    let shape = Shape { cells, columns: INSIDE / cells, paint };
    let width = shape.width();
    let first = |half: &[PartitionInfo]| half.first().map_or(0, |partition| partition.first_slot);
    let last = |half: &[PartitionInfo]| half.last().map_or(0, |partition| partition.last_slot);
    let inside = |line: &String| side("", &format!("{:<width$}", line.chars().take(width).collect::<String>()));
    let mut text = edge('╭', &format!("slot {}", first(upper)), &last(upper).to_string(), '╮', width);
    text.extend(shape.tracks(&upper.chunks(each).collect::<Vec<_>>(), peers));
    text.extend(middle.iter().map(inside));
    text.extend(shape.tracks(&lower.chunks(each).rev().collect::<Vec<_>>(), peers).into_iter().rev());
    text + &edge('╰', &last(lower).to_string(), &first(lower).to_string(), '╯', width)
}

/// How the cells are drawn.
#[derive(Clone, Copy)]
struct Shape {
    /// Cells of the upper half.
    cells: usize,
    /// Columns per cell.
    columns: usize,
    paint: Paint,
}

impl Shape {
    fn width(self) -> usize {
        self.cells * self.columns
    }

    /// The lines of one half, the outermost first.
    fn tracks(self, half: &[Cell<'_>], peers: &[Track]) -> Vec<String> {
        if peers.len() > TRACKS {
            let leaders = half.iter().map(|cell| format!("{:<1$}", leader(cell, peers), self.columns));
            return vec![self.track("leads", Colour::Green, &leaders.collect::<String>())];
        }
        let of_peer = |(peer, colour): (&Track, Colour)| {
            let sign = |cell: &Cell<'_>| cell.iter().map(|one| Sign::of(peer, one)).min().unwrap_or(Sign::Nothing);
            let signs = half.iter().flat_map(|cell| std::iter::repeat_n(sign(cell).letter(), self.columns));
            let colour = if peer.is_reachable { colour } else { Colour::BrightBlack };
            self.track(&peer.name, colour, &signs.collect::<String>())
        };
        peers.iter().zip(COLOURS).map(of_peer).collect()
    }

    /// Right-aligns the track, so that both halves end in the same column if the lower one has one cell fewer.
    fn track(self, name: &str, colour: Colour, signs: &str) -> String {
        let room = " ".repeat(self.width().saturating_sub(signs.chars().count()));
        let name = self.paint.paint(colour, &format!("{name:>NAME$}"));
        side(&name, &(room + &self.paint.paint(colour, signs)))
    }
}

/// The number of the peer that leads a cell's first partition.
fn leader(cell: &[PartitionInfo], peers: &[Track]) -> String {
    let leader = cell.first().and_then(|partition| partition.leader.as_ref());
    let at = peers.iter().position(|peer| Some(&peer.name) == leader);
    at.map_or_else(|| "·".to_owned(), |at| (at + 1).to_string())
}

/// A line between the ring's sides.
fn side(name: &str, inside: &str) -> String {
    let name = if name.is_empty() { " ".repeat(NAME) } else { name.to_owned() };
    format!("{name} │ {inside} │\n")
}

fn edge(begin: char, left: &str, right: &str, end: char, width: usize) -> String {
    let line = "─".repeat(width.saturating_sub(left.len() + right.len() + 4));
    format!("{:NAME$} {begin}─ {left} {line} {right} ─{end}\n", "")
}

/// Describes the moves in flight in at most `most` lines.
pub(crate) fn moves(partitions: &[PartitionInfo], most: usize) -> Vec<String> {
    let names = |partition: &PartitionInfo, state| {
        let those = partition.replicas.iter().filter(|replica| replica.state == state);
        those.map(|replica| replica.name.as_str()).collect::<Vec<_>>().join(", ")
    };
    let line = |partition: &PartitionInfo| {
        let (from, to) = (names(partition, ReplicaState::Leaving), names(partition, ReplicaState::Coming));
        match (from.is_empty(), to.is_empty()) {
            (true, true) => None,
            (true, false) => Some(format!("partition {}: a copy comes to {to}", partition.id)),
            (false, true) => Some(format!("partition {}: the copy on {from} goes", partition.id)),
            (false, false) => Some(format!("partition {}: {from} -> {to}", partition.id)),
        }
    };
    let mut lines: Vec<String> = partitions.iter().filter_map(line).collect();
    if lines.len() > most {
        let more = lines.len() - most.saturating_sub(1);
        lines.truncate(most.saturating_sub(1));
        lines.push(format!("and {more} more partitions that move"));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{NodeId, PartitionId};
    use keystead_node::ReplicaInfo;

    /// `n1*,n2,+n3,-n4`: the leader is starred.
    fn partition(id: u32, of: u32, replicas: &str) -> PartitionInfo {
        let replica = |text: &str| {
            let state = match text.as_bytes()[0] {
                b'+' => ReplicaState::Coming,
                b'-' => ReplicaState::Leaving,
                _ => ReplicaState::Holding,
            };
            let name = text.trim_matches(['+', '-', '*']).to_owned();
            ReplicaInfo { replica: 1, node: NodeId(1), name, state }
        };
        let leader = replicas.split(',').find(|text| text.ends_with('*'));
        let slots = 16_384 / of;
        PartitionInfo {
            id: PartitionId(id),
            first_slot: (id * slots) as u16,
            last_slot: ((id + 1) * slots - 1) as u16,
            leader: leader.map(|text| text.trim_matches(['+', '-', '*']).to_owned()),
            replicas: replicas.split(',').map(replica).collect(),
            term: 1,
            applied: 0,
            rows: 0,
            bytes: 0,
            under_replicated: 0,
            parked: false,
        }
    }

    fn peers(count: usize) -> Vec<Track> {
        (1..=count).map(|number| Track { name: format!("n{number}"), is_reachable: true }).collect()
    }

    fn ring(holds: &[&str], peers: &[Track], middle: &[String]) -> String {
        let count = holds.len() as u32;
        let partitions: Vec<_> = (0..).zip(holds).map(|(id, holds)| partition(id, count, holds)).collect();
        let mut middle = middle.to_vec();
        middle.extend(moves(&partitions, 2));
        picture(&partitions, peers, &middle, Paint::default())
    }

    #[test]
    fn the_slots_go_round_clockwise() {
        let mut peers = peers(4);
        peers[3].is_reachable = false;
        let holds = ["n1*,n2", "n1*,n2", "n2*,n1", "n2*,n4", "n2*,-n1,+n3", "n3*,n1", "n1,n3*", "n3,n2"];
        let expected = "      ╭─ slot 0 ────────────────────────────────────────────────── 8191 ─╮
   n1 │ ████████████████████████████████░░░░░░░░░░░░░░░░                 │
   n2 │ ░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░████████████████████████████████ │
   n3 │                                                                  │
   n4 │                                                 ················ │
      │ hello                                                            │
      │ partition 4: n1 -> n3                                            │
   n4 │                                                                  │
   n3 │ ░░░░░░░░░░░░░░░░████████████████████████████████++++++++++++++++ │
   n2 │ ░░░░░░░░░░░░░░░░                                ████████████████ │
   n1 │                 ░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░░---------------- │
      ╰─ 16383 ─────────────────────────────────────────────────── 8192 ─╯
";
        assert_eq!(ring(&holds, &peers, &["hello".to_owned()]), expected);
    }

    #[test]
    fn every_line_fits_however_many_partitions_and_peers_there_are() {
        for (partitions, count) in [(0, 1), (1, 1), (3, 2), (63, 3), (64, 4), (65, 6), (1_000, 5), (64, 40)] {
            let all = vec!["n1*,n2"; partitions];
            let text = ring(&all, &peers(count), &["x".repeat(200)]);
            let widths: Vec<usize> = text.lines().map(|line| line.chars().count()).collect();
            assert!(widths.iter().all(|width| *width == widths[0] && *width <= 74), "{partitions}: {widths:?}\n{text}");
            assert!(text.lines().count() <= 2 + 1 + 2 * TRACKS, "{text}");
        }
    }

    #[test]
    fn colour_changes_nothing_but_colour() {
        let partitions = [partition(0, 2, "n1*,n2"), partition(1, 2, "n2*")];
        let coloured = picture(&partitions, &peers(2), &[], Paint::always());
        assert!(coloured.contains("\x1b[32m"), "{coloured}");
        let plain = coloured.split('\x1b').enumerate().map(|(at, part)| match at {
            0 => part,
            _ => part.split_once('m').map_or("", |(_, rest)| rest),
        });
        assert_eq!(plain.collect::<String>(), picture(&partitions, &peers(2), &[], Paint::default()));
    }

    #[test]
    fn many_moves_are_summed_up() {
        let partitions: Vec<_> = (0..9).map(|id| partition(id, 9, "n1*,-n2,+n3")).collect();
        assert_eq!(moves(&partitions, 2), ["partition 0: n2 -> n3", "and 8 more partitions that move"]);
        assert_eq!(moves(&partitions[..2], 2).len(), 2);
        let more = [partition(0, 2, "n1*,+n3"), partition(1, 2, "n1*,-n3")];
        assert_eq!(moves(&more, 2), ["partition 0: a copy comes to n3", "partition 1: the copy on n3 goes"]);
    }
}
