//! Carries errors through DataFusion, and rewords its own.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, SchemaError, Span};
use keystead_sql_batch::budget::Carried;
use keystead_sql_syntax::{invalid, refuse, unknown};
use keystead_sql_types::data::SqlType;
use keystead_stream::Error;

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
        DataFusionError::NotImplemented(message) if message.starts_with("Unsupported JOIN operator") => {
            refuse("this kind of join is not supported", "use an inner, outer or cross join, with LATERAL for APPLY")
        }
        DataFusionError::NotImplemented(message) => {
            invalid(format!("not supported: {}", first_line(&readable(message))))
        }
        DataFusionError::Plan(message) | DataFusionError::Internal(message) => plan_error(&readable(message)),
        DataFusionError::SQL(error, _) => invalid(first_line(&readable(&error.to_string()))),
        other => plan_error(&without_debug_output(&other.message())),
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
            let name = without_debug_output(name);
            refuse(format!("there are two columns `{name}`"), "give the column or its table another name with AS")
        }
    }
}

fn plan_error(message: &str) -> Error {
    if let Some(name) = message.strip_prefix("Invalid function '").and_then(|rest| rest.split('\'').next()) {
        // `Resolver` adds the suggestion: DataFusion offers the nearest name however far it is.
        return invalid(format!("{NO_FUNCTION}{name}`"));
    }
    if message.contains("In/Exist/SetComparison subquery can only be used") {
        return refuse("a subquery is not supported in this clause", "select it, and use the name of that column");
    }
    if let Some(name) = message.strip_prefix("Invalid qualifier ") {
        return refuse(format!("{NO_QUALIFIER} `{name}`"), "write a name from FROM before `.*`");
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

pub(super) const NO_QUALIFIER: &str = "there is no table or ROW column";
pub(super) const NO_FUNCTION: &str = "there is no function `";

/// DataFusion appends lists of signatures and dumps of trees.
fn first_line(message: &str) -> String {
    message.lines().next().unwrap_or_default().trim_end_matches(['.', ' ']).chars().take(400).collect()
}

/// A message of DataFusion's planner without its wrappers around the cause.
fn readable(message: &str) -> String {
    const MISMATCH: &str = "No function matches the given name";
    let own = message.split_once("coercion failed with: ").and_then(|(_, cause)| cause.split(MISMATCH).next());
    let cause = own.or_else(|| message.find(MISMATCH).map(|at| &message[at..])).unwrap_or(message);
    let cause = cause.trim_start_matches("Error during planning: ").trim_start_matches("Execution error: ");
    without_debug_output(&cause.replace("Unsupported ast node in sqltorel:", "the syntax"))
}

/// Gives Arrow's types and constants their SQL form, and cuts a dump of a syntax tree behind its first word.
pub(crate) fn without_debug_output(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some(start) = rest.find(|letter: char| letter.is_ascii_uppercase()).filter(|_| text.len() < 1_000) {
        text += &rest[..start];
        rest = &rest[start..];
        let (word, after) =
            rest.split_at(rest.find(|letter: char| !letter.is_ascii_alphanumeric()).unwrap_or(rest.len()));
        let mut depth = 0;
        let closes = |letter| {
            depth += i32::from(letter == '(') - i32::from(letter == ')');
            depth == 0
        };
        let inner = after.starts_with('(').then(|| after.find(closes)).flatten().map_or("", |end| &after[..=end]);
        let whole = &rest[..word.len() + inner.len()];
        let is_name = text.ends_with(|last: char| last.is_alphanumeric() || "`'\"._".contains(last));
        let sql_type = |name: &str| SqlType::from_arrow(&name.parse::<DataType>().ok()?).ok();
        let (shown, length) = match (whole.len() < 1_000).then(|| sql_type(whole)).flatten() {
            _ if !word.contains(char::is_lowercase) => (word.to_owned(), word.len()),
            Some(ty) if !is_name && !text.is_empty() => (ty.to_string(), whole.len()),
            _ if after.starts_with(" { ") || inner.contains(" { ") => return text + word,
            _ if inner.starts_with("(\"") || !inner.is_empty() && (word == "Some" || sql_type(word).is_some()) => {
                (inner[1..inner.len() - 1].replace('"', "'"), whole.len())
            }
            _ => (word.to_owned(), word.len()),
        };
        text += &shown;
        rest = &rest[length..];
    }
    text + rest
}
