//! Functions that describe the connection and the catalogue's objects.

use super::{Call, Function, function, ok};
use crate::catalog::{Class, DATABASE, INFORMATION_SCHEMA, UTF8};
use crate::settings::VERSION;
use crate::syntax::keywords::quote_ident;
use crate::{Error, Result, Type, Value};

const BOOL: Type = Type::BOOL;
const INT: Type = Type::INT4;
const NAME: Type = Type::NAME;
const OID: Type = Type::OID;
const TEXT: Type = Type::TEXT;

pub(super) const FUNCTIONS: &[Function] = &[
    function("version", &[], TEXT, |_| ok(format!("PostgreSQL {VERSION}"))),
    function("current_database current_catalog", &[], NAME, |_| ok(DATABASE)),
    function("current_schema", &[], NAME, |_| ok("public")),
    function("current_schemas", &[BOOL], Type::NAME_ARRAY, |call| {
        ok(["pg_catalog", "public"][usize::from(!call.is_true(0))..].to_vec())
    }),
    function("current_user session_user current_role user", &[], NAME, |call| ok(&call.catalog.connection.user)),
    function("pg_backend_pid", &[], INT, |call| ok(call.catalog.connection.process)),
    function("now current_timestamp", &[], Type::TIMESTAMPTZ, |call| ok(call.catalog.connection.now_micros)),
    function("current_setting", &[TEXT, BOOL], TEXT, |call| match call.catalog.settings.borrow().get(call.text(0)) {
        Err(_) if call.is_true(1) => Ok(Value::Null),
        value => ok(value?),
    })
    .requiring(1),
    function("set_config", &[TEXT, TEXT, BOOL], TEXT, |call| {
        let mut settings = call.catalog.settings.borrow_mut();
        settings.set(call.text(0), (!call.values[1].is_null()).then(|| call.text(1)), call.is_true(2))?;
        ok(settings.get(call.text(0))?)
    })
    .strict_in(1),
    function("pg_client_encoding getdatabaseencoding", &[], NAME, |_| ok("UTF8")),
    function("pg_encoding_to_char", &[INT], NAME, |call| ok(if call.number(0) == UTF8 { "UTF8" } else { "" })),
    function("to_regclass", &[TEXT], Type::REGCLASS, |call| find(call, Type::REGCLASS)),
    function("to_regtype", &[TEXT], Type::REGTYPE, |call| find(call, Type::REGTYPE)),
    function("to_regnamespace", &[TEXT], Type::REGNAMESPACE, |call| find(call, Type::REGNAMESPACE)),
    function("format_type", &[OID, INT], TEXT, |call| {
        ok(Type(call.number(0) as u32).format(call.values[1].as_int().unwrap_or(-1)))
    })
    .strict_in(1),
    function("pg_get_userbyid", &[OID], NAME, |call| {
        let role = call.catalog.roles().find(|(oid, _)| *oid == call.number(0));
        ok(role.map_or_else(|| format!("unknown (OID={})", call.number(0)), |(_, name)| name.to_owned()))
    }),
    function("pg_table_is_visible", &[OID], BOOL, |call| {
        ok(class(call).map(|class| class.schema != INFORMATION_SCHEMA && !call.catalog.is_shadowed(class)))
    }),
    function("pg_type_is_visible", &[OID], BOOL, |call| is_listed(call, "pg_type")),
    function("pg_function_is_visible", &[OID], BOOL, |call| is_listed(call, "pg_proc")),
    function("pg_collation_is_visible", &[OID], BOOL, |call| is_listed(call, "pg_collation")),
    function("pg_get_expr", &[TEXT, OID, BOOL], TEXT, |call| ok(call.text(0))).requiring(2),
    function("pg_get_viewdef", &[Type::REGCLASS, BOOL], TEXT, |call| {
        ok(class(call).and_then(|class| class.query.as_ref()).map(|query| format!(" {query};")))
    })
    .requiring(1),
    function("pg_get_indexdef", &[OID, INT, BOOL], TEXT, index_definition).requiring(1),
    function("pg_get_constraintdef", &[OID, BOOL], TEXT, |call| {
        ok(call.catalog.index_of_constraint(call.number(0)).map(|index| format!("PRIMARY KEY ({})", columns(index))))
    })
    .requiring(1),
    function("pg_get_function_result", &[OID], TEXT, |call| types_of_function(call, "prorettype")),
    function("pg_get_function_arguments pg_get_function_identity_arguments", &[OID], TEXT, |call| {
        types_of_function(call, "proargtypes")
    }),
    function("pg_size_pretty", &[Type::INT8], TEXT, |call| ok(pretty_size(call.number(0)))),
    function("pg_has_role", &[Type::REGROLE, TEXT], BOOL, |call| {
        ok(call.catalog.roles().any(|(oid, _)| oid == call.number(0)))
    }),
    // A grid has no standby, advisory lock, temporary schema, publication, comment, sequence, rule or trigger.
    function("pg_is_in_recovery", &[], BOOL, |_| ok(false)),
    function("pg_advisory_unlock_all", &[], Type::VOID, |_| ok("")),
    function("pg_my_temp_schema", &[], OID, |_| ok(0)),
    function("pg_is_other_temp_schema pg_relation_is_publishable", &[OID], BOOL, |_| ok(false)),
    function("obj_description shobj_description", &[OID, NAME], TEXT, none).requiring(1),
    function("col_description", &[OID, INT], TEXT, none),
    function("pg_get_serial_sequence", &[TEXT, TEXT], TEXT, none),
    function("pg_get_ruledef pg_get_triggerdef", &[OID, BOOL], TEXT, none).requiring(1),
    function("pg_get_partkeydef", &[Type::REGCLASS], TEXT, none),
    function("pg_get_statisticsobjdef_columns pg_tablespace_location", &[OID], TEXT, none),
    // These are not known.
    function(
        "pg_relation_size pg_table_size pg_indexes_size pg_total_relation_size pg_stat_get_numscans",
        &[Type::REGCLASS],
        Type::INT8,
        none,
    ),
    function("pg_database_size", &[NAME], Type::INT8, none),
];

