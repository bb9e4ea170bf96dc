//! One Redis connection: its socket and buffers.

mod host;

use super::dispatch::Round;
use super::login::Login;
use super::{DEADLINE, Server};
use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use futures::future::{AbortHandle, Abortable, OptionFuture};
use keystead_base::clock::{self, Instant};
use keystead_net::{BoxIo, Remote, Seat};
use keystead_resp::hub::Mailbox;
use keystead_resp::parser::Parser;
use keystead_resp::reply::Reply;
use keystead_resp::session::{Host, Role, Session};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

const READ_BYTES: usize = 16 << 10;
/// A round waits for no more input, but takes this much if it is there.
const ROUND_BYTES: usize = 128 << 10;
/// The most commands of a pipeline that run together.
const ROUND_COMMANDS: usize = 1024;
/// Bytes of commands that are read ahead while the client does not read its replies, or is blocked.
const MAX_INPUT_BYTES: usize = 64 << 20;
/// The same before the login.
const MAX_ANONYMOUS_INPUT_BYTES: usize = 64 << 10;
/// A connection that needs a login and has none for this long is closed.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a refused client's input is discarded, so that it gets the error and not a reset.
const LINGER: Duration = Duration::from_secs(1);
/// A subscriber with more bytes of undelivered messages is disconnected.
const MAX_MESSAGE_BYTES: usize = 32 << 20;
/// A larger buffer is freed after use.
const KEPT_BUFFER_BYTES: usize = 256 << 10;

/// The messages for a subscriber, with their total size.
struct Inbox {
    messages: Mutex<(Vec<Bytes>, usize)>,
    arrived: Notify,
    connection: AbortHandle,
}

impl Mailbox for Inbox {
    fn push(&self, message: Bytes) {
        let mut queued = self.messages.lock();
        queued.1 += message.len();
        if queued.1 > MAX_MESSAGE_BYTES {
            tracing::warn!("a Redis subscriber is disconnected: it has not read 32 MiB of messages");
            *queued = Default::default();
            return self.close();
        }
        queued.0.push(message);
        self.arrived.notify_one();
    }

    fn close(&self) {
        self.connection.abort();
    }
}

/// The receiving side of the socket.
struct Input {
    reader: ReadHalf<BoxIo>,
    buffer: BytesMut,
    has_ended: bool,
    read_ahead_bytes: usize,
}

impl Input {
    /// Also takes what else has arrived, because the commands of one round share their commits.
    async fn read(&mut self) {
        self.read_once().await;
        while self.may_read_ahead() && self.buffer.len() < ROUND_BYTES && self.read_once().now_or_never().is_some() {}
    }

    async fn read_once(&mut self) {
        self.buffer.reserve(if self.buffer.capacity() - self.buffer.len() < 1024 { READ_BYTES } else { 0 });
        self.has_ended = !matches!(self.reader.read_buf(&mut self.buffer).await, Ok(1..));
    }

    fn may_read_ahead(&self) -> bool {
        !self.has_ended && self.buffer.len() < self.read_ahead_bytes
    }
}

struct Connection {
    server: Counted,
    login: Login,
    input: Input,
    writer: WriteHalf<BoxIo>,
    inbox: Arc<Inbox>,
    round: Arc<Round>,
    database: u8,
    turn: Option<super::turns::Turn>,
    /// Selects its wait queue: the consumer group of `XREADGROUP`, or `zset` for a pop from a sorted set.
    group: Option<bytes::Bytes>,
    /// Its last wait ended for messages, while others were ahead of it in its queue.
    is_behind_others: bool,
    /// Replies were lost, so nothing more may be sent.
    is_broken: bool,
}

/// The server, which counts a connection for as long as this exists.
struct Counted(Arc<Server>);

impl Counted {
    fn new(server: &Arc<Server>) -> Self {
        server.connections.fetch_add(1, Ordering::Relaxed);
        Counted(server.clone())
    }
}

impl std::ops::Deref for Counted {
    type Target = Arc<Server>;

