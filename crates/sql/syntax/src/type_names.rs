//! The types that sqlparser's names stand for.

use super::names::invalid;
use datafusion::sql::sqlparser::ast::{
    ArrayElemTypeDef, DataType, ExactNumberInfo, IntervalFields, StructField, TimezoneInfo,
};
use keystead_sql_types::data::{Column, SqlType};
use keystead_stream::Result;

const MARKER: &str = "keystead_type_";

/// One word that stands for a type, for types that the SQL parser cannot read.
pub(super) fn type_marker(ty: &SqlType, mask: &str) -> String {
    MARKER.to_owned() + &hex::encode(serde_json::to_vec(ty).unwrap_or_default()) + "_" + mask
}

fn marked(word: &str) -> Option<SqlType> {
    serde_json::from_slice(&hex::decode(word.strip_prefix(MARKER)?.split('_').next()?).ok()?)
        .ok()
        .filter(SqlType::is_valid)
}

/// Which of a type's timestamps are instants.
pub fn mask(name: &DataType) -> String {
    match name {
        DataType::Timestamp(_, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => "1".to_owned(),
        DataType::Timestamp(..) | DataType::TimestampNtz(_) => "0".to_owned(),
        DataType::Array(
            ArrayElemTypeDef::AngleBracket(it)
            | ArrayElemTypeDef::SquareBracket(it, _)
            | ArrayElemTypeDef::Qualified(it, _),
        ) => mask(it),
        DataType::Map(key, value, _) => mask(key) + &mask(value),
        DataType::Struct(fields, _) => fields.iter().map(|field| mask(&field.field_type)).collect(),
        DataType::Custom(word, _) => match word.to_string().to_lowercase().as_str() {
            "timestamp_ltz" => "1".to_owned(),
            word => word.strip_prefix(MARKER).and_then(|rest| rest.split('_').nth(1)).unwrap_or_default().to_owned(),
        },
        _ => String::new(),
    }
}

/// The type with this name.
pub fn sql_type(name: &DataType) -> Result<SqlType> {
    use DataType as Name;
    let unsupported = || invalid(format!("the type {name} is not supported")).with_remedy("see docs/SQL-FUNCTIONS.md");
    let small = |number: u64| u8::try_from(number).unwrap_or(u8::MAX);
    let ty = match name {
        Name::Bool | Name::Boolean => SqlType::Boolean,
        Name::TinyInt(_) => SqlType::TinyInt,
        Name::SmallInt(_) | Name::Int2(_) => SqlType::SmallInt,
        Name::Int(_) | Name::Integer(_) | Name::Int4(_) => SqlType::Int,
        Name::BigInt(_) | Name::Int8(_) => SqlType::BigInt,
        Name::Float(_) | Name::Real | Name::Float4 => SqlType::Float,
        Name::Double(_) | Name::DoublePrecision | Name::Float8 => SqlType::Double,
        Name::Decimal(digits) | Name::Dec(digits) | Name::Numeric(digits) => match *digits {
            ExactNumberInfo::None => SqlType::Decimal(10, 0),
            ExactNumberInfo::Precision(precision) => SqlType::Decimal(small(precision), 0),
            ExactNumberInfo::PrecisionAndScale(precision, scale) => {
                SqlType::Decimal(small(precision), i8::try_from(scale).unwrap_or(-1))
            }
        },
        Name::Char(_) | Name::Character(_) | Name::CharVarying(_) | Name::CharacterVarying(_) => SqlType::String,
        Name::Varchar(_) | Name::String(_) | Name::Text => SqlType::String,
        Name::Binary(_) | Name::Varbinary(_) | Name::Bytes(_) | Name::Bytea => SqlType::Bytes,
        Name::Date => SqlType::Date,
        Name::Time(..) => SqlType::Time,
        Name::Timestamp(precision, _) | Name::TimestampNtz(precision) => SqlType::Timestamp(precision.map_or(6, small)),
        Name::Interval {
            fields: Some(IntervalFields::Year | IntervalFields::Month | IntervalFields::YearToMonth),
            ..
        } => SqlType::IntervalMonth,
        Name::Interval { fields: Some(_), .. } => SqlType::IntervalDay,
        Name::Array(
            ArrayElemTypeDef::AngleBracket(element)
            | ArrayElemTypeDef::SquareBracket(element, None)
            | ArrayElemTypeDef::Qualified(element, None),
        ) => SqlType::Array(Box::new(sql_type(element)?)),
        Name::Map(key, value, _) => SqlType::Map(Box::new(sql_type(key)?), Box::new(sql_type(value)?)),
        Name::Struct(fields, _) => {
            let field = |field: &StructField| {
                Ok(Column::new(&field.field_name.as_ref().ok_or_else(unsupported)?.value, sql_type(&field.field_type)?))
            };
            SqlType::Row(fields.iter().map(field).collect::<Result<_>>()?)
        }
        Name::Custom(word, arguments) => match (word.to_string().to_lowercase().as_str(), &arguments[..]) {
            ("timestamp_ltz", []) => SqlType::Timestamp(6),
            ("timestamp_ltz", [precision]) => SqlType::Timestamp(precision.parse().unwrap_or(u8::MAX)),
            ("bpchar" | "name", []) => SqlType::String,
            (word, _) => marked(word).ok_or_else(unsupported)?,
        },
        _ => return Err(unsupported()),
    };
    match ty.is_valid() {
        true => Ok(ty),
        false => Err(invalid(format!("the precision or scale of {name} is out of range")).with_remedy(
            "a DECIMAL has 1 to 38 digits and a scale up to that; a TIMESTAMP has 0 to 9 fractional digits",
        )),
    }
}
