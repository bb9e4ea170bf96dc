//! Framing between peers: the caller's preamble, then messages in both directions, each prefixed with its length as
//! four little-endian bytes.
//!
//! Received payloads are slices of the read buffer, and large payloads are also sent without copying. HTTP/2 is not
//! used: each lane has its own connection, so it would add nothing and cost two more tasks per connection (see
//! docs/design/replication.md).

use crate::grpc::GatedIo;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::StreamExt;
use prost::Message;
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

/// The caller's preamble.
pub(super) const OPENING: &[u8] = b"KSPEER1\n";
/// The message size limit before the handshake, while the sender is still unknown.
const MAX_GREETING: usize = 64 << 10;
/// A buffer that has grown beyond this is not kept.
const KEPT_BUFFER: usize = 2 << 20;
/// The protobuf key of field 15, a fixed64, which opens a message with its sender's log position.
const POSITION_KEY: u8 = 15 << 3 | 1;
/// The length of that field.
const POSITION_BYTES: usize = 9;

/// The read half.
pub(super) struct Incoming<M> {
    frames: FramedRead<ReadHalf<GatedIo>, LengthDelimitedCodec>,
    message: PhantomData<fn() -> M>,
    /// Receives the highest log position that the other side has announced.
    pub(super) position: Option<Arc<AtomicU64>>,
}

/// The write half.
pub(super) struct Outgoing {
    io: WriteHalf<GatedIo>,
    buffer: BytesMut,
    /// The log position to announce with each message.
    pub(super) position: Option<Arc<AtomicU64>>,
}

/// The two halves of a connection; `opening` goes with the first message.
pub(super) fn halves<M>(io: GatedIo, opening: &[u8]) -> (Incoming<M>, Outgoing) {
    let (reading, writing) = tokio::io::split(io);
    let codec = LengthDelimitedCodec::builder().little_endian().max_frame_length(MAX_GREETING).new_codec();
    let incoming = Incoming { frames: FramedRead::new(reading, codec), message: PhantomData, position: None };
    (incoming, Outgoing { io: writing, buffer: BytesMut::from(opening), position: None })
}

/// The connection that two halves came from; `None` if data was read that no message has used.
pub(super) fn reunite<M>(incoming: Incoming<M>, outgoing: Outgoing) -> Option<GatedIo> {
    incoming.frames.read_buffer().is_empty().then(|| incoming.frames.into_inner().unsplit(outgoing.io))
}

impl<M: Message + Default> Incoming<M> {
    /// Sets the maximum message size.
    pub(super) fn allow(&mut self, bytes: usize) {
        self.frames.decoder_mut().set_max_frame_length(bytes);
    }

    /// The next message; `None` when the connection has closed or the data is malformed. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<M> {
        let decoded = self.read().await?;
        decoded.inspect_err(|error| tracing::debug!(%error, "closing a peer connection after a read error")).ok()
    }

    /// As [`Incoming::next`], with the cause of a failure.
    pub(super) async fn read(&mut self) -> Option<io::Result<M>> {
        Some(self.frames.next().await?.and_then(|frame| {
            if let (Some(heard), Some([POSITION_KEY, position @ ..])) =
                (&self.position, frame.first_chunk::<POSITION_BYTES>())
            {
                heard.fetch_max(u64::from_le_bytes(*position), Ordering::Relaxed);
            }
            M::decode(frame.freeze()).map_err(io::Error::from)
        }))
    }

    /// Reads until the other side closes too. Closing with unread data resets the connection, which can discard sent
    /// data.
    pub(super) async fn drain(&mut self) {
        while self.next().await.is_some() {}
    }
}

impl Outgoing {
    /// Begins a message of so many bytes: its length, then the log position.
    fn begin_message(&mut self, length: usize) -> io::Result<()> {
        let position = self.position.as_ref().map(|position| position.load(Ordering::Acquire));
        let length = length + position.map_or(0, |_| POSITION_BYTES);
        self.buffer.put_u32_le(u32::try_from(length).map_err(io::Error::other)?);
        if let Some(position) = position {
            self.buffer.put_u8(POSITION_KEY);
            self.buffer.put_u64_le(position);
        }
        Ok(())
    }

