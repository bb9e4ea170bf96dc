//! The step of a source that follows a map: the entries that the shard had when it joined, and the map's journal.
//!
//! The scan leaves out entries with a revision after the join, because the journal has those. One commit holds the
//! output, the scan's cursor and the position in the journal. A bounded source has no journal, and ends with its scan.

mod emitted;
mod scan;

use super::Instance;
use super::stage::{Effects, RunningStage, STEP_BYTES};
use crate::errors::unavailable;
use crate::host::ShardHost;
use crate::pool::Heartbeat;
use crate::split::{Backlog, Page};
use crate::stored::ProgressRow;
use emitted::{Emitted, Entry, Origin};
use keystead_base::clock::Instant;
use keystead_base::error::{Code, Error};
use keystead_base::planted::{Bug, planted};
use keystead_base::types::MapId;
use keystead_partition::executor::Commit;
use keystead_partition::journal::{self, Follower, Following};
use keystead_stream::engine::{Follow, Kind, Record, Role, Scope, StepIo, contain};
use keystead_stream::{ErrorKind, Result, Timestamp};
use scan::Scan;
use std::time::Duration;

/// A shard adopts the watermark of a map's other shards this long after it heard of it, because the rows of
/// one statement commit separately in each.
const ADOPT_AFTER: Duration = Duration::from_millis(250);

/// A source that reads a map once cannot continue in another.
const RELAUNCH: &str = "cancel the pipeline and launch it again";

/// What a stage that follows a map has besides. It is as committed, or about to be.
pub(super) struct MapReader {
    pub spec: Follow,
    pub follower: Follower,
    /// Changes from before a split, which precede those in the journal.
    pub backlog: Option<Backlog>,
    scan: Scan,
    /// The highest watermark of the map's shards: what may be adopted, and what waits for that.
    adoptable: Timestamp,
    heard: Option<(Timestamp, Instant)>,
}

impl MapReader {
    /// Joins the map's journal, unless the node has done so.
    pub async fn load(instance: &Instance, node: usize) -> keystead_base::error::Result<Option<Self>> {
        let (layout, rows, shard) = (instance.layout(), &instance.endpoint.port.rows, instance.endpoint.shard);
        let Role::Follow(spec) = &layout.graph.nodes[node].role else { return Ok(None) };
        let map = crate::control::followed_map(&instance.pipeline.env.cluster.view(), &spec.map);
        if spec.is_bounded {
            let progress = instance.progress(node, shard)?;
            let (map, scan) = match progress.ended {
                // The map may be dropped once it has been read.
                true => (MapId(0), Scan::Done),
                false => (map.map_err(|error| error.remedy(RELAUNCH))?, Scan::decode(progress.checkpoint, spec)?),
            };
            scan.check_map(map, &spec.map)?;
            let follower =
                Follower { map, slots: rows.slots, since: u64::MAX, position: 0, pipeline: layout.name.clone() };
            return Ok(Some(MapReader::new(spec, follower, None, scan)));
        }
        let map = map?;
        if rows.follower(layout.id(node))?.is_none_or(|follower| follower.map != map) {
            let followers = vec![((layout.id(node), rows.slots), Following::Join(map, layout.name.clone()))];
            let mut commit = Commit { followers, ..Commit::default() };
            let progress = ProgressRow { checkpoint: None, ..instance.progress(node, shard)? };
            progress.store(layout.progress(node), shard, &mut commit.writes)?;
            Backlog::of(rows, layout, node).delete(rows, &mut commit.writes);
            instance.commit(commit).await?;
        }
        let cancelled = || Error::new(Code::NotReady, "the pipeline no longer follows its map");
        let follower = rows.follower(layout.id(node))?.ok_or_else(cancelled)?;
        if follower.pipeline != layout.name {
            let followers = vec![((layout.id(node), rows.slots), Following::Rename(layout.name.clone()))];
            instance.commit(Commit { followers, ..Commit::default() }).await?;
        }
        let scan = Scan::decode(instance.progress(node, shard)?.checkpoint, spec)?;
        let backlog = Backlog::of(rows, layout, node).if_any(rows);
        Ok(Some(MapReader::new(spec, follower, backlog, scan)))
    }

