//! The connectors `kafka` and `upsert-kafka`.

mod sink;
mod source;

use crate::Kafka as Cluster;
use keystead_connectors::sql::sink::Target;
use keystead_connectors::sql::source::Source;
use keystead_connectors::sql::{Access, Capabilities, Connector, Metadata, Table, names};
use keystead_formats::sql::{Field, Format};
use keystead_sql_types::data::SqlType;
use keystead_stream::{Error, Result};

const OPTIONS: [&str; 18] = [
    "topic",
    "topic-pattern",
    "properties.*",
    "properties.bootstrap.servers",
    "key.format",
    "key.fields-prefix",
    "value.fields-include",
    "scan.bounded.mode",
    "scan.bounded.specific-offsets",
    "scan.bounded.timestamp-millis",
    "scan.topic-partition-discovery.interval",
    "scan.parallelism",
    "sink.partitioner",
    "sink.delivery-guarantee",
    "sink.transactional-id-prefix",
    "sink.buffer-flush.interval",
    "sink.buffer-flush.max-rows",
    "value.format",
];
/// A table of upserts must be read from its start, and its primary key is the messages' key.
const OPTIONS_WITHOUT_UPSERTS: [&str; 4] =
    ["key.fields", "scan.startup.mode", "scan.startup.specific-offsets", "scan.startup.timestamp-millis"];

/// A message's key or value: its format, and the table's columns in it.
struct Part {
    format: Format,
    columns: Vec<usize>,
    /// What the names of the columns have in front of those of the fields.
    prefix: String,
}

impl Part {
    fn new(table: &Table, option_prefix: &str, columns: Vec<usize>, prefix: &str) -> Result<Part> {
        let format = Format::new(table, option_prefix, &fields(table, &columns, prefix, &[]))?;
        Ok(Part { format, columns, prefix: prefix.to_owned() })
    }

    fn fields(&self, table: &Table, slots: &[usize]) -> Vec<Field> {
        fields(table, &self.columns, &self.prefix, slots)
    }
}

fn fields(table: &Table, columns: &[usize], prefix: &str, slots: &[usize]) -> Vec<Field> {
    let mut fields = Field::list(table, columns.iter().copied(), slots);
    fields.iter_mut().for_each(|field| field.column.name.replace_range(..prefix.len(), ""));
    fields
}

/// The options that reading and writing share.
struct Spec {
    cluster: Cluster,
    is_upsert: bool,
    key: Option<Part>,
    value: Part,
}

fn value_prefix(table: &Table) -> &'static str {
    if table.option("format").is_some() && table.connector() == "kafka" { "" } else { "value." }
}

impl Spec {
    fn new(table: &Table) -> Result<Spec> {
        let mut cluster = Cluster::new(table.required("properties.bootstrap.servers")?);
        for (name, value) in &table.options {
            if let Some(name) = name.strip_prefix("properties.") {
                cluster = cluster.property(name, value);
            }
        }
        cluster.validate().map_err(|error| in_table(table, &error))?;
        let refuse = |cause: &str, remedy: &str| Err(table.invalid(cause).with_remedy(remedy));
        if table.option("format").is_some() && table.option("value.format").is_some() {
            return refuse("the options 'format' and 'value.format' are both set", "remove one of them");
        }
        let is_upsert = table.connector() == "upsert-kafka";
        let keys = if is_upsert { table.primary_key.clone() } else { table.column_list("key.fields")? };
        if is_upsert && keys.is_empty() {
            return refuse("the connector 'upsert-kafka' needs a primary key", "add PRIMARY KEY (...) NOT ENFORCED");
        } else if keys.is_empty() && table.option("key.format").is_some() {
            return refuse("there is a key format, but no key", "list the key's columns in 'key.fields'");
        }
        let prefix = table.option("key.fields-prefix").unwrap_or_default();
        let has_all = table.choice("value.fields-include", &["ALL", "EXCEPT_KEY"])? != Some("EXCEPT_KEY");
        if !prefix.is_empty() && (has_all || keys.iter().any(|at| !table.columns[*at].name.starts_with(prefix))) {
            let remedy = "start each key column with it, and set 'value.fields-include' to 'EXCEPT_KEY'";
            return refuse("the option 'key.fields-prefix' does not fit the table", remedy);
        }
        let values = (0..table.physical().len()).filter(|at| has_all || !keys.contains(at)).collect();
        let value = Part::new(table, value_prefix(table), values, "")?;
        let key = (!keys.is_empty()).then(|| Part::new(table, "key.", keys, prefix)).transpose()?;
        if key.as_ref().is_some_and(|key| key.format.is_changelog()) || (is_upsert && value.format.is_changelog()) {
            return refuse("a key or an upsert cannot have a changelog format", "use 'json', 'csv' or 'raw'");
        } else if !is_upsert && !value.format.is_changelog() && !table.primary_key.is_empty() {
            return refuse("the topic's messages are all inserts, so it has no primary key", "use 'upsert-kafka'");
        }
        Ok(Spec { cluster, is_upsert, key, value })
    }
}

