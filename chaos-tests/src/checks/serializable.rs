//! Strict serializability of transactions that read lists and append a unique mark to them (Kingsbury and Alvaro, Elle,
//! VLDB 2020). A list's final value shows the order of its writes, and so every dependency. With the order in real
//! time, they must form no cycle.

use super::Violation;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const WHOLE: &str = "transactions are whole";
const ACYCLIC: &str = "no dependency cycle";

/// What a client has learned of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It was acknowledged at this time.
    Committed(Duration),
    /// It was refused.
    Refused,
    /// It may take effect at any time.
    Unknown,
}

/// One transaction of a history.
#[derive(Clone, Debug)]
pub struct Appending {
    /// What it appends; unique.
    pub mark: u64,
    /// When it was called.
    pub began: Duration,
    /// How it ended.
    pub fate: Fate,
    /// The lists that it has read, before its own appends. Only those of a committed one count.
    pub reads: Vec<(usize, Vec<u64>)>,
    /// The lists that it appends to.
    pub appends: Vec<usize>,
}

/// Checks a history against the final value of each list.
pub fn serializable(history: &[Appending], finals: &[Vec<u64>]) -> Vec<Violation> {
    let broken = |check, what| vec![Violation { check, what }];
    let by_mark: BTreeMap<u64, usize> = history.iter().enumerate().map(|(at, each)| (each.mark, at)).collect();
    let mut found = vec![Vec::new(); history.len()];
    for (list, mark) in finals.iter().enumerate().flat_map(|(list, marks)| marks.iter().map(move |mark| (list, mark))) {
        let Some(at) = by_mark.get(mark) else {
            return broken(WHOLE, format!("list {list} has the unknown mark {mark}"));
        };
        found[*at].push(list);
    }
    for (each, found) in history.iter().zip(&found) {
        let is_whole = *found == Vec::from_iter(BTreeSet::from_iter(each.appends.iter().copied()));
        let is_right = match each.fate {
            Fate::Committed(_) => is_whole,
            Fate::Refused => found.is_empty(),
            Fate::Unknown => is_whole || found.is_empty(),
        };
        if !is_right {
            return broken(
                WHOLE,
                format!("{} ({:?}) appends to {:?}, and is in {found:?}", each.mark, each.fate, each.appends),
            );
        }
    }
    let mut edges = vec![Vec::new(); history.len()];
    for pair in finals.iter().flat_map(|marks| marks.windows(2)) {
        edges[by_mark[&pair[0]]].push(by_mark[&pair[1]]);
    }
    let mut ends = Vec::new();
    for (at, each) in history.iter().enumerate() {
        let Fate::Committed(ended) = each.fate else { continue };
        ends.push((ended, at));
        for (list, seen) in &each.reads {
            if !finals[*list].starts_with(seen) {
                return broken(
                    WHOLE,
                    format!("{} has read a version of list {list} that is lost: {seen:?}", each.mark),
                );
            }
            seen.last().into_iter().for_each(|writer| edges[by_mark[writer]].push(at));
            edges[at].extend(finals[*list].get(seen.len()).map(|next| by_mark[next]).filter(|next| *next != at));
        }
    }
    // A further node for each acknowledgement, in their order, stands for all transactions that have ended by then.
    ends.sort();
    for (rank, (_, at)) in ends.iter().enumerate() {
        edges[*at].push(history.len() + rank);
        edges.push(Vec::from_iter((rank + 1 < ends.len()).then_some(history.len() + rank + 1)));
    }
    for (at, each) in history.iter().enumerate() {
        if let Some(rank) = ends.partition_point(|(ended, _)| *ended < each.began).checked_sub(1) {
            edges[history.len() + rank].push(at);
        }
    }
    let Some(cycle) = cycle(&edges) else { return Vec::new() };
    let marks = Vec::from_iter(cycle.into_iter().filter_map(|at| history.get(at)).map(|each| each.mark));
    broken(ACYCLIC, format!("each of {marks:?} must precede the next, and the last the first"))
}

/// The nodes of some cycle, in order.
fn cycle(edges: &[Vec<usize>]) -> Option<Vec<usize>> {
    let (mut next_edge, mut is_on_path) = (vec![0; edges.len()], vec![false; edges.len()]);
    for start in 0..edges.len() {
        let mut path = vec![start];
        while let Some(&node) = path.last() {
            let to = edges[node].get(next_edge[node]);
            (next_edge[node], is_on_path[node]) = (next_edge[node] + 1, to.is_some());
            match to {
                Some(to) if is_on_path[*to] => return Some(path.into_iter().skip_while(|node| node != to).collect()),
                Some(to) => path.push(*to),
                None => drop(path.pop()),
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn committed(mark: u64, (began, ended): (u64, u64), reads: &[(usize, &[u64])], appends: &[usize]) -> Appending {
        let (began, fate) = (Duration::from_millis(began), Fate::Committed(Duration::from_millis(ended)));
        let reads = reads.iter().map(|(list, seen)| (*list, seen.to_vec())).collect();
        Appending { mark, began, fate, reads, appends: appends.to_vec() }
    }

    fn verdict(history: &[Appending], finals: [&[u64]; 2]) -> Option<&'static str> {
        serializable(history, &finals.map(<[u64]>::to_vec)).first().map(|violation| violation.check)
    }

    #[test]
    fn the_known_anomalies_are_found() {
        let both = committed(1, (0, 9), &[], &[0, 1]);
        let reading = |times, reads| [both.clone(), committed(2, times, reads, &[])];
        assert_eq!(verdict(&reading((1, 8), &[(0, &[1]), (1, &[1])]), [&[1], &[1]]), None);
        assert_eq!(verdict(&reading((1, 12), &[(0, &[]), (1, &[])]), [&[1], &[1]]), None);
        assert_eq!(verdict(&reading((1, 8), &[(0, &[1]), (1, &[])]), [&[1], &[1]]), Some(ACYCLIC), "a torn read");
        assert_eq!(verdict(&reading((10, 12), &[(0, &[])]), [&[1], &[1]]), Some(ACYCLIC), "a stale read");
        assert_eq!(verdict(&reading((1, 8), &[(0, &[7])]), [&[1], &[1]]), Some(WHOLE), "a dirty read");
        let skew = [committed(1, (0, 9), &[(1, &[])], &[0]), committed(2, (0, 9), &[(0, &[])], &[1])];
        assert_eq!(verdict(&skew, [&[1], &[2]]), Some(ACYCLIC), "write skew");
        let crossed = [both.clone(), committed(2, (0, 9), &[], &[0, 1])];
        assert_eq!(verdict(&crossed, [&[1, 2], &[2, 1]]), Some(ACYCLIC));
        assert_eq!(verdict(&crossed, [&[1, 2], &[1, 2, 2]]), Some(WHOLE), "applied twice");
        for (fate, finals, found) in [
            (Fate::Unknown, [&[][..], &[]], None),
            (Fate::Unknown, [&[1], &[]], Some(WHOLE)),
            (Fate::Refused, [&[1], &[1]], Some(WHOLE)),
        ] {
            assert_eq!(verdict(&[Appending { fate, ..both.clone() }], finals), found, "{fate:?}");
        }
    }
}
