//! A leader that has been replaced without knowing it cannot harm its pipeline.
#![allow(clippy::disallowed_methods)]

use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::{Peers, stage};
use keystead::clock::timeout;
use keystead::stream::*;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// For each reader that was opened: its peer, and the way to make it fail.
type Readers = Arc<Mutex<Vec<(usize, Sender<&'static str>)>>>;

struct Input(usize, Readers);

impl Source for Input {
    type Event = u64;

    fn describe(&self) -> String {
        "an input that fails on demand".to_owned()
    }

    fn open(&self, _: u32, _: Option<&[u8]>) -> Result<Box<dyn SplitReader<u64>>> {
        let (sender, receiver) = channel();
        self.1.lock().unwrap().push((self.0, sender));
        Ok(Box::new(Waiting(receiver)))
    }
}

struct Waiting(Receiver<&'static str>);

impl SplitReader<u64> for Waiting {
    fn next(&mut self, _: Timestamp) -> Result<Next<u64>> {
        self.0.recv_timeout(3 * TIMEOUT).map_or(Ok(Next::Pending), |cause| Err(Error::new(ErrorKind::Fatal, cause)))
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }
}

#[tokio::test]
async fn only_the_fatal_error_of_the_present_reader_stops_a_pipeline() {
    let (readers, started) = (Readers::default(), AtomicUsize::new(0));
    let peers = Peers::start(3, |builder| {
        let (peer, readers) = (started.fetch_add(1, SeqCst), readers.clone());
        builder.pipeline("input", move |p, (): ()| {
            p.source("input", Input(peer, readers.clone())).sink("out", Subscription::new());
        })
    })
    .await;
    let running = peers.grid(0).launch("input", &()).await.expect("launches");
    let newest = || readers.lock().unwrap().last().cloned();
    until("a peer reads", async || newest().is_some()).await;
    let (deposed, reader) = newest().unwrap();

    let frozen = peers.freeze(deposed);
    until("another peer reads", async || newest().is_some_and(|(peer, _)| peer != deposed)).await;
    until("the old reader has failed", async || reader.send("the successor has released the input").is_err()).await;
    drop(frozen);
    // Nothing shows that an error was ignored, so the peer gets time to record it.
    until("the peer is back", async || peers.grid(deposed).launch("input", &()).await.is_ok()).await;
    tokio::time::sleep(Duration::from_secs(3)).await;

    let fail_all = async {
        loop {
            readers.lock().unwrap().retain(|(_, reader)| reader.send("the input is damaged").is_ok());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let stopped = tokio::select! {
        stopped = timeout(TIMEOUT, running.wait()) => stopped,
        () = fail_all => unreachable!(),
    };
    assert_eq!(stopped.expect("stops").expect_err("fails").what, "the input is damaged");
}

/// The peers that have a reader open.
type Holders = Arc<Mutex<Vec<usize>>>;

/// Has an event for every second read.
#[derive(Clone)]
struct Slot(usize, Holders, bool);

struct Held(Slot);

impl Source for Slot {
    type Event = u64;

    fn describe(&self) -> String {
        "an input for one reader at a time".to_owned()
    }

    fn open(&self, _: u32, _: Option<&[u8]>) -> Result<Box<dyn SplitReader<u64>>> {
        self.1.lock().unwrap().push(self.0);
        Ok(Box::new(Held(self.clone())))
    }
}

impl SplitReader<u64> for Held {
    fn next(&mut self, _: Timestamp) -> Result<Next<u64>> {
        self.0.2 = !self.0.2;
        Ok(if self.0.2 { Next::Event(1) } else { Next::Pending })
    }

    fn checkpoint(&self) -> Result<Vec<u8>> {
        Ok(Vec::new())
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.1.lock().unwrap().retain(|peer| *peer != self.0.0);
    }
}

#[tokio::test]
async fn a_leader_without_a_majority_closes_its_reader() {
    let (holders, started) = (Holders::default(), AtomicUsize::new(0));
    let peers = Peers::start(3, |builder| {
        let slot = Slot(started.fetch_add(1, SeqCst), holders.clone(), false);
        builder.pipeline("slot", move |p, (): ()| {
            p.source("slot", slot.clone()).key_by(|one| *one).aggregate("events", sum(|one: &u64| *one));
        })
    })
    .await;
    let running = peers.grid(0).launch("slot", &()).await.expect("launches");
    let holder = || holders.lock().unwrap().last().copied();
    let events = || async { running.show().await.map_or(0, |report| stage(&report, "events").events_in) };
    until("events arrive", async || events().await > 0 && holder().is_some()).await;
    let (leader, before) = (holder().unwrap(), events().await);

    let frozen = Vec::from_iter((0..3).filter(|peer| *peer != leader).map(|peer| peers.freeze(peer)));
    until("the reader is closed", async || !holders.lock().unwrap().contains(&leader)).await;
    drop(frozen);
    until("events arrive again", async || holder().is_some() && events().await > before).await;
}
