//! Carries errors through DataFusion, and rewords its own.

use crate::syntax::{invalid, refuse, unknown};
use datafusion::common::{DataFusionError, SchemaError, Span};
use keystead_stream::Error;
use std::fmt;

#[derive(Debug)]
struct Carried(Error);

impl fmt::Display for Carried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl std::error::Error for Carried {}

pub(crate) fn carry(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(Carried(error)))
}

pub(super) fn position(span: Span) -> String {
    format!("line {}, column {}", span.start.line, span.start.column)
}

/// Turns an error of DataFusion's planner into one with a cause, a position and a remedy.
pub fn explain_error(error: DataFusionError) -> Error {
    let first = error.iter().next().unwrap_or(&error);
    let mut span = first.diagnostic().and_then(|diagnostic| diagnostic.span);
    let explained = match first.find_root() {
        DataFusionError::External(external) => match external.downcast_ref::<Carried>() {
            Some(Carried(error)) => return error.clone(),
            None => invalid(external.to_string()),
        },
        DataFusionError::SchemaError(error, _) => {
            if let SchemaError::FieldNotFound { field, .. } | SchemaError::AmbiguousReference { field } = &**error {
                span = span.or(field.spans().first());
            }
            schema_error(error)
        }
        DataFusionError::NotImplemented(message) => invalid(format!("not supported: {}", first_line(message))),
        DataFusionError::Plan(message) | DataFusionError::Internal(message) => plan_error(message),
        other => plan_error(&other.message()),
    };
    match span {
        Some(span) if span.start.line > 0 => explained.at(position(span)),
        _ => explained,
    }
}

fn schema_error(error: &SchemaError) -> Error {
    match error {
        SchemaError::FieldNotFound { field, valid_fields } => {
            let name = |column: &datafusion::common::Column| match field.relation {
                Some(_) => column.flat_name(),
                None => column.name.clone(),
            };
            let valid: Vec<String> = valid_fields.iter().map(name).filter(|name| !name.contains('$')).collect();
            unknown("column", &name(field), valid.iter().map(String::as_str)).at(&field.name)
        }
        SchemaError::AmbiguousReference { field } => {
            refuse(format!("the column `{}` is ambiguous", field.name), "put its table's name or alias before it")
        }
        SchemaError::DuplicateQualifiedField { name, .. } | SchemaError::DuplicateUnqualifiedField { name } => {
            refuse(format!("there are two columns `{name}`"), "give the column or its table another name with AS")
        }
    }
}

fn plan_error(message: &str) -> Error {
    if let Some(name) = message.strip_prefix("Invalid function '").and_then(|rest| rest.split('\'').next()) {
        // `Resolver` adds the suggestion: DataFusion offers the nearest name however far it is.
        return invalid(format!("{NO_FUNCTION}{name}`"));
    }
    if message.contains("must appear in the GROUP BY clause")
        && let Some(column) = message.split('"').nth(1)
    {
        let cause = format!("the column `{column}` is neither grouped nor aggregated");
        let name = column.rsplit('.').next().unwrap_or(column);
        return refuse(cause, "add it to GROUP BY, or put it into an aggregate function").at(name);
    }
    invalid(first_line(message))
}

pub(super) const NO_FUNCTION: &str = "there is no function `";

/// DataFusion appends lists of signatures and dumps of trees.
fn first_line(message: &str) -> String {
    message.lines().next().unwrap_or_default().trim_end_matches(['.', ' ']).chars().take(400).collect()
}
