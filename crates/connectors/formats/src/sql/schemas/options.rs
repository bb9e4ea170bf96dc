//! The options of the formats with a schema. Each `prefix` ends with the format's name and a dot.

use super::{AVRO, in_table};
use crate::rows::{AvroRows, Confluent, ProtobufOptions, ProtobufRows, ProtobufSource};
use crate::{AvroCompression, ProtobufSchema, SchemaRegistry};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use keystead_connectors::sql::Table;
use keystead_sql_types::data::Column;
use keystead_stream::Result;

const OF_AVRO: [&str; 3] = ["codec", "encoding", "timestamp_mapping.legacy"];
const OF_PROTOBUF: [&str; 6] = [
    "schema-file",
    "descriptor-set",
    "message-class-name",
    "ignore-parse-errors",
    "read-default-values",
    "write-null-string-literal",
];
const OF_REGISTRY: [&str; 13] = [
    "url",
    "subject",
    "schema-registry.url",
    "schema-registry.subject",
    "schema-registry.schema",
    "auto.register.schemas",
    "bad-schema-ids",
    "basic-auth.credentials-source",
    "basic-auth.user-info",
    "bearer-auth.credentials-source",
    "bearer-auth.token",
    "ssl.truststore.location",
    "ssl.keystore.location",
];

pub(in crate::sql) fn option_names(format: &str) -> Vec<&'static str> {
    let groups: [(bool, &[&str]); 3] = [
        (format == AVRO, &OF_AVRO),
        (format.starts_with("protobuf"), &OF_PROTOBUF),
        (format.ends_with("-confluent"), &OF_REGISTRY),
    ];
    groups.into_iter().filter(|(applies, _)| *applies).flat_map(|(_, names)| names).copied().chain(["schema"]).collect()
}

/// An option, which may have Flink's former name.
fn option<'a>(table: &'a Table, prefix: &str, name: &str) -> Option<&'a str> {
    table.option(&format!("{prefix}{name}")).or_else(|| table.option(&format!("{prefix}schema-registry.{name}")))
}

pub(super) fn confluent(table: &Table, prefix: &str) -> Result<Option<Confluent>> {
    if !prefix.ends_with("-confluent.") {
        return Ok(None);
    }
    let (full, get) = (|name: &str| format!("{prefix}{name}"), |name: &str| option(table, prefix, name));
    let urls = get("url").map_or_else(|| table.required(&full("url")), Ok)?;
    let ids = |list: &str| list.split([',', ';']).map(|id| id.trim().parse().ok()).collect::<Option<Vec<u32>>>();
    let mut registry = SchemaRegistry::new(urls)
        .map_err(|error| in_table(table, error))?
        .auto_register(table.flag(&full("auto.register.schemas"))?.unwrap_or(true))
        .bad_ids(table.parsed(&full("bad-schema-ids"), "numbers separated by commas", ids)?.unwrap_or_default());
    if table.choice(&full("basic-auth.credentials-source"), &["USER_INFO", "URL"])? == Some("USER_INFO") {
        table.required(&full("basic-auth.user-info"))?;
    }
    if table.choice(&full("bearer-auth.credentials-source"), &["STATIC_TOKEN"])?.is_some() {
        table.required(&full("bearer-auth.token"))?;
    }
    registry = match (
        get("basic-auth.user-info").map(|it| it.split_once(':').unwrap_or((it, ""))),
        get("bearer-auth.token"),
    ) {
        (Some(_), Some(_)) => {
            return Err(table.invalid("the registry has both a user and a token").with_remedy("remove one of them"));
        }
        (Some((user, password)), None) => registry.basic_auth(user, password),
        (None, Some(token)) => registry.bearer_token(token),
        (None, None) => registry,
    };
    if let Some(path) = get("ssl.truststore.location") {
        registry = registry.authorities(path);
    }
    if let Some(path) = get("ssl.keystore.location") {
        registry = registry.identity(path);
    }
    let part = if prefix.starts_with("key.") { "key" } else { "value" };
    let usual =
        table.option("topic").filter(|topic| !topic.contains(';')).map(|topic| format!("{}-{part}", topic.trim()));
    Ok(Some((registry, get("subject").map(str::to_owned).or(usual))))
}

pub fn compression(table: &Table, prefix: &str) -> Result<AvroCompression> {
    Ok(match table.choice(&format!("{prefix}codec"), &["snappy", "deflate", "zstandard", "null"])? {
        Some("deflate") => AvroCompression::Deflate,
        Some("zstandard") => AvroCompression::Zstandard,
        Some("null") => AvroCompression::None,
        _ => AvroCompression::Snappy,
    })
}

pub fn avro(table: &Table, prefix: &str, columns: Vec<Column>) -> Result<AvroRows> {
    compression(table, prefix)?;
    table.choice(&format!("{prefix}encoding"), &["binary"])?;
    // Accepted for Flink's sake: both mappings are read, and their values have the same bytes.
    table.flag(&format!("{prefix}timestamp_mapping.legacy"))?;
    AvroRows::new(columns, option(table, prefix, "schema"), confluent(table, prefix)?)
        .map_err(|error| in_table(table, error))
}

pub(super) fn protobuf(table: &Table, prefix: &str, columns: Vec<Column>) -> Result<ProtobufRows> {
    let (get, located) = (|name: &str| option(table, prefix, name), |error| in_table(table, error));
    let set = table.parsed(&format!("{prefix}descriptor-set"), "base64", |text| {
        STANDARD.decode(text.replace(char::is_whitespace, "")).ok()
    })?;
    let source = match (get("schema"), set, get("schema-file")) {
        (None, None, path) => path.map(|path| ProtobufSource::File(path.into())),
        (Some(text), None, None) => Some(ProtobufSource::Given(ProtobufSchema::parse(text).map_err(located)?)),
        (None, Some(set), None) => {
            Some(ProtobufSource::Given(ProtobufSchema::from_descriptor_set(&set).map_err(located)?))
        }
        _ => return Err(table.invalid("the table has several Protobuf schemas").with_remedy("keep one of them")),
    };
    let options = ProtobufOptions {
        source,
        message: get("message-class-name").map(str::to_owned),
        null_string: get("write-null-string-literal").map(str::to_owned),
        reads_defaults: table.flag(&format!("{prefix}read-default-values"))?.unwrap_or(false),
    };
    ProtobufRows::new(columns, options, confluent(table, prefix)?).map_err(located)
}
