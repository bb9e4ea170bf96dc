//! Which table is written, by which key, and how it is created if it is missing.

use crate::{RestCatalog, Row, Value, invalid};
use iceberg::spec::{self, ListType, MapType, NestedField, NestedFieldRef, PrimitiveType, Schema, StructType, Type};
use keystead_connectors::errors::{printable, quoted};
use keystead_stream::Result;
use serde_json::json;
use std::collections::BTreeMap;

/// An Iceberg type.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the names are Iceberg's")]
pub enum ColumnType {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    /// With its precision and scale.
    Decimal(u8, u8),
    Date,
    Time,
    Timestamp,
    Timestamptz,
    String,
    Uuid,
    Binary,
    List(Box<ColumnType>),
    Map(Box<ColumnType>, Box<ColumnType>),
    Struct(Vec<Column>),
}

/// A column, or a field of a struct.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    name: String,
    ty: ColumnType,
    is_required: bool,
}

impl Column {
    /// A column that may be null.
    pub fn optional(name: impl Into<String>, ty: ColumnType) -> Column {
        Column { name: name.into(), ty, is_required: false }
    }

    /// A column that is never null.
    pub fn required(name: impl Into<String>, ty: ColumnType) -> Column {
        Column { name: name.into(), ty, is_required: true }
    }
}

fn field(name: &str, ty: &ColumnType, is_required: bool, last_id: &mut i32) -> NestedFieldRef {
    let mut part = |name: &str, ty: &ColumnType, is_required| field(name, ty, is_required, last_id);
    let ty = match ty {
        ColumnType::Boolean => PrimitiveType::Boolean.into(),
        ColumnType::Int => PrimitiveType::Int.into(),
        ColumnType::Long => PrimitiveType::Long.into(),
        ColumnType::Float => PrimitiveType::Float.into(),
        ColumnType::Double => PrimitiveType::Double.into(),
        &ColumnType::Decimal(precision, scale) => {
            PrimitiveType::Decimal { precision: precision.into(), scale: scale.into() }.into()
        }
        ColumnType::Date => PrimitiveType::Date.into(),
        ColumnType::Time => PrimitiveType::Time.into(),
        ColumnType::Timestamp => PrimitiveType::Timestamp.into(),
        ColumnType::Timestamptz => PrimitiveType::Timestamptz.into(),
        ColumnType::String => PrimitiveType::String.into(),
        ColumnType::Uuid => PrimitiveType::Uuid.into(),
        ColumnType::Binary => PrimitiveType::Binary.into(),
        ColumnType::List(item) => Type::List(ListType::new(part("element", item, false))),
        ColumnType::Map(key, value) => Type::Map(MapType::new(part("key", key, true), part("value", value, false))),
        ColumnType::Struct(fields) => {
            Type::Struct(StructType::new(fields.iter().map(|it| part(&it.name, &it.ty, it.is_required)).collect()))
        }
    };
    *last_id += 1;
    NestedField::new(*last_id, name, ty, is_required).into()
}

/// A row with a value in every column, to find out whether such rows fit a table.
pub(crate) fn example(columns: &[Column]) -> Row {
    fn value(ty: &ColumnType) -> Value {
        match ty {
            ColumnType::Boolean => Value::Bool(false),
            ColumnType::Int | ColumnType::Long => Value::Int(0),
            ColumnType::Float | ColumnType::Double => Value::Float(0.0),
            ColumnType::Decimal(_, scale) => Value::Decimal(0, *scale),
            ColumnType::Date => Value::Date(0),
            ColumnType::Time => Value::Time(0),
            ColumnType::Timestamp | ColumnType::Timestamptz => Value::Timestamp(0),
            ColumnType::String | ColumnType::Uuid => Value::Text(uuid::Uuid::nil().to_string()),
            ColumnType::Binary => Value::Bytes(vec![0; 16]),
            ColumnType::List(item) => Value::List(vec![value(item)]),
            ColumnType::Map(key, item) => Value::Map(vec![(value(key), value(item))]),
            ColumnType::Struct(fields) => Value::Struct(example(fields)),
        }
    }
    columns.iter().fold(Row::new(), |row, column| row.set(&column.name, value(&column.ty)))
}

/// A table in a catalogue.
#[derive(Clone)]
#[must_use]
pub struct IcebergTable {
    pub(crate) catalog: RestCatalog,
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) key: Vec<String>,
    pub(crate) columns: Vec<Column>,
    pub(crate) location: Option<String>,
    partitions: Vec<(String, String)>,
    pub(crate) properties: BTreeMap<String, String>,
}

