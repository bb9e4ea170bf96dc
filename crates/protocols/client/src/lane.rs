//! One stream to one peer: messages out, replies in, until either side ends it.

use super::core::{LaneKey, LaneKind};
use super::driver::Input;
use super::peers::{Peers, error_of, is_rejected};
use futures::{Stream, TryStreamExt};
use grid_proto::keystead::v1;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Reply, Request};
use keystead_wire as wire;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Status;

/// Requests for a stream, with the ids that their replies will carry. Their channels can be unbounded because the
/// client limits its requests in flight.
pub(super) type Requests = Vec<(u64, Request)>;

/// The driver's sending end of a lane.
pub(super) enum Outgoing {
    Kv(mpsc::UnboundedSender<v1::KvBatch>),
    Tasks(mpsc::UnboundedSender<v1::TaskBatch>),
    Transactions(mpsc::UnboundedSender<v1::TransactionBatch>),
}

impl Outgoing {
    /// Sends requests as one message. A closed lane drops them; its task reports the failure.
    pub(super) fn send(&self, requests: Requests) {
        match self {
            Outgoing::Kv(sender) => {
                let one = |(id, request)| v1::KvRequest { id, op: wire::kv_request_to_wire(request) };
                drop(sender.send(v1::KvBatch { requests: requests.into_iter().map(one).collect() }));
            }
            Outgoing::Tasks(sender) => {
                let one = |(id, request)| v1::TaskRequest { id, submit: wire::task_request_to_wire(request) };
                drop(sender.send(v1::TaskBatch { requests: requests.into_iter().map(one).collect() }));
            }
            Outgoing::Transactions(sender) => {
                let one = |(id, request)| v1::TransactionRequest { id, commit: wire::commit_to_wire(request) };
                drop(sender.send(v1::TransactionBatch { requests: requests.into_iter().map(one).collect() }));
            }
        }
    }
}

/// Creates a lane. Returns the driver's sending end and the task to spawn.
pub(super) fn open(
    peers: Arc<Peers>,
    lane: LaneKey,
    epoch: u64,
    inputs: mpsc::UnboundedSender<Input>,
) -> (Outgoing, impl Future<Output = ()> + Send + 'static) {
    let (outgoing, batches) = match lane.1 {
        LaneKind::Kv => {
            let (sender, receiver) = mpsc::unbounded_channel();
            (Outgoing::Kv(sender), Batches::Kv(receiver))
        }
        LaneKind::Tasks => {
            let (sender, receiver) = mpsc::unbounded_channel();
            (Outgoing::Tasks(sender), Batches::Tasks(receiver))
        }
        LaneKind::Transactions => {
            let (sender, receiver) = mpsc::unbounded_channel();
            (Outgoing::Transactions(sender), Batches::Transactions(receiver))
        }
    };
    let task = async move {
        let mut connected = false;
        let ended = run(&peers, &lane, epoch, batches, &inputs, &mut connected).await;
        let error = ended.err().unwrap_or_else(|| Error::new(Code::PeerUnreachable, "the peer ended the stream"));
        peers.forget(&lane.0);
        let place = lane.0.to_string();
        drop(inputs.send(Input::LaneDown { lane, epoch, error: error.at(place), connected }));
    };
    (outgoing, task)
}

enum Batches {
    Kv(mpsc::UnboundedReceiver<v1::KvBatch>),
    Tasks(mpsc::UnboundedReceiver<v1::TaskBatch>),
    Transactions(mpsc::UnboundedReceiver<v1::TransactionBatch>),
}

async fn run(
    peers: &Peers,
    lane: &LaneKey,
    epoch: u64,
    batches: Batches,
    inputs: &mpsc::UnboundedSender<Input>,
    connected: &mut bool,
) -> Result<()> {
    if let Some(local) = peers.in_process(&lane.0) {
        return match batches {
            Batches::Kv(receiver) => {
                let stream = local.kv(receiver)?;
                *connected = true;
                receive(stream, lane, epoch, inputs, kv_replies).await
            }
            Batches::Tasks(receiver) => {
                let stream = local.tasks(receiver)?;
                *connected = true;
                receive(stream, lane, epoch, inputs, task_replies).await
            }
            Batches::Transactions(receiver) => {
                let stream = local.transactions(receiver)?;
                *connected = true;
                receive(stream, lane, epoch, inputs, transaction_replies).await
            }
        };
    }
    peers.channel(&lane.0).await?;
    *connected = true;
    match batches {
        Batches::Kv(receiver) => {
            let opened = peers.kv(&lane.0).await?.exchange(UnboundedReceiverStream::new(receiver)).await;
            *connected = !opened.as_ref().is_err_and(is_rejected);
            let stream = opened.map_err(|status| error_of(&status))?.into_inner();
            receive(stream, lane, epoch, inputs, kv_replies).await
        }
        Batches::Tasks(receiver) => {
            let opened = peers.tasks(&lane.0).await?.exchange(UnboundedReceiverStream::new(receiver)).await;
            *connected = !opened.as_ref().is_err_and(is_rejected);
            let stream = opened.map_err(|status| error_of(&status))?.into_inner();
            receive(stream, lane, epoch, inputs, task_replies).await
        }
        Batches::Transactions(receiver) => {
            let opened = peers.transactions(&lane.0).await?.exchange(UnboundedReceiverStream::new(receiver)).await;
            *connected = !opened.as_ref().is_err_and(is_rejected);
            let stream = opened.map_err(|status| error_of(&status))?.into_inner();
            receive(stream, lane, epoch, inputs, transaction_replies).await
        }
    }
}

fn kv_replies(batch: v1::KvBatchReply) -> Vec<(u64, Result<Reply>)> {
    batch.replies.into_iter().map(|reply| (reply.id, wire::kv_reply_from_wire(reply.result))).collect()
}

fn task_replies(batch: v1::TaskBatchReply) -> Vec<(u64, Result<Reply>)> {
    batch.replies.into_iter().map(|reply| (reply.id, wire::task_reply_from_wire(reply.result))).collect()
}

fn transaction_replies(batch: v1::TransactionBatchReply) -> Vec<(u64, Result<Reply>)> {
    batch.replies.into_iter().map(|reply| (reply.id, wire::transaction_reply_from_wire(reply.result))).collect()
}

async fn receive<M>(
    mut stream: impl Stream<Item = Result<M, Status>> + Unpin,
    lane: &LaneKey,
    epoch: u64,
    inputs: &mpsc::UnboundedSender<Input>,
    replies: fn(M) -> Vec<(u64, Result<Reply>)>,
) -> Result<()> {
    while let Some(message) = stream.try_next().await.map_err(|status| error_of(&status))? {
        let input = Input::Replies { lane: lane.clone(), epoch, replies: replies(message) };
        if inputs.send(input).is_err() {
            return Ok(());
        }
    }
    Ok(())
}
