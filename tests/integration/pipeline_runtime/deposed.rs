//! A leader that has been replaced without knowing it cannot harm its pipeline.
#![allow(clippy::disallowed_methods)]

use crate::common::{TIMEOUT, until};
use crate::pipeline_runtime::peers::Peers;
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