impl IcebergTable {
    /// Dots separate the levels of the namespace.
    pub fn new(catalog: RestCatalog, namespace: impl Into<String>, name: impl Into<String>) -> Self {
        let (namespace, name) = (namespace.into(), name.into());
        let (key, columns, location, partitions, properties) = Default::default();
        IcebergTable { catalog, namespace, name, key, columns, location, partitions, properties }
    }

    /// Lets each row replace those with the same values in these columns. Key the stream by them to keep their order.
    pub fn upsert(self, key: impl IntoIterator<Item = impl Into<String>>) -> Self {
        IcebergTable { key: key.into_iter().map(Into::into).collect(), ..self }
    }

    /// Creates the table with these columns if it is missing, and its namespace too.
    pub fn create(self, columns: impl IntoIterator<Item = Column>) -> Self {
        IcebergTable { columns: columns.into_iter().collect(), ..self }
    }

    /// Partitions a new table by `identity`, `year`, `month`, `day`, `hour`, `bucket[N]` or `truncate[N]` of a column.
    pub fn partition_by(mut self, column: impl Into<String>, transform: impl Into<String>) -> Self {
        self.partitions.push((column.into(), transform.into()));
        self
    }

    /// Sets the folder of a new table. By default the catalogue chooses it.
    pub fn location(self, url: impl Into<String>) -> Self {
        IcebergTable { location: Some(url.into()), ..self }
    }

    /// Sets a property of a new table.
    pub fn property(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.properties.insert(name.into(), value.into());
        self
    }

    /// Checks what can be checked without I/O.
    pub fn validate(&self) -> Result<()> {
        if self
            .namespace
            .split('.')
            .chain([&*self.name])
            .any(|it| matches!(it, "" | "." | "..") || it.contains(char::is_control))
        {
            return Err(invalid("the table's name or namespace is not valid", "give names such as shop and orders"));
        }
        self.catalog.validate()?;
        self.location.as_deref().map(crate::warehouse::store_url).transpose()?;
        if self.columns.is_empty() { Ok(()) } else { self.creation().map(drop) }
    }

    /// The request that creates it.
    pub(crate) fn creation(&self) -> Result<serde_json::Value> {
        let wrong = |error: iceberg::Error| {
            invalid(printable(error.message(), 300), "correct the columns, key or partitioning")
        };
        let mut last_id = 0;
        let column = |it: &Column| field(&it.name, &it.ty, it.is_required || self.key.contains(&it.name), &mut last_id);
        let fields: Vec<_> = self.columns.iter().map(column).collect();
        let key: Vec<_> = fields.iter().filter(|it| self.key.contains(&it.name)).map(|it| it.id).collect();
        let schema = Schema::builder().with_fields(fields).with_identifier_field_ids(key).build().map_err(wrong)?;
        let mut partitions = spec::PartitionSpec::builder(schema.clone());
        for (column, transform) in &self.partitions {
            let known = transform.parse().ok().filter(|it| {
                !matches!(it, spec::Transform::Unknown | spec::Transform::Bucket(0) | spec::Transform::Truncate(0))
            });
            let remedy = "use identity, year, month, day, hour, bucket[N] or truncate[N]";
            let known = known.ok_or_else(|| invalid(format!("there is no transform {}", quoted(transform)), remedy))?;
            let name = match transform.split('[').next() {
                None | Some("identity") => column.clone(),
                Some(kind) => format!("{column}_{kind}"),
            };
            let name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "_");
            partitions = partitions.add_partition_field(column, name, known).map_err(wrong)?;
        }
        let partitions = partitions.build().map_err(wrong)?;
        crate::layout::Layout::new(schema.clone().into(), partitions.clone().into(), &self.key)
            .map_err(|error| invalid(error.cause(), error.remedy()))?;
        // Each metadata file lists every snapshot, so together they would grow with the square of the commits.
        let mut properties = BTreeMap::from([("write.metadata.delete-after-commit.enabled", "true")]);
        properties.extend(self.properties.iter().map(|(name, value)| (&**name, &**value)));
        if *properties.entry("format-version").or_insert("2") != "2" {
            return Err(invalid("only tables of format version 2 can be written", "remove 'format-version'"));
        }
        let mut request =
            json!({ "name": self.name, "schema": schema, "partition-spec": partitions, "properties": properties });
        request["stage-create"] = false.into();
        if let Some(location) = &self.location {
            request["location"] = location.trim_end_matches('/').into();
        }
        Ok(request)
    }
}