fn in_table(table: &Table, error: &Error) -> Error {
    table.invalid(error.cause()).with_remedy(error.remedy())
}

pub struct Kafka;

impl Connector for Kafka {
    fn options(&self, table: &Table) -> Result<Vec<String>> {
        let mut options = [names(&OPTIONS), Format::options(table, value_prefix(table))?].concat();
        if table.option("key.format").is_some() {
            options.extend(Format::options(table, "key.")?);
        }
        if table.connector() == "kafka" {
            options.extend(names(&OPTIONS_WITHOUT_UPSERTS));
        }
        Ok(options)
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        let spec = Spec::new(table)?;
        source::topics(table, &spec)?;
        let insert = table.option("topic").is_some_and(|topic| !topic.contains(';'));
        if insert {
            sink::target(table, &spec)?;
        }
        let bounded = table.option("scan.bounded.mode").is_some_and(|mode| !mode.eq_ignore_ascii_case("unbounded"));
        let (upserts, updating) = (spec.is_upsert, spec.is_upsert || spec.value.format.is_changelog());
        Ok(Capabilities { scan: true, lookup: false, insert, bounded, updating, upserts, accepts_updates: updating })
    }

    fn metadata(&self) -> Vec<Metadata> {
        let is_headers = |ty: &SqlType| {
            matches!(ty, SqlType::Map(key, value)
                if **key == SqlType::String && matches!(**value, SqlType::Bytes | SqlType::String))
        };
        vec![
            Metadata { key: "topic", ty: ("STRING", |ty| *ty == SqlType::String), is_writable: false },
            Metadata {
                key: "partition",
                ty: ("INT", |ty| matches!(ty, SqlType::Int | SqlType::BigInt)),
                is_writable: false,
            },
            Metadata { key: "offset", ty: ("BIGINT", |ty| *ty == SqlType::BigInt), is_writable: false },
            Metadata {
                key: "timestamp",
                ty: ("TIMESTAMP(3)", |ty| matches!(ty, SqlType::Timestamp(_))),
                is_writable: true,
            },
            Metadata { key: "headers", ty: ("MAP<STRING, BYTES>", is_headers), is_writable: true },
        ]
    }

    fn source(&self, table: &Table, read: &[usize]) -> Result<Source> {
        source::source(table, Spec::new(table)?, read)
    }

    fn target(&self, table: &Table) -> Result<Target> {
        sink::target(table, &Spec::new(table)?)
    }

    fn probe(&self, table: &Table, access: Access) -> Result<()> {
        let spec = Spec::new(table)?;
        if access == Access::Read {
            source::topics(table, &spec)?.check()
        } else {
            sink::writer(table, &spec)?.check()
        }?;
        spec.key.iter().chain([&spec.value]).try_for_each(|part| part.format.probe(table, access))
    }
}
