//! Resolves a writer's schema to columns once, and then reads values by that plan. The columns bound the recursion.

use super::{defaults, is_bare, names};
use crate::avro::binary::{Input, damaged};
use crate::avro::schema::{Field, Id, Meaning, Node, Schema};
use crate::errors::{bad, in_column};
use crate::rows::scalar::{self, Scalar, unreadable};
use crate::rows::{Expansion, expect_all, expect_any, pair};
use keystead_sql_types::data::{Column, Row, SqlType, Value};
use keystead_stream::{Error, Result};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) struct Reader {
    pub(super) schema: Arc<Schema>,
    step: Step,
    ty: SqlType,
    is_bare: bool,
}

enum Step {
    Null,
    Skip(Id),
    Scalar(Id),
    Array(Box<Step>),
    Map(Box<Step>),
    /// A branch that does not fit is an error only where a value has it.
    Union(Vec<Result<Step>>),
    /// For each of the writer's fields its column, if it is read; and the row before any is.
    Record(Vec<(Option<usize>, Step)>, Row),
}

impl Reader {
    /// `given` supplies defaults and aliases.
    pub(super) fn new(writer: Arc<Schema>, given: Option<&Schema>, columns: &[Column]) -> Result<Reader> {
        let is_bare = columns.len() == 1 && is_bare(&writer);
        let ty = if is_bare { columns[0].ty.clone() } else { SqlType::Row(columns.to_vec()) };
        let mut planner = Planner { writer: &writer, given, expansion: Expansion::default() };
        let step = planner.step(writer.root, given.map(|given| given.root), &ty)?;
        Ok(Reader { schema: writer, step, ty, is_bare })
    }

    /// For messages that all have this schema, so that a column without a field is a mistake.
    pub(super) fn of_only_version(schema: Arc<Schema>, columns: &[Column]) -> Result<Reader> {
        if let Node::Record(_, fields) = &schema[schema.root] {
            let pairs =
                pair(columns, &names(fields), |column, field| fields[field].aliases.contains(&columns[column].name));
            expect_all(&pairs, columns, &names(fields))?;
        }
        Reader::new(schema, None, columns)
    }

    pub(super) fn read(&self, bytes: &[u8]) -> Result<Row> {
        let mut input = Input::new(bytes);
        let value = self.step.read(&self.schema, &self.ty, &mut input)?;
        input.end()?;
        match value {
            value if self.is_bare => Ok(vec![value]),
            Value::List(row) => Ok(row),
            _ => Err(bad("the Avro value is null, but a record is required", "correct the producer")),
        }
    }
}

struct Planner<'a> {
    writer: &'a Schema,
    given: Option<&'a Schema>,
    expansion: Expansion,
}

impl<'a> Planner<'a> {
    /// `own` is the same place in the given schema.
    fn step(&mut self, id: Id, own: Option<Id>, ty: &SqlType) -> Result<Step> {
        self.expansion.add(1)?;
        let node = &self.writer[id];
        let counterpart = self.counterpart(node, own);
        let inner = if let Some(Node::Array(inner) | Node::Map(inner)) = counterpart { Some(*inner) } else { None };
        Ok(match (node, ty) {
            (_, SqlType::Null) => Step::Skip(id),
            (Node::Null, _) => Step::Null,
            (Node::Union(branches), _) => {
                let steps = branches.iter().map(|branch| self.step(*branch, own, ty)).collect();
                // An exceeded limit is not the fault of one branch.
                self.expansion.add(0).map(|()| Step::Union(steps))?
            }
            (Node::Array(item), SqlType::Array(element)) => Step::Array(Box::new(self.step(*item, inner, element)?)),
            (Node::Map(value), SqlType::Map(..) | SqlType::Multiset(_)) => {
                Step::Map(Box::new(self.step(*value, inner, ty.entry()[1])?))
            }
            (Node::Record(_, fields), SqlType::Row(columns)) => {
                self.record(fields, if let Some(Node::Record(_, own)) = counterpart { own } else { &[] }, columns)?
            }
            (Node::Array(_) | Node::Map(_) | Node::Record(..), _) if !self.writer.is_variable_decimal(id) => {
                return Err(unreadable(&format!("an Avro {}", node.name()), ty));
            }
            _ => Step::Scalar(id),
        })
    }

