//! A chitchat transport over authenticated [`Links`], with UDP beside them while a grid moves to TLS.

use super::codec::Codec;
use crate::membership::{Datagrams, Links};
use ::chitchat::transport::{RecvOutcome, SendOutcome, Socket, Transport, UdpTransport};
use ::chitchat::{ChitchatEnvelope, ChitchatMessage};
use std::net::SocketAddr;
use std::sync::Arc;

pub(super) struct LinkTransport {
    pub(super) links: Arc<dyn Links>,
    pub(super) datagrams: Datagrams,
}

#[async_trait::async_trait]
impl Transport for LinkTransport {
    async fn open(&self, listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let udp = match self.datagrams {
            Datagrams::Off => None,
            Datagrams::Receive | Datagrams::SendAndReceive => Some(UdpTransport.open(listen).await?),
        };
        let codec = Codec::open().await?;
        Ok(Box::new(LinkSocket { links: self.links.clone(), codec, datagrams: self.datagrams, udp, listen }))
    }
}

struct LinkSocket {
    links: Arc<dyn Links>,
    codec: Codec,
    datagrams: Datagrams,
    udp: Option<Box<dyn Socket>>,
    listen: SocketAddr,
}

impl Drop for LinkSocket {
    fn drop(&mut self) {
        self.links.close();
    }
}

#[async_trait::async_trait]
impl Socket for LinkSocket {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.listen)
    }

    /// Only the start of an exchange dials. An answer returns by the link to its addressee, or else by UDP.
    async fn send(&mut self, to: SocketAddr, envelope: ChitchatEnvelope) -> anyhow::Result<SendOutcome> {
        let is_request = matches!(envelope.message, ChitchatMessage::Syn { .. });
        let by_link = if is_request { self.datagrams != Datagrams::SendAndReceive } else { self.links.reaches(to) };
        if by_link {
            let message = self.codec.encode(envelope).await?;
            self.links.send(to, message, is_request);
            return Ok(SendOutcome { num_bytes_sent: message.len() });
        }
        match &mut self.udp {
            Some(udp) => udp.send(to, envelope).await,
            None => Ok(SendOutcome { num_bytes_sent: 0 }),
        }
    }

    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        let by_link = receive(&*self.links, &mut self.codec);
        let Some(udp) = &mut self.udp else { return by_link.await };
        tokio::select! {
            biased;
            received = by_link => received,
            received = udp.recv() => received,
        }
    }
}

/// Cancel-safe.
async fn receive(links: &dyn Links, codec: &mut Codec) -> anyhow::Result<RecvOutcome> {
    loop {
        if let Some(received) = codec.decoded().await {
            return Ok(received);
        }
        let Some((from, message)) = links.receive().await else { anyhow::bail!("the gossip links have closed") };
        codec.decode(from, &message);
    }
}
