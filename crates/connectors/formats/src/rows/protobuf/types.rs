//! Matches the fields of a message type to columns, and makes columns of them.

use crate::errors::{in_column, invalid};
use crate::rows::scalar::mismatch;
use crate::rows::{Expansion, expect_all, expect_any, pair, underivable};
use keystead_sql_types::data::{Column, SqlType};
use keystead_stream::Result;
use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};

/// The days from the year 1 to 1970, as chrono counts them.
pub(super) const EPOCH_DAYS: i64 = 719_163;

pub(super) struct Binding {
    pub(super) message: MessageDescriptor,
    /// In the order of their numbers.
    pub(super) fields: Vec<Bound>,
    /// A required field without a column.
    pub(super) lacking: Option<FieldDescriptor>,
}

pub(super) struct Bound {
    pub(super) column: usize,
    pub(super) field: FieldDescriptor,
    /// Of a map's keys.
    pub(super) key: Option<Form>,
    /// Of the value, or of each element.
    pub(super) form: Form,
}

pub(super) enum Form {
    Plain(Kind),
    /// These are messages that stand for one value.
    Wrapper(Kind),
    Timestamp,
    Date,
    Time,
    Decimal,
    Row(Binding),
}

impl Binding {
    /// `is_own` says that the type is the table's, and not one of many versions.
    pub(super) fn new(message: &MessageDescriptor, columns: &[Column], is_own: bool) -> Result<Binding> {
        let all = Vec::from_iter(message.fields());
        let names = Vec::from_iter(all.iter().map(FieldDescriptor::name));
        let pairs = pair(columns, &names, |_, _| false);
        if is_own { expect_all(&pairs, columns, &names) } else { expect_any(&pairs, &names) }?;
        let mut fields = Vec::new();
        for (column, Column { name, ty, .. }) in columns.iter().enumerate().filter(|(_, it)| it.ty != SqlType::Null) {
            if let Some(field) = pairs[column].map(|at| all[at].clone()) {
                let (key, form) = forms(&field, ty, is_own).map_err(|error| in_column(error, name))?;
                fields.push(Bound { column, field, key, form });
            }
        }
        fields.sort_by_key(|bound| bound.field.number());
        let lacking = message
            .fields()
            .find(|it| it.cardinality() == Cardinality::Required && fields.iter().all(|bound| bound.field != *it));
        Ok(Binding { message: message.clone(), fields, lacking })
    }

    /// Decodes with the writer's type if a field that is read has another kind there. An `int64` that is decoded as
    /// an `int32` would silently lose its high bits.
    pub(super) fn reading(self, written: MessageDescriptor) -> Binding {
        if self.agrees_with(&written) { self } else { Binding { message: written, ..self } }
    }

    fn agrees_with(&self, written: &MessageDescriptor) -> bool {
        self.fields.iter().all(|Bound { field, key, form, .. }| {
            written.get_field(field.number()).is_none_or(|other| match key.as_ref().zip(entry(&other)) {
                Some((key, (keys, values))) => key.agrees_with(&keys) && form.agrees_with(&values),
                // Of a repeated field, a single one would keep only the last value.
                None => key.is_some() || (form.agrees_with(&other.kind()) && (field.is_list() || !other.is_list())),
            })
        })
    }
}

/// The kinds of a map's keys and values.
fn entry(field: &FieldDescriptor) -> Option<(Kind, Kind)> {
    let entry = field.kind().as_message().filter(|_| field.is_map())?.clone();
    Some((entry.get_field(1)?.kind(), entry.get_field(2)?.kind()))
}

fn forms(field: &FieldDescriptor, ty: &SqlType, is_own: bool) -> Result<(Option<Form>, Form)> {
    let form = |kind: Kind, ty: &SqlType| match (&kind, ty) {
        (Kind::Message(message), SqlType::Row(columns)) => Binding::new(message, columns, is_own).map(Form::Row),
        _ => Form::of(&kind).filter(|form| form.takes(ty)).ok_or_else(|| mismatch(ty, &format!("{kind:?}"))),
    };
    match (entry(field), ty) {
        _ if field.is_group() => Err(invalid("Protobuf's groups are not supported", "leave the column out")),
        (Some((key, value)), SqlType::Map(keys, values)) => Ok((Some(form(key, keys)?), form(value, values)?)),
        (Some(_), _) => Err(mismatch(ty, "map")),
        (None, SqlType::Array(element)) if field.is_list() => Ok((None, form(field.kind(), element)?)),
        _ if field.is_list() => Err(mismatch(ty, "repeated field")),
        _ => Ok((None, form(field.kind(), ty)?)),
    }
}

