//! Linearizable gets that the local leader answers on the caller's thread.

use super::attempt::Route;
use super::{META_MAP, Router, catch_up_request, meta_map};
use keystead_base::types::{Command, GroupId, MapDescriptor, Op, Operation, ReadLevel, Reply};
use keystead_partition::check_key;
use std::sync::LazyLock;

impl Router {
    /// Whether [`Router::catch_up`] is known to have nothing to wait for, because this peer leads the metadata.
    pub fn is_caught_up(&self) -> bool {
        static MAP: LazyLock<MapDescriptor> = LazyLock::new(meta_map);
        static REQUEST: LazyLock<Command> = LazyLock::new(catch_up_request);
        let Route::Here(hosted) = self.route(GroupId::META, 0) else { return false };
        hosted.executor.get_now(&MAP, &REQUEST).is_some_and(|reply| self.directory.reflects(reply.served.applied))
    }

    /// Answers a get of a key that this peer leads, or returns `None` if the request has to be routed or queued.
    pub(crate) fn get_now(&self, request: &Command) -> Option<Reply> {
        let Operation::Basic(Op::Get { map, key }) = &request.op else { return None };
        if map == META_MAP || request.read != ReadLevel::Linearizable {
            return None;
        }
        let view = self.directory.view();
        // A replicated map ignores the slot that the client computed to order this read after its writes.
        let map = view.map(map).filter(|map| !map.options.replicated)?;
        check_key(map, key).ok()?;
        match self.route(view.partition_of(request.slot_of(key))?.group(), 0) {
            Route::Here(hosted) => hosted.executor.get_now(map, request),
            Route::There(_) | Route::Nowhere => None,
        }
    }
}
