//! Reads the footer of a Parquet file, and corrects what would make the reader return wrong rows.

use arrow::datatypes::{DataType, FieldRef, Fields, Schema, TimeUnit};
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use parquet::basic::Type;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{FileMetaData, ParquetMetaData, ParquetMetaDataReader, RowGroupMetaData};
use std::fs::File;
use std::sync::Arc;

pub(super) fn load(file: &File) -> Result<ArrowReaderMetadata> {
    let stored = ParquetMetaDataReader::new().parse_and_finish(file)?;
    let (about, groups) = (stored.file_metadata(), stored.row_groups());
    // Some writers leave the file's count at 0, and the reader sizes its batches by it.
    let rows =
        groups.iter().try_fold(0_i64, |rows, group| Ok::<_, ParquetError>(rows.saturating_add(count(group)?)))?;
    if about.num_rows() > rows {
        return Err(ParquetError::General(format!("it claims {} rows, and has {rows}", about.num_rows())));
    }
    let (writer, pairs) = (about.created_by().map(str::to_owned), about.key_value_metadata().cloned());
    let orders = about.column_orders().cloned();
    let about = FileMetaData::new(about.version(), rows, writer, pairs, about.schema_descr_ptr(), orders);
    let metadata = Arc::new(ParquetMetaData::new(about, groups.to_vec()));
    let inferred = ArrowReaderMetadata::try_new(Arc::clone(&metadata), ArrowReaderOptions::new())?;

    let leaves = inferred.parquet_schema().columns();
    let mut are_int96 = leaves.iter().map(|leaf| leaf.physical_type() == Type::INT96);
    if !are_int96.clone().any(|is_int96| is_int96) {
        return Ok(inferred);
    }
    let fields: Fields = inferred.schema().fields().iter().map(|field| in_micros(field, &mut are_int96)).collect();
    ArrowReaderMetadata::try_new(metadata, ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(fields))))
}

/// The rows of a group. A column outside lists has one value for each.
fn count(group: &RowGroupMetaData) -> Result<i64> {
    let (rows, mut columns) = (group.num_rows(), group.columns().iter());
    match rows < 0 || columns.any(|column| column.column_descr().max_rep_level() == 0 && column.num_values() != rows) {
        true => Err(ParquetError::General("a row group's columns disagree with its number of rows".to_owned())),
        false => Ok(rows),
    }
}

/// Asks for INT96 times in microseconds. In nanoseconds, those outside the years 1677 to 2262 would wrap around.
fn in_micros(field: &FieldRef, are_int96: &mut dyn Iterator<Item = bool>) -> FieldRef {
    let ty = match field.data_type() {
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(|field| in_micros(field, are_int96)).collect()),
        DataType::List(element) => DataType::List(in_micros(element, are_int96)),
        DataType::LargeList(element) => DataType::LargeList(in_micros(element, are_int96)),
        DataType::FixedSizeList(element, size) => DataType::FixedSizeList(in_micros(element, are_int96), *size),
        DataType::Map(entries, is_sorted) => DataType::Map(in_micros(entries, are_int96), *is_sorted),
        leaf if are_int96.next() != Some(true) => leaf.clone(),
        _ => DataType::Timestamp(TimeUnit::Microsecond, None),
    };
    Arc::new(field.as_ref().clone().with_data_type(ty))
}
