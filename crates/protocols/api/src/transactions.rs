//! The `Transactions` service.

use super::exchange::{self, Lane, Replies};
use super::{Edge, wire};
use grid_proto::keystead::v1;
use keystead_base::config::Limits;
use keystead_base::error::Result;
use keystead_base::types::{Reply, Request};
use prost::Message;
use tonic::{Response, Status, Streaming};

pub(super) struct TransactionLane;

impl Lane for TransactionLane {
    type In = v1::TransactionBatch;
    type Out = v1::TransactionBatchReply;
    type Tag = u64;
    type Item = v1::TransactionReply;

    fn split(message: v1::TransactionBatch, limits: &Limits) -> Vec<(u64, Result<Request>)> {
        let one = |request: v1::TransactionRequest| (request.id, wire::commit_from_wire(request.commit, limits));
        message.requests.into_iter().map(one).collect()
    }

    fn item(id: &u64, outcome: Result<Reply>) -> v1::TransactionReply {
        v1::TransactionReply { id: *id, result: Some(wire::transaction_reply_to_wire(outcome)) }
    }

    fn size(item: &v1::TransactionReply) -> usize {
        item.encoded_len()
    }

    fn join(replies: Vec<v1::TransactionReply>) -> v1::TransactionBatchReply {
        v1::TransactionBatchReply { replies }
    }
}

type Call<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl v1::transactions_server::Transactions for Edge {
    type ExchangeStream = Replies<v1::TransactionBatchReply>;

    async fn exchange(&self, request: tonic::Request<Streaming<v1::TransactionBatch>>) -> Call<Self::ExchangeStream> {
        let edge = self.serving(&request)?;
        exchange::serve::<TransactionLane>(request.into_inner(), edge).map(Response::new)
    }

    async fn commit(&self, request: tonic::Request<v1::CommitRequest>) -> Call<v1::CommitReply> {
        let edge = self.serving(&request)?;
        let commit = async {
            let request = wire::commit_from_wire(Some(request.into_inner()), &self.limits)?;
            let is_read = request.op.is_read();
            let reply = wire::commit_reply(edge.execute(request).await?)?;
            // A refusal would hide that the writes are committed.
            if is_read { self.check_answer(reply.encoded_len()).map(|()| reply) } else { Ok(reply) }
        };
        commit.await.map(Response::new).map_err(|error| wire::status(&error))
    }
}