    fn deref(&self) -> &Arc<Server> {
        &self.0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Serves a connection in the background.
pub(super) fn start(server: &Arc<Server>, io: BoxIo, from: String, seat: Option<Seat>, stop: CancellationToken) {
    let (server, evicted) = (Counted::new(server), OptionFuture::from(seat.as_ref().map(Seat::closed)));
    let served = async move {
        // From its session on, a connection is closed through the hub.
        let Some(Some((io, remote))) = stop.run_until_cancelled(Box::pin(open(&server, io, from))).await else {
            return;
        };
        let ((reader, writer), (connection, registration)) = (tokio::io::split(io), AbortHandle::new_pair());
        let inbox = Arc::new(Inbox { messages: Mutex::default(), arrived: Notify::new(), connection });
        let input = Input { reader, buffer: BytesMut::new(), has_ended: false, read_ahead_bytes: 0 };
        let (from, login, round) =
            (remote.address.clone(), Login::new(server.node.access.clone(), remote), Arc::default());
        let host = Connection {
            server,
            login,
            input,
            writer,
            inbox: inbox.clone(),
            round,
            database: 0,
            turn: None,
            group: None,
            is_behind_others: false,
            is_broken: false,
        };
        let session = Session::new(host, from, inbox);
        if !stop.is_cancelled() {
            let _ = Abortable::new(serve(session, seat), registration).await;
        }
    };
    clock::spawn(async move {
        tokio::select! {
            biased;
            Some(()) = evicted => {}
            () = served => {}
        }
    });
}

/// Applies the peer's TLS mode, and waits until the peer knows its users. `None` if the connection is refused.
async fn open(server: &Server, io: BoxIo, from: String) -> Option<(BoxIo, Remote)> {
    let (acceptor, access) = (server.node.acceptor(), &server.node.access);
    let (mut io, remote) = acceptor.accept(io, from).await.ok()?;
    let refusal: &[u8] = if acceptor.requires_tls() && !remote.tls {
        b"-ERR this peer requires TLS; connect with rediss:// or redis-cli --tls\r\n"
    } else if !access.is_known_within(DEADLINE).await {
        b"-LOADING this peer is starting, and does not know the users yet\r\n"
    } else {
        server.refresh().await;
        return Some((io, remote));
    };
    let refuse = async {
        io.write_all(refusal).await?;
        io.shutdown().await?;
        tokio::io::copy(&mut io.take(MAX_ANONYMOUS_INPUT_BYTES as u64), &mut tokio::io::sink()).await
    };
    drop(clock::timeout(LINGER, refuse).await);
    None
}

async fn serve(mut session: Session<Connection>, mut seat: Option<Seat>) {
    let (mut parser, mut requests, mut login_deadline) = (Parser::default(), Vec::new(), None);
    loop {
        parser.needs_login = session.host.login.is_needed();
        seat.take_if(|_| !parser.needs_login);
        // Before the login commands run one by one, so that the limits end with the `AUTH` of a pipeline.
        let (most, read_ahead_bytes) =
            if parser.needs_login { (1, MAX_ANONYMOUS_INPUT_BYTES) } else { (ROUND_COMMANDS, MAX_INPUT_BYTES) };
        session.host.input.read_ahead_bytes = read_ahead_bytes;
        login_deadline = parser.needs_login.then(|| login_deadline.unwrap_or_else(|| Instant::now() + LOGIN_TIMEOUT));
        if login_deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return;
        }
        let is_large = session.host.input.buffer.len() > KEPT_BUFFER_BYTES;
        let failure = loop {
            match parser.next(&mut session.host.input.buffer) {
                Ok(Some(request)) => requests.push(request),
                other => break other.err(),
            }
            if requests.len() == most {
                break None;
            }
        };
        // What is left is an incomplete command, unless the round is full.
        let incomplete = (requests.len() < most).then_some(session.host.input.buffer.len());
        session.run(requests.drain(..)).await;
        if let Some(text) = failure {
            Reply::Error(text).encode(false, &mut session.out);
            session.is_closing = true;
        }
        session.check_subscriber();
        let is_subscriber = session.expects_messages();
        let host = &mut session.host;
        host.take_messages(&mut session.out);
        if !host.send(&mut session.out).await || session.is_closing {
            return;
        }
        if is_large && host.input.buffer.is_empty() {
            host.input.buffer = BytesMut::new();
        }
        if incomplete == Some(host.input.buffer.len()) {
            if host.input.has_ended {
                return;
            }
            tokio::select! {
                biased;
                () = host.input.read() => {}
                () = host.inbox.arrived.notified() => {}
                () = async { Box::pin(host.login.revoked(Role::Read)).await }, if is_subscriber => {}
                () = async { clock::sleep_until(login_deadline.unwrap_or_else(Instant::now)).await },
                    if login_deadline.is_some() => {}
            }
        }
    }
}
