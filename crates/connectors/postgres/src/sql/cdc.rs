//! The options of the connector `postgres-cdc`.

use crate::Postgres;
use keystead_cdc::sql;
use keystead_connectors::change::ChangeLog;
use keystead_connectors::sql::{Access, Capabilities, Connector, Metadata, Table, names};
use keystead_stream::Result;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

const OPTIONS: [&str; 17] = [
    "hostname",
    "port",
    "username",
    "password",
    "database-name",
    "schema-name",
    "table-name",
    "slot.name",
    "slot.warn-size",
    "connect.timeout",
    "scan.startup.mode",
    "scan.parallelism",
    "scan.incremental.snapshot.chunk.size",
    "debezium.snapshot.mode",
    "debezium.publication.name",
    "debezium.database.sslmode",
    "debezium.database.sslrootcert",
];
/// These choose or tune mechanisms of Flink's connector, and do not change its rows.
const WITHOUT_EFFECT: [&str; 17] = [
    "decoding.plugin.name",
    "changelog-mode",
    "heartbeat.interval.ms",
    "connect.max-retries",
    "connect.pool.size",
    "connection.pool.size",
    "chunk-meta.group.size",
    "chunk-key.even-distribution.factor.*",
    "debezium.publication.autocreate.mode",
    "scan.snapshot.fetch.size",
    "scan.include-partitioned-tables.enabled",
    "scan.incremental.close-idle-reader.enabled",
    "scan.incremental.snapshot.enabled",
    "scan.incremental.snapshot.backfill.skip",
    "scan.incremental.snapshot.chunk.key-column",
    "scan.incremental.snapshot.unbounded-chunk-first.enabled",
    "scan.lsn-commit.checkpoints-num-delay",
];

fn database(table: &Table) -> Result<Postgres> {
    let encoded = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
    let (host, name) = (encoded(table.required("hostname")?), encoded(table.required("database-name")?));
    let port = table.number("port", 1, u16::MAX.into())?.unwrap_or(5432);
    let seconds = table.duration("connect.timeout")?.map_or(10, |timeout| timeout.as_secs().max(1));
    let mut url = format!("postgresql://{host}:{port}/{name}?connect_timeout={seconds}");
    for parameter in ["sslmode", "sslrootcert"] {
        let value = table.option(&format!("debezium.database.{parameter}"));
        url.extend(value.map(|value| format!("&{parameter}={}", encoded(value))));
    }
    let database = Postgres::new(&url).map_err(|error| table.invalid(error.cause()))?;
    Ok(table.option("password").into_iter().fold(database.user(table.required("username")?), Postgres::password))
}

fn settings(table: &Table) -> Result<crate::PostgresCdc> {
    use crate::PostgresCdc as Settings;
    let mut settings = Settings::new(database(table)?);
    settings = table.option("slot.name").into_iter().fold(settings, Settings::slot);
    settings = table.option("debezium.publication.name").into_iter().fold(settings, Settings::publication);
    settings = table.size("slot.warn-size")?.into_iter().fold(settings, Settings::warn_at_bytes);
    let rows = table.number("scan.incremental.snapshot.chunk.size", 1, 1 << 40)?;
    settings = rows.into_iter().fold(settings, Settings::chunk_rows);
    if let Some(connections) = table.number("scan.parallelism", 1, 32)? {
        settings = settings.snapshot_connections(connections as usize);
    }
    let start = table.choice("scan.startup.mode", &["initial", "latest-offset"])?;
    match (start, table.choice("debezium.snapshot.mode", &["initial", "when_needed", "never", "no_data"])?) {
        (None | Some("initial"), None | Some("initial")) => Ok(settings),
        (None | Some("initial"), Some("when_needed")) => Ok(settings.snapshot_when_needed()),
        (None | Some("latest-offset"), None | Some("never" | "no_data")) => Ok(settings.changes_only()),
        _ => Err(table.invalid("'scan.startup.mode' contradicts 'debezium.snapshot.mode'").with_remedy("remove one")),
    }
}

pub struct PostgresCdc;

impl Connector for PostgresCdc {
    fn options(&self, _: &Table) -> Result<Vec<String>> {
        Ok([names(&OPTIONS), names(&WITHOUT_EFFECT)].concat())
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        table.choice("changelog-mode", &["all", "upsert"])?;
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