    fn new(spec: &Follow, follower: Follower, backlog: Option<Backlog>, scan: Scan) -> Self {
        MapReader { spec: spec.clone(), follower, backlog, scan, adoptable: Timestamp::MIN, heard: None }
    }

    pub fn is_scanning(&self) -> bool {
        self.scan != Scan::Done
    }

    /// Only a single shard is scanned in the order in which it was written.
    pub fn holds_watermark(&self) -> bool {
        self.is_scanning() && (self.spec.shards != Some(1) || self.spec.clock_lag_ms.is_some())
    }

    /// Whether a step has something to emit or to report.
    pub fn has_input(&self, host: &ShardHost) -> bool {
        if self.spec.is_bounded {
            return self.is_scanning();
        }
        let has_changes = self.backlog.is_some() || self.follower.backlog(&host.rows.replica).ok() != Some(0);
        self.is_scanning() || has_changes || self.is_dropped(host)
    }

    fn is_dropped(&self, host: &ShardHost) -> bool {
        host.rows.replica.row_len(&keystead_partition::rows::dropped_row(self.follower.map)).is_some()
    }

    /// Takes note of the highest watermark of the map's shards.
    pub fn hear(&mut self, announced: Timestamp, now: Instant) {
        let delay = if self.spec.shards.is_some() { Duration::ZERO } else { ADOPT_AFTER };
        if announced > self.adoptable {
            self.heard.get_or_insert((announced, now + delay));
        }
        if let Some((watermark, _)) = self.heard.take_if(|(_, due)| *due <= now) {
            self.adoptable = watermark;
            self.hear(announced, now);
        }
    }

    /// The watermark that the shard may assume once it has no input.
    pub fn quiet_watermark(&self, now: Timestamp) -> Timestamp {
        let by_clock = self.spec.clock_lag_ms.map(|ms| now.previous() - Duration::from_millis(ms));
        self.adoptable.max(by_clock.unwrap_or(Timestamp::MIN)).min(Timestamp::MAX.previous())
    }

    /// Whether that may change with time alone.
    pub fn watches_clock(&self) -> bool {
        self.heard.is_some() || self.spec.clock_lag_ms.is_some()
    }
}

/// How far one attempt at a step has come.
struct Pass {
    scan: Scan,
    position: u64,
    page: Option<Page>,
    /// The entries that were looked at, and those that had changed.
    items: usize,
    events: u64,
}

