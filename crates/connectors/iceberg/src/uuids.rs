//! Marks the uuids in a Parquet file, as Iceberg requires. The library writes them as plain bytes, and DuckDB then
//! fails to apply deletes.

use iceberg::spec::{NestedFieldRef, PrimitiveType, Schema};
use parquet::basic::LogicalType;
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::{
    FileMetaData, FooterTail, ParquetMetaData, ParquetMetaDataReader, ParquetMetaDataWriter,
};
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};

fn is_uuid(field: &NestedFieldRef) -> bool {
    *field.field_type == PrimitiveType::Uuid.into()
}

/// Replaces the footer of a file that the library has just written with this schema.
pub(crate) fn mark(file: &mut Vec<u8>, schema: &Schema) -> Result<()> {
    if !schema.field_id_to_fields().values().any(is_uuid) {
        return Ok(());
    }
    let (body, tail) = file.split_last_chunk().ok_or_else(|| ParquetError::EOF("no footer".into()))?;
    let start = body.len() - FooterTail::try_new(tail)?.metadata_length();
    let footer = ParquetMetaDataReader::decode_metadata(&body[start..])?;
    let old = footer.file_metadata();
    let columns = SchemaDescriptor::new(marked(&old.schema_descr().root_schema_ptr(), schema)?);
    let (writer, orders) = (old.created_by().map(str::to_owned), old.column_orders().cloned());
    // The keys and values are left out: they hold only an Arrow schema, which says bytes.
    let new = FileMetaData::new(old.version(), old.num_rows(), writer, None, columns.into(), orders);
    file.truncate(start);
    ParquetMetaDataWriter::new(file, &ParquetMetaData::new(new, footer.row_groups().to_vec())).finish()
}

fn marked(ty: &TypePtr, schema: &Schema) -> Result<TypePtr> {
    let info = ty.get_basic_info();
    if ty.is_group() {
        let fields = ty.get_fields().iter().map(|it| marked(it, schema)).collect::<Result<_>>()?;
        Ok(Type::GroupType { basic_info: info.clone(), fields }.into())
    } else if info.has_id() && schema.field_by_id(info.id()).is_some_and(is_uuid) {
        let uuid = Type::primitive_type_builder(info.name(), ty.get_physical_type()).with_length(16);
        let uuid = uuid.with_repetition(info.repetition()).with_id(Some(info.id()));
        Ok(uuid.with_logical_type(Some(LogicalType::Uuid)).build()?.into())
    } else {
        Ok(ty.clone())
    }
}
