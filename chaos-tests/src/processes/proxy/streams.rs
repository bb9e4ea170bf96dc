//! Proxied TCP connections: each direction can be delayed, stalled or reset, but never reordered.

use super::links::Direction;
use super::{Place, Shared};
use keystead::clock::{self, Instant};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;

/// Maximum chunk size.
const PIECE: usize = 16 << 10;
/// Chunks in flight per direction before the sender's window is full.
const PIECES: usize = 64;
/// Retransmission delay of a lost chunk.
const REPEATED_AFTER: Duration = Duration::from_millis(220);

/// One end of a connection. Dropping it early sends a reset.
struct End {
    stream: TcpStream,
    in_order: bool,
}

impl End {
    fn new(stream: TcpStream) -> End {
        // The connection also works without this option.
        let _ = stream.set_nodelay(true);
        End { stream, in_order: false }
    }
}

impl Drop for End {
    fn drop(&mut self) {
        if !self.in_order {
            let _ = self.stream.set_zero_linger();
        }
    }
}

/// A unit of data in one direction.
enum Piece {
    Bytes(Vec<u8>),
    /// The sender will send no more.
    End,
    /// The sender is gone.
    Reset,
}

/// Proxies a connection to a front until it ends.
pub(super) async fn carry(shared: std::sync::Arc<Shared>, (from, to): (Place, Place), near: TcpStream) {
    let near = End::new(near);
    let (mut there, mut back) = (shared.links.follow(from, to), shared.links.follow(to, from));
    let (mut ends_there, mut ends_back) = (there.clone(), back.clone());
    let carried = async {
        // The handshake needs both directions.
        there.open().await;
        back.open().await;
        clock::sleep(there.conditions().delay + back.conditions().delay).await;
        if let Ok(far) = reach(&shared, from, to).await {
            both(&shared, near, End::new(far), there, back).await;
        }
    };
    // Whichever way it ends, what is left of it is dropped.
    tokio::select! {
        () = ends_there.reset() => {}
        () = ends_back.reset() => {}
        () = carried => {}
    }
}

/// Connects to the peer, from the caller's address.
async fn reach(shared: &Shared, from: Place, to: Place) -> io::Result<TcpStream> {
    let peer = shared.peer(to).ok_or(io::ErrorKind::ConnectionRefused)?;
    let socket = TcpSocket::new_v4()?;
    let [a, b, c] = shared.net;
    socket.bind(([a, b, c, from], 0).into())?;
    socket.connect(peer).await
}

/// Both directions.
async fn both(shared: &Shared, mut near: End, mut far: End, there: Direction, back: Direction) {
    let ended = {
        let ((near_reads, near_writes), (far_reads, far_writes)) = (near.stream.split(), far.stream.split());
        let one = direction(shared, near_reads, far_writes, there.clone(), back.clone());
        let other = direction(shared, far_reads, near_writes, back, there);
        // An error is a reset that has arrived: it ends both.
        tokio::try_join!(one, other)
    };
    (near.in_order, far.in_order) = (ended.is_ok(), ended.is_ok());
}

/// One direction, until its end or a reset has arrived.
async fn direction(
    shared: &Shared,
    reads: ReadHalf<'_>,
    writes: WriteHalf<'_>,
    conditions: Direction,
    back: Direction,
) -> io::Result<()> {
    let (sender, receiver) = mpsc::channel(PIECES);
    let taken = take(shared, reads, sender, conditions.clone());
    let given = give(receiver, writes, conditions, back);
    tokio::pin!(given);
    tokio::select! {
        given = &mut given => given,
        () = taken => given.await,
    }
}

/// Reads from the sender and schedules each chunk's delivery.
async fn take(shared: &Shared, mut reads: ReadHalf<'_>, sender: mpsc::Sender<(Instant, Piece)>, conditions: Direction) {
    let mut buffer = vec![0; PIECE];
    let mut last = Instant::now();
    loop {
        let piece = match reads.read(&mut buffer).await {
            Ok(0) => Piece::End,
            Ok(length) => Piece::Bytes(buffer[..length].to_vec()),
            Err(_) => Piece::Reset,
        };
        let (delay, lost) = shared.draw(conditions.conditions());
        let late = if lost { REPEATED_AFTER } else { Duration::ZERO };
        last = last.max(Instant::now() + delay + late);
        let is_last = !matches!(piece, Piece::Bytes(_));
        if sender.send((last, piece)).await.is_err() || is_last {
            return;
        }
    }
}

/// Delivers due chunks, unless the direction is cut.
async fn give(
    mut receiver: mpsc::Receiver<(Instant, Piece)>,
    mut writes: WriteHalf<'_>,
    mut conditions: Direction,
    mut back: Direction,
) -> io::Result<()> {
    while let Some((due, piece)) = receiver.recv().await {
        clock::sleep_until(due).await;
        conditions.open().await;
        let given = match piece {
            Piece::Bytes(bytes) => writes.write_all(&bytes).await,
            Piece::End => return writes.shutdown().await,
            Piece::Reset => return Err(io::ErrorKind::ConnectionReset.into()),
        };
        if given.is_err() {
            // The receiver is gone; the sender learns that once the reverse direction is open.
            back.open().await;
            return given;
        }
    }
    Ok(())
}
