//! The connector `iceberg`. A record's payload is persisted, in the form of [`Row::encode`].

use crate::{ColumnType, IcebergTable, IcebergWriter, RestCatalog, Row, RowChange};
use keystead_connectors::sql::sink::{Encode, End, Mode, Target};
use keystead_connectors::sql::{Access, Capabilities, Connector, Table, names};
use keystead_sql_types::data::{Column, SqlType, Value, codec};
use keystead_stream::engine::{Kind, Publisher, Record};
use keystead_stream::{BatchId, Error, Result};
use std::str::Chars;
use std::sync::Arc;

const OPTIONS: [&str; 13] = [
    "uri",
    "catalog-type",
    "catalog-impl",
    "catalog-name",
    "catalog-database",
    "catalog-table",
    "io-impl",
    "location",
    "partition.keys",
    "partition.transform.*",
    "upsert-enabled",
    "write-format",
    "sink.commit-interval",
];
/// The options that become properties of a new table.
const PROPERTIES: [&str; 5] = ["format-version", "write.*", "read.*", "commit.*", "history.*"];

fn upserts(table: &Table) -> Result<bool> {
    match (table.flag("upsert-enabled")?.or(table.flag("write.upsert.enabled")?), table.primary_key.is_empty()) {
        (Some(true), true) => Err(table.invalid("upserts need a key").with_remedy("declare a PRIMARY KEY")),
        (wanted, has_no_key) => Ok(wanted.unwrap_or(!has_no_key)),
    }
}

fn writer(table: &Table) -> Result<IcebergWriter> {
    table.choice("catalog-type", &["rest"])?;
    table.choice("catalog-impl", &["org.apache.iceberg.rest.RESTCatalog"])?;
    table.choice("write-format", &["parquet"])?;
    table.choice("write.format.default", &["parquet"])?;
    table.flag("s3.instance-role")?;
    let given = RestCatalog::PROPERTIES.iter().filter_map(|name| Some((*name, table.option(name)?)));
    let catalog = given.fold(RestCatalog::new(table.required("uri")?), |it, (name, value)| it.property(name, value));
    let (database, name) = table.name.rsplit_once('.').unwrap_or(("default_database", &table.name));
    let (database, name) =
        (table.option("catalog-database").unwrap_or(database), table.option("catalog-table").unwrap_or(name));
    let columns = table.physical().iter().map(|it| {
        column(it, &mut it.details.instants.chars()).ok_or_else(|| {
            table
                .invalid(format!("Iceberg has no type for {}", it.ty))
                .with_remedy(format!("cast the column {:?}", it.name))
        })
    });
    let mut target = IcebergTable::new(catalog, database, name).create(columns.collect::<Result<Vec<_>>>()?);
    if upserts(table)? {
        target = target.upsert(table.primary_key.iter().map(|at| &table.columns[*at].name));
    }
    let partitions =
        Vec::from_iter(table.column_list("partition.keys")?.into_iter().map(|at| &*table.columns[at].name));
    for name in &partitions {
        target = target.partition_by(*name, table.option(&format!("partition.transform.{name}")).unwrap_or("identity"));
    }
    for (name, value) in &table.options {
        if name.strip_prefix("partition.transform.").is_some_and(|column| !partitions.contains(&column)) {
            return Err(table
                .invalid(format!("the option {name:?} names no partition column"))
                .with_remedy("add the column to PARTITIONED BY"));
        } else if PROPERTIES.iter().any(|known| name.starts_with(known.trim_end_matches('*'))) {
            target = target.property(name, value);
        }
    }
    let target = table.option("location").into_iter().fold(target, IcebergTable::location);
    target.validate().map_err(|error| table.invalid(error.cause()).with_remedy(error.remedy()))?;
    Ok(IcebergWriter::new(target))
}

/// `zoned` has a digit for each timestamp in the type: 1 for a `TIMESTAMP_LTZ`.
fn column(column: &Column, zoned: &mut Chars<'_>) -> Option<crate::Column> {
    let new = if column.nullable { crate::Column::optional } else { crate::Column::required };
    Some(new(&column.name, column_type(&column.ty, zoned)?))
}

fn column_type(ty: &SqlType, zoned: &mut Chars<'_>) -> Option<ColumnType> {
    Some(match ty {
        SqlType::Boolean => ColumnType::Boolean,
        SqlType::TinyInt | SqlType::SmallInt | SqlType::Int => ColumnType::Int,
        SqlType::BigInt => ColumnType::Long,
        SqlType::Float => ColumnType::Float,
        SqlType::Double => ColumnType::Double,
        SqlType::Decimal(precision, scale) => ColumnType::Decimal(*precision, u8::try_from(*scale).ok()?),
        SqlType::String => ColumnType::String,
        SqlType::Bytes => ColumnType::Binary,
        SqlType::Date => ColumnType::Date,
        SqlType::Time => ColumnType::Time,
        SqlType::Timestamp(_) if zoned.next() == Some('1') => ColumnType::Timestamptz,
        SqlType::Timestamp(_) => ColumnType::Timestamp,
        SqlType::Array(item) => ColumnType::List(column_type(item, zoned)?.into()),
        SqlType::Map(..) | SqlType::Multiset(_) => {
            let [key, value] = ty.entry();
            ColumnType::Map(column_type(key, zoned)?.into(), column_type(value, zoned)?.into())
        }
        SqlType::Row(fields) => ColumnType::Struct(fields.iter().map(|it| column(it, zoned)).collect::<Option<_>>()?),
        _ => return None,
    })
}

