//! The channel protocol under loss, duplication and restarts; promises; the frame format.

use super::message::{Generation, Promise, Report, encode_frame};
use super::promises::Promises;
use super::*;
use bytes::Bytes;
use keystead_base::clock::Instant;
use keystead_stream::Timestamp;
use keystead_stream::engine::{Edge, Graph, Node, Role, Routing};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::time::Duration;

/// A chunk whose records are their positions, one byte each.
fn chunk(positions: &[u8]) -> Chunk {
    let end = u64::from(positions[positions.len() - 1]) + 1;
    let records = Bytes::copy_from_slice(positions);
    Chunk { edge: 0, sender: 0, receiver: 0, after: 0, end, count: positions.len() as u32, records }
}

#[test]
fn every_record_is_committed_once_and_in_order_whatever_is_lost_repeated_or_restarted() {
    // Most positions go to other receivers, so a position alone cannot show a gap.
    let records: Vec<u8> = (0..200).step_by(3).collect();
    for seed in 0..200 {
        let (mut random, mut now) = (StdRng::seed_from_u64(seed), Instant::now());
        let (mut outgoing, mut inbox, mut network) = (Outgoing::new(100), Inbox::default(), Vec::new());
        let (mut read, mut checkpoint, mut committed) = (0, 0, Vec::<u8>::new());
        let next = |committed: &[u8]| committed.last().map_or(0, |last| u64::from(*last) + 1);
        for turn in 0.. {
            assert!(turn < 100_000, "seed {seed} is stuck");
            checkpoint = outgoing.take_delivered().pop().map_or(checkpoint, |id| id as usize);
            assert!(checkpoint <= committed.len(), "seed {seed}: the checkpoint has passed uncommitted records");
            if checkpoint == records.len() {
                break;
            }
            match random.random_range(0..100) {
                0..10 if read < records.len() => {
                    // A reader that starts again cuts its batches elsewhere.
                    let end = records.len().min(read + random.random_range(1..6));
                    outgoing.push(end as u64, Timestamp::MIN, vec![chunk(&records[read..end])], now, &mut network);
                    read = end;
                }
                10..20 => {
                    for Received { from, records, .. } in inbox.take() {
                        committed.extend(records.iter().filter(|position| u64::from(**position) >= from));
                    }
                    inbox.commit(0, 0, next(&committed));
                    network.push(Message::Ack(Ack {
                        edge: 0,
                        sender: 0,
                        receiver: 0,
                        next: next(&committed),
                        resend: false,
                    }));
                }
                20..25 => {
                    now += Duration::from_secs(1);
                    outgoing.probe(now, &mut network);
                }
                25 => (outgoing, read) = (Outgoing::new(100), checkpoint),
                26 => {
                    inbox = Inbox::default();
                    inbox.commit(0, 0, next(&committed));
                }
                action if !network.is_empty() => match network.swap_remove(random.random_range(0..network.len())) {
                    _ if action < 35 => {}
                    message if action < 40 => network.extend([message.clone(), message]),
                    Message::Chunk(chunk) => network.extend(inbox.offer(chunk).map(Message::Ack)),
                    Message::Ack(ack) => drop(outgoing.acknowledge(&ack, now, &mut network)),
                    Message::Report(_) => {}
                },
                _ => {}
            }
        }
        assert_eq!(committed, records, "seed {seed}");
    }
}

#[test]
fn a_promise_stays_behind_the_oldest_batch_in_flight() {
    let (mut outgoing, now) = (Outgoing::new(4), Instant::now());
    outgoing.push(1, Timestamp(10), vec![chunk(&[1, 2])], now, &mut Vec::new());
    outgoing.push(2, Timestamp(20), vec![chunk(&[3, 4])], now, &mut Vec::new());
    outgoing.watermark = Timestamp(30);
    for (next, promise, usage) in [(2, 10, 1.0), (3, 20, 0.5), (5, 30, 0.0)] {
        outgoing.acknowledge(&Ack { edge: 0, sender: 0, receiver: 0, next, resend: false }, now, &mut Vec::new());
        assert_eq!((outgoing.promise(), outgoing.usage()), (Timestamp(promise), usage));
    }
}

#[test]
fn a_stage_gets_the_least_promise_and_an_idle_split_follows_the_active_ones() {
    let node = |role| Node { uid: String::new(), label: String::new(), role, states: Vec::new() };
    let nodes = vec![node(Role::Source { splits: 2, idle_after_ms: None }), node(Role::Operator)];
    let graph = Graph { nodes, edges: vec![Edge { from: 0, to: 1, routing: Routing::Keyed }], ..Graph::default() };
    let mut promises = Promises::new(&graph, 2);
    let mut report = |shard, time, is_idle| {
        let watermark = Timestamp(time);
        let promise =
            Promise { watermark, least_active: if is_idle { Timestamp::MAX } else { watermark }, greatest: watermark };
        promises.take(&Report { shard, term: 1, start: 1, done: false, older: 0, nodes: vec![promise; 2] });
        promises.watermarks().into_iter().map(|watermark| watermark.0).collect::<Vec<_>>()
    };
    assert_eq!(report(0, 10, false), [i64::MIN; 2], "the other partition has promised nothing");
    assert_eq!(report(1, 30, false), [10, 10]);
    assert_eq!(report(0, 5, true), [30, 10], "a lower promise is ignored");
    assert_eq!(report(1, 40, true), [40, 10], "idle splits catch up with the furthest");
}

#[test]
fn frames_have_golden_bytes_and_damage_is_refused() {
    let promise = Promise { watermark: Timestamp(1), least_active: Timestamp(-1), greatest: Timestamp(2) };
    let messages = vec![
        Message::Chunk(Chunk { edge: 1, sender: 2, receiver: 3, after: 4, end: 5, count: 6, records: "r".into() }),
        Message::Ack(Ack { edge: 1, sender: 2, receiver: 3, next: 300, resend: true }),
        Message::Report(Report { shard: 1, term: 2, start: 3, done: true, older: 0, nodes: vec![promise] }),
    ];
    let generation = Generation { launch: 9, shards: None };
    let frame = encode_frame(generation, 0, &messages);
    let golden =
        b"\x01\x09\0\0\x01\x01\x02\x03\x04\x05\x06\x01r\x02\x01\x02\x03\xac\x02\x01\x03\0\x01\x02\x03\x01\x01\x02\x01\x04";
    assert_eq!(&frame[..], golden);
    assert_eq!(decode_frame(&frame), Ok((generation, 0, messages)));
    assert_eq!(&encode_frame(generation, 7, &[])[..], b"\x01\x09\x07\0");
    for length in (0..frame.len()).filter(|length| ![4, 13, 20].contains(length)) {
        assert!(decode_frame(&frame.slice(..length)).is_err(), "cut at {length}");
    }
}

#[test]
fn a_frame_after_a_split_has_golden_bytes() {
    let generation = Generation { launch: 9, shards: Some(24) };
    let messages = vec![Message::Report(Report { shard: 1, term: 2, start: 3, done: false, older: 5, nodes: vec![] })];
    let frame = encode_frame(generation, 7, &messages);
    assert_eq!(&frame[..], b"\x01\x09\x07\x18\x03\x05\x01\x02\x03\0\0");
    assert_eq!(decode_frame(&frame), Ok((generation, 7, messages)));
}
