//! Postgres' binary form of values.

use super::{Typed, array, decode, element_of, framed, interval, text, utf8};
use crate::{Error, Result, Type, Value};
use bytes::{BufMut, BytesMut};
use keystead_sql_streaming::data::SqlType;
use keystead_sql_streaming::data::calendar::DAY;
use keystead_sql_streaming::data::text::to_text;

/// The days from 1970 to 2000, from which Postgres counts.
const EPOCH_DAYS: i64 = 10_957;
const NEGATIVE: u16 = 0x4000;

fn damaged() -> Error {
    Error::new("22P03", "a parameter in binary is malformed or out of range")
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N]> {
    bytes.split_off(..N).and_then(|taken| taken.try_into().ok()).ok_or_else(damaged)
}

fn int4(bytes: &mut &[u8]) -> Result<i64> {
    Ok(i32::from_be_bytes(take(bytes)?).into())
}

pub(super) fn read(mut bytes: &[u8], ty: Type) -> Result<Typed> {
    let typed = read_part(&mut bytes, ty)?;
    if bytes.is_empty() { Ok(typed) } else { Err(damaged()) }
}

fn read_part(bytes: &mut &[u8], ty: Type) -> Result<Typed> {
    let value = match ty {
        Type::BOOL => Value::Bool(take(bytes)? != [0]),
        Type::INT2 => Value::Int(i16::from_be_bytes(take(bytes)?).into()),
        Type::INT4 => Value::Int(int4(bytes)?),
        Type::INT8 | Type::TIME => Value::Int(i64::from_be_bytes(take(bytes)?)),
        _ if ty.is_oid() => Value::Int(u32::from_be_bytes(take(bytes)?).into()),
        Type::FLOAT4 => Value::Float(f32::from_be_bytes(take(bytes)?).into()),
        Type::FLOAT8 => Value::Float(f64::from_be_bytes(take(bytes)?)),
        Type::DATE => Value::Int(int4(bytes)? + EPOCH_DAYS),
        Type::TIMESTAMP | Type::TIMESTAMPTZ => {
            Value::Int(i64::from_be_bytes(take(bytes)?).saturating_add(EPOCH_DAYS * DAY))
        }
        Type::BYTEA => Value::Bytes(std::mem::take(bytes).to_vec()),
        Type::UUID => text::uuid(take(bytes)?),
        Type::JSONB if take(bytes)? == [1] => return read_part(bytes, Type::TEXT),
        _ if ty.or_text().is_text() || ty == Type::JSON => Value::Text(utf8(std::mem::take(bytes))?.to_owned()),
        Type::NUMERIC => return read_numeric(bytes),
        Type::INTERVAL => {
            let (micros, days, months) = (i64::from_be_bytes(take(bytes)?), int4(bytes)?, int4(bytes)?);
            return interval::of(
                months,
                days.checked_mul(DAY).and_then(|days| days.checked_add(micros)).ok_or_else(damaged)?,
            );
        }
        _ => {
            return read_array(
                bytes,
                ty.element().ok_or_else(|| Error::unsupported(format!("the type {ty} in binary")))?,
            );
        }
    };
    match (value, ty.own()) {
        (Value::Int(number), own) if !own.holds(number) || ty == Type::TIME && !(0..DAY).contains(&number) => {
            Err(damaged())
        }
        typed => Ok(typed),
    }
}

fn read_array(bytes: &mut &[u8], element: Type) -> Result<Typed> {
    let (dimensions, _has_nulls, oid) = (int4(bytes)?, int4(bytes)?, int4(bytes)?);
    let (count, _first) = match dimensions {
        0 => (0, 1),
        1 if oid == i64::from(element.0) => (int4(bytes)?, int4(bytes)?),
        2.. => return Err(Error::unsupported("an array of several dimensions")),
        _ => return Err(damaged()),
    };
    let next = |_| {
        let length = usize::try_from(int4(bytes)?).ok();
        decode(length.map(|length| bytes.split_off(..length).ok_or_else(damaged)).transpose()?, element, true)
    };
    array((0..count).map(next).collect::<Result<_>>()?, element)
}

