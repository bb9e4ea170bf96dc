//! The stage that assigns rows to files, and decides when a file closes and when its directory is committed.
//!
//! It is keyed by directory. A directory's rows, and the [messages](super::message) that follow them, therefore reach
//! one publisher in order, and a success file cannot overtake a row.

use super::commit::Commit;
use super::message::{Action, FileId, Message};
use keystead_connectors::sql::Table;
use keystead_connectors::sql::sink::Front;
use keystead_stream::engine::{Cache, Context, Kind, Operator, Record, Scope, StateId, TimeDomain, Timer};
use keystead_stream::{Error, Result, Timestamp};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

const ROLLOVER: &str = "sink.rolling-policy.rollover-interval";
const INACTIVITY: &str = "sink.rolling-policy.inactivity-interval";
/// Accepted for Flink's sake: each file has a timer.
const CHECK: &str = "sink.rolling-policy.check-interval";
const SIZE: &str = "sink.rolling-policy.file-size";
const COMPACTION: &str = "auto-compaction";
const COMPACTED_SIZE: &str = "compaction.file-size";
/// Asks for one writer for each directory, which this stage gives.
const SHUFFLE: &str = "sink.shuffle-by-partition.enable";
pub(super) const OPTIONS: [&str; 7] = [ROLLOVER, INACTIVITY, CHECK, SIZE, COMPACTION, COMPACTED_SIZE, SHUFFLE];

const USUAL_ROLLOVER: Duration = Duration::from_secs(5);
const COMPACTED_ROLLOVER: Duration = Duration::from_secs(60);
/// Limits the number of parts that closing a file reads.
const MAX_ROLLOVER: Duration = Duration::from_secs(3_600);
/// How long rows gather for one part, which also delays closes and commits.
const PART_LINGER: Duration = Duration::from_secs(1);
/// A file is put together in memory.
const MAX_FILE_BYTES: u64 = 128 << 20;
/// The tags of timers.
const CLOSE: &[u8] = b"f";
const COMMIT: &[u8] = b"c";

/// Whether an insert into this table has this stage.
pub fn rolls_files(table: &Table) -> bool {
    matches!(front(table), Ok((Some(_), _)))
}

/// The stage, if a table's options need it, and how long the sink's batches gather.
pub(super) fn front(table: &Table) -> Result<(Option<Front>, Duration)> {
    table.duration(CHECK)?;
    let (compacts, commit) = (table.flag(COMPACTION)? == Some(true), Commit::new(table)?);
    let rollover = table.duration(ROLLOVER)?.unwrap_or(if compacts { COMPACTED_ROLLOVER } else { USUAL_ROLLOVER });
    let (size, inactivity) =
        (table.size(COMPACTED_SIZE)?.filter(|_| compacts).or(table.size(SIZE)?), table.duration(INACTIVITY)?);
    if table.flag(SHUFFLE)? != Some(true) && !compacts && commit.is_none() && size.is_none() && inactivity.is_none() {
        return Ok((None, rollover));
    }
    let policy = Arc::new(Policy {
        bytes: size.unwrap_or(MAX_FILE_BYTES).min(MAX_FILE_BYTES),
        rollover_ms: rollover.min(MAX_ROLLOVER).as_millis() as i64,
        inactivity_ms: inactivity.unwrap_or(rollover).as_millis() as i64,
        commit,
    });
    let front = Front {
        label: "assigns rows to files",
        key: |payload| Message::read(payload).directories,
        states: &[("files", "sql-open-files/1"), ("commits", "sql-partition-commits/1")],
        create: Arc::new(move || {
            let (files, awaited) = (Cache::new(StateId(0)), Cache::new(StateId(1)));
            Box::new(Rolling { policy: Arc::clone(&policy), files, awaited, last_opened: 0 })
        }),
    };
    Ok((Some(front), rollover.min(PART_LINGER)))
}

struct Policy {
    bytes: u64,
    rollover_ms: i64,
    inactivity_ms: i64,
    commit: Option<Commit>,
}

