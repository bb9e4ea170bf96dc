//! Writes a row as a message. `prost-reflect` would give the entries of a map a random order.

use super::types::{Binding, Bound, EPOCH_DAYS, Form};
use crate::avro::binary::put_long as put_zigzag;
use crate::avro::schema::MICROS;
use crate::errors::{in_column, invalid};
use crate::rows::scalar::{canonical, decimal_bytes, rescale, unwritable};
use chrono::{Datelike, NaiveDate};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_stream::{Error, Result};
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::{Cardinality, Kind};

pub(super) struct Writer<'a> {
    pub(super) null_string: Option<&'a str>,
}

impl Writer<'_> {
    pub(super) fn message(
        &self,
        binding: &Binding,
        columns: &[Column],
        row: &[Value],
        out: &mut Vec<u8>,
    ) -> Result<()> {
        if let Some(field) = &binding.lacking {
            return Err(in_column(invalid("the schema's required field has no column", "declare it"), field.name()));
        }
        let mut chosen = Vec::new();
        for bound in &binding.fields {
            let (Column { name, ty, .. }, value) = (&columns[bound.column], &row[bound.column]);
            if let Some(oneof) = bound.field.containing_oneof().filter(|_| !value.is_null()) {
                if chosen.contains(&oneof) {
                    let error = Error::failed(format!("two fields of the oneof {} have a value", oneof.name()));
                    return Err(in_column(error.with_remedy("make all but one NULL"), name));
                }
                chosen.push(oneof);
            }
            self.field(bound, value, ty, out).map_err(|error| in_column(error, name))?;
        }
        Ok(())
    }

    fn field(
        &self,
        Bound { field, key, form, .. }: &Bound,
        value: &Value,
        ty: &SqlType,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let (number, mut inner) = (field.number(), Vec::new());
        match (value, ty, key) {
            (Value::Null, ..) if field.cardinality() != Cardinality::Required => {}
            (Value::Null, ..) => return Err(unwritable(value, ty, "required field")),
            (Value::List(items), SqlType::Array(element), _) if field.is_packed() && !items.is_empty() => {
                items.iter().try_for_each(|item| self.bare(form, item, element, &mut inner))?;
                encode_key(number, WireType::LengthDelimited, out);
                put_delimited(out, &inner);
            }
            (Value::List(items), SqlType::Array(element), _) => {
                items.iter().try_for_each(|item| self.tagged(number, form, (item, element), true, out))?;
            }
            (Value::List(parts), SqlType::Map(keys, values), Some(key)) => {
                for entry in parts.as_chunks::<2>().0 {
                    inner.clear();
                    self.tagged(1, key, (&entry[0], keys), true, &mut inner)?;
                    self.tagged(2, form, (&entry[1], values), true, &mut inner)?;
                    encode_key(number, WireType::LengthDelimited, out);
                    put_delimited(out, &inner);
                }
            }
            _ => self.tagged(number, form, (value, ty), field.supports_presence(), out)?,
        }
        Ok(())
    }

    /// Other writers leave out the default of a field without presence, and equal keys must have equal bytes.
    fn tagged(
        &self,
        number: u32,
        form: &Form,
        (value, ty): (&Value, &SqlType),
        keeps_default: bool,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let start = out.len();
        encode_key(
            number,
            if let Form::Plain(kind) = form { kind.wire_type() } else { WireType::LengthDelimited },
            out,
        );
        let content = out.len();
        self.bare(form, value, ty, out)?;
        if !keeps_default && out[content..].iter().all(|byte| *byte == 0) {
            out.truncate(start);
        }
        Ok(())
    }

    fn bare(&self, form: &Form, value: &Value, ty: &SqlType, out: &mut Vec<u8>) -> Result<()> {
        let mut inner = Vec::new();
        match (form, value, self.null_string) {
            (Form::Plain(Kind::String), Value::Null, Some(text)) => inner.extend_from_slice(text.as_bytes()),
            (Form::Plain(kind), ..) => {
                return put_plain(kind, value, ty, out).ok_or_else(|| unwritable(value, ty, &format!("{kind:?}")));
            }
            (Form::Wrapper(kind), ..) => self.tagged(1, &Form::Plain(kind.clone()), (value, ty), false, &mut inner)?,
            (Form::Row(binding), Value::List(row), _) => self.message(binding, ty.fields(), row, &mut inner)?,
            _ => put_well_known(form, value, ty, &mut inner).ok_or_else(|| unwritable(value, ty, "message"))?,
        }
        put_delimited(out, &inner);
        Ok(())
    }
}

