//! Cut and slow links.

use super::*;
use crate::{BoxIo, Listener};
use std::collections::BTreeSet;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Nodes from this id on offer to relay.
pub(super) const FIRST_RELAY: u64 = 100;
const SHORT: Duration = Duration::from_millis(200);

/// One peer's view of the network: some addresses never answer, and each write arrives late.
#[derive(Clone)]
struct Uplink {
    network: MemoryNetwork,
    cut: Arc<Mutex<BTreeSet<String>>>,
    round_trip: Duration,
}

#[async_trait::async_trait]
impl Network for Uplink {
    async fn connect(&self, address: &str) -> io::Result<BoxIo> {
        if self.cut.lock().expect("lock").contains(address) {
            std::future::pending::<()>().await;
        }
        clock::sleep(self.round_trip).await;
        let (mut far, (near, mut middle)) = (self.network.connect(address).await?, tokio::io::duplex(1 << 20));
        let delay = self.round_trip;
        clock::spawn(async move {
            let (mut up, mut down) = (vec![0; 1 << 16], vec![0; 1 << 16]);
            loop {
                tokio::select! {
                    biased;
                    Ok(count @ 1..) = middle.read(&mut up) => {
                        clock::sleep(delay).await;
                        far.write_all(&up[..count]).await.ok()?;
                    }
                    read = far.read(&mut down) => {
                        middle.write_all(&down[..read.ok().filter(|count| *count > 0)?]).await.ok()?;
                    }
                    else => return Some(()),
                }
            }
        });
        Ok(Box::new(near))
    }

    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.network.listen(address).await
    }
}

/// Peer 1, on an uplink of its own.
async fn caller(fixture: &Fixture, network: MemoryNetwork, grid: Option<u128>, round_trip: Duration) -> (Peer, Uplink) {
    let uplink = Uplink { network, cut: Arc::default(), round_trip };
    let own = Fixture { network: Arc::new(uplink.clone()), book: fixture.book.clone(), ..Fixture::memory().0 };
    (own.peer(1, grid).await, uplink)
}

/// The first response to calls that are repeated for ten seconds.
async fn persist(from: &Peer, to: u64) -> Option<Bytes> {
    let repeat = async {
        loop {
            match call(from, to, WHO, b"", SHORT).await {
                Ok(response) => return response,
                Err(_) => clock::sleep(SHORT).await,
            }
        }
    };
    clock::timeout(Duration::from_secs(10), repeat).await.ok()
}

#[tokio::test(start_paused = true)]
async fn a_cut_link_is_relayed_until_it_is_back() {
    let (fixture, network) = Fixture::memory();
    let (a, uplink) = caller(&fixture, network, GRID, Duration::ZERO).await;
    let (b, first, _second) =
        (fixture.peer(2, GRID).await, fixture.peer(100, GRID).await, fixture.peer(101, GRID).await);
    uplink.cut.lock().expect("lock").insert(b.address.clone());
    let who = persist(&a, 2).await.expect("relayed");
    assert_eq!(who, format!("{} {:?} 3", NodeId(1), Some(GridId(7))), "the target sees the caller, not the relay");
    assert_eq!(a.transport.relayed(), [(NodeId(2), NodeId(100))]);
    let large = Bytes::from(vec![5; 3 << 20]);
    let echo = a.transport.call(NodeId(2), Lane::Bulk, GroupId(3), ECHO, large.clone(), WAIT).await;
    assert!(echo.expect("another lane") == large);

    first.stop().await;
    persist(&a, 2).await.expect("another relay");
    assert_eq!(a.transport.relayed(), [(NodeId(2), NodeId(101))]);

    uplink.cut.lock().expect("lock").clear();
    clock::sleep(WAIT).await;
    assert_eq!(a.transport.relayed(), []);
    call(&a, 2, ECHO, b"", SHORT).await.expect("direct");
}

#[tokio::test(start_paused = true)]
async fn a_relay_serves_only_those_whom_its_handler_permits() {
    let (fixture, network) = Fixture::memory();
    let (a, uplink) = caller(&fixture, network, None, Duration::ZERO).await;
    let (b, _relay) = (fixture.peer(2, GRID).await, fixture.peer(100, GRID).await);
    uplink.cut.lock().expect("lock").insert(b.address.clone());
    assert_eq!(persist(&a, 2).await, None);
}

#[tokio::test(start_paused = true)]
async fn timeouts_follow_the_round_trip() {
    let (fixture, network) = Fixture::memory();
    let round_trip = Duration::from_millis(800);
    let ((a, _), _b) = (caller(&fixture, network.clone(), GRID, round_trip).await, fixture.peer(2, GRID).await);
    persist(&a, 2).await.expect("answered");
    assert_eq!(a.transport.round_trip(NodeId(2)), round_trip);
    for _ in 0..30 {
        call(&a, 2, ECHO, b"", SHORT).await.expect("in time");
    }
    assert_eq!(network.attempts(), 1, "the connection never counts as stalled");
}

#[tokio::test(start_paused = true)]
async fn a_distant_peer_that_has_stopped_slows_no_timeout() {
    let (fixture, network) = Fixture::memory();
    let ((a, _), b) = (caller(&fixture, network, GRID, SHORT).await, fixture.peer(2, GRID).await);
    persist(&a, 2).await.expect("answered");
    assert_eq!(a.transport.longest_round_trip(), SHORT);
    b.stop().await;
    assert_eq!(persist(&a, 2).await, None);
    assert_eq!(a.transport.longest_round_trip(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_lane_stops_backing_off_when_another_connects() {
    let (fixture, network) = Fixture::memory();
    let ((a, uplink), b) = (caller(&fixture, network, GRID, Duration::ZERO).await, fixture.peer(2, GRID).await);
    let echo = async |lane| a.transport.call(NodeId(2), lane, GroupId(3), ECHO, Bytes::new(), WAIT).await;
    uplink.cut.lock().expect("lock").insert(b.address.clone());
    echo(Lane::Request).await.expect_err("cut");
    uplink.cut.lock().expect("lock").clear();
    echo(Lane::Control).await.expect("connects");
    echo(Lane::Request).await.expect("without a pause");
}
