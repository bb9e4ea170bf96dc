//! Writes changes as Parquet: for each partition a data file and, with a key, a file of equality deletes.

use crate::arrays::{array, structs};
use crate::layout::{Fitted, Layout};
use crate::literals::{DAY_MICROS, find};
use crate::warehouse::Warehouse;
use crate::{unsupported, uuids};
use iceberg::arrow::{arrow_primitive_to_literal, schema_to_arrow_schema, type_to_arrow_type};
use iceberg::spec::{
    DataContentType, DataFile, Datum, Literal, PartitionField, PrimitiveLiteral, PrimitiveType, Schema, SchemaRef,
    Struct, TableMetadata, Transform,
};
use iceberg::transform::create_transform_function;
use iceberg::writer::file_writer::{FileWriter, FileWriterBuilder, ParquetWriterBuilder};
use keystead_stream::Result;
use std::collections::{HashMap, HashSet};
use uuid::Uuid;

pub(crate) fn folder(table: &TableMetadata) -> String {
    match table.properties().get("write.data.path") {
        Some(path) => path.trim_end_matches('/').to_owned(),
        None => format!("{}/data", table.location().trim_end_matches('/')),
    }
}

pub(crate) fn write(
    warehouse: &Warehouse,
    table: &TableMetadata,
    layout: &Layout,
    changes: &[Fitted],
) -> Result<Vec<DataFile>> {
    // A delete spares the rows of its own snapshot, so only a key's last change may be written.
    let mut seen = HashSet::new();
    let last: Vec<_> = changes.iter().rev().filter(|it| it.key.as_ref().is_none_or(|key| seen.insert(key))).collect();
    let mut files = Vec::new();
    let mut add = |schema: &SchemaRef, content, rows: Vec<&Struct>| -> Result<()> {
        let fields = schema_to_arrow_schema(schema).map_err(unsupported)?.fields;
        let parquet = ParquetWriterBuilder::from_table_properties(&table.table_properties(), schema.clone())
            .map_err(unsupported)?;
        let ids = (content != DataContentType::Data)
            .then(|| Vec::from_iter(schema.as_struct().fields().iter().map(|it| it.id)));
        for (partition, rows) in partitioned(layout.spec.fields(), schema, &rows).map_err(unsupported)? {
            let batch = structs(&rows, &fields).map_err(unsupported)?.into();
            let location = format!("{}/{}.parquet", folder(table), Uuid::new_v4());
            let (written, mut bytes) = Warehouse::encode(&location, async |output| {
                let mut writer = parquet.build(output).await?;
                writer.write(&batch).await?;
                writer.close().await
            })?;
            uuids::mark(&mut bytes, schema).map_err(unsupported)?;
            let size = bytes.len() as u64;
            warehouse.put(&location, bytes)?;
            for mut file in written {
                file.content(content).equality_ids(ids.clone()).file_size_in_bytes(size);
                file.partition(partition.clone()).partition_spec_id(layout.spec.spec_id());
                let full = file.build().map_err(unsupported)?;
                file.lower_bounds(portable(full.lower_bounds())).upper_bounds(portable(full.upper_bounds()));
                files.push(file.build().map_err(unsupported)?);
            }
        }
        Ok(())
    };
    add(&layout.schema, DataContentType::Data, last.iter().rev().filter_map(|it| it.row.as_ref()).collect())?;
    if let Some(key) = &layout.key {
        add(key, DataContentType::EqualityDeletes, last.iter().rev().filter_map(|it| it.key.as_ref()).collect())?;
    }
    Ok(files)
}

/// Java orders uuids as signed numbers, unlike Parquet. With their bounds it would skip rows and deletes.
fn portable(bounds: &HashMap<i32, Datum>) -> HashMap<i32, Datum> {
    bounds.iter().filter(|(_, it)| *it.data_type() != PrimitiveType::Uuid).map(|(id, it)| (*id, it.clone())).collect()
}

fn partitioned<'a>(
    fields: &[PartitionField],
    schema: &Schema,
    rows: &[&'a Struct],
) -> iceberg::Result<HashMap<Struct, Vec<Option<&'a Struct>>>> {
    let mut columns =
        fields.iter().map(|field| transformed(field, schema, rows)).collect::<iceberg::Result<Vec<_>>>()?;
    let mut partitions = HashMap::<_, Vec<_>>::new();
    for (at, row) in rows.iter().enumerate() {
        partitions.entry(columns.iter_mut().map(|column| column[at].take()).collect()).or_default().push(Some(*row));
    }
    Ok(partitions)
}

fn transformed(field: &PartitionField, schema: &Schema, rows: &[&Struct]) -> iceberg::Result<Vec<Option<Literal>>> {
    let values = rows.iter().map(|row| find(row, schema.as_struct(), field.source_id));
    // The library gives the next day for the last second of a day before 1970.
    let day = |value: &Literal| match value {
        Literal::Primitive(PrimitiveLiteral::Long(micros)) => Literal::date(micros.div_euclid(DAY_MICROS) as i32),
        date => date.clone(),
    };
    match (field.transform, schema.field_by_id(field.source_id)) {
        (Transform::Void, _) | (_, None) => Ok(vec![None; rows.len()]),
        (Transform::Identity, _) => Ok(values.map(|value| value.cloned()).collect()),
        (Transform::Day, _) => Ok(values.map(|value| value.map(day)).collect()),
        // The library does not truncate its own Arrow type for these.
        (Transform::Truncate(width), Some(source)) if *source.field_type == PrimitiveType::Binary.into() => {
            let start = |value: &Literal| match value {
                Literal::Primitive(PrimitiveLiteral::Binary(it)) => {
                    Literal::binary(it.iter().copied().take(width as usize))
                }
                other => other.clone(),
            };
            Ok(values.map(|value| value.map(start)).collect())
        }
        (transform, Some(source)) => {
            let input = array(&Vec::from_iter(values), &type_to_arrow_type(&source.field_type)?)?;
            let output = create_transform_function(&transform)?.transform(input)?;
            arrow_primitive_to_literal(&output, &transform.result_type(&source.field_type)?)
        }
    }
}