    /// Sends one message. A call that is dropped half-way leaves the connection unusable.
    pub(super) async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        let length = message.encoded_len();
        self.buffer.reserve(4 + POSITION_BYTES + length);
        self.begin_message(length)?;
        message.encode(&mut self.buffer)?;
        self.io.write_all(&self.buffer).await?;
        self.buffer.clear();
        if self.buffer.capacity() > KEPT_BUFFER {
            self.buffer = BytesMut::new();
        }
        // TLS keeps what the socket did not take at once.
        self.io.flush().await
    }

    /// Sends a message that ends with a payload, without copying the payload; the bytes equal those of
    /// [`Outgoing::send`]. `message` lacks the payload, which is its field `field`. `around` lists the enclosing
    /// fields, outermost first. All field numbers must be below 16.
    pub(super) async fn send_long(
        &mut self,
        around: &[u8],
        message: &impl Message,
        field: u8,
        payload: Bytes,
    ) -> io::Result<()> {
        let of_field = |length: usize| 1 + prost::length_delimiter_len(length) + length;
        let innermost = message.encoded_len() + of_field(payload.len());
        let within = |depth: usize| around[depth..].iter().fold(innermost, |length, _| of_field(length));
        self.begin_message(within(0))?;
        for (depth, field) in around.iter().enumerate() {
            self.begin_field(*field, within(depth + 1))?;
        }
        message.encode(&mut self.buffer)?;
        self.begin_field(field, payload.len())?;
        self.io.write_all_buf(&mut (&self.buffer[..]).chain(payload)).await?;
        self.buffer.clear();
        self.io.flush().await
    }

    /// Encodes the protobuf tag and length of a length-delimited field.
    fn begin_field(&mut self, field: u8, length: usize) -> io::Result<()> {
        const LENGTH_DELIMITED: u8 = 2;
        debug_assert!(field < 16, "its key would not fit into a byte");
        self.buffer.put_u8(field << 3 | LENGTH_DELIMITED);
        Ok(prost::encode_length_delimiter(length, &mut self.buffer)?)
    }

    /// Shuts down the write half.
    pub(super) async fn close(mut self) {
        // The other side may have disconnected already.
        drop(self.io.shutdown().await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::client::{AROUND_FRAME, PAYLOAD};
    use grid_proto::keystead::peer::v1::{RequestFrame, Requests, ToCallee, to_callee};
    use tokio::io::{AsyncReadExt, duplex};

    fn requests(bytes: usize) -> Requests {
        let payload = vec![7; bytes].into();
        Requests { frames: vec![RequestFrame { id: 1, group: 2, kind: 3, deadline_ms: 4, payload }] }
    }

    #[tokio::test]
    async fn a_log_position_precedes_the_message_as_an_unknown_field() {
        let (here, mut there) = duplex(1 << 10);
        let (mut incoming, mut outgoing) = halves::<Requests>(GatedIo::new(Box::new(here)), b"");
        let heard = Arc::new(AtomicU64::new(0));
        (incoming.position, outgoing.position) = (Some(heard.clone()), Some(Arc::new(AtomicU64::new(0x0102))));
        outgoing.send(&requests(1)).await.expect("sent");
        let mut bytes = vec![0; 4 + POSITION_BYTES + requests(1).encoded_len()];
        there.read_exact(&mut bytes).await.expect("read");
        assert_eq!(bytes[4..13], *b"\x79\x02\x01\0\0\0\0\0\0");
        there.write_all(&bytes).await.expect("echoed");
        assert_eq!(incoming.next().await, Some(requests(1)));
        assert_eq!(heard.load(Ordering::Relaxed), 0x0102);
    }

    #[tokio::test]
    async fn messages_follow_the_opening_each_after_its_length() {
        let (here, mut there) = duplex(1 << 20);
        let (_incoming, mut outgoing) = halves::<Requests>(GatedIo::new(Box::new(here)), b"open");
        outgoing.send(&requests(1)).await.expect("goes");
        outgoing.send(&Requests::default()).await.expect("goes");
        outgoing.close().await;
        let mut bytes = [0; 25];
        there.read_exact(&mut bytes).await.expect("came");
        let golden = b"open\x0D\0\0\0\x0A\x0B\x08\x01\x10\x02\x18\x03\x20\x04\x2A\x01\x07\0\0\0\0";
        assert_eq!(&bytes, golden);
    }

    #[tokio::test]
    async fn a_long_payload_is_sent_as_if_it_were_copied() {
        for length in [1, 127, 128, 70_000] {
            let whole = requests(length);
            let mut wanted = b"open".to_vec();
            let around = ToCallee { content: Some(to_callee::Content::Requests(whole.clone())) };
            wanted.extend(u32::try_from(around.encoded_len()).expect("short").to_le_bytes());
            wanted.extend(around.encode_to_vec());
            let (here, mut there) = duplex(1 << 20);
            let (_incoming, mut outgoing) = halves::<ToCallee>(GatedIo::new(Box::new(here)), b"open");
            let mut frame = whole.frames[0].clone();
            let payload = std::mem::take(&mut frame.payload);
            outgoing.send_long(AROUND_FRAME, &frame, PAYLOAD, payload).await.expect("goes");
            outgoing.close().await;
            let mut bytes = Vec::new();
            there.read_to_end(&mut bytes).await.expect("came");
            assert!(bytes == wanted, "{length} bytes");
        }
    }

    #[tokio::test]
    async fn messages_do_not_stay_in_a_buffering_connection() {
        use futures::FutureExt;
        let (here, there) = duplex(1 << 20);
        let (_incoming, mut outgoing) =
            halves::<ToCallee>(GatedIo::new(Box::new(tokio::io::BufWriter::new(here))), b"");
        let (mut incoming, _outgoing) = halves::<ToCallee>(GatedIo::new(Box::new(there)), b"");
        outgoing.send(&ToCallee::default()).await.expect("sent");
        assert!(incoming.next().now_or_never().flatten().is_some());
        outgoing.send_long(AROUND_FRAME, &RequestFrame::default(), PAYLOAD, "long".into()).await.expect("sent");
        assert!(incoming.next().now_or_never().flatten().is_some());
    }

    #[tokio::test]
    async fn what_is_too_long_or_no_message_ends_the_connection() {
        let (here, there) = duplex(1 << 20);
        let (mut incoming, _outgoing) = halves::<Requests>(GatedIo::new(Box::new(here)), b"");
        let (_incoming, mut other) = halves::<Requests>(GatedIo::new(Box::new(there)), b"");
        incoming.allow(100 << 10);
        other.send(&requests(80 << 10)).await.expect("goes");
        assert_eq!(incoming.next().await, Some(requests(80 << 10)));
        other.send(&requests(101 << 10)).await.expect("goes");
        assert_eq!(incoming.next().await, None);

        let (here, mut there) = duplex(1 << 20);
        let (mut incoming, _outgoing) = halves::<Requests>(GatedIo::new(Box::new(here)), b"");
        there.write_all(b"\x03\0\0\0\xFF\xFF\xFF").await.expect("goes");
        assert_eq!(incoming.next().await, None);
    }
}
