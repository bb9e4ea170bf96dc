//! Creates, checks and drops the replication slot.

use super::position::{Position, Setup};
use super::session::{Session, identifier, literal};
use super::{PostgresCdc, fatal, publication, unavailable};
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, Result};
use std::time::Duration;

pub(super) const READ_AGAIN: &str = "start the job without state, or from a savepoint with \
    'debezium.snapshot.mode' = 'when_needed' (in Rust, PostgresCdc::snapshot_when_needed)";
/// How long a cancelled reader may take to send the statements that create its slot.
const CREATION_GRACE: Duration = Duration::from_secs(1);

pub(super) struct Slot {
    /// `None` while it is being created.
    confirmed: Option<u64>,
    is_lost: bool,
    pub(super) is_active: bool,
    is_of_this_database: bool,
    pub(super) retained_bytes: u64,
}

pub(super) fn find(session: &Session, name: &str) -> Result<Option<Slot>> {
    let rows = session.rows(format!(
        "SELECT confirmed_flush_lsn - '0/0', wal_status = 'lost', database = current_database(), \
         pg_current_wal_lsn() - restart_lsn, active FROM pg_replication_slots WHERE slot_name = {}",
        literal(name)
    ))?;
    Ok(rows.first().map(|row| Slot {
        confirmed: row.number(0).ok(),
        is_active: row.flag(4),
        is_lost: row.flag(1),
        is_of_this_database: row.flag(2),
        retained_bytes: row.number(3).unwrap_or(0),
    }))
}

pub(super) fn check_server(session: &Session) -> Result<()> {
    let row = session
        .row("SELECT current_setting('server_version_num'), current_setting('wal_level'), pg_is_in_recovery()")?;
    if row.number::<u32>(0)? < 130_000 {
        Err(fatal("change capture needs PostgreSQL 13 or later", "upgrade the server"))
    } else if row.text(1) != "logical" {
        Err(fatal("PostgreSQL's wal_level is not logical", "run ALTER SYSTEM SET wal_level = logical, and restart it"))
    } else if row.flag(2) {
        Err(unavailable("the PostgreSQL server is a standby").with_remedy("connect to the primary"))
    } else {
        Ok(())
    }
}

/// Chooses the names. They are committed before anything is created, so a later reader knows what is its own.
pub(super) fn claim(settings: &PostgresCdc) -> Result<Position> {
    let generated = format!("keystead_{:016x}", rand::random::<u64>());
    let slot = settings.slot.clone().unwrap_or_else(|| generated.clone());
    if !(1..64).contains(&slot.len()) || !slot.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_')) {
        let remedy = "use 1 to 63 lower-case letters, digits and underscores";
        return Err(fatal(format!("{} is not a valid name for a slot", quoted(&slot)), remedy));
    }
    let (owns_publication, publication) = (settings.publication.is_none(), settings.publication.clone());
    Ok(Position { slot, publication: publication.unwrap_or(generated), owns_publication, ..Position::default() })
}

/// Takes the next step towards a slot. It can be repeated.
pub(super) fn set_up(session: &Session, position: &mut Position) -> Result<()> {
    let slot = &position.slot;
    position.setup = match position.setup {
        Setup::Replacing => drop_slot(session, slot).map(|()| Setup::Named)?,
        Setup::Named => {
            // The server cannot decode changes from before a publication was created.
            publication::create(session, position)?;
            if find(session, slot)?.is_some() {
                let remedy = format!(
                    "leave the name out, so that each job has its own slot; if no job or savepoint needs this one, run \
                     SELECT pg_drop_replication_slot('{slot}')"
                );
                return Err(fatal(format!("the replication slot {slot} exists"), remedy));
            }
            Setup::Creating
        }
        _ => create(session, position)?,
    };
    Ok(())
}

fn create(session: &Session, position: &mut Position) -> Result<Setup> {
    if find(session, &position.slot)?.is_none() {
        // It waits for running transactions, and goes on in the server if this reader gives up.
        let created = session.rows(format!(
            "SET LOCAL lock_timeout = 0; SELECT pg_create_logical_replication_slot({}, 'pgoutput')",
            literal(&position.slot)
        ));
        let remedy = "the user needs REPLICATION, and the server a free slot and no transaction that stays open";
        created.map_err(|error| error.with_remedy(remedy))?;
    }
    let confirmed = find(session, &position.slot)?.and_then(|slot| slot.confirmed);
    position.lsn = confirmed.ok_or_else(|| unavailable("the new replication slot waits for open transactions"))?;
    for table in &mut position.tables {
        table.definition = publication::check_table(session, &table.capture, Some(&position.publication))?;
    }
    position.barrier = barrier(session)?;
    Ok(Setup::Ready {
        system: system(session)?,
        publication: publication::id(session, &position.publication)?.unwrap_or(0),
    })
}

