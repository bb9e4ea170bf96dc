//! Makes a schema of columns, and columns of a schema.

use crate::avro::schema::{Id, MILLIS, Meaning, Node, Schema};
use crate::errors::{in_column, invalid};
use crate::rows::{Expansion, underivable};
use keystead_sql_types::data::{Column, SqlType};
use keystead_stream::Result;
use serde_json::Value as Json;

/// Flink's names, so that a job can take over a subject that Flink has written.
const NAMESPACE: &str = "org.apache.flink.avro.generated";
const RECORD: &str = "record";

/// Plain messages can be read only with the schema that wrote them, so this mapping must never change.
pub(super) fn schema_of(columns: &[Column]) -> Result<String> {
    record(columns, RECORD)
}

fn record(columns: &[Column], record: &str) -> Result<String> {
    let field = |Column { name, ty, nullable, .. }: &Column| {
        let ty = type_text(ty, *nullable, &format!("{record}_{name}")).map_err(|error| in_column(error, name))?;
        let default = if *nullable { r#","default":null"# } else { "" };
        Ok(format!(r#"{{"name":{},"type":{ty}{default}}}"#, Json::from(name.as_str())))
    };
    let (name, fields) = (Json::from(record), columns.iter().map(field).collect::<Result<Vec<_>>>()?.join(","));
    Ok(format!(r#"{{"type":"record","name":{name},"namespace":"{NAMESPACE}","fields":[{fields}]}}"#))
}

fn type_text(ty: &SqlType, nullable: bool, name: &str) -> Result<String> {
    let plain = |ty: &str| format!("\"{ty}\"");
    let logical = |ty: &str, logical: &str| format!(r#"{{"type":"{ty}","logicalType":"{logical}"}}"#);
    let text = match ty {
        SqlType::Boolean => plain("boolean"),
        SqlType::TinyInt | SqlType::SmallInt | SqlType::Int => plain("int"),
        SqlType::BigInt => plain("long"),
        SqlType::Float => plain("float"),
        SqlType::Double => plain("double"),
        SqlType::String => plain("string"),
        SqlType::Bytes => plain("bytes"),
        SqlType::Decimal(precision, scale) => {
            format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#)
        }
        SqlType::Date => logical("int", "date"),
        SqlType::Time => logical("int", "time-millis"),
        SqlType::Timestamp(..=3) => logical("long", "timestamp-millis"),
        SqlType::Timestamp(_) => logical("long", "timestamp-micros"),
        SqlType::Array(element) => format!(r#"{{"type":"array","items":{}}}"#, type_text(element, true, name)?),
        SqlType::Map(key, _) | SqlType::Multiset(key) if **key == SqlType::String => {
            format!(r#"{{"type":"map","values":{}}}"#, type_text(ty.entry()[1], true, name)?)
        }
        SqlType::Row(fields) => record(fields, name)?,
        _ => {
            return Err(invalid(
                format!("Avro cannot hold a {ty}"),
                "use another type; the keys of a map must be STRING",
            ));
        }
    };
    Ok(if nullable { format!(r#"["null",{text}]"#) } else { text })
}

/// All are nullable, since other versions of the schema may lack their fields.
pub(super) fn columns_of(schema: &Schema) -> Result<Vec<Column>> {
    match sql_type(schema, schema.root, 0, &mut Expansion::default())? {
        SqlType::Row(columns) => Ok(columns),
        _ => Err(underivable("it is not a record")),
    }
}

fn sql_type(schema: &Schema, id: Id, depth: usize, expansion: &mut Expansion) -> Result<SqlType> {
    expansion.enter(depth)?;
    let mut inner = |id: Id| sql_type(schema, id, depth + 1, expansion);
    Ok(match &schema[id] {
        Node::Boolean => SqlType::Boolean,
        Node::Int(Meaning::Date) | Node::Long(Meaning::Date) => SqlType::Date,
        Node::Int(Meaning::Time(_)) | Node::Long(Meaning::Time(_)) => SqlType::Time,
        Node::Long(Meaning::Timestamp(MILLIS)) => SqlType::Timestamp(3),
        Node::Long(Meaning::Timestamp(_)) | Node::String(Meaning::Timestamp(_)) => SqlType::Timestamp(6),
        Node::Int(_) => SqlType::Int,
        Node::Long(_) => SqlType::BigInt,
        Node::Float => SqlType::Float,
        Node::Double => SqlType::Double,
        Node::Bytes(_, Meaning::Decimal { precision, scale }) => {
            let scale = (*scale).clamp(0, 38);
            SqlType::Decimal((*precision).clamp(scale.max(1), 38) as u8, scale as i8)
        }
        Node::Null | Node::String(_) | Node::Enum(_) | Node::Bytes(Some(16), Meaning::Uuid) => SqlType::String,
        Node::Bytes(..) => SqlType::Bytes,
        Node::Array(item) => SqlType::Array(Box::new(inner(*item)?)),
        Node::Map(value) => SqlType::Map(Box::new(SqlType::String), Box::new(inner(*value)?)),
        Node::Record(..) if schema.is_variable_decimal(id) => SqlType::Decimal(38, 18),
        Node::Record(_, fields) if fields.is_empty() => return Err(underivable("a record has no fields")),
        Node::Record(_, fields) => {
            let columns = fields
                .iter()
                .map(|it| Ok(Column::new(&it.name, inner(it.node).map_err(|error| in_column(error, &it.name))?)));
            SqlType::Row(columns.collect::<Result<_>>()?)
        }
        Node::Union(_) => {
            let mut common = None;
            for branch in schema.branches(id) {
                common = match (common, sql_type(schema, branch, depth, expansion)?) {
                    (None, ty) => Some(ty),
                    // Records with the same fields differ in their names, which a row would lose.
                    (Some(a), b) if a == b && !matches!(a, SqlType::Row(_)) => Some(a),
                    (Some(a), b) if (a.is_integer() && b.is_integer()) || (a.is_float() && b.is_float()) => {
                        a.common(&b)
                    }
                    _ => return Err(underivable("a union has different types")),
                };
            }
            common.unwrap_or(SqlType::String)
        }
    })
}
