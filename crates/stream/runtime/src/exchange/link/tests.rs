//! A link to a peer that does not answer.

use super::*;
use crate::cluster::PlanChange;
use crate::exchange::message::Ack;
use bytes::Bytes;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::{Incarnation, PartitionId};
use keystead_meta::MetaView;
use keystead_partition::{MapDirectory, executor::RunPort};
use tokio::sync::watch;

#[tokio::test(start_paused = true)]
async fn a_lost_frame_wakes_the_hub() {
    let (news, generation) = (Arc::new(News::default()), Generation { launch: 1, shards: None });
    let link = Link::new(NodeId(1), generation, Arc::default(), Arc::new(Down), news.clone());
    link.send(Message::Ack(Ack { edge: 0, sender: 0, receiver: 0, next: 1, resend: false }));
    let wait = news.wait(Default::default(), clock::Instant::now() + 2 * TIMEOUT);
    assert!(clock::timeout(TIMEOUT, wait).await.is_ok() && link.has_failure());
}

struct Down;

#[async_trait::async_trait]
impl Cluster for Down {
    async fn call(&self, _: NodeId, _: Call, _: Bytes, _: Duration) -> Result<Bytes> {
        Err(Error::new(Code::NotReady, "the peer is down"))
    }

    // A link uses nothing else.
    fn me(&self) -> NodeId {
        unreachable!()
    }
    fn incarnation(&self) -> Incarnation {
        unreachable!()
    }
    fn view(&self) -> Arc<MetaView> {
        unreachable!()
    }
    fn watch_view(&self) -> watch::Receiver<Arc<MetaView>> {
        unreachable!()
    }
    async fn refresh(&self) -> Result<()> {
        unreachable!()
    }
    async fn change(&self, _: PlanChange<'_>) -> Result<()> {
        unreachable!()
    }
    fn memory_limit(&self) -> Option<u64> {
        unreachable!()
    }
    fn maps(&self) -> Arc<dyn MapDirectory> {
        unreachable!()
    }
    fn run(&self, _: PartitionId) -> Option<RunPort> {
        unreachable!()
    }
    fn leader(&self, _: PartitionId) -> Option<NodeId> {
        unreachable!()
    }
    async fn run_began(&self) {}
    fn redirect(&self, _: PartitionId, _: Option<NodeId>) {}
    fn suspect_leader(&self, _: PartitionId) {}
}
