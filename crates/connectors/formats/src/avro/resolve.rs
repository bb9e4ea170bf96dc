//! Resolves a value of the library from the writer's schema to the reader's.
//!
//! The library alone would choose the first branch of a union whose fields fit, whatever its name. So it gets only the
//! values that have no parts, and defaults.

use super::binary::Room;
use super::codec::unfit;
use apache_avro::Schema;
use apache_avro::schema::{NamesRef, RecordField, RecordSchema};
use apache_avro::types::Value;
use keystead_stream::Result;

/// The named types of both schemas.
pub(super) struct Resolver<'a> {
    pub(super) written: &'a NamesRef<'a>,
    pub(super) own: &'a NamesRef<'a>,
    /// For defaults, which the input does not have.
    pub(super) room: &'a Room,
}

impl Resolver<'_> {
    /// The value's depth, which was checked, bounds the recursion.
    pub(super) fn resolve(&self, value: Value, written: &Schema, own: &Schema) -> Result<Value> {
        let has_choice = |schema| branches(schema).iter().filter(|it| it.name().is_some()).count() > 1;
        let (value, branch) = match value {
            Value::Union(at, value) => (*value, &branches(written)[at as usize]),
            value => (value, written),
        };
        let branch = defined(branch, self.written);
        let find = |rule: &dyn Fn(&Schema) -> bool| branches(own).iter().position(|it| rule(defined(it, self.own)));
        let at = match (branch.name(), &value) {
            (Some(name), _) if has_choice(written) || has_choice(own) => find(&|it| it.name() == Some(name))
                .or_else(|| find(&|it| it.aliases().into_iter().flatten().any(|it| it.name() == name.name())))
                .or_else(|| find(&|it| it.name().is_some_and(|it| it.name() == name.name())))
                .ok_or_else(|| unfit(format!("the schema lacks the type {name}")))?,
            (_, Value::Record(_) | Value::Array(_) | Value::Map(_)) => {
                find(&|it| std::mem::discriminant(it) == std::mem::discriminant(branch))
                    .ok_or_else(|| unfit("the schema has another type for a record, array or map"))?
            }
            _ => return self.single(value, own),
        };
        let value = match (value, branch, defined(&branches(own)[at], self.own)) {
            (Value::Record(values), Schema::Record(written), Schema::Record(own)) => {
                self.record(values, written, own)?
            }
            (Value::Array(items), Schema::Array(written), Schema::Array(own)) => {
                let item = |item| self.resolve(item, &written.items, &own.items);
                Value::Array(items.into_iter().map(item).collect::<Result<_>>()?)
            }
            (Value::Map(entries), Schema::Map(written), Schema::Map(own)) => {
                let entry = |(key, value)| Ok((key, self.resolve(value, &written.types, &own.types)?));
                Value::Map(entries.into_iter().map(entry).collect::<Result<_>>()?)
            }
            (value, _, own) => self.single(value, own)?,
        };
        Ok(if let Schema::Union(_) = own { Value::Union(at as u32, Box::new(value)) } else { value })
    }

    fn record(&self, mut values: Vec<(String, Value)>, written: &RecordSchema, own: &RecordSchema) -> Result<Value> {
        let field = |field: &RecordField| {
            let value = match values.iter().position(|(name, _)| *name == field.name) {
                Some(at) => {
                    let value = std::mem::replace(&mut values[at].1, Value::Null);
                    self.resolve(value, &written.fields[at].schema, &field.schema)?
                }
                None => self.room.take(1).and_then(|()| self.default(field))?,
            };
            Ok((field.name.clone(), value))
        };
        own.fields.iter().map(field).collect::<Result<_>>().map(Value::Record)
    }

    fn default(&self, field: &RecordField) -> Result<Value> {
        let lacks = || unfit(format!("the writer lacks the field {}, which has no default", field.name));
        let (json, mut failure) = (field.default.as_ref().ok_or_else(lacks)?, None);
        for (branch, at) in branches(&field.schema).iter().zip(0..) {
            let value = match (json.as_str(), defined(branch, self.own)) {
                // The library would take the text's UTF-8.
                (Some(text), Schema::Bytes | Schema::Fixed(_)) => {
                    Value::Bytes(text.chars().map(u8::try_from).collect::<Result<_, _>>().map_err(unfit)?)
                }
                _ => Value::try_from(json.clone()).map_err(unfit)?,
            };
            match (value.resolve_with_names(branch, self.own), &field.schema) {
                (Ok(value), Schema::Union(_)) => return Ok(Value::Union(at, Box::new(value))),
                (Ok(value), _) => return Ok(value),
                (Err(error), _) => failure = Some(error),
            }
        }
        Err(failure.map_or_else(lacks, unfit))
    }

    fn single(&self, value: Value, own: &Schema) -> Result<Value> {
        if let Value::Double(number) = value
            && !(number.is_nan() || f64::from(number as f32) == number)
            && !branches(own).iter().any(|it| matches!(it, Schema::Double))
        {
            return Err(unfit(format!("the floating-point number {number:?} needs a double")));
        }
        value.resolve_with_names(own, self.own).map_err(unfit)
    }
}

fn branches(schema: &Schema) -> &[Schema] {
    if let Schema::Union(union) = schema { union.variants() } else { std::slice::from_ref(schema) }
}

fn defined<'a>(schema: &'a Schema, names: &NamesRef<'a>) -> &'a Schema {
    if let Schema::Ref { name } = schema { names.get(name).copied().unwrap_or(schema) } else { schema }
}
