//! The `Transactions` service.

use super::{Edge, wire};
use grid_proto::keystead::v1;
use prost::Message;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl v1::transactions_server::Transactions for Edge {
    async fn commit(&self, request: Request<v1::CommitRequest>) -> Result<Response<v1::CommitReply>, Status> {
        let edge = self.serving(&request)?;
        let commit = async {
            let request = wire::commit_from_wire(request.into_inner(), &self.limits)?;
            let is_read = request.op.is_read();
            let reply = wire::commit_reply(edge.execute(request).await?)?;
            // A refusal would hide that the writes are committed.
            if is_read { self.check_answer(reply.encoded_len()).map(|()| reply) } else { Ok(reply) }
        };
        commit.await.map(Response::new).map_err(|error| wire::status(&error))
    }
}
