//! Carries the steps of transactions, splits and merges to the leaders of other partitions.

use super::router::{Router, removal_as_shutdown};
use bytes::Bytes;
use futures::future::BoxFuture;
use keystead_base::clock::{self, Instant};
use keystead_base::error::{Code, Error, Result};
use keystead_base::planted::repeated_step;
use keystead_base::types::transaction::Step;
use keystead_base::types::{Op, PartitionId, Reply, ReplyBody, Request, Slot, SlotRange};
use keystead_meta::MetaView;
use keystead_partition::repartition::Courier;
use keystead_transactions::{Links, Stats, stored};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// The delay of a copy that the simulator asks for.
const REPEATED_AFTER: Duration = Duration::from_millis(300);

/// The router owns the executors that use this, so the reference is weak.
pub(crate) struct RouterLinks {
    router: Weak<Router>,
    view: watch::Receiver<Arc<MetaView>>,
    stats: Stats,
}

impl RouterLinks {
    pub(crate) fn new(router: &Arc<Router>) -> Self {
        let (view, stats) = (router.directory().watch_view(), Stats::default());
        RouterLinks { router: Arc::downgrade(router), view, stats }
    }
}

fn stopping() -> Error {
    Error::new(Code::ShuttingDown, "the peer is shutting down")
}

fn content_of(reply: Result<Reply>) -> Result<Bytes> {
    match reply.map_err(removal_as_shutdown)?.body {
        ReplyBody::Step(content) => Ok(content),
        _ => Err(Error::internal("a step has a reply of another kind")),
    }
}

impl Courier for RouterLinks {
    fn round_trip(&self) -> Duration {
        self.router.upgrade().map_or(Duration::ZERO, |router| router.longest_round_trip())
    }

    fn send(&self, partition: PartitionId, step: Step, within: Duration) -> BoxFuture<'static, Result<Bytes>> {
        let (router, request) = (self.router.upgrade(), Request::new(Op::Repartition(step), within));
        let send = async move |router: Option<Arc<Router>>, request| {
            let router = router.ok_or_else(stopping)?;
            content_of(router.execute_in(partition.group(), request, None, 0, Instant::now() + within).await)
        };
        // Some originals are late instead, so that faults meet each phase of a change.
        let is_repeated = repeated_step();
        let is_late = is_repeated && router.as_ref().is_some_and(|router| router.time().ms().is_multiple_of(3));
        if is_repeated && !is_late {
            let (router, copy) = (self.router.clone(), request.clone());
            clock::spawn(async move {
                clock::sleep(REPEATED_AFTER).await;
                send(router.upgrade(), copy).await
            });
        }
        Box::pin(async move {
            if is_late {
                clock::sleep(REPEATED_AFTER).await;
            }
            send(router, request).await
        })
    }
}

impl Links for RouterLinks {
    fn partition_of(&self, slot: Slot) -> SlotRange {
        self.view.borrow().range_at(slot).map_or(SlotRange::ALL, |range| range.slots())
    }

    fn partitions(&self) -> Vec<SlotRange> {
        self.view.borrow().ranges().iter().map(|range| range.slots()).collect()
    }

    fn call(&self, step: Step, within: Duration) -> BoxFuture<'static, Result<Bytes>> {
        let is_repeated = repeated_step() && !step.is_once;
        if is_repeated {
            let (router, copy) = (self.router.clone(), Request::new(Op::Step(step.clone()), within));
            clock::spawn(async move {
                clock::sleep(REPEATED_AFTER).await;
                Some(router.upgrade()?.execute(copy, 0).await)
            });
        }
        let router = self.router.upgrade();
        Box::pin(async move {
            // Some originals are late too, so that locks outlast the time after which their home is asked.
            if is_repeated && step.slot.0.is_multiple_of(3) {
                clock::sleep(REPEATED_AFTER).await;
            }
            let reply = router.ok_or_else(stopping)?.execute(Request::new(Op::Step(step), within), 0).await;
            content_of(reply)
        })
    }

    fn local_copy(&self, row: &[u8]) -> Option<Bytes> {
        let partition = self.view.borrow().partition_of(stored::slot_of(row))?;
        self.router.upgrade()?.member_here(partition.group())?.state.get(row).ok()?
    }

    fn stats(&self) -> &Stats {
        &self.stats
    }
}
