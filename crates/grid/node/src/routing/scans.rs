//! Operations that span partitions: scanning a page, clearing a map and computing its size. Each chunk is an ordinary
//! request to one partition's leader, and the cursor in its response is the start of the next chunk.
//!
//! The caller gets a single response, either complete or with a cursor to continue from. At most one page is buffered
//! for each prefetched partition.

use super::router::Router;
use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{self, StreamExt, TryStreamExt};
use keystead_base::clock::Instant;
use keystead_base::error::{Error, Result};
use keystead_base::types::{Cursor, MapDescriptor, Op, Reply, ReplyBody, Request, Served, Slot, StoredValue};
use std::time::Duration;

/// Maximum number of partitions that a scan of a sparse map prefetches.
const MAX_AHEAD: usize = 8;
/// Maximum number of partitions queried concurrently for their sizes.
const MAX_CONCURRENT_SIZES: usize = 16;
/// Maximum number of partitions that one unstamped request clears concurrently.
const MAX_CONCURRENT_CLEARS: usize = 16;
/// A clear stops this long before its deadline, so that it can report its progress.
const CLEAR_MARGIN: Duration = Duration::from_millis(500);

/// A page being assembled.
#[derive(Default)]
struct Page {
    entries: Vec<(Bytes, StoredValue)>,
    bytes: usize,
    served: Option<Served>,
}

impl Page {
    /// Appends a partition's entries. The inner result is `Err` if they would overflow the page.
    fn take(
        &mut self,
        reply: Reply,
        limit: usize,
        max_bytes: usize,
    ) -> Result<std::result::Result<Option<Cursor>, ()>> {
        let ReplyBody::Page { entries, next } = reply.body else { return Err(unexpected()) };
        let bytes: usize = entries.iter().map(|(key, stored)| key.len() + stored.value.data.len()).sum();
        let fits = self.entries.len() + entries.len() <= limit && self.bytes + bytes <= max_bytes;
        if !self.entries.is_empty() && !fits {
            return Ok(Err(()));
        }
        self.bytes += bytes;
        self.entries.extend(entries);
        self.served = Some(reply.served);
        Ok(Ok(next))
    }
}

/// A clear in progress.
struct Clearing<'a> {
    request: &'a Request,
    map: &'a MapDescriptor,
    hops: u32,
    expires: Instant,
}

/// The progress of clearing one partition.
#[derive(Default)]
struct Cleared {
    deleted: u64,
    served: Option<Served>,
    /// Where to continue; `None` if nothing is left.
    rest: Option<Cursor>,
    error: Option<Error>,
}

fn unexpected() -> Error {
    Error::internal("unexpected response type for part of a multi-partition operation")
}

impl Router {
    /// The last slot of a slot's partition.
    fn last_beside(&self, slot: Slot) -> Result<Slot> {
        Ok(self.directory().view().range_at(slot).ok_or_else(super::router::not_ready)?.slots().last)
    }

    /// Reads one page, from as many partitions as it takes to fill it. If a later partition is unavailable, the page
    /// ends before it.
    pub(crate) async fn scan(
        &self,
        request: Request,
        map: MapDescriptor,
        hops: u32,
        expires: Instant,
    ) -> Result<Reply> {
        let Op::Scan { from, until, limit, max_bytes, .. } = &request.op else {
            return Err(unexpected());
        };
        let (limit, max_bytes) = ((*limit).max(1) as usize, *max_bytes as usize);
        let mut cursor = from.clone().or(Cursor::at_slot(map.id, 0));
        let mut page = Page::default();
        let mut ahead = 1;
        'page: while let Some(at) = cursor.clone().filter(|at| at.slot <= *until) {
            if page.entries.len() >= limit || page.bytes >= max_bytes {
                break;
            }
            let mut parts = Vec::with_capacity(ahead);
            let mut next = Some(at);
            while parts.len() < ahead
                && let Some(at) = next.take().filter(|at| at.slot <= *until)
            {
                let last = self.last_beside(at.slot)?;
                next = Cursor::at_slot(map.id, last.0.saturating_add(1));
                let left = (limit - page.entries.len(), max_bytes - page.bytes);
                let part = scan_part(&request, at, last.min(*until), left);
                parts
                    .push(self.execute_by_slot(part, Some(map.clone()), hops, expires).map(move |reply| (last, reply)));
            }
            let asked = parts.len();
            let mut answers = stream::iter(parts).buffered(MAX_AHEAD);
            let mut taken = 0;
            while let Some((last, answer)) = answers.next().await {
                let reply = match answer {
                    Ok(reply) => reply,
                    Err(error) if page.served.is_none() => return Err(error),
                    Err(_) => break 'page,
                };
                let Ok(next) = page.take(reply, limit, max_bytes)? else { break 'page };
                let ended = next.as_ref().is_none_or(|next| next.after.is_none());
                let is_split = next.as_ref().is_some_and(|next| next.slot <= last);
                cursor = next;
                taken += 1;
                if !ended {
                    // The partition has more entries, so the page is full.
                    break 'page;
                } else if is_split {
                    // The next part does not begin where this one has ended.
                    break;
                }
            }
            // Read a sparse map from several partitions concurrently.
            let sparse = taken == asked && page.entries.len() * 4 < limit;
            ahead = if sparse { (ahead * 2).min(MAX_AHEAD) } else { 1 };
        }
        let served = page.served.ok_or_else(unexpected)?;
        Ok(Reply { body: ReplyBody::Page { entries: page.entries, next: cursor }, served })
    }

