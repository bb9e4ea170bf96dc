//! The fast path: submits a validated stream request directly to its partition's local executor, which sends the
//! response to the stream. It never waits and never contacts another peer; every other case is left to the routed path.

use super::attempt::Route;
use super::{META_MAP, Router};
use crate::replicas::hosting::Hosted;
use keystead_base::clock::Instant;
use keystead_base::types::footprint::Keys;
use keystead_base::types::{GroupId, MapDescriptor, Op, ReadLevel, Request};
use keystead_partition::check_key;
use keystead_partition::executor::{QueuedJob, ReplyTo, StreamReply};
use std::sync::Arc;
use std::time::Duration;

impl Router {
    /// Hands a request that needs its partition's executor and nothing else to it, if that is here:
    /// a task, a transaction, or an operation on one key of a map that is known here, which may be repeated. In order: what is
    /// handed over first is executed first. Names the partition's group.
    ///
    /// # Errors
    /// Returns both if the request does not qualify; the caller then uses [`Router::execute`].
    pub fn submit_here(
        &self,
        request: Request,
        mut reply: StreamReply,
    ) -> std::result::Result<GroupId, Box<(Request, StreamReply)>> {
        let Some((hosted, map)) = self.fast_path(&request) else { return Err(Box::new((request, reply))) };
        if request.op.is_task() {
            reply.hold(&self.streamed_tasks);
        }
        let expires = Instant::now() + Duration::from_millis(u64::from(request.deadline_ms));
        let job = QueuedJob {
            request,
            map,
            hops: 0,
            expires,
            flown: false,
            has_passed: false,
            reply: ReplyTo::Stream(reply),
        };
        // A rejection is sent as the response, and the stream then uses the routed path.
        hosted.executor.enqueue_or_refuse(job);
        Ok(hosted.group.id())
    }

    fn fast_path(&self, request: &Request) -> Option<(Arc<Hosted>, Option<MapDescriptor>)> {
        let footprint = request.op.footprint();
        let is_read = footprint.is_read();
        if (is_read && request.read == ReadLevel::Local) || (!is_read && request.stamp.is_none()) {
            return None;
        }
        let view = self.directory.view();
        let (map, key) = match (footprint.map, footprint.keys) {
            (None, Keys::SlotOf(key)) if footprint.is_task() || matches!(request.op, Op::Transaction(_)) => (None, key),
            (Some(map), Keys::One(key)) if map != META_MAP => {
                let map = view.map(map).filter(|map| !map.options.replicated)?;
                check_key(map, key).ok()?;
                (Some(map), key)
            }
            _ => return None,
        };
        let group = view.partition_of(request.slot_of(key))?.group();
        match self.route(group, 0) {
            Route::Here(hosted) if self.disk_full_error(group, request).is_none() => Some((hosted, map.cloned())),
            _ => None,
        }
    }
}