impl RunningStage {
    pub fn step_changes(&mut self, host: &ShardHost, heartbeat: &Heartbeat, commit: &mut Commit) -> Result<Effects> {
        let (began, mut limit) = (Instant::now(), self.limit);
        loop {
            let is_bounded = self.reader.as_ref().is_some_and(|reader| reader.spec.is_bounded);
            let Some(reader) = self.reader.as_mut().filter(|reader| !reader.is_dropped(host)) else {
                let resume = "create the map and run `keystead pipeline resume`, or cancel the pipeline";
                return Err(keystead_stream::Error::new(ErrorKind::Fatal, "the map that it follows has been dropped")
                    .with_remedy(if is_bounded { RELAUNCH } else { resume }));
            };
            self.out.hold_watermark(reader.holds_watermark().then_some(self.progress.watermark));
            let mut pass =
                Pass { scan: reader.scan.clone(), position: reader.follower.position, page: None, items: 0, events: 0 };
            let mut emitted = Emitted::new(self.layout.state(self.node, 0), &reader.spec);
            let (mut io, mut payload) = (StepIo::new(host, &mut self.out, host.now), Vec::new());
            let state = emitted.id;
            let mut take = |pass: &mut Pass, entry: Option<Entry>, origin| {
                heartbeat.beat();
                if let Some(entry) = entry
                    && emitted.change(&entry, origin, &mut io, &mut payload)?
                {
                    let (scope, time, watermark) = (Scope::OPERATOR, io.now, Timestamp::MIN);
                    let record = Record { kind: Kind::Insert, position: 0, scope, time, watermark, payload: &payload };
                    self.stage.record(0, &record, &mut io)?;
                    pass.events += 1;
                }
                pass.items += 1;
                Ok(pass.items < limit && io.out.bytes() < self.output_bytes && emitted.bytes < STEP_BYTES / 2)
            };
            let outcome = contain(|| pass.run(reader, host, state, &mut take));
            let mut writes = io.writes;
            if let Err(error) = outcome {
                self.undo();
                // The changes in front of a bad one are committed, so that the pipeline stops exactly there.
                if !error.is_about_one_event() || !(1..limit).contains(&pass.items) {
                    return Err(error);
                }
                limit = pass.items;
                continue;
            }
            emitted.store(&mut writes);
            if let Some(page) = &pass.page {
                reader.backlog =
                    reader.backlog.take().and_then(|backlog| backlog.advance(&host.rows, page, &mut writes));
            }
            if reader.is_scanning() && pass.scan == Scan::Done && planted(Bug::SkipJournal) {
                pass.position = journal::head(&host.rows.replica, reader.follower.journal()).map_err(unavailable)?;
            }
            let before = self.progress.clone();
            self.progress.events_in += pass.events;
            self.progress.watermark = self.out.hold_watermark(None).unwrap_or(self.out.watermark());
            (self.progress.checkpoint, self.progress.progress) = (Some(pass.scan.encode()), pass.scan.progress(host));
            (reader.scan, reader.follower.position) = (pass.scan, pass.position);
            if !reader.holds_watermark() {
                self.out.advance_watermark(self.progress.watermark);
            }
            if reader.spec.is_bounded {
                self.progress.ended = !reader.is_scanning();
            } else {
                commit
                    .followers
                    .push(((self.layout.id(self.node), host.rows.slots), Following::Advance(pass.position)));
            }
            self.is_behind = reader.has_input(host);
            self.adapt_limit(pass.items, writes.as_bytes().len() + self.out.bytes(), began);
            let outbox = self.finish(host, writes, commit)?;
            return Ok(Effects { before, acks: Vec::new(), outbox, replies: Vec::new() });
        }
    }
}

/// Processes an entry, or counts one that is left out. Returns whether the step has room for another.
type Take<'a> = &'a mut dyn FnMut(&mut Pass, Option<Entry>, Origin) -> Result<bool>;

impl Pass {
    /// The journal comes first, so that writers do not wait for the scan. Appended rows must stay in order instead.
    fn run(&mut self, reader: &MapReader, host: &ShardHost, state: u32, take: Take<'_>) -> Result<()> {
        let waits = reader.spec.is_bounded
            || reader.is_scanning() && (reader.spec.shards.is_some() || planted(Bug::SkipJournal));
        let mut has_room = true;
        if let Some(backlog) = reader.backlog.as_ref().filter(|_| !waits) {
            let mut page = backlog.first(&host.rows).map_err(unavailable)?;
            while has_room && let Some((row, value)) = page.take_change().map_err(unavailable)? {
                has_room = take(self, Some(Entry::of(&row, value.as_ref())?), Origin::Journal)?;
            }
            self.page = Some(page);
            return Ok(());
        }
        while has_room && !waits {
            let changes =
                journal::read(&host.rows.replica, reader.follower.journal(), self.position).map_err(unavailable)?;
            if changes.is_empty() {
                break;
            }
            for change in changes {
                has_room = take(self, Some(Entry::of(&change.row, change.value.as_ref())?), Origin::Journal)?;
                self.position = change.end;
                if !has_room {
                    break;
                }
            }
        }
        while has_room && self.scan != Scan::Done {
            let entry = self.scan.next(host, &reader.follower, state)?;
            // A source that follows the map hears of an expired entry's removal.
            let entry = entry.filter(|entry| !reader.spec.is_bounded || !entry.has_expired(host.now));
            has_room = take(self, entry, Origin::Scan)?;
        }
        Ok(())
    }
}
