//! Checks a server's settings, and finds places in its log.

use super::MySqlCdc;
use crate::binlog::{Binlog, Item, Place};
use crate::errors::{fatal, malformed, unavailable};
use crate::session::{Pool, Row, Session};
use keystead_stream::Result;
use std::collections::BTreeMap;
use std::time::Duration;

const VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name IN ('version', 'log_bin', 'binlog_format', \
    'binlog_row_image', 'binlog_row_value_options', 'log_slave_updates', 'log_replica_updates', 'wsrep_on', \
    'lower_case_table_names', 'innodb_native_foreign_keys'); SHOW GLOBAL STATUS LIKE 'Slaves_running'";
const REQUIRED: [(&str, &str); 4] =
    [("log_bin", "ON"), ("binlog_format", "ROW"), ("binlog_row_image", "FULL"), ("binlog_row_value_options", "")];
/// How often, a millisecond apart, a snapshot asks whether logged commits have become visible.
const VISIBILITY_POLLS: usize = 2_000;

pub(super) struct Server {
    pub(super) settings: MySqlCdc,
    pub(super) pool: Pool,
    pub(super) identity: String,
    /// The name of the log's files, without their number.
    pub(super) base: String,
    pub(super) is_mariadb: bool,
    pub(super) folds_case: bool,
    pub(super) refuses_cascades: bool,
    status_query: &'static str,
}

fn by_name(rows: Vec<Row>) -> BTreeMap<String, String> {
    rows.iter().map(|row| (row.text(0).to_lowercase(), row.text(1))).collect()
}

fn place(file: &str, offset: &str) -> Result<Place> {
    let file = file.rsplit_once('.').and_then(|(_, number)| number.parse().ok()).ok_or_else(malformed)?;
    Ok(Place {
        file,
        offset: offset.parse().map_err(|_| unavailable("the binlog's file has over 4 GiB and must rotate"))?,
    })
}

fn identity(session: &mut Session, is_mariadb: bool) -> Result<String> {
    Ok(session.row(if is_mariadb { "SELECT @@global.server_id" } else { "SELECT @@server_uuid" })?.text(0))
}

impl Server {
    pub(super) fn open(settings: MySqlCdc) -> Result<Server> {
        let pool = Pool::new(settings.database.clone());
        let variables = by_name(pool.run(|session| session.rows(VARIABLES))?);
        let variable = |name: &str| variables.get(name).map_or("", String::as_str);
        let is_mariadb = variable("version").contains("MariaDB");
        let version: Vec<u32> = variable("version").split(['.', '-']).map_while(|it| it.parse().ok()).collect();
        if version < if is_mariadb { vec![10, 5] } else { vec![8, 0, 22] } {
            return Err(fatal("the server is too old for change capture", "use MySQL 8.0.22, MariaDB 10.5 or later"));
        } else if let Some((name, wanted)) = REQUIRED.iter().find(|(name, wanted)| variable(name) != *wanted) {
            return Err(fatal(format!("the server's {name} is {}", variable(name)), format!("set it to '{wanted}'")));
        }
        let is_replica = || match is_mariadb {
            true => Ok(variable("wsrep_on") == "ON" || variable("slaves_running") != "0"),
            false => pool.run(|session| Ok(!session.rows("SHOW REPLICA STATUS")?.is_empty())),
        };
        if ![variable("log_slave_updates"), variable("log_replica_updates")].contains(&"ON") && is_replica()? {
            return Err(fatal(
                "the server does not log what it replicates",
                "set log_slave_updates, or use the primary",
            ));
        }
        let status_query =
            if is_mariadb || version < vec![8, 2] { "SHOW MASTER STATUS" } else { "SHOW BINARY LOG STATUS" };
        let (status, identity) =
            pool.run(|session| Ok((session.row(status_query)?, identity(session, is_mariadb)?)))?;
        // Statements are filtered by the session's database, so any filter can hide the TRUNCATE of any table.
        if !(status.text(2) + &status.text(3)).is_empty() {
            return Err(fatal("the server filters its binlog", "start it without binlog-do-db and binlog-ignore-db"));
        }
        let base = status.text(0).rsplit_once('.').ok_or_else(malformed)?.0.to_owned();
        let folds_case = variable("lower_case_table_names") != "0";
        // What InnoDB itself changes is not logged.
        let refuses_cascades = variable("innodb_native_foreign_keys") != "OFF" && !settings.ignores_cascades;
        Ok(Server { settings, pool, identity, base, is_mariadb, folds_case, refuses_cascades, status_query })
    }

    /// A connection to this very server, whatever its address leads to by now.
    pub(super) fn connect(&self) -> Result<Session> {
        let mut session = Session::open(&self.settings.database)?;
        let is_same = identity(&mut session, self.is_mariadb)? == self.identity;
        if is_same { Ok(session) } else { Err(unavailable("another server of MySQL answers at the address")) }
    }

    pub(super) fn log(&self, from: Place) -> Result<Binlog> {
        Binlog::open(self.connect()?, &self.base, from)
    }

    /// The end of the log, and the second at which its file was created.
    pub(super) fn start(&self) -> Result<(Place, u32)> {
        let mut session = self.connect()?;
        let end = self.logged(&mut session)?;
        let mut log = Binlog::open(session, &self.base, end)?;
        loop {
            match log.wait()? {
                Item::File(place, created) => return Ok((place, created)),
                Item::Gap(cause) => return Err(unavailable(cause)),
                _ => {}
            }
        }
    }

    /// The end of the log. No earlier snapshot sees a transaction after it.
    pub(super) fn logged(&self, session: &mut Session) -> Result<Place> {
        session.row(self.status_query).and_then(|status| place(&status.text(0), &status.text(1)))
    }

    /// A recent place such that a later snapshot sees every transaction before it.
    pub(super) fn visible(&self, session: &mut Session) -> Result<Place> {
        if self.is_mariadb {
            let mut read = || {
                let status = by_name(session.rows("SHOW STATUS LIKE 'binlog_snapshot_%'")?);
                let parts = status.get("binlog_snapshot_file").zip(status.get("binlog_snapshot_position"));
                parts.ok_or_else(malformed).and_then(|(file, offset)| place(file, offset))
            };
            // The file and the offset are separate variables, which a rotation could come between.
            return Ok(read()?.min(read()?));
        }
        // From before it is logged until it is visible, a transaction owns its GTID or counts as anonymous.
        let (end, mut awaited) = (self.logged(session)?, None::<Vec<String>>);
        for _ in 0..VISIBILITY_POLLS {
            let rows = session
                .rows("SELECT @@global.gtid_owned; SHOW GLOBAL STATUS LIKE 'Ongoing_anonymous_transaction_count'")?;
            let [owned, anonymous] = &rows[..] else { return Err(malformed()) };
            let mut ongoing = Vec::from_iter(
                owned.text(0).split([':', ',']).filter(|it| it.contains('#')).map(|it| it.trim().to_owned()),
            );
            ongoing.extend((anonymous.text(1) != "0").then(String::new));
            ongoing.retain(|it| awaited.as_ref().is_none_or(|awaited| awaited.contains(it)));
            if awaited.insert(ongoing).is_empty() {
                return Ok(end);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Err(unavailable("the snapshot waits for MySQL's commits in progress")
            .with_remedy("on a busy server, set gtid_mode = ON"))
    }
}