fn none(_: &Call<'_>) -> Result<Value> {
    Ok(Value::Null)
}

fn class<'a>(call: &Call<'a>) -> Option<&'a Class> {
    call.catalog.class(call.number(0))
}

fn find(call: &Call<'_>, ty: Type) -> Result<Value> {
    match call.catalog.oid_of(ty, call.text(0)) {
        Err(Error::State(..) | Error::NoSuchObject(_)) => Ok(Value::Null),
        oid => ok(oid?),
    }
}

fn is_listed(call: &Call<'_>, table: &str) -> Result<Value> {
    ok(call.catalog.look_up(table, ("oid", &call.values[0]), "oid")?.map(|_| true))
}

fn types_of_function(call: &Call<'_>, column: &str) -> Result<Value> {
    let oids = match call.catalog.look_up("pg_proc", ("oid", &call.values[0]), column)? {
        Some(Value::List(oids)) => oids,
        Some(oid) => vec![oid],
        None => return Ok(Value::Null),
    };
    ok(Vec::from_iter(oids.iter().map(|oid| Type(super::number(oid) as u32).to_string())).join(", "))
}

fn columns(index: &Class) -> String {
    Vec::from_iter(index.columns.iter().map(|column| quote_ident(&column.name))).join(", ")
}

fn index_definition(call: &Call<'_>) -> Result<Value> {
    let Some((table, index)) = call.catalog.index(call.number(0)) else { return Ok(Value::Null) };
    if call.number(1) != 0 {
        let column = usize::try_from(call.number(1) - 1).ok().and_then(|at| index.columns.get(at));
        return ok(column.map(|column| quote_ident(&column.name)).unwrap_or_default());
    }
    let (name, schema, table) =
        (quote_ident(&index.name), if call.is_true(2) { "" } else { "public." }, quote_ident(&table.name));
    let unique = if index.is_primary() { "UNIQUE " } else { "" };
    ok(format!("CREATE {unique}INDEX {name} ON {schema}{table} USING btree ({})", columns(index)))
}

fn pretty_size(bytes: i64) -> String {
    let sizes = ["bytes", "kB", "MB", "GB", "TB", "PB"].into_iter().zip(0..);
    let mut sizes = sizes.map(|(unit, power)| ((bytes as f64 / 1024_f64.powi(power)).round(), unit));
    sizes.find(|(count, _)| count.abs() < 10_240.0).map(|(count, unit)| format!("{count} {unit}")).unwrap_or_default()
}
