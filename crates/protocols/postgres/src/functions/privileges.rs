//! `has_table_privilege` and its like. The catalogue has the grants of the connection's user only.

use super::{Call, Function, function, ok};
use crate::catalog::{Class, Kind, PUBLIC};
use crate::{Result, Type, Value};

const BOOL: Type = Type::BOOL;
const OID: Type = Type::OID;
const SCHEMA: Type = Type::REGNAMESPACE;
const TABLE: Type = Type::REGCLASS;
const TEXT: Type = Type::TEXT;

pub(super) const FUNCTIONS: &[Function] = &[
    function("has_table_privilege has_any_column_privilege", &[TABLE, TEXT], BOOL, on_table),
    function("has_table_privilege has_any_column_privilege", &[TEXT, TABLE, TEXT], BOOL, |call| {
        of_user(call, on_table)
    }),
    function("has_table_privilege has_any_column_privilege", &[OID, TABLE, TEXT], BOOL, |call| of_user(call, on_table)),
    function("has_column_privilege", &[TABLE, TEXT, TEXT], BOOL, on_table),
    function("has_column_privilege", &[TABLE, Type::INT4, TEXT], BOOL, on_table),
    function("has_schema_privilege", &[SCHEMA, TEXT], BOOL, on_schema),
    function("has_schema_privilege", &[TEXT, SCHEMA, TEXT], BOOL, |call| of_user(call, on_schema)),
    function("has_schema_privilege", &[OID, SCHEMA, TEXT], BOOL, |call| of_user(call, on_schema)),
    function("has_database_privilege", &[TEXT, TEXT], BOOL, on_database),
    function("has_database_privilege", &[OID, TEXT], BOOL, on_database),
    function("has_database_privilege", &[TEXT, TEXT, TEXT], BOOL, |call| of_user(call, on_database)),
    function("has_database_privilege", &[TEXT, OID, TEXT], BOOL, |call| of_user(call, on_database)),
    function("has_database_privilege", &[OID, TEXT, TEXT], BOOL, |call| of_user(call, on_database)),
    function("has_database_privilege", &[OID, OID, TEXT], BOOL, |call| of_user(call, on_database)),
];

/// Without logins all names have the same privileges. With them, another user's are unknown.
fn of_user(call: &Call<'_>, check: super::Kernel) -> Result<Value> {
    let Call { catalog, values } = call;
    let is_own = catalog.roles().any(|(oid, name)| oid == call.number(0) || name == call.text(0));
    if is_own || catalog.connection.is_trusted {
        check(&Call { catalog, values: &values[1..] })
    } else {
        Ok(Value::Null)
    }
}

/// Whether the last argument lists one of these privileges.
fn lists(call: &Call<'_>, held: &[&str]) -> bool {
    call.text(call.values.len() - 1).to_lowercase().split(',').any(|wanted| {
        let granted = wanted.trim().strip_suffix(" with grant option").filter(|_| call.catalog.connection.is_admin);
        held.contains(&granted.unwrap_or(wanted.trim()))
    })
}

fn lists_for_admin(call: &Call<'_>, held: &[&str]) -> bool {
    call.catalog.connection.is_admin && lists(call, held)
}

/// A user sees only what it can read.
fn on_table(call: &Call<'_>) -> Result<Value> {
    let may_write = |class: &Class| class.kind == Kind::Table && class.is_writable;
    ok(call.catalog.class(call.number(0)).map(|class| {
        lists(call, &["select"])
            || may_write(class) && lists(call, &["insert", "update", "delete", "truncate"])
            || lists_for_admin(call, &["references", "trigger"])
    }))
}

fn on_schema(call: &Call<'_>) -> Result<Value> {
    ok(lists(call, &["usage"]) || call.number(0) == PUBLIC && lists_for_admin(call, &["create"]))
}

fn on_database(call: &Call<'_>) -> Result<Value> {
    ok(lists(call, &["connect", "temp", "temporary"]) || lists_for_admin(call, &["create"]))
}