fn row(values: &[Value], columns: &[Column]) -> Result<Row> {
    values
        .iter()
        .zip(columns)
        .try_fold(Row::new(), |row, (it, column)| Ok(row.set(&column.name, value(it, &column.ty)?)))
}

fn value(it: &Value, ty: &SqlType) -> Result<crate::Value> {
    Ok(match (it, ty) {
        (Value::Null, _) => crate::Value::Null,
        (Value::Bool(it), _) => crate::Value::Bool(*it),
        (Value::Int(days), SqlType::Date) => crate::Value::Date(*days),
        (Value::Int(micros), SqlType::Time) => crate::Value::Time(*micros),
        (Value::Int(micros), SqlType::Timestamp(_)) => crate::Value::Timestamp(*micros),
        (Value::Int(it), _) => crate::Value::Int(*it),
        (Value::Float(it), SqlType::Float) => (*it as f32).into(),
        (Value::Float(it), _) => crate::Value::Float(*it),
        (Value::Decimal(digits), SqlType::Decimal(_, scale)) => crate::Value::Decimal(*digits, scale.unsigned_abs()),
        (Value::Text(it), _) => it.into(),
        (Value::Bytes(it), _) => crate::Value::Bytes(it.clone()),
        (Value::List(items), SqlType::Array(ty)) => {
            crate::Value::List(items.iter().map(|it| value(it, ty)).collect::<Result<_>>()?)
        }
        (Value::List(values), SqlType::Row(fields)) => row(values, fields)?.into(),
        (Value::List(parts), SqlType::Map(..) | SqlType::Multiset(_)) => {
            let entry = |pair: &[Value; 2]| Ok((value(&pair[0], ty.entry()[0])?, value(&pair[1], ty.entry()[1])?));
            crate::Value::Map(parts.as_chunks::<2>().0.iter().map(entry).collect::<Result<_>>()?)
        }
        _ => return Err(Error::failed(format!("a value does not have the type {ty}"))),
    })
}

pub struct Iceberg;

impl Connector for Iceberg {
    fn options(&self, _: &Table) -> Result<Vec<String>> {
        Ok([names(&OPTIONS), names(&PROPERTIES), names(RestCatalog::PROPERTIES)].concat())
    }

    fn capabilities(&self, table: &Table) -> Result<Capabilities> {
        self.target(table)?;
        Ok(Capabilities { insert: true, accepts_updates: upserts(table)?, ..Capabilities::default() })
    }

    fn target(&self, table: &Table) -> Result<Target> {
        let (columns, key) = (table.physical().to_vec(), table.primary_key.clone());
        let encode: Encode = Box::new(move |values, out| row(values, &columns)?.encode(out));
        let write_key: Encode = Box::new(move |values, out| {
            key.iter().for_each(|at| codec::put_key(out, &values[*at]));
            Ok(())
        });
        let mode = if upserts(table)? { Mode::Upserts(write_key) } else { Mode::Changes };
        let (writer, linger) =
            (writer(table)?, table.duration("sink.commit-interval")?.unwrap_or(IcebergWriter::USUAL_INTERVAL));
        let (label, publisher) = (writer.to_string(), Arc::new(Commits(writer)));
        Ok(Target { label, mode, encode, end: End::Publish { publisher, linger } })
    }

    fn probe(&self, table: &Table, _: Access) -> Result<()> {
        writer(table)?.check()
    }
}

struct Commits(IcebergWriter);

fn changes(records: &[Record<'_>]) -> Result<Vec<RowChange>> {
    let change = |it: &Record<'_>| {
        Row::decode(it.payload).map(if it.kind == Kind::Delete { RowChange::Delete } else { RowChange::Write })
    };
    records.iter().map(change).collect()
}

impl Publisher for Commits {
    fn publish(&self, id: &BatchId, records: &[Record<'_>]) -> Result<()> {
        self.0.publish(id, changes(records)?)
    }

    fn find_refused(&self, id: &BatchId, records: &[Record<'_>]) -> Result<Vec<(usize, Error)>> {
        self.0.find_refused(id, &changes(records)?)
    }

    fn describe_refused(&self, record: &Record<'_>) -> String {
        format!("{:?}", Row::decode(record.payload).unwrap_or_default())
    }
}
