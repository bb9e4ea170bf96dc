//! The options of the connector `mysql-cdc`.

use crate::MySql;
use keystead_cdc::sql;
use keystead_connectors::change::ChangeLog;
use keystead_connectors::sql::{Access, Capabilities, Connector, Metadata, Table, names};
use keystead_stream::Result;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

const OPTIONS: [&str; 15] = [
    "hostname",
    "port",
    "username",
    "password",
    "database-name",
    "table-name",
    "server-time-zone",
    "connect.timeout",
    "jdbc.properties.*",
    "scan.startup.mode",
    "scan.parallelism",
    "scan.ignore-cascades",
    "scan.incremental.snapshot.chunk.size",
    "debezium.snapshot.mode",
    "debezium.database.ssl.mode",
];
/// These choose or tune mechanisms of Flink's connector, and do not change its rows.
const WITHOUT_EFFECT: [&str; 14] = [
    "server-id",
    "heartbeat.interval",
    "connect.max-retries",
    "connection.pool.size",
    "chunk-meta.group.size",
    "chunk-key.even-distribution.factor.*",
    "debezium.snapshot.locking.mode",
    "scan.snapshot.fetch.size",
    "scan.newly-added-table.enabled",
    "scan.incremental.close-idle-reader.enabled",
    "scan.incremental.snapshot.enabled",
    "scan.incremental.snapshot.backfill.skip",
    "scan.incremental.snapshot.chunk.key-column",
    "scan.incremental.snapshot.unbounded-chunk-first.enabled",
];

fn database(table: &Table) -> Result<MySql> {
    let host = table.required("hostname")?;
    if host.contains(['/', '@', '?', '#']) {
        return Err(table.invalid("'hostname' is not a host").with_remedy("give only a name or an address"));
    }
    let host = if host.parse::<std::net::Ipv6Addr>().is_ok() { &format!("[{host}]") } else { host };
    let name = utf8_percent_encode(table.required("database-name")?, NON_ALPHANUMERIC);
    let port = table.number("port", 1, u16::MAX.into())?.unwrap_or(3306);
    let millis = table.duration("connect.timeout")?.map_or(10_000, |timeout| timeout.as_millis());
    table.required("username")?;
    let set = |database: MySql, (option, value): (&String, &String)| match option.as_str() {
        "username" => Ok(database.user(value)),
        "password" => Ok(database.password(value)),
        "server-time-zone" => database.parameter("serverTimezone", value),
        "debezium.database.ssl.mode" => database.parameter("sslMode", value),
        _ => {
            option.strip_prefix("jdbc.properties.").into_iter().try_fold(database, |it, name| it.parameter(name, value))
        }
    };
    MySql::new(&format!("mysql://{host}:{port}/{name}?connectTimeout={millis}"))
        .and_then(|database| table.options.iter().try_fold(database, set))
        .map_err(|error| table.invalid(error.cause()).with_remedy(error.remedy()))
}

fn settings(table: &Table) -> Result<crate::MySqlCdc> {
    let mut settings = crate::MySqlCdc::new(database(table)?);
    if let Some(rows) = table.number("scan.incremental.snapshot.chunk.size", 1, 1 << 40)? {
        settings = settings.chunk_rows(rows);
    }
    if let Some(connections) = table.number("scan.parallelism", 1, 32)? {
        settings = settings.snapshot_connections(connections as usize);
    }
    if table.flag("scan.ignore-cascades")? == Some(true) {
        settings = settings.ignore_cascades();
    }
    let start = table.choice("scan.startup.mode", &["initial", "latest-offset"])?;
    match (start, table.choice("debezium.snapshot.mode", &["initial", "when_needed", "schema_only", "no_data"])?) {
        (None | Some("initial"), None | Some("initial")) => Ok(settings),
        (None | Some("initial"), Some("when_needed")) => Ok(settings.snapshot_when_needed()),
        (None | Some("latest-offset"), None | Some("schema_only" | "no_data")) => Ok(settings.changes_only()),
        _ => Err(table.invalid("'scan.startup.mode' contradicts 'debezium.snapshot.mode'").with_remedy("remove one")),
    }
}

pub struct MySqlCdc;

impl Connector for MySqlCdc {
    fn options(&self, _: &Table) -> Result<Vec<String>> {
        Ok([names(&OPTIONS), names(&WITHOUT_EFFECT)].concat())
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        settings(table)?;
        sql::capabilities(table)
    }

    fn metadata(&self) -> Vec<Metadata> {
        sql::metadata()
    }

    fn change_log(&self, table: &Table) -> Result<Box<dyn ChangeLog>> {
        Ok(Box::new(settings(table)?))
    }

    fn probe(&self, table: &Table, _: Access) -> Result<()> {
        settings(table)?.check(&sql::capture(table, &Vec::from_iter(0..table.physical().len()))?)
    }
}
