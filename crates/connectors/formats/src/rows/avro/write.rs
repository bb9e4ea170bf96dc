//! Matches columns to a schema once, and then writes rows by that plan.

use super::{defaults, is_bare, names};
use crate::avro::binary::{put_bytes, put_long};
use crate::avro::schema::{Field, Id, MICROS, Meaning, Node, Schema};
use crate::errors::{in_column, invalid};
use crate::rows::scalar::{canonical, decimal_bytes, mismatch, rescale, unwritable};
use crate::rows::{Expansion, expect_all, pair};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_stream::Result;
use std::sync::Arc;

pub(super) struct Writer {
    pub(super) schema: Arc<Schema>,
    step: Step,
    ty: SqlType,
    is_bare: bool,
}

struct Step(Id, Shape);

enum Shape {
    Scalar,
    /// Of an array or map.
    Items(Box<Step>),
    /// The indexes of null, and of the branches that the column matches. The first that holds a value gets it.
    Union(Option<usize>, Vec<(usize, Step)>),
    Record(Vec<Member>),
}

enum Member {
    Column(usize, Step),
    Default(Vec<u8>),
}

impl Writer {
    pub(super) fn new(schema: Arc<Schema>, columns: &[Column]) -> Result<Writer> {
        let is_bare = columns.len() == 1 && is_bare(&schema);
        let ty = if is_bare { columns[0].ty.clone() } else { SqlType::Row(columns.to_vec()) };
        Ok(Writer { step: plan(&schema, schema.root, &ty, &mut Expansion::default())?, schema, ty, is_bare })
    }

    pub(super) fn write(&self, row: &[Value], out: &mut Vec<u8>) -> Result<()> {
        match (&self.step.1, row) {
            (_, [value]) if self.is_bare => self.put(&self.step, value, &self.ty, out),
            (Shape::Record(members), _) => self.put_record(members, row, self.ty.fields(), out),
            _ => self.put(&self.step, &Value::List(row.to_vec()), &self.ty, out),
        }
    }

    fn put_record(&self, members: &[Member], row: &[Value], columns: &[Column], out: &mut Vec<u8>) -> Result<()> {
        for member in members {
            match member {
                Member::Default(bytes) => out.extend_from_slice(bytes),
                Member::Column(at, step) => {
                    let Column { name, ty, .. } = &columns[*at];
                    self.put(step, &row[*at], ty, out).map_err(|error| in_column(error, name))?;
                }
            }
        }
        Ok(())
    }

    fn put(&self, Step(id, shape): &Step, value: &Value, ty: &SqlType, out: &mut Vec<u8>) -> Result<()> {
        let unfit = || unwritable(value, ty, self.schema[*id].name());
        match (shape, value) {
            (Shape::Scalar, _) => put_scalar(&self.schema[*id], value, ty, out).ok_or_else(unfit)?,
            (Shape::Union(Some(null), _), Value::Null) => put_long(out, *null as i64),
            (Shape::Union(_, branches), _) => {
                let (start, mut failure) = (out.len(), None);
                for (index, step) in branches {
                    put_long(out, *index as i64);
                    let Err(error) = self.put(step, value, ty, out) else { return Ok(()) };
                    failure = Some(error);
                    out.truncate(start);
                }
                return Err(failure.unwrap_or_else(unfit));
            }
            (Shape::Record(members), Value::List(row)) => self.put_record(members, row, ty.fields(), out)?,
            (Shape::Items(_), Value::List(parts)) if parts.is_empty() => out.push(0),
            (Shape::Items(step), Value::List(parts)) => {
                if let SqlType::Array(element) = ty {
                    put_long(out, parts.len() as i64);
                    parts.iter().try_for_each(|item| self.put(step, item, element, out))?;
                } else {
                    put_long(out, parts.len() as i64 / 2);
                    for entry in parts.chunks(2) {
                        let [Value::Text(key), value] = entry else { return Err(unfit()) };
                        put_bytes(out, key.as_bytes());
                        self.put(step, value, ty.entry()[1], out)?;
                    }
                }
                out.push(0);
            }
            _ => return Err(unfit()),
        }
        Ok(())
    }
}

