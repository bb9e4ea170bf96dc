//! The `Partitioning` service. The guard has applied its rules.

use super::access::Requester;
use super::cluster::{Call, answer};
use super::{Edge, wire};
use grid_proto::keystead::v1;
use tonic::Request;

#[tonic::async_trait]
impl v1::partitioning_server::Partitioning for Edge {
    async fn show(&self, _request: Request<v1::ShowPartitioningRequest>) -> Call<v1::PartitioningReply> {
        answer(self.service.partitioning().await.map(wire::partitioning_to_wire))
    }

    async fn set(&self, request: Request<v1::SetPartitioningRequest>) -> Call<v1::PartitioningReply> {
        let set = self.service.set_partitions(request.get_ref().count);
        answer(Requester::of(&request)?.audited("grid", set).await.map(wire::partitioning_to_wire))
    }
}