fn system(session: &Session) -> Result<i64> {
    session.row("SELECT system_identifier FROM pg_control_system()")?.number(0)
}

/// An id above those of all transactions so far. It is logged, so that the server passes it also after a crash.
pub(super) fn barrier(session: &Session) -> Result<u64> {
    session.row("SELECT pg_current_xact_id(), pg_logical_emit_message(true, 'keystead', '')")?.number(0)
}

/// Why the slot cannot give all changes after the position. The server would silently start at a later one.
pub(super) fn gap(session: &Session, position: &Position) -> Result<Option<String>> {
    let Setup::Ready { system: expected, publication } = position.setup else { return Ok(None) };
    let fault = match find(session, &position.slot)? {
        None => "no longer exists",
        Some(slot) if !slot.is_of_this_database || system(session)? != expected => "is another database's",
        Some(slot) if slot.is_lost => "has lost its WAL, which exceeded max_slot_wal_keep_size",
        Some(slot) if slot.confirmed.is_none_or(|lsn| lsn > position.lsn) => "has moved past the job's position",
        Some(_) if flushed(session)? < position.lsn => "is on a server that has lost changes which the job has read",
        Some(_) if publication::id(session, &position.publication)? != Some(publication) => "has lost its publication",
        Some(_) => return Ok(None),
    };
    Ok(Some(format!("changes may be missing: the replication slot {} {fault}", position.slot)))
}

pub(super) fn flushed(session: &Session) -> Result<u64> {
    session.row("SELECT pg_current_wal_flush_lsn() - '0/0'")?.number(0)
}

pub(super) fn wait_until_free(session: &Session, slot: &str) -> Result<()> {
    let is_free =
        format!("NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = {} AND active)", literal(slot));
    session.wait_until(&is_free, &format!("another connection uses the replication slot {slot}"))
}

fn drop_slot(session: &Session, slot: &str) -> Result<()> {
    let own =
        format!("FROM pg_replication_slots WHERE slot_name = {} AND database = current_database()", literal(slot));
    session.rows(format!("SELECT pg_cancel_backend(active_pid) {own} AND confirmed_flush_lsn IS NULL"))?;
    wait_until_free(session, slot)?;
    session.rows(format!("SELECT pg_drop_replication_slot(slot_name) {own}")).map(drop)
}

/// A commit is logged before it is visible. One that the log will not give any more must be in the next snapshot.
pub(super) fn wait_for_barrier(session: &Session, barrier: u64) -> Result<()> {
    let has_passed = format!("pg_snapshot_xmin(pg_current_snapshot()) > '{barrier}'");
    session.wait_until(&has_passed, "the snapshot waits for PostgreSQL's open transactions")
}

/// Leaves a slot that another job is using or has moved on: one that was started from a savepoint of this job.
pub(super) fn release(session: &Session, position: &Position) -> Result<()> {
    let slot = &position.slot;
    match position.setup {
        Setup::Named | Setup::Creating => std::thread::sleep(CREATION_GRACE),
        Setup::Ready { .. } if find(session, slot)?.is_some_and(|slot| slot.confirmed > Some(position.lsn)) => {
            return Err(fatal(format!("the replication slot {slot} has moved past the job's position"), ""));
        }
        _ => {}
    }
    if position.setup != Setup::Named {
        drop_slot(session, slot)?;
    }
    if position.owns_publication {
        session.rows(format!("DROP PUBLICATION IF EXISTS {}", identifier(&position.publication)))?;
    }
    Ok(())
}

pub(super) fn warning(session: &Session, position: &Position, most_bytes: u64) -> Result<Option<Error>> {
    let name = &position.slot;
    Ok(match find(session, name)?.filter(|slot| !slot.is_lost) {
        None => matches!(position.setup, Setup::Ready { .. })
            .then(|| fatal(format!("the replication slot {name} is lost"), READ_AGAIN)),
        Some(slot) => (slot.retained_bytes > most_bytes).then(|| {
            let cause = format!("the replication slot {name} holds back {} MiB of WAL", slot.retained_bytes >> 20);
            fatal(cause, "resume or cancel the job, or end the database's oldest transaction, before its disk fills")
        }),
    })
}