    /// Deletes a map's entries. A stamped request deletes one chunk in one partition, so that a retry is deduplicated.
    /// An unstamped request clears several partitions concurrently, until it is done or its deadline is near. The
    /// cursor in the response is then the first position not reached, and the count includes entries deleted beyond it.
    pub(crate) async fn clear(
        &self,
        request: Request,
        map: MapDescriptor,
        hops: u32,
        expires: Instant,
    ) -> Result<Reply> {
        let Op::Clear { from, until, .. } = &request.op else { return Err(unexpected()) };
        let first = from.clone().or(Cursor::at_slot(map.id, 0)).ok_or_else(unexpected)?;
        let walk = Clearing { request: &request, map: &map, hops, expires };
        if request.stamp.is_some() {
            return self.clear_chunk(&walk, first, *until).await;
        }
        let mut begins = Vec::new();
        let mut next = Some(first);
        while let Some(at) = next.take().filter(|at| at.slot <= *until) {
            let last = self.last_beside(at.slot)?;
            next = Cursor::at_slot(map.id, last.0.saturating_add(1));
            begins.push((at, last.min(*until)));
        }
        let parts = begins.into_iter().enumerate().map(|(number, (at, last))| {
            // Always make some progress, however short the timeout is.
            self.clear_partition(&walk, at, last, number == 0)
        });
        let parts: Vec<_> = parts.collect();
        let mut ended = stream::iter(parts).buffered(MAX_CONCURRENT_CLEARS);
        let (mut deleted, mut rest, mut served) = (0, None, None);
        let mut first = true;
        while let Some(part) = ended.next().await {
            // Only a failure at the very start is returned. After a later one the caller resumes at that position, and
            // gets the error if it recurs.
            if let (true, None, Some(error)) = (first, &part.served, part.error) {
                return Err(error);
            }
            first = false;
            deleted += part.deleted;
            rest = rest.or(part.rest);
            served = part.served.or(served);
        }
        let served = served.ok_or_else(unexpected)?;
        Ok(Reply { body: ReplyBody::Cleared { deleted, next: rest }, served })
    }

    /// Deletes a map's entries in one partition, chunk by chunk, while time remains.
    async fn clear_partition(&self, walk: &Clearing<'_>, at: Cursor, last: Slot, at_least_one: bool) -> Cleared {
        let mut part = Cleared { rest: Some(at), ..Cleared::default() };
        while let Some(at) = part.rest.clone().filter(|at| at.slot <= last) {
            let late = walk.expires.saturating_duration_since(Instant::now()) < CLEAR_MARGIN;
            if late && (part.served.is_some() || !at_least_one) {
                return part;
            }
            match self.clear_chunk(walk, at, last).await {
                Ok(Reply { body: ReplyBody::Cleared { deleted, next }, served }) => {
                    part.deleted += deleted;
                    (part.rest, part.served) = (next, Some(served));
                }
                Ok(_) => {
                    part.error = Some(unexpected());
                    return part;
                }
                Err(error) => {
                    part.error = Some(error);
                    return part;
                }
            }
        }
        // The following slots belong to another partition.
        part.rest = None;
        part
    }

    /// Deletes a bounded number of entries in the partition of a cursor.
    async fn clear_chunk(&self, walk: &Clearing<'_>, at: Cursor, until: Slot) -> Result<Reply> {
        let Op::Clear { limit, .. } = &walk.request.op else { return Err(unexpected()) };
        let map = walk.map.name.clone();
        let op = Op::Clear { map, from: Some(at), until, limit: *limit };
        let part = Request { op, ..walk.request.clone() };
        self.execute_by_slot(part, Some(walk.map.clone()), walk.hops, walk.expires).await
    }

    /// Sums the counts of all partitions. Each is read at a different moment.
    pub(crate) async fn size(
        &self,
        request: Request,
        map: MapDescriptor,
        hops: u32,
        expires: Instant,
    ) -> Result<Reply> {
        let (request, map) = (&request, &map);
        let sizes = self.with_partitions(|view| {
            let parts = Vec::from_iter(view.ranges().iter().map(|range| {
                let op = Op::Size { map: map.name.clone(), slot: Some(range.slots().first) };
                let part = Request { op, ..request.clone() };
                self.execute_in(range.id.group(), part, Some(map.clone()), hops, expires)
            }));
            stream::iter(parts).buffered(MAX_CONCURRENT_SIZES).try_collect()
        });
        let replies: Vec<Reply> = sizes.await?;
        let (mut entries, mut bytes, mut served) = (0, 0, None);
        for reply in replies {
            let ReplyBody::Size { entries: some, bytes: more } = reply.body else { return Err(unexpected()) };
            entries += some;
            bytes += more;
            served = Some(reply.served);
        }
        let served = served.ok_or_else(unexpected)?;
        Ok(Reply { body: ReplyBody::Size { entries, bytes }, served })
    }
}

fn scan_part(request: &Request, at: Cursor, last: Slot, left: (usize, usize)) -> Request {
    let mut part = request.clone();
    if let Op::Scan { from, until, limit, max_bytes, .. } = &mut part.op {
        (*from, *until) = (Some(at), last);
        // Both values are at most the requested limits, so they fit in `u32`.
        (*limit, *max_bytes) = (left.0 as u32, left.1 as u32);
    }
    part
}
