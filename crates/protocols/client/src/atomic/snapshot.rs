//! Scans of a snapshot.

use crate::Client;
use crate::peers::error_of;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use grid_proto::keystead::v1::{self, snapshots_client::SnapshotsClient};
use keystead_base::clock;
use keystead_base::error::{Code, Error, Result};
use keystead_base::types::StoredValue;
use std::time::Duration;
use tonic::Streaming;

/// A peer waits up to 30 s for a partition.
const SILENCE: Duration = Duration::from_secs(40);

type Entry = (String, Bytes, StoredValue);

async fn next_page(pages: &mut Streaming<v1::SnapshotPage>) -> Result<Option<Vec<Result<Entry>>>> {
    let silent = |_| Error::new(Code::PeerUnreachable, "the peer has been silent").remedy("read again from the start");
    let page = clock::timeout(SILENCE, pages.message()).await.map_err(silent)?.map_err(|status| error_of(&status))?;
    Ok(page.map(|v1::SnapshotPage { map, entries }| {
        let entry = |v1::KeyedEntry { key, entry }| {
            let entry = entry.ok_or_else(|| Error::internal("a page has a key without its entry"))?;
            Ok((map.clone(), key, keystead_wire::stored_from_wire(entry)?))
        };
        entries.into_iter().map(entry).collect()
    }))
}

impl Client {
    /// Takes a snapshot, and streams the entries of these maps whose keys start with `prefix`, each with its map's
    /// name. They are those of one moment during the call, so no transaction is split.
    ///
    /// # Errors
    /// As [`Client::execute`]. The stream ends with an error if its peer fails, or with `Compacted` if a partition gets
    /// a new leader before it is read. The scan must then begin again.
    pub async fn scan_snapshot(
        &self,
        maps: &[&str],
        prefix: impl AsRef<[u8]>,
    ) -> Result<BoxStream<'static, Result<(String, Bytes, StoredValue)>>> {
        let maps = maps.iter().map(|map| (*map).to_owned()).collect();
        let request = &v1::SnapshotScanRequest { maps, prefix: Bytes::copy_from_slice(prefix.as_ref()) };
        let send = |mut stub: SnapshotsClient<_>| async move { stub.scan(request.clone()).await };
        let (_, pages) = self.pipelines().call_snapshots(send).await?;
        let next = |mut pages| async move { Ok::<_, Error>(next_page(&mut pages).await?.map(|page| (page, pages))) };
        Ok(stream::try_unfold(pages, next).map_ok(stream::iter).try_flatten().boxed())
    }
}
