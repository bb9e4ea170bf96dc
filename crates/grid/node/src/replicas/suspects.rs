//! The locally parked groups whose leaders are suspected to have failed. A group is added when forwarding a request
//! fails or another replica requests votes. The parking task takes the groups and probes their leaders.

use keystead_base::types::GroupId;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use tokio::sync::Notify;

/// The groups whose leaders must be probed. Bounded by the number of local replicas.
#[derive(Debug, Default)]
pub struct Suspects {
    groups: Mutex<BTreeSet<GroupId>>,
    raised: Notify,
}

impl Suspects {
    /// Marks the leader of a parked group as suspected.
    pub fn raise(&self, group: GroupId) {
        self.groups.lock().insert(group);
        self.raised.notify_one();
    }

    /// Waits until there are suspected groups, and takes them all.
    pub async fn take(&self) -> BTreeSet<GroupId> {
        loop {
            let groups = std::mem::take(&mut *self.groups.lock());
            if !groups.is_empty() {
                return groups;
            }
            self.raised.notified().await;
        }
    }
}