impl Form {
    /// `None` for a message that can only be a row.
    fn of(kind: &Kind) -> Option<Form> {
        let Kind::Message(message) = kind else { return Some(Form::Plain(kind.clone())) };
        Some(match message.full_name() {
            "google.protobuf.Timestamp" => Form::Timestamp,
            "google.type.Date" => Form::Date,
            "google.type.TimeOfDay" => Form::Time,
            "confluent.type.Decimal" => Form::Decimal,
            _ if message.parent_file().name() == "google/protobuf/wrappers.proto" => {
                Form::Wrapper(message.get_field(1)?.kind())
            }
            _ => return None,
        })
    }

    fn agrees_with(&self, written: &Kind) -> bool {
        match (self, written) {
            (Form::Plain(Kind::Enum(_) | Kind::Int32), Kind::Enum(_) | Kind::Int32) => true,
            (Form::Plain(Kind::Bytes), Kind::Message(_)) => true,
            (Form::Plain(own), _) => own == written,
            (Form::Wrapper(own), Kind::Message(message)) => message.get_field(1).is_none_or(|it| it.kind() == *own),
            (Form::Row(binding), Kind::Message(message)) => binding.agrees_with(message),
            _ => true,
        }
    }

    /// The type of a single value.
    fn sql_type(&self) -> SqlType {
        match self {
            Form::Plain(kind) | Form::Wrapper(kind) => match kind {
                Kind::Bool => SqlType::Boolean,
                Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => SqlType::Int,
                Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => SqlType::BigInt,
                Kind::Uint64 | Kind::Fixed64 => SqlType::Decimal(20, 0),
                Kind::Float => SqlType::Float,
                Kind::Double => SqlType::Double,
                Kind::String | Kind::Enum(_) => SqlType::String,
                Kind::Bytes | Kind::Message(_) => SqlType::Bytes,
            },
            Form::Timestamp => SqlType::Timestamp(6),
            Form::Date => SqlType::Date,
            Form::Time => SqlType::Time,
            Form::Decimal => SqlType::Decimal(38, 18),
            Form::Row(_) => SqlType::Null,
        }
    }

    fn takes(&self, ty: &SqlType) -> bool {
        match (self.sql_type(), ty) {
            (SqlType::Timestamp(_), SqlType::Timestamp(_)) | (SqlType::Float, SqlType::Double) => true,
            _ if matches!(self, Form::Plain(Kind::Enum(_))) && ty.is_integer() => true,
            (own, _) => own == *ty || (own.digits().is_some() && ty.digits().is_some()),
        }
    }
}

pub(super) fn columns_of(message: &MessageDescriptor) -> Result<Vec<Column>> {
    columns(message, 0, &mut Expansion::default())
}

fn columns(message: &MessageDescriptor, depth: usize, expansion: &mut Expansion) -> Result<Vec<Column>> {
    if message.fields().len() == 0 {
        return Err(underivable("a message has no fields"));
    }
    let mut single = |kind: Kind| {
        expansion.enter(depth + 1)?;
        match (Form::of(&kind), &kind) {
            (None, Kind::Message(message)) => columns(message, depth + 1, expansion).map(SqlType::Row),
            (form, _) => Ok(form.map_or(SqlType::Null, |form| form.sql_type())),
        }
    };
    let mut ty = |field: &FieldDescriptor| match entry(field) {
        Some((key, value)) => Ok(SqlType::Map(Box::new(single(key)?), Box::new(single(value)?))),
        None if field.is_list() => Ok(SqlType::Array(Box::new(single(field.kind())?))),
        None => single(field.kind()),
    };
    message
        .fields()
        .map(|it| Ok(Column::new(it.name(), ty(&it).map_err(|error| in_column(error, it.name()))?)))
        .collect()
}
