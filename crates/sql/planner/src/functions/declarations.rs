//! Checks what a worker declares about a function.

use super::{default_session, install};
use crate::IMPLICIT;
use keystead_sql_syntax::{invalid, parse_type, refuse};
use keystead_sql_types::data::{Column, SqlType};
use keystead_sql_types::functions::workers::{FunctionKind, Signature};
use keystead_sql_types::functions::{Functions, yields};
use keystead_stream::Result;
use std::collections::BTreeSet;
use std::sync::LazyLock;

const MAX_NAME_BYTES: usize = 128;
const MAX_FIELDS: usize = 64;
const MAX_TYPE_BYTES: usize = 16 << 10;
/// The parser or the planner reads a call of these as something else.
const SYNTAX: &str = "all any case convert cube cumulate current_catalog current_database current_schema current_user \
    descriptor distinct exists first hop interval last lateral match_proctime match_rowtime next prev rollup select \
    session session_user some table tumble unnest user values";

/// What batch queries have from DataFusion.
static INHERITED: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let state = install(&Functions::default(), default_session()).build();
    let scalars = state.scalar_functions().keys();
    scalars.chain(state.aggregate_functions().keys()).chain(state.window_functions().keys()).cloned().collect()
});

/// A type with the precision that its Arrow type has.
pub fn field(name: &str, sql_type: &str) -> Result<Column> {
    if name.len() > MAX_NAME_BYTES || sql_type.len() > MAX_TYPE_BYTES {
        return Err(invalid(format!("a name has at most {MAX_NAME_BYTES} bytes, and a type {MAX_TYPE_BYTES}")));
    }
    Ok(Column::new(name, SqlType::from_arrow(&parse_type(sql_type)?.to_arrow())?))
}

/// Refuses a name under which a statement would call something else.
pub fn check_name(name: &str, kind: FunctionKind, functions: &Functions) -> Result<()> {
    let is_word = name.len() <= MAX_NAME_BYTES && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if !is_word || !name.starts_with(|first: char| first.is_ascii_alphabetic()) {
        let remedy = format!("use up to {MAX_NAME_BYTES} letters, digits and '_', starting with a letter");
        return Err(refuse("a function has an invalid name", remedy));
    }
    let key = kind.key(name);
    let is_of_window = key.split_once('_').is_some_and(|(window, property)| {
        ["tumble", "hop", "session"].contains(&window) && ["start", "end", "rowtime", "proctime"].contains(&property)
    });
    let is_syntax = is_of_window || SYNTAX.split(' ').any(|word| word.eq_ignore_ascii_case(name));
    let is_free = yields(&key) && !functions.is_users(&key);
    if is_syntax || !is_free && (INHERITED.contains(&key) || functions.names().contains(&key)) {
        return Err(refuse(
            format!("`{name}` is built into SQL"),
            "give the function another SQL name (in Python, name=)",
        ));
    }
    Ok(())
}

fn are_distinct<'a>(names: impl IntoIterator<Item = &'a str>) -> bool {
    let mut seen = BTreeSet::new();
    names.into_iter().all(|name| seen.insert(name.to_lowercase()))
}

/// Refuses parameters and results that its kind cannot have.
pub fn check_shape(function: &Signature) -> Result<()> {
    let Signature { kind, parameters, results, .. } = function;
    let is_row = |ty: &SqlType| !ty.fields().is_empty();
    let (fits, needs) = match (kind, &results[..]) {
        _ if parameters.len().max(results.len()) > MAX_FIELDS => (false, "at most 64 parameters and outputs"),
        _ if results.first().is_none_or(|main| !main.name.is_empty()) => (false, "a result without a name"),
        (FunctionKind::Process, _) if !are_distinct(parameters.iter().map(|it| &*it.name).chain(IMPLICIT)) => {
            (false, "distinct names for its parameters, other than on_time, uid and output")
        }
        (FunctionKind::Process, _) => (
            parameters.first().is_some_and(|table| is_row(&table.ty))
                && results.iter().all(|output| is_row(&output.ty))
                && are_distinct(results.iter().map(|output| &*output.name)),
            "a ROW as its first parameter, and for each of its outputs a ROW with a name of its own",
        ),
        (FunctionKind::Scalar, [_]) => return Ok(()),
        (FunctionKind::Aggregate, [_]) => (!parameters.is_empty(), "a parameter"),
        (FunctionKind::Table, [rows]) => {
            (matches!(&rows.ty, SqlType::Array(row) if is_row(row)), "to return an ARRAY of ROW")
        }
        _ => (false, "one result"),
    };
    if fits { Ok(()) } else { Err(refuse(format!("the function needs {needs}"), "correct its declaration")) }
}
