//! The kind `tally`: each key's total of the amounts that clients push.

use keystead_stream::{Pipeline, Subscription, sum};
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
struct Event {
    key: String,
    amount: i64,
}

#[derive(Clone, Serialize, Deserialize)]
struct Total {
    key: String,
    total: i64,
}

pub(super) fn define(p: &Pipeline, (): ()) {
    p.push::<Event>("events")
        .key_by(|event| event.key.clone())
        .aggregate("totals", sum(|event: &Event| event.amount))
        .map(|(key, total)| Total { key, total })
        .sink("changes", Subscription::new());
}
