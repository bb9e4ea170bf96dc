//! The `Kv` service. One table gives each unary method its handler and its access rule.

use super::Edge;
use super::exchange::{self, Lane, Replies};
use super::wire::{self, Kind};
use grid_proto::keystead::v1;
use keystead_base::config::Limits;
use keystead_base::error::Result;
use keystead_base::types::{Reply, Request};
use prost::Message;
use tonic::{Response, Status, Streaming};
use v1::kv_request::Op;

pub(super) struct KvLane;

impl Lane for KvLane {
    type In = v1::KvBatch;
    type Out = v1::KvBatchReply;
    type Tag = (u64, Kind);
    type Item = v1::KvReply;

    fn split(message: v1::KvBatch, limits: &Limits) -> Vec<((u64, Kind), Result<Request>)> {
        let one = |request: v1::KvRequest| match wire::kv_request_from_wire(request.op, limits) {
            Ok((kind, checked)) => ((request.id, kind), Ok(checked)),
            // The reply of an error is the same for every kind.
            Err(error) => ((request.id, Kind::Get), Err(error)),
        };
        message.requests.into_iter().map(one).collect()
    }

    fn item((id, kind): &(u64, Kind), outcome: Result<Reply>) -> v1::KvReply {
        v1::KvReply { id: *id, result: Some(wire::kv_reply_to_wire(*kind, outcome)) }
    }

    fn size(item: &v1::KvReply) -> usize {
        item.encoded_len()
    }

    fn join(replies: Vec<v1::KvReply>) -> v1::KvBatchReply {
        v1::KvBatchReply { replies }
    }
}

impl Edge {
    async fn unary<T: Message>(&self, op: Op, reply: fn(Reply) -> Result<T>) -> Result<Response<T>, Status> {
        let outcome = match wire::kv_request_from_wire(Some(op), &self.limits) {
            Ok((_, request)) => self.execute(request).await,
            Err(error) => Err(error),
        };
        let reply = outcome.and_then(reply).and_then(|reply| {
            self.check_answer(reply.encoded_len())?;
            Ok(reply)
        });
        reply.map(Response::new).map_err(|error| wire::status(&error))
    }
}

type Call<T> = Result<Response<T>, Status>;

/// Implements the service. A row is `handler: Method(request) -> reply = conversion, action in the audit log`.
macro_rules! kv_service {
    ($($handler:ident: $method:ident($request:ident) -> $reply:ident = $convert:ident, $action:literal;)*) => {
        #[tonic::async_trait]
        impl v1::kv_server::Kv for Edge {
            type ExchangeStream = Replies<v1::KvBatchReply>;

            async fn exchange(&self, request: tonic::Request<Streaming<v1::KvBatch>>) -> Call<Self::ExchangeStream> {
                let edge = self.serving(&request)?;
                exchange::serve::<KvLane>(request.into_inner(), edge).map(Response::new)
            }

            $(async fn $handler(&self, request: tonic::Request<v1::$request>) -> Call<v1::$reply> {
                self.serving(&request)?.unary(Op::$method(request.into_inner()), wire::$convert).await
            })*
        }

        /// The action of a unary method. [`Edge::execute`] checks the caller's grant on the map that it names.
        pub(super) fn unary_action(method: &str) -> Option<&'static str> {
            match method {
                $(stringify!($method) => Some($action),)*
                _ => None,
            }
        }
    };
}

kv_service! {
    get: Get(GetRequest) -> GetReply = get_reply, "map.read";
    get_many: GetMany(GetManyRequest) -> GetManyReply = get_many_reply, "map.read";
    scan: Scan(ScanRequest) -> ScanReply = scan_reply, "map.read";
    size: Size(SizeRequest) -> SizeReply = size_reply, "map.read";
    put: Put(PutRequest) -> PutReply = put_reply, "map.write";
    put_many: PutMany(PutManyRequest) -> PutManyReply = put_many_reply, "map.write";
    delete: Delete(DeleteRequest) -> DeleteReply = delete_reply, "map.write";
    touch: Touch(TouchRequest) -> TouchReply = touch_reply, "map.write";
    increment: Increment(IncrementRequest) -> IncrementReply = increment_reply, "map.write";
    transact: Transact(TransactRequest) -> TransactReply = transact_reply, "map.write";
    clear: Clear(ClearRequest) -> ClearReply = clear_reply, "map.clear";
}
