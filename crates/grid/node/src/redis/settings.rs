//! What Redis clients set for the whole grid: functions and keyspace notifications. They are entries of a map, which
//! makes them durable and part of backups.

use super::dispatch::{request, unexpected};
use super::{Peers, Server, name_is_taken};
use crate::GridService;
use bytes::Bytes;
use keystead_base::error::{Code, Result};
use keystead_base::types::{Condition, KeyCodec, MapSpec, Op, ReplyBody, Value, ValueCodec, redis};
use keystead_resp::hub::NOTIFICATIONS;
use std::sync::Arc;

const MAP: &str = "redis-settings";

impl Peers {
    /// A user's map with the same name does not count.
    fn has_map(&self) -> bool {
        self.router.directory().view().map(MAP).is_some_and(|map| map.schema == redis::OWN_SCHEMA)
    }

    /// A setting and its revision.
    pub(super) async fn setting(&self, name: &str) -> Result<Option<(Bytes, u64)>> {
        let get = request(Op::Get { map: MAP.to_owned(), key: name.to_owned().into() });
        match Box::pin(self.router.execute(get, 0)).await.map(|reply| reply.body) {
            Ok(ReplyBody::Entry(stored)) => {
                Ok(stored.filter(|_| self.has_map()).map(|stored| (stored.value.data, stored.revision)))
            }
            Ok(_) => Err(unexpected()),
            Err(error) if matches!(error.code, Code::NoSuchMap | Code::WrongCodec) => Ok(None),
            Err(error) => Err(self.router.for_clients(error)),
        }
    }

    /// Gives the hub the stored classes of notifications.
    pub(super) async fn load_notifications(self: &Arc<Self>) -> Result<()> {
        {
            // An older read must not overwrite a newer one.
            let _one = self.loading.lock().await;
            let classes = self.setting(NOTIFICATIONS).await?;
            self.hub.set_notifications(&classes.unwrap_or_default().0);
        }
        self.follow_changes().await
    }
}

impl Server {
    /// Loads the classes of notifications, in case this peer has missed the news. That costs nothing on a grid without
    /// settings.
    pub(super) async fn refresh_notifications(&self) {
        if self.node.redis.has_map() {
            drop(self.node.redis.load_notifications().await);
        } else {
            self.node.redis.hub.set_notifications(b"");
        }
    }

    /// Returns whether the condition held.
    pub(super) async fn put_setting(&self, name: &str, value: Bytes, condition: Condition) -> Result<bool> {
        if self.node.directory.view().map(MAP).is_none() {
            self.node
                .ensure_map(MapSpec::new(MAP, KeyCodec::Utf8, ValueCodec::Bytes).schema(redis::OWN_SCHEMA))
                .await?;
        } else if !self.node.redis.has_map() {
            return Err(name_is_taken(MAP));
        }
        let (key, value) = (name.to_owned().into(), Value::bytes(value));
        let put = request(Op::Put { map: MAP.to_owned(), key, value, condition, previous: false, ttl_ms: None });
        let reply = Box::pin(self.node.router.execute(put, 0)).await;
        Ok(matches!(reply.map_err(|error| self.node.router.for_clients(error))?.body, ReplyBody::Written { .. }))
    }

    pub(super) async fn set_notifications(&self, classes: &str) -> Result<()> {
        let peers = &self.node.redis;
        if peers.setting(NOTIFICATIONS).await?.unwrap_or_default().0 != classes {
            self.put_setting(NOTIFICATIONS, classes.to_owned().into(), Condition::Always).await?;
        }
        peers.announce_settings().await;
        peers.load_notifications().await
    }
}
