//! Reads that go ahead of writes. A write may have to wait before it is executed: for company, for a place among the
//! node's batches, and behind them for a disk that stands still. Whoever reads another key need not wait with it.
//!
//! In: the commands that wait. Out: the reads of single keys that no command before them may write. To overtake a
//! write that is not answered yet is no change of order that anybody could see; those to its own key stay behind
//! it all the same, since a client that sends both at once expects to read what it wrote.

use super::BoxedJob;
use crate::types::Op;
use bytes::Bytes;
use std::collections::VecDeque;

/// So many commands are looked at, from the oldest on: a longer line moves by itself, in large batches.
const LOOKED_AT: usize = 64;

/// Takes out of the line what may be executed now.
pub(super) fn take(line: &mut VecDeque<BoxedJob>) -> VecDeque<BoxedJob> {
    let (mut ahead, mut written): (Vec<usize>, Vec<&Bytes>) = (Vec::new(), Vec::new());
    for (at, job) in line.iter().enumerate().take(LOOKED_AT) {
        match &job.request.op {
            Op::Get { key, .. } if !written.contains(&key) => ahead.push(at),
            op if op.is_read() => {}
            Op::Put { key, .. } | Op::Delete { key, .. } | Op::Increment { key, .. } | Op::Touch { key, .. } => {
                written.push(key);
            }
            // It may write anything.
            _ => break,
        }
    }
    let mut taken: VecDeque<BoxedJob> = ahead.into_iter().rev().filter_map(|at| line.remove(at)).collect();
    taken.make_contiguous().reverse();
    taken
}

#[cfg(test)]
mod tests {
    use super::super::{Job, ReplyTo};
    use super::*;
    use crate::clock::Instant;
    use crate::types::{AckLevel, ReadLevel, Request, Slot, Value};
    use tokio::sync::oneshot;

    fn job(op: Op) -> BoxedJob {
        let (read, ack) = (ReadLevel::Linearizable, AckLevel::default());
        let request = Request { affinity: None, op, read, ack, stamp: None, deadline_ms: 1000 };
        let reply = ReplyTo::Caller(oneshot::channel().0);
        Box::new(Job { request, map: None, hops: 0, expires: Instant::now(), flown: false, reply })
    }

    /// `g` reads a key, `i` adds to it, `s` asks for the size, `b` is of unknown effect; the digit is the key.
    fn line(text: &str) -> VecDeque<BoxedJob> {
        let op = |word: &str| {
            let (map, key) = ("m".to_owned(), Bytes::from(word[1..].to_owned()));
            match &word[..1] {
                "g" => Op::Get { map, key },
                "i" => Op::Increment { map, key, delta: 1 },
                "s" => Op::Size { map, slot: Some(Slot(0)) },
                _ => Op::Transact { map, checks: Vec::new(), writes: vec![(key, None::<Value>)] },
            }
        };
        text.split_whitespace().map(|word| job(op(word))).collect()
    }

    fn text(line: &VecDeque<BoxedJob>) -> String {
        let word = |job: &BoxedJob| {
            let key =
                job.request.op.routing_key().map_or(String::new(), |key| String::from_utf8_lossy(key).into_owned());
            let kind = match &job.request.op {
                Op::Get { .. } => "g",
                Op::Increment { .. } => "i",
                Op::Size { .. } => "s",
                _ => "b",
            };
            format!("{kind}{key}")
        };
        line.iter().map(word).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn reads_pass_writes_to_other_keys_and_nothing_else() {
        for (before, ahead, left) in [
            ("", "", ""),
            ("i1 g1", "", "i1 g1"),
            ("i1 g2 g1 g3 i3 g3", "g2 g3", "i1 g1 i3 g3"),
            ("g1 s i1 g2", "g1 g2", "s i1"),
            ("i1 g2 b3 g4", "g2", "i1 b3 g4"),
        ] {
            let mut line = line(before);
            let taken = take(&mut line);
            assert_eq!((text(&taken).as_str(), text(&line).as_str()), (ahead, left), "{before}");
        }
    }
}
