//! Watches the map of a table for `SUBSCRIBE`.

use crate::errors::of_statement;
use crate::rows::entry_of;
use futures::StreamExt;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::table::split_appended_key;
use keystead_base::types::{WatchEvent, WatchKind, WatchMessage, WatchRequest, WatchStart, WatchToken};
use keystead_node::{GridService, Node};
use keystead_sql_tables::store::{Page, Start, Watch, Watched};
use std::sync::Arc;
use tokio::runtime::Handle;

fn change_of(WatchEvent { key, kind, .. }: WatchEvent) -> Option<Watched> {
    match kind {
        WatchKind::Entry(value) | WatchKind::Put(value) => {
            let number = split_appended_key(&key).map(|(shard, number)| (key.slice_ref(shard), number));
            Some(Watched::Put(entry_of(key, value), number))
        }
        WatchKind::Removed(_) => Some(Watched::Removed(key)),
        // Only a watch that asks for them gets these.
        WatchKind::Reset => None,
    }
}

/// Must be called on the peer's runtime, to which the watch's timers and sockets then belong.
pub(super) async fn watch(node: Arc<Node>, map: &str, start: Start) -> Result<Watch> {
    let start = match start {
        Start::Snapshot => WatchStart::Snapshot,
        Start::Now => WatchStart::Now,
        Start::Token(token) => WatchStart::Token(WatchToken::decode(&token)?),
    };
    let mut messages = node.watch(WatchRequest { map: map.to_owned(), start, ..WatchRequest::default() }).await?;
    let (runtime, node) = (Handle::current(), Arc::downgrade(&node));
    let messages = futures::stream::poll_fn(move |context| {
        let _entered = runtime.enter();
        messages.poll_next_unpin(context)
    });
    let name = map.to_owned();
    let page = move |WatchMessage { events, mut token, live }| {
        let node = node.upgrade().ok_or_else(|| Error::new(Code::ShuttingDown, "the peer is shutting down"))?;
        // The old map of a replaced view lives on for a while, under another name.
        if node.directory.view().map(&name).is_none_or(|map| map.id != token.map) {
            return Err(Error::new(Code::NoSuchMap, format!("{name} has been dropped")));
        }
        node.bind_token(&mut token);
        Ok(Page { changes: events.into_iter().filter_map(change_of).collect(), token: token.encode(), is_live: live })
    };
    Ok(messages.map(move |message| message.and_then(&page).map_err(|error| of_statement(error).lowered())).boxed())
}
