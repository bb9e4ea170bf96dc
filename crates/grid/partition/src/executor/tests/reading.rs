//! Tests of what reads wait for.

use super::*;

/// During the lease no other replica can lead, so reads are correct. Afterwards they need a quorum, which is
/// unreachable.
#[tokio::test]
async fn a_leader_that_is_cut_off_answers_reads_for_less_than_its_lease() {
    let three = Three::start(ExecutorConfig::default()).await;
    let lease = three.group(1).lease();
    let is_read = async || {
        let read = three.ask(get(), later()).expect("taken");
        matches!(timeout(lease / 10, read).await, Ok(Ok(Ok(_))))
    };
    let mut number = 0;
    // Retry if the machine stalls this test for the length of the lease.
    let cut_off = loop {
        number += 1;
        answer(three.ask(put(number), later()).expect("taken")).await.expect("written");
        three.cut(1, true);
        let cut_off = Instant::now();
        if is_read().await {
            break cut_off;
        }
        three.cut(1, false);
    };
    loop {
        let asked_after = cut_off.elapsed();
        if !is_read().await {
            return;
        }
        assert!(asked_after < lease, "another may lead by now");
    }
}

/// This holds however long other writes take on disk.
#[tokio::test]
async fn a_read_waits_for_writes_to_its_own_key_alone() {
    let three = Three::start(ExecutorConfig::default()).await;
    let lease = three.group(1).lease();
    answer(three.ask(put(1), later()).expect("taken")).await.expect("written");
    // Retry if the machine is too slow.
    for number in 2.. {
        three.cut(1, true);
        let _in_flight = three.propose_write(number, later()).await;
        let mut own = three.ask(get_of(number), later()).expect("taken");
        let other = three.ask(get_of(1), later()).expect("taken");
        let read = timeout(lease / 10, other).await;
        let unanswered = own.try_recv();
        three.cut(1, false);
        if let Ok(Ok(Ok(Reply { body: ReplyBody::Entry(Some(_)), .. }))) = read {
            assert!(matches!(unanswered, Err(oneshot::error::TryRecvError::Empty)), "{unanswered:?}");
            answer(own).await.expect("read when the write is durable");
            return;
        }
        let _ = answer(own).await;
    }
}

/// Permits stay taken while the disks are stalled.
#[tokio::test]
async fn a_read_bypasses_a_write_to_another_key_that_waits_for_a_permit() {
    let three = Three::start(ExecutorConfig { pace_patience: TIMEOUT * 2, ..ExecutorConfig::default() }).await;
    answer(three.ask(put(1), later()).expect("taken")).await.expect("written");
    let permits: Vec<_> = std::iter::from_fn(|| three.pacer.try_acquire()).collect();
    let mut write = three.ask(put(2), later()).expect("taken");
    let mut own = three.ask(get_of(2), later()).expect("taken");
    let other = answer(three.ask(get_of(1), later()).expect("taken")).await.expect("read");
    assert!(matches!(other.body, ReplyBody::Entry(Some(_))), "{other:?}");
    let empty = Err(oneshot::error::TryRecvError::Empty);
    assert_eq!((write.try_recv(), own.try_recv()), (empty.clone(), empty), "the write has no permit");
    drop(permits);
    answer(write).await.expect("written");
    let own = answer(own).await.expect("read");
    assert!(matches!(own.body, ReplyBody::Entry(Some(_))), "a read sent after the write sees it: {own:?}");
}

/// Both commands are queued before the executor runs, so they share a turn.
#[tokio::test]
async fn a_read_does_not_wait_for_the_batch_of_its_turn_unless_it_has_seen_it() {
    let three = Three::start(ExecutorConfig::default()).await;
    answer(three.ask(put(1), later()).expect("taken")).await.expect("written");
    // Without a lease the read does wait, so retry if the machine stalls this test that long.
    for number in 2..10 {
        let disks = three.wire.disks.lock().await;
        let [_write, mut own, other] =
            [put(number), get_of(number), get_of(1)].map(|asked| three.ask(asked, later()).expect("taken"));
        let read = timeout(three.group(1).lease(), other).await;
        assert_eq!(own.try_recv(), Err(oneshot::error::TryRecvError::Empty), "it has seen an uncommitted write");
        drop(disks);
        assert!(matches!(answer(own).await.expect("read").body, ReplyBody::Entry(Some(_))));
        if let Ok(Ok(Ok(Reply { body: ReplyBody::Entry(Some(_)), .. }))) = read {
            return;
        }
    }
    panic!("the read of another key waited each time");
}

