//! Infers the columns of a map or a state from a sample of its entries.

use crate::session::{Guard, Result, Source};
use keystead_connectors::sql::Table;
use keystead_sql_planner::catalog::MAP_CONNECTOR;
use keystead_sql_streaming::batch::shape::value_type;
use keystead_sql_types::data::{Column, SqlType};
use keystead_stream::KeyFormat;
use keystead_stream::engine::MapCodec;

pub(crate) const KEY_COLUMN: &str = "__key";
/// Holds values that are not objects.
const VALUE_COLUMN: &str = "__value";
const SAMPLE_ENTRIES: usize = 1_000;
const SAMPLE_BYTES: usize = 4 << 20;

/// A table that reads a source whose values have this codec.
pub(crate) async fn table(host: &Guard, source: &Source, codec: MapCodec) -> Result<Table> {
    let (mut sample, mut bytes, mut cursor) = (Vec::new(), 0, None);
    let key_format = loop {
        let page = host.scan(source, cursor, SAMPLE_ENTRIES - sample.len()).await?;
        bytes += page.entries.iter().map(|entry| entry.value.len()).sum::<usize>();
        sample.extend(page.entries);
        cursor = page.next;
        if cursor.is_none() || sample.len() >= SAMPLE_ENTRIES || bytes >= SAMPLE_BYTES {
            break page.key_format;
        }
    };
    let (key, format) = match key_format {
        KeyFormat::I64 => (SqlType::BigInt, "i64"),
        KeyFormat::U64 => (SqlType::BigInt, "u64"),
        KeyFormat::Utf8 | KeyFormat::Json => (SqlType::String, "utf8"),
        _ if sample.iter().all(|entry| str::from_utf8(&entry.key).is_ok()) => (SqlType::String, "utf8"),
        _ => (SqlType::Bytes, "bytes"),
    };
    let mut columns = vec![Column { nullable: false, ..Column::new(KEY_COLUMN, key) }];
    let mut options = vec![("connector", MAP_CONNECTOR), ("key.format", format)];
    let values: Vec<_> = sample.iter().map(|entry| (entry.codec, &entry.value[..])).collect();
    match value_type(&values, codec) {
        SqlType::Row(fields) => columns.extend(fields.into_iter().filter(|field| field.name != KEY_COLUMN)),
        other => {
            columns.push(Column::new(VALUE_COLUMN, other));
            options.push(("value.format", "raw"));
        }
    }
    let (Source::Map(name) | Source::State(name, _)) = source;
    let options = options.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    Ok(Table { name: name.clone(), columns, primary_key: vec![0], options, ..Table::default() })
}
