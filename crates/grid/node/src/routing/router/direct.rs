//! Linearizable gets that the local leader answers on the caller's thread.

use super::attempt::Route;
use super::{META_MAP, Router, catch_up_request, meta_map};
use crate::replicas::hosting::Hosted;
use bytes::Bytes;
use keystead_base::types::{GroupId, MapDescriptor, Op, ReadLevel, Reply, Request, Slot};
use keystead_meta::MetaView;
use keystead_partition::check_key;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// Answers a series of gets from one map, and looks up the map and each partition only once.
pub(crate) struct Getter<'a> {
    router: &'a Router,
    view: Arc<MetaView>,
    map: MapDescriptor,
    request: Request,
    /// The partition of the last key, and its replica if that leads here.
    last: Option<(GroupId, Option<Arc<Hosted>>)>,
}

impl Getter<'_> {
    /// As [`Router::get_now`]. `slot` is that of the key.
    pub(crate) fn get(&mut self, slot: Slot, wanted: &Bytes) -> Option<Reply> {
        check_key(&self.map, wanted).ok()?;
        let group = self.view.partition_of(slot)?.group();
        self.last.take_if(|(last, _)| *last != group);
        let (_, hosted) = self.last.get_or_insert_with(|| match self.router.route(group, 0) {
            Route::Here(hosted) => (group, Some(hosted)),
            Route::There(_) | Route::Nowhere => (group, None),
        });
        if let Op::Get { key, .. } = &mut self.request.op {
            key.clone_from(wanted);
        }
        hosted.as_ref()?.executor.get_now(&self.map, &self.request)
    }
}

impl Router {
    /// `None` if the map is unknown or replicated.
    pub(crate) fn getter(&self, name: String) -> Option<Getter<'_>> {
        let view = self.directory.view();
        let map = view.map(&name).filter(|map| !map.options.replicated)?.clone();
        let request = Request::new(Op::Get { map: name, key: Bytes::new() }, Duration::ZERO);
        Some(Getter { router: self, view, map, request, last: None })
    }

    /// Whether [`Router::catch_up`] is known to have nothing to wait for, because this peer leads the metadata.
    pub fn is_caught_up(&self) -> bool {
        static MAP: LazyLock<MapDescriptor> = LazyLock::new(meta_map);
        static REQUEST: LazyLock<Request> = LazyLock::new(|| catch_up_request(Duration::ZERO));
        let Route::Here(hosted) = self.route(GroupId::META, 0) else { return false };
        hosted.executor.get_now(&MAP, &REQUEST).is_some_and(|reply| self.directory.reflects(reply.served.applied))
    }

    /// Answers a get of a key that this peer leads, or returns `None` if the request has to be routed or queued.
    pub(crate) fn get_now(&self, request: &Request) -> Option<Reply> {
        let Op::Get { map, key } = &request.op else { return None };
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