/// A numeric has groups of four digits. Its weight is the power of 10,000 of the first.
fn read_numeric(bytes: &mut &[u8]) -> Result<Typed> {
    let mut word = || take(bytes).map(u16::from_be_bytes);
    let (count, weight, sign, scale) = (word()?, word()?.cast_signed(), word()?, usize::from(word()?).min(39));
    let groups = (0..count).map(|_| word()).collect::<Result<Vec<_>>>()?;
    if sign & !NEGATIVE != 0 || weight > 9 || groups.iter().any(|group| *group > 9_999) {
        return Err(damaged());
    }
    let group = |power: i16| {
        let at = usize::try_from(weight.saturating_sub(power)).ok();
        format!("{:04}", at.and_then(|at| groups.get(at)).unwrap_or(&0))
    };
    let [whole, fraction] = [0..=weight.max(0), -10..=-1].map(|powers| String::from_iter(powers.rev().map(group)));
    let text = format!("{}{whole}.{}", if sign == NEGATIVE { "-" } else { "" }, &fraction[..scale]);
    text::read(text.trim_end_matches('.'), Type::NUMERIC)
}

fn write_numeric(out: &mut BytesMut, text: &str) {
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let [before, after] = [whole, fraction].map(|part| part.len().next_multiple_of(4));
    let group = |digits: &[u8]| digits.iter().fold(0, |group, digit| group * 10 + u16::from(digit - b'0'));
    let groups: Vec<u16> = format!("{whole:0>before$}{fraction:0<after$}").as_bytes().chunks(4).map(group).collect();
    let start = groups.iter().position(|group| *group != 0).unwrap_or(0);
    let end = groups.iter().rposition(|group| *group != 0).map_or(0, |last| last + 1);
    out.put_u16((end - start) as u16);
    out.put_i16((before / 4) as i16 - 1 - start as i16);
    out.put_u16(if text.starts_with('-') { NEGATIVE } else { 0 });
    out.put_u16(fraction.len() as u16);
    groups[start..end].iter().for_each(|group| out.put_u16(*group));
}

pub(super) fn write(out: &mut BytesMut, value: &Value, ty: Type, own: &SqlType) {
    match (value, ty) {
        (Value::Bool(value), _) => out.put_u8((*value).into()),
        (_, Type::NUMERIC) => write_numeric(out, &to_text(value, own)),
        (Value::Int(days), Type::DATE) => out.put_i32((days - EPOCH_DAYS) as i32),
        (Value::Int(micros), Type::TIMESTAMP | Type::TIMESTAMPTZ) => {
            out.put_i64(micros.saturating_sub(EPOCH_DAYS * DAY))
        }
        (Value::Int(size), Type::INTERVAL) => {
            let (months, micros) = if *own == SqlType::IntervalMonth { (*size, 0) } else { (0, *size) };
            out.put_i64(micros % DAY);
            out.put_i32((micros / DAY) as i32);
            out.put_i32(months as i32);
        }
        (Value::Int(number), Type::INT2) => out.put_i16(*number as i16),
        (Value::Int(number), Type::INT8 | Type::TIME) => out.put_i64(*number),
        (Value::Int(number), _) => out.put_i32(*number as i32),
        (Value::Float(number), Type::FLOAT4) => out.put_f32(*number as f32),
        (Value::Float(number), _) => out.put_f64(*number),
        (Value::Bytes(bytes), _) => out.put_slice(bytes),
        (Value::Text(text), Type::CHAR) => out.put_u8(text.bytes().next().unwrap_or(0)),
        (Value::List(values), _) => {
            let element = ty.element().unwrap_or(Type::TEXT);
            out.put_u32((!values.is_empty()).into());
            out.put_u32(values.iter().any(Value::is_null).into());
            out.put_u32(element.0);
            if !values.is_empty() {
                out.put_u32(values.len() as u32);
                out.put_u32((!ty.is_vector()).into());
            }
            values.iter().for_each(|value| framed(out, value, |out| write(out, value, element, element_of(own))));
        }
        _ => out.put_slice(to_text(value, own).as_bytes()),
    }
}
