//! Converts chitchat's messages to bytes and back.
//!
//! chitchat exposes its encoding only inside its UDP socket, so messages pass between that socket and a plain one on
//! loopback. The plain socket is connected, and datagrams from any other sender to chitchat's socket are discarded.

use ::chitchat::ChitchatEnvelope;
use ::chitchat::transport::{RecvOutcome, Socket, UdpSocket};
use futures::FutureExt;
use keystead_base::clock::{self, Instant};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

/// A datagram that has not crossed loopback by then is lost, or chitchat could not decode it.
const TIMEOUT: Duration = Duration::from_millis(250);
/// The most stale datagrams that are discarded at a time.
const MAX_STALE: usize = 256;

pub(super) struct Codec {
    typed: UdpSocket,
    plain: tokio::net::UdpSocket,
    plain_address: SocketAddr,
    buffer: Vec<u8>,
    /// The sender of the message that is being decoded, and when to give up on it.
    decoding: Option<(SocketAddr, Instant)>,
    /// Whether a datagram missed its timeout, and could be taken for the next one. The sockets are drained only then:
    /// after finding one empty, tokio waits a turn of the runtime before it reads again, which is slow on a busy peer.
    is_stale: bool,
}

impl Codec {
    pub(super) async fn open() -> anyhow::Result<Self> {
        let plain = match tokio::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await {
            Ok(socket) => socket,
            Err(_) => tokio::net::UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).await?,
        };
        let plain_address = plain.local_addr()?;
        let typed = UdpSocket::open(SocketAddr::new(plain_address.ip(), 0)).await?;
        plain.connect(typed.local_addr()?).await?;
        plain.writable().await?;
        Ok(Codec { typed, plain, plain_address, buffer: vec![0; 1 << 16], decoding: None, is_stale: false })
    }

    pub(super) async fn encode(&mut self, envelope: ChitchatEnvelope) -> anyhow::Result<&[u8]> {
        self.discard_stale();
        self.typed.send(self.plain_address, envelope).await?;
        let received = clock::timeout(TIMEOUT, self.plain.recv(&mut self.buffer)).await;
        self.is_stale = received.is_err();
        let length = received.map_err(|clock::Elapsed| anyhow::anyhow!("a datagram was lost on loopback"))??;
        Ok(&self.buffer[..length])
    }

    /// Starts to decode a message; [`Codec::decoded`] returns it.
    pub(super) fn decode(&mut self, from: SocketAddr, message: &[u8]) {
        self.discard_stale();
        self.decoding = self.plain.try_send(message).ok().map(|_| (from, Instant::now() + TIMEOUT));
    }

    /// The message that was last given to [`Codec::decode`]; `None` if it is malformed or was returned already.
    /// Cancel-safe.
    pub(super) async fn decoded(&mut self) -> Option<RecvOutcome> {
        let (from_addr, deadline) = self.decoding?;
        let decoded = loop {
            match clock::timeout_at(deadline, self.typed.recv()).await {
                Ok(Ok(received)) if received.from_addr == self.plain_address => {
                    break Some(RecvOutcome { from_addr, ..received });
                }
                Ok(Ok(_)) if Instant::now() < deadline => {}
                _ => break None,
            }
        };
        self.decoding = None;
        self.is_stale |= decoded.is_none();
        decoded
    }

    fn discard_stale(&mut self) {
        if !std::mem::take(&mut self.is_stale) {
            return;
        }
        while self.plain.try_recv(&mut self.buffer).is_ok() {}
        for _ in 0..MAX_STALE {
            if self.typed.recv().now_or_never().is_none() {
                break;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ::chitchat::{ChitchatMessage, ProtocolVersion};

    #[tokio::test]
    async fn a_message_makes_the_round_trip_and_other_senders_are_ignored() {
        let mut codec = Codec::open().await.unwrap();
        let envelope = || ChitchatEnvelope { version: ProtocolVersion::V1, message: ChitchatMessage::BadCluster };
        let bytes = codec.encode(envelope()).await.unwrap().to_vec();
        assert_eq!(bytes, b"\x53\xB0\x01\x03");

        let from = SocketAddr::from(([10, 0, 0, 1], 7401));
        codec.decode(from, &bytes);
        let decoded = codec.decoded().await.unwrap();
        assert_eq!((decoded.from_addr, decoded.envelope), (from, envelope()));
        assert!(codec.decoded().await.is_none());

        codec.decode(from, b"malformed");
        let stranger = std::net::UdpSocket::bind((codec.plain_address.ip(), 0)).unwrap();
        stranger.send_to(&bytes, codec.typed.local_addr().unwrap()).unwrap();
        assert!(codec.decoded().await.is_none());
    }
}