fn put_delimited(out: &mut Vec<u8>, bytes: &[u8]) {
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn digits(value: &Value) -> Option<i128> {
    if let Value::Decimal(digits) = value { Some(*digits) } else { value.as_int().map(i128::from) }
}

fn whole<T: TryFrom<i128>>(value: &Value, ty: &SqlType) -> Option<T> {
    rescale(digits(value)?, ty.digits()?.1.into(), 20, 0)?.try_into().ok()
}

fn put_plain(kind: &Kind, value: &Value, ty: &SqlType, out: &mut Vec<u8>) -> Option<()> {
    match (kind, value) {
        (Kind::Bool, Value::Bool(value)) => out.push((*value).into()),
        (Kind::String, Value::Text(text)) => put_delimited(out, text.as_bytes()),
        (Kind::Bytes, Value::Bytes(bytes)) => put_delimited(out, bytes),
        (Kind::Double, Value::Float(number)) => out.extend(canonical(*number).to_le_bytes()),
        (Kind::Float, Value::Float(number)) if number.is_nan() || f64::from(*number as f32) == *number => {
            out.extend((canonical(*number) as f32).to_le_bytes());
        }
        (Kind::Enum(names), Value::Text(name)) => encode_varint(names.get_value_by_name(name)?.number() as u64, out),
        (Kind::Int32 | Kind::Enum(_), _) => encode_varint(whole::<i32>(value, ty)? as u64, out),
        (Kind::Int64, _) => encode_varint(whole::<i64>(value, ty)?.cast_unsigned(), out),
        (Kind::Uint32, _) => encode_varint(whole::<u32>(value, ty)?.into(), out),
        (Kind::Uint64, _) => encode_varint(whole(value, ty)?, out),
        (Kind::Sint32, _) => put_zigzag(out, whole::<i32>(value, ty)?.into()),
        (Kind::Sint64, _) => put_zigzag(out, whole(value, ty)?),
        (Kind::Fixed32, _) => out.extend(whole::<u32>(value, ty)?.to_le_bytes()),
        (Kind::Fixed64, _) => out.extend(whole::<u64>(value, ty)?.to_le_bytes()),
        (Kind::Sfixed32, _) => out.extend(whole::<i32>(value, ty)?.to_le_bytes()),
        (Kind::Sfixed64, _) => out.extend(whole::<i64>(value, ty)?.to_le_bytes()),
        _ => return None,
    }
    Some(())
}

fn put_well_known(form: &Form, value: &Value, ty: &SqlType, out: &mut Vec<u8>) -> Option<()> {
    let time = || value.as_int().map(|micros| (micros.div_euclid(MICROS), micros.rem_euclid(MICROS) * 1_000));
    let date = |days: i64| {
        NaiveDate::from_num_days_from_ce_opt((days + EPOCH_DAYS).try_into().ok()?)
            .filter(|it| (1..10_000).contains(&it.year()))
    };
    let numbers: [i64; 4] = match form {
        Form::Timestamp => {
            time().and_then(|(seconds, nanos)| date(seconds.div_euclid(86_400)).map(|_| [seconds, nanos, 0, 0]))?
        }
        Form::Time => time().map(|(seconds, nanos)| [seconds / 3_600, seconds / 60 % 60, seconds % 60, nanos])?,
        Form::Date => {
            date(value.as_int()?).map(|date| [date.year().into(), date.month().into(), date.day().into(), 0])?
        }
        Form::Decimal => {
            encode_key(1, WireType::LengthDelimited, out);
            put_delimited(out, &decimal_bytes(digits(value)?, None)?);
            ty.digits().map(|(precision, scale)| [0, precision.into(), scale.into(), 0])?
        }
        _ => return None,
    };
    for (number, field) in numbers.into_iter().zip(1..).filter(|(number, _)| *number != 0) {
        encode_key(field, WireType::Varint, out);
        encode_varint(number.cast_unsigned(), out);
    }
    Some(())
}
