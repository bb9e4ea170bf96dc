//! One version of a table's columns, key and partitioning, and the rows that changes come to under it.

use crate::literals::{find, fit};
use crate::{RowChange, fatal, unsupported};
use iceberg::spec::{
    FormatVersion, Literal, NestedField, PartitionSpecRef, PrimitiveLiteral, PrimitiveType, Schema, SchemaRef, Struct,
    TableMetadata, Transform, Type,
};
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};

#[derive(PartialEq)]
pub(crate) struct Layout {
    pub schema: SchemaRef,
    pub spec: PartitionSpecRef,
    /// The columns of delete files; `None` for appends.
    pub key: Option<SchemaRef>,
}

/// The key that a change deletes, and the row that it adds.
pub(crate) struct Fitted {
    pub key: Option<Struct>,
    pub row: Option<Struct>,
}

impl Layout {
    pub(crate) fn of(table: &TableMetadata, key: &[String]) -> Result<Layout> {
        if table.format_version() != FormatVersion::V2 {
            let cause = format!("the table has the format {}", table.format_version());
            return Err(fatal(cause, "use a table whose 'format-version' is 2"));
        } else if table.properties().contains_key("encryption.key-id") {
            return Err(fatal("the table is encrypted by its writers", "use a table that the store encrypts"));
        }
        Layout::new(table.current_schema().clone(), table.default_partition_spec().clone(), key)
    }

    pub(crate) fn new(schema: SchemaRef, spec: PartitionSpecRef, key: &[String]) -> Result<Layout> {
        // Manifests have these as Avro names, and the library does not escape them.
        let is_plain = |name: &str| {
            name.bytes()
                .enumerate()
                .all(|(at, it)| it.is_ascii_alphabetic() || it == b'_' || at > 0 && it.is_ascii_digit())
        };
        if let Some(field) = spec.fields().iter().find(|it| !is_plain(&it.name)) {
            let cause = format!("the partition field {} cannot be written", quoted(&field.name));
            return Err(fatal(cause, "name it with a letter, and then letters, digits and _"));
        }
        let partition = spec.partition_type(&schema).map_err(unsupported)?;
        // The library would define one Avro name twice, and Java could then not read the table.
        for (at, ty) in partition.fields().iter().map(|it| &*it.field_type).enumerate() {
            if matches!(ty, Type::Primitive(PrimitiveType::Decimal { .. } | PrimitiveType::Fixed(_)))
                && partition.fields()[..at].iter().any(|it| *it.field_type == *ty)
            {
                return Err(fatal(format!("two partition fields have the type {ty}"), "use bucket[N] for one of them"));
            }
        }
        // The library gives these the wrong Avro type.
        if partition.fields().iter().any(|it| *it.field_type == PrimitiveType::Uuid.into()) {
            return Err(fatal("the table is partitioned by the value of a uuid", "partition it by bucket[N]"));
        } else if key.is_empty() {
            return Ok(Layout { schema, spec, key: None });
        }
        let fields = schema.as_struct().fields().iter();
        let fields = fields
            .filter(|it| key.contains(&it.name) && it.field_type.is_primitive() && !it.field_type.is_floating_type());
        let fields = fields.map(|it| NestedField { required: true, ..NestedField::clone(it) }.into());
        let columns = Schema::builder().with_fields(fields).build().map_err(unsupported)?;
        if let Some(name) = key.iter().find(|name| columns.field_by_name(name).is_none()) {
            let remedy = "use columns of the table that are neither nested nor floating-point";
            return Err(fatal(format!("{} cannot be part of the key", quoted(name)), remedy));
        }
        // A delete applies only within its partition.
        match spec
            .fields()
            .iter()
            .find(|it| it.transform != Transform::Void && columns.field_by_id(it.source_id).is_none())
        {
            Some(field) => Err(fatal(
                format!(
                    "the key does not decide the partition {}, so upserts would leave old rows",
                    quoted(&field.name)
                ),
                "add the partition's column to the key",
            )),
            None => Ok(Layout { schema, spec, key: Some(columns.into()) }),
        }
    }

    /// Refuses a number that `truncate` takes below the range of its type.
    fn with_partition(&self, row: Struct, schema: &Schema) -> Result<Struct> {
        for field in self.spec.fields() {
            let Transform::Truncate(width @ 1..) = field.transform else { continue };
            let Some(Literal::Primitive(value)) = find(&row, schema.as_struct(), field.source_id) else { continue };
            let ty = schema.field_by_id(field.source_id).and_then(|it| it.field_type.as_primitive_type());
            let (value, least): (i128, i128) = match (value, ty) {
                (&PrimitiveLiteral::Int(it), _) => (it.into(), i32::MIN.into()),
                (&PrimitiveLiteral::Long(it), _) => (it.into(), i64::MIN.into()),
                (&PrimitiveLiteral::Int128(it), Some(PrimitiveType::Decimal { precision, .. })) => {
                    (it, 1 - 10i128.saturating_pow(*precision))
                }
                _ => continue,
            };
            if value - value.rem_euclid(width.into()) < least {
                let cause = format!("the value of the partition {} is out of range", quoted(&field.name));
                return Err(Error::new(ErrorKind::BadInput, cause).with_remedy("correct or filter such rows"));
            }
        }
        Ok(row)
    }

    pub(crate) fn fit(&self, change: &RowChange) -> Result<Fitted> {
        let (RowChange::Write(values) | RowChange::Delete(values)) = change;
        let key = |key: &SchemaRef| {
            fit(values.0.iter().filter(|(name, _)| key.field_by_name(name).is_some()), key.as_struct())
                .and_then(|it| self.with_partition(it, key))
        };
        let key = self.key.as_ref().map(key).transpose()?;
        match change {
            RowChange::Write(_) => {
                let row = self.with_partition(fit(&values.0, self.schema.as_struct())?, &self.schema)?;
                Ok(Fitted { key, row: Some(row) })
            }
            RowChange::Delete(_) if key.is_some() => Ok(Fitted { key, row: None }),
            RowChange::Delete(_) => Err(fatal("a row cannot be deleted without a key", "call IcebergTable::upsert")),
        }
    }
}