    /// The branch of `own` that is of the same kind as a node; of several records, that with its name.
    fn counterpart(&self, node: &Node, own: Option<Id>) -> Option<&'a Node> {
        let given = self.given?;
        let mut alike =
            Vec::from_iter(given.branches(own?).into_iter().map(|id| &given[id]).filter(|it| it.name() == node.name()));
        if alike.len() > 1 {
            alike.retain(|it| matches!((it, node), (Node::Record(a, _), Node::Record(b, _)) if a == b));
        }
        alike.pop()
    }

    fn record(&mut self, fields: &[Field], own: &[Field], columns: &[Column]) -> Result<Step> {
        self.expansion.add(fields.len() + columns.len())?;
        let own = Vec::from_iter(pair(columns, &names(own), |_, _| false).into_iter().map(|at| Some(&own[at?])));
        let pairs = pair(columns, &names(fields), |column, field| {
            fields[field].aliases.contains(&columns[column].name)
                || own[column].is_some_and(|own| own.aliases.contains(&fields[field].name))
        });
        expect_any(&pairs, &names(fields))?;
        let mut steps = Vec::from_iter(fields.iter().map(|field| (None, Step::Skip(field.node))));
        let mut start = vec![Value::Null; columns.len()];
        for (at, Column { name, ty, .. }) in columns.iter().enumerate().filter(|(_, it)| it.ty != SqlType::Null) {
            let located = |error| in_column(error, name);
            if let Some(field) = pairs[at] {
                steps[field] =
                    (Some(at), self.step(fields[field].node, own[at].map(|own| own.node), ty).map_err(located)?);
            } else if let Some((given, own)) = self.given.zip(own[at]) {
                start[at] = default(given, own, ty).map_err(located)?;
            }
        }
        Ok(Step::Record(steps, start))
    }
}

fn default(schema: &Schema, field: &Field, ty: &SqlType) -> Result<Value> {
    let bytes = defaults::encoded(schema, field)?;
    let bytes =
        bytes.ok_or_else(|| bad("the writer's schema lacks the field", "give it a default in the table's schema"))?;
    let step = Planner { writer: schema, given: None, expansion: Expansion::default() }.step(field.node, None, ty)?;
    step.read(schema, ty, &mut Input::new(&bytes))
}

impl Step {
    fn read(&self, schema: &Schema, ty: &SqlType, input: &mut Input<'_>) -> Result<Value> {
        input.count_value()?;
        match self {
            Step::Null => Ok(Value::Null),
            Step::Skip(id) => input.skip(schema, *id, 0).map(|()| Value::Null),
            Step::Scalar(id) => read_scalar(&schema[*id], ty, input),
            Step::Union(branches) => input.choice(branches)?.as_ref().map_err(Error::clone)?.read(schema, ty, input),
            Step::Array(item) => {
                let (element, mut items) = (if let SqlType::Array(element) = ty { element } else { ty }, Vec::new());
                input.items(|input| item.read(schema, element, input).map(|item| items.push(item)))?;
                Ok(Value::List(items))
            }
            Step::Map(step) => {
                let ([key, value], mut entries) = (ty.entry(), BTreeMap::new());
                input.items(|input| {
                    entries.insert(Scalar::Text(input.text()?).to_sql(key)?, step.read(schema, value, input)?);
                    Ok(())
                })?;
                scalar::map(entries, ty)
            }
            Step::Record(fields, start) => {
                // Columns that the writer lacks take memory too.
                input.room.take(start.len().saturating_sub(fields.len()))?;
                let (columns, mut row) = (ty.fields(), start.clone());
                for (at, step) in fields {
                    match *at {
                        Some(at) => {
                            row[at] = step
                                .read(schema, &columns[at].ty, input)
                                .map_err(|error| in_column(error, &columns[at].name))?
                        }
                        None => drop(step.read(schema, ty, input)?),
                    }
                }
                Ok(Value::List(row))
            }
        }
    }
}

#[inline]
fn read_scalar(node: &Node, ty: &SqlType, input: &mut Input<'_>) -> Result<Value> {
    let number = |number, meaning: &Meaning| match *meaning {
        Meaning::Date => Scalar::Date(number),
        Meaning::Time(unit) => Scalar::Time(number, unit),
        Meaning::Timestamp(unit) => Scalar::Timestamp(number, unit),
        _ => Scalar::Int(number),
    };
    let scalar = match node {
        Node::Boolean => match input.array()? {
            [byte @ (0 | 1)] => Scalar::Bool(byte == 1),
            _ => return Err(damaged("a boolean is neither 0 nor 1")),
        },
        Node::Int(meaning) => number(input.int()?.into(), meaning),
        Node::Long(meaning) => number(input.long()?, meaning),
        Node::Float => Scalar::Float(f32::from_le_bytes(input.array()?).into()),
        Node::Double => Scalar::Float(f64::from_le_bytes(input.array()?)),
        Node::Bytes(size, Meaning::Decimal { scale, .. }) if *ty != SqlType::Bytes => {
            Scalar::decimal(input.bytes(*size)?, *scale)?
        }
        Node::Bytes(Some(16), Meaning::Uuid) if *ty == SqlType::String => {
            return Ok(Value::Text(apache_avro::Uuid::from_bytes(input.array()?).to_string()));
        }
        Node::Bytes(size, _) => Scalar::Bytes(input.bytes(*size)?),
        Node::String(_) => Scalar::Text(input.text()?),
        Node::Enum(symbols) => Scalar::Text(input.choice(symbols)?.as_str()),
        // The only other scalar is Debezium's decimal of variable scale.
        _ => input.int().and_then(|scale| Scalar::decimal(input.bytes(None)?, scale))?,
    };
    scalar.to_sql(ty)
}