#[tokio::test]
async fn reads_continue_at_the_in_flight_limit() {
    let three = Three::start(ExecutorConfig { max_in_flight: 1, ..ExecutorConfig::default() }).await;
    answer(three.ask(put(1), later()).expect("taken")).await.expect("written");
    let disks = three.wire.disks.lock().await;
    let _in_flight = three.propose_write(2, later()).await;
    let [_write, mut flying, mut waiting, other] =
        [put(3), get_of(2), get_of(3), get_of(1)].map(|asked| three.ask(asked, later()).expect("taken"));
    assert!(matches!(answer(other).await.expect("read").body, ReplyBody::Entry(Some(_))));
    let empty = Err(oneshot::error::TryRecvError::Empty);
    assert_eq!((flying.try_recv(), waiting.try_recv()), (empty.clone(), empty));
    drop(disks);
    for own in [flying, waiting] {
        assert!(matches!(answer(own).await.expect("read").body, ReplyBody::Entry(Some(_))));
    }
}

#[tokio::test]
async fn the_mailbox_bounds_reads_that_wait_for_the_log() {
    let config = ExecutorConfig { mailbox: 8, max_turn: 4, max_in_flight: 1, ..ExecutorConfig::default() };
    let three = Three::start(config).await;
    let _disks = three.wire.disks.lock().await;
    let mut waiting = vec![three.propose_write(1, later()).await];
    while let Ok(read) = three.ask(get_of(1), later()) {
        waiting.push(read);
        assert!(waiting.len() < 32, "they are all taken, though none is answered");
        tokio::task::yield_now().await;
    }
}

/// That write may already have been acknowledged at level `accepted`.
#[tokio::test]
async fn a_barrier_returns_the_revision_of_an_in_flight_write() {
    let three = Three::start(ExecutorConfig::default()).await;
    let barrier = request(Op::Barrier { slot: keystead_base::types::Slot(0) }, None);
    let [write, barrier] = [put(1), barrier].map(|asked| three.ask(asked, later()).expect("taken"));
    let ReplyBody::Written { revision, .. } = answer(write).await.expect("written").body else { panic!("no write") };
    assert_eq!(answer(barrier).await.expect("passed").body, ReplyBody::Revision(revision));
}

/// It takes the values of a slot in one pass, from the files and from RAM.
#[tokio::test]
async fn a_scan_of_a_replica_on_disk_has_every_entry_once() {
    let three = Three::start(ExecutorConfig::default()).await;
    let entry = |number: u32| (Bytes::from(format!("{{one}}{number:03}")), Value::utf8(number.to_string()));
    for parity in 0..2 {
        let entries = (parity..600).step_by(2).map(entry).collect();
        let write = request(Op::PutMany { map: "m".into(), entries }, None);
        answer(three.ask(write, later()).expect("taken")).await.expect("written");
        if parity == 0 {
            three.states[0].spill().await.expect("moved");
        }
    }
    let (mut found, mut from, until) = (Vec::new(), None, keystead_base::types::Slot(16_383));
    loop {
        let scan = Op::Scan { map: "m".into(), prefix: Bytes::new(), from, until, limit: 299, max_bytes: 1 << 20 };
        let reply = answer(three.ask(request(scan, None), later()).expect("taken")).await.expect("scanned");
        let ReplyBody::Page { entries, next } = reply.body else { panic!("{reply:?}") };
        found.extend(entries.into_iter().map(|(key, stored)| (key, stored.value)));
        from = next;
        if from.is_none() {
            break;
        }
    }
    assert_eq!(found, Vec::from_iter((0..600).map(entry)));
}