fn plan(schema: &Schema, id: Id, ty: &SqlType, expansion: &mut Expansion) -> Result<Step> {
    expansion.add(1)?;
    let shape = match (&schema[id], ty) {
        (Node::Union(branches), _) => {
            let null = branches.iter().position(|branch| matches!(schema[*branch], Node::Null));
            let (mut steps, mut failure) = (Vec::new(), None);
            for (index, branch) in branches.iter().enumerate().filter(|(index, _)| Some(*index) != null) {
                match plan(schema, *branch, ty, expansion) {
                    Ok(step) => steps.push((index, step)),
                    Err(error) => failure = Some(error),
                }
            }
            if steps.iter().filter(|(_, step)| matches!(step.1, Shape::Record(_))).count() > 1 {
                let remedy = "give a schema with only one of them, or declare a field that the others lack";
                return Err(invalid("the row matches several records of a union", remedy));
            }
            match failure {
                Some(error) if steps.is_empty() => return Err(error),
                _ => Shape::Union(null, steps),
            }
        }
        (Node::Array(item), SqlType::Array(element)) => {
            Shape::Items(Box::new(plan(schema, *item, element, expansion)?))
        }
        (Node::Map(value), _) if *ty.entry()[0] == SqlType::String => {
            Shape::Items(Box::new(plan(schema, *value, ty.entry()[1], expansion)?))
        }
        (Node::Record(_, fields), SqlType::Row(columns)) => Shape::Record(members(schema, fields, columns, expansion)?),
        (node, _) if takes(node, ty) => Shape::Scalar,
        (node, _) => return Err(mismatch(ty, node.name())),
    };
    Ok(Step(id, shape))
}

fn members(schema: &Schema, fields: &[Field], columns: &[Column], expansion: &mut Expansion) -> Result<Vec<Member>> {
    expansion.add(fields.len())?;
    let pairs = pair(columns, &names(fields), |column, field| fields[field].aliases.contains(&columns[column].name));
    expect_all(&pairs, columns, &names(fields))?;
    let mut member = |index: usize, field: &Field| match pairs.iter().position(|it| *it == Some(index)) {
        Some(at) => Ok(Member::Column(at, plan(schema, field.node, &columns[at].ty, expansion)?)),
        None => (defaults::encoded(schema, field)?.map(Member::Default))
            .ok_or_else(|| invalid("the schema's field has neither a column nor a default", "add one of them")),
    };
    fields
        .iter()
        .enumerate()
        .map(|(index, field)| member(index, field).map_err(|error| in_column(error, &field.name)))
        .collect()
}

fn takes(node: &Node, ty: &SqlType) -> bool {
    use SqlType as Sql;
    match node {
        Node::Null => true,
        Node::Boolean => *ty == Sql::Boolean,
        Node::Int(meaning) | Node::Long(meaning) => {
            ty.is_integer()
                || matches!(
                    (meaning, ty),
                    (Meaning::Date, Sql::Date)
                        | (Meaning::Time(_), Sql::Time)
                        | (Meaning::Timestamp(_), Sql::Timestamp(_))
                )
        }
        Node::Float => *ty == Sql::Float,
        Node::Double => ty.is_float(),
        Node::Bytes(_, Meaning::Decimal { .. }) => matches!(ty, Sql::Decimal(..)),
        Node::Bytes(Some(16), Meaning::Uuid) => matches!(ty, Sql::String | Sql::Bytes),
        Node::Bytes(..) => *ty == Sql::Bytes,
        Node::String(_) | Node::Enum(_) => *ty == Sql::String,
        _ => false,
    }
}

fn put_scalar(node: &Node, value: &Value, ty: &SqlType, out: &mut Vec<u8>) -> Option<()> {
    match (node, value) {
        (Node::Null, Value::Null) => {}
        (Node::Boolean, Value::Bool(value)) => out.push((*value).into()),
        (Node::Int(meaning) | Node::Long(meaning), Value::Int(number)) => {
            let number = match *meaning {
                Meaning::Time(unit) | Meaning::Timestamp(unit) if !ty.is_integer() => match MICROS / unit {
                    0 => number.checked_mul(unit / MICROS)?,
                    micros => (number % micros == 0).then_some(number / micros)?,
                },
                _ => *number,
            };
            put_long(out, if let Node::Int(_) = node { i32::try_from(number).ok()?.into() } else { number });
        }
        (Node::Float, Value::Float(number)) => out.extend((canonical(*number) as f32).to_le_bytes()),
        (Node::Double, Value::Float(number)) => out.extend(canonical(*number).to_le_bytes()),
        (Node::Bytes(size, Meaning::Decimal { precision, scale }), Value::Decimal(digits)) => {
            let bytes = decimal_bytes(rescale(*digits, ty.digits()?.1.into(), *precision, *scale)?, *size)?;
            put_scalar(node, &Value::Bytes(bytes), ty, out)?;
        }
        (Node::Bytes(Some(16), Meaning::Uuid), Value::Text(text)) => {
            out.extend(apache_avro::Uuid::try_parse(text).ok()?.as_bytes())
        }
        (Node::Bytes(Some(size), _), Value::Bytes(bytes)) if bytes.len() == *size => out.extend_from_slice(bytes),
        (Node::Bytes(None, _), Value::Bytes(bytes)) => put_bytes(out, bytes),
        (Node::String(Meaning::Uuid), Value::Text(text)) if apache_avro::Uuid::try_parse(text).is_err() => return None,
        (Node::String(_), Value::Text(text)) => put_bytes(out, text.as_bytes()),
        (Node::Enum(symbols), Value::Text(text)) => put_long(out, symbols.iter().position(|it| it == text)? as i64),
        _ => return None,
    }
    Some(())
}
