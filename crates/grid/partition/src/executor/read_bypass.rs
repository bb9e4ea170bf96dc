//! Read bypass: lets reads go ahead of queued writes, which can wait for batching, for a permit or for a stalled disk.
//!
//! A single-key read bypasses the queue if no earlier command can write its key. Reordering it with an unacknowledged
//! write is not observable. Reads of a queued write's key still wait, because a client that pipelines both expects to
//! read its own write.

use super::BoxedJob;
use bytes::Bytes;
use keystead_base::types::footprint::Keys;
use std::collections::VecDeque;

/// How many of the oldest commands are examined. A longer queue drains quickly in large batches.
const MAX_EXAMINED: usize = 64;

/// Removes and returns the reads that can bypass the queue.
pub(super) fn take(queue: &mut VecDeque<BoxedJob>) -> VecDeque<BoxedJob> {
    let (mut ahead, mut written): (Vec<usize>, Vec<&Bytes>) = (Vec::new(), Vec::new());
    for (at, job) in queue.iter().enumerate().take(MAX_EXAMINED) {
        let footprint = job.request.op.footprint();
        match (footprint.is_read(), footprint.keys) {
            (true, Keys::One(key)) if !written.contains(&key) => ahead.push(at),
            (true, _) => {}
            (false, Keys::One(key)) => written.push(key),
            // It may write anything.
            (false, _) => break,
        }
    }
    let mut taken: VecDeque<BoxedJob> = ahead.into_iter().rev().filter_map(|at| queue.remove(at)).collect();
    taken.make_contiguous().reverse();
    taken
}

#[cfg(test)]
mod tests {
    use super::super::{QueuedJob, ReplyTo};
    use super::*;
    use keystead_base::clock::Instant;
    use keystead_base::types::{Op, Request, Slot, Value};
    use tokio::sync::oneshot;

    fn job(op: Op) -> BoxedJob {
        let request = Request::new(op, std::time::Duration::from_secs(1));
        let reply = ReplyTo::Caller(oneshot::channel().0);
        Box::new(QueuedJob {
            request,
            map: None,
            hops: 0,
            expires: Instant::now(),
            flown: false,
            has_passed: false,
            reply,
        })
    }

    /// `g` reads a key, `i` adds to it, `s` asks for the size, `b` is of unknown effect; the digit is the key.
    fn queue(text: &str) -> VecDeque<BoxedJob> {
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

    fn text(queue: &VecDeque<BoxedJob>) -> String {
        let word = |job: &BoxedJob| {
            let footprint = job.request.op.footprint();
            let key = footprint.keys.first().map_or(String::new(), |key| String::from_utf8_lossy(key).into_owned());
            let kind = match footprint.name {
                "get" => "g",
                "increment" => "i",
                "size" => "s",
                _ => "b",
            };
            format!("{kind}{key}")
        };
        queue.iter().map(word).collect::<Vec<_>>().join(" ")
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
            let mut queue = queue(before);
            let taken = take(&mut queue);
            assert_eq!((text(&taken).as_str(), text(&queue).as_str()), (ahead, left), "{before}");
        }
    }
}