impl Policy {
    fn closes_at(&self, opened_ms: i64, written_ms: i64) -> i64 {
        opened_ms.saturating_add(self.rollover_ms).min(written_ms.saturating_add(self.inactivity_ms))
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct OpenFile {
    id: FileId,
    bytes: u64,
    opened_ms: i64,
    written_ms: i64,
    timer_ms: i64,
}

struct Rolling {
    policy: Arc<Policy>,
    files: Cache<OpenFile>,
    /// The directories whose commit has a timer. The others are committed whenever a file closes.
    awaited: Cache<bool>,
    /// Keeps the names of files that open in one millisecond in order.
    last_opened: u64,
}

fn send(cx: &mut Context<'_>, time: Timestamp, message: Message<'_>) -> Result<()> {
    cx.output().emit_with(0, Kind::Insert, time, |_, payload| {
        message.write(payload);
        Ok(())
    })
}

impl Rolling {
    fn open(&mut self, scope: Scope<'_>, cx: &mut Context<'_>) -> Result<OpenFile> {
        let (now, directories, has_ended) =
            (cx.now(), String::from_utf8_lossy(scope.key), cx.watermark() == Timestamp::MAX);
        if directories.contains(char::is_control) {
            return Err(Error::failed("a partition value has a control character that cannot name a directory"));
        }
        if let Some(commit) = &self.policy.commit
            && self.awaited.get(cx, scope, &[])?.is_none()
        {
            let (domain, due) = commit.due(&directories, now)?;
            if !has_ended && due > if domain == TimeDomain::Event { cx.watermark() } else { now } {
                cx.set_timer(domain, scope, due, COMMIT);
                *self.awaited.entry(cx, scope, &[])? = Some(true);
            }
        }
        let timer_ms = self.policy.closes_at(now.0, now.0);
        // After the end of the input, only event-time timers can be set.
        cx.set_timer(
            if has_ended { TimeDomain::Event } else { TimeDomain::Processing },
            scope,
            Timestamp(timer_ms),
            CLOSE,
        );
        self.last_opened = (self.last_opened + 1).max(now.0.unsigned_abs().saturating_mul(1_000));
        // Other inserts may write the same directory. The id is committed before a publisher sees it.
        Ok(OpenFile { id: [self.last_opened, rand::random()], bytes: 0, opened_ms: now.0, written_ms: now.0, timer_ms })
    }

    /// Closes a directory's file, if it has one, and commits the directory unless that has to wait.
    fn close(&mut self, scope: Scope<'_>, cx: &mut Context<'_>) -> Result<()> {
        let (time, directories) = (cx.now(), scope.key);
        if let Some(file) = self.files.entry(cx, scope, &[])?.take() {
            cx.delete_timer(TimeDomain::Processing, scope, Timestamp(file.timer_ms), CLOSE);
            send(cx, time, Message { action: Action::Close(file.id), directories, body: &[] })?;
        }
        if let Some(commit) = &self.policy.commit
            && self.awaited.get(cx, scope, &[])?.is_none()
        {
            send(cx, time, Message { action: Action::Commit, directories, body: commit.name.as_bytes() })?;
        }
        Ok(())
    }
}

impl Operator for Rolling {
    fn on_record(&mut self, _: usize, record: &Record<'_>, cx: &mut Context<'_>) -> Result<()> {
        let (scope, row) = (record.scope, Message::read(record.payload));
        let file = match self.files.get(cx, scope, &[])?.copied() {
            Some(file) => file,
            None => self.open(scope, cx)?,
        };
        send(cx, record.time, Message { action: Action::Append(file.id, file.bytes), ..row })?;
        let (bytes, written_ms) = (file.bytes + row.body.len() as u64 + 1, cx.now().0);
        *self.files.entry(cx, scope, &[])? = Some(OpenFile { bytes, written_ms, ..file });
        if bytes >= self.policy.bytes { self.close(scope, cx) } else { Ok(()) }
    }

    fn on_timer(&mut self, timer: &Timer, cx: &mut Context<'_>) -> Result<()> {
        let scope = timer.scope();
        if timer.tag() == COMMIT {
            *self.awaited.entry(cx, scope, &[])? = None;
        } else if let Some(file) = self.files.entry(cx, scope, &[])? {
            let due = Timestamp(self.policy.closes_at(file.opened_ms, file.written_ms));
            if due > cx.now() && cx.watermark() < Timestamp::MAX {
                file.timer_ms = due.0;
                cx.set_timer(TimeDomain::Processing, scope, due, CLOSE);
                return Ok(());
            }
        }
        self.close(scope, cx)
    }

    fn flush(&mut self, cx: &mut Context<'_>) -> Result<()> {
        self.files.flush(cx)?;
        self.awaited.flush(cx)
    }

    fn cached_bytes(&self) -> usize {
        self.files.bytes() + self.awaited.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_open_file_has_golden_bytes() {
        let file = OpenFile { id: [1, 2], bytes: 3, opened_ms: 4, written_ms: 5, timer_ms: 6 };
        let golden = b"\x85\xa2id\x92\x01\x02\xa5bytes\x03\xa9opened_ms\x04\xaawritten_ms\x05\xa8timer_ms\x06";
        assert_eq!(rmp_serde::to_vec_named(&file).unwrap(), golden);
    }
}
