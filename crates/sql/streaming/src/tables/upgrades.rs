//! What peers of 0.1.1 lack, and the options that the planner gives to tables and that such peers ignore.
//!
//! A plan has them only if no such peer is a member. Its format then keeps one that comes back from running it.

use super::connectors::filesystem;
use super::{Table, changelog, secrets, table_of, writers};
use crate::aggregates::{LATER, SORTED};
use crate::data::SqlType;
use crate::expr::Expr;
use crate::functions::Functions;
use crate::plan::{Aggregate, EXTENDED_FORMAT, FORMAT, Group, Node, Op, Over, Reference, WindowGroup};

/// The option that lets a table which ignores errors read JSON arrays, and its value. Without it the table skips them,
/// as 0.1.1 does. Reading them changes the numbers of events, by which a replay drops duplicates.
fn array_option(table: &Table) -> Option<(String, Option<bool>)> {
    let flag = |name: &str| table.flag(name).ok().flatten();
    let ignores_errors = |prefix: &&str| flag(&format!("{prefix}.ignore-parse-errors")) == Some(true);
    let name = format!("{}.read-arrays", ["json", "value.json"].into_iter().find(ignores_errors)?);
    let value = flag(&name);
    Some((name, value))
}

fn scanned(nodes: &[Node]) -> impl Iterator<Item = &Table> {
    nodes.iter().filter_map(|node| if let Op::Scan(scan) = &node.op { Some(&scan.table) } else { None })
}

/// Whether the scans that ignore errors have the option for arrays; `None` if there is no such scan.
pub fn has_array_options(nodes: &[Node]) -> Option<bool> {
    scanned(nodes).filter_map(array_option).map(|(_, value)| value.is_some()).min()
}

/// Lets a table read arrays, unless it says otherwise.
pub fn add_array_option(table: &mut Table) {
    if let Some((name, None)) = array_option(table) {
        table.options.insert(name, "true".to_owned());
    }
}

/// What a peer of 0.1.1 lacks of a table. It checks options only when it defines or writes a table, so it would ignore
/// them in a stored one or in a plan, and its `SHOW CREATE TABLE` would print the new kinds of credentials.
pub fn lacking_in(table: &Table) -> Option<String> {
    let (connector, url) = (table.connector(), table.option("url").unwrap_or_default());
    let is_new_option = |name: &&String| match name.strip_prefix("key.").or(name.strip_prefix("value.")).unwrap_or(name)
    {
        "csv.header" => true,
        "json.read-arrays" => table.flag(name).ok().flatten() == Some(true),
        _ if name.starts_with("scan.watermark.alignment.") => true,
        _ if connector == "filesystem" => filesystem::is_new_option(name),
        _ => connector == "jdbc" && *name == "sink.delivery-guarantee",
    };
    Some(match connector {
        _ if secrets::has_any(table) => "secrets".to_owned(),
        "http" | "http-sink" | "http-async-sink" | "rest-lookup" | "iceberg" | "postgres-cdc" | "mysql-cdc" => {
            format!("the connector '{connector}'")
        }
        "jdbc" if url.starts_with("jdbc:mysql:") || url.starts_with("jdbc:mariadb:") => "MySQL and MariaDB".to_owned(),
        _ if table.has_schema_format() => "Avro and Protobuf".to_owned(),
        _ if changelog::is_binlog(table) => format!("the format '{}'", table.value_format()),
        _ => match table.metadata.iter().find(|(key, _)| table.is_of_format(key)) {
            Some((key, _)) => format!("the metadata '{key}'"),
            None => format!("the option '{}'", table.options.keys().find(is_new_option)?),
        },
    })
}

fn lacking_in_tables(nodes: &[Node]) -> Option<String> {
    nodes.iter().filter_map(|node| table_of(&node.op)).find_map(lacking_in)
}

/// A part of the query for which 0.1.1 has no operator.
pub fn new_query_form(nodes: &[Node]) -> Option<&'static str> {
    nodes.iter().find_map(|node| match &node.op {
        Op::SortedOver(_) => Some("ranking or OVER without a time attribute"),
        Op::Stamp(_) => Some("a function such as NOW() over updated rows"),
        Op::Watermark => Some("CURRENT_WATERMARK"),
        Op::Retime { .. } => Some("the right side's time after an interval join"),
        Op::LookupJoin(join) if join.table.connector() == "filesystem" => Some("lookups in files"),
        Op::Scan(scan) if changelog::is_direct(&scan.table) => Some("change capture"),
        _ if has_multiset(node) => Some("the type MULTISET"),
        _ => None,
    })
}

/// What would keep a peer of 0.1.1 from running these nodes. Functions need no new format, since it rejects them itself.
pub fn lacking(nodes: &[Node], functions: &Functions) -> Option<String> {
    let is_new = |name: &&str| name.starts_with(SORTED) || LATER.contains(name) && !functions.is_users(name);
    let function = nodes.iter().find_map(|node| {
        let aggregate = aggregates(&node.op).into_iter().map(|call| call.function.as_str()).find(is_new);
        aggregate.or_else(|| new_call(node, nodes, functions))
    });
    let words = |name: &str| match name {
        "sort key" => "ORDER BY in an aggregate".to_owned(),
        "only row" => "this subquery as a value".to_owned(),
        "time for cast" => "casts to TIME with a fraction".to_owned(),
        "periods overlap" => "OVERLAPS".to_owned(),
        _ => format!("this use of {}", name.to_uppercase()),
    };
    new_query_form(nodes).map(str::to_owned).or_else(|| lacking_in_tables(nodes)).or_else(|| function.map(words))
}

fn aggregates(op: &Op) -> Vec<&Aggregate> {
    match op {
        Op::Group(Group { aggregates, .. })
        | Op::WindowGroup(WindowGroup { aggregates, .. })
        | Op::Over(Over { aggregates, .. }) => aggregates.iter().collect(),
        Op::Match(spec) => Vec::from_iter(spec.references.iter().filter_map(|(reference, _)| match reference {
            Reference::Aggregate(_, call) => Some(call),
            _ => None,
        })),
        _ => Vec::new(),
    }
}

fn new_call<'a>(node: &'a Node, nodes: &[Node], functions: &Functions) -> Option<&'a str> {
    let types = |node: &Node| Vec::from_iter(node.columns.iter().map(|column| column.ty.clone()));
    let input: Vec<SqlType> = match &node.op {
        Op::Scan(scan) => scan.read.iter().map(|at| scan.table.columns[*at].ty.clone()).collect(),
        Op::Match(spec) => spec.references.iter().map(|(_, ty)| ty.clone()).collect(),
        Op::LookupJoin(_) => types(node),
        _ => node.inputs.iter().flat_map(|input| types(&nodes[*input])).collect(),
    };
    node.op.expressions().into_iter().find_map(|expr| functions.new_call(expr, &input)).or_else(|| {
        let Op::Scan(scan) = &node.op else { return None };
        functions.new_call(&scan.watermark.as_ref()?.1, &types(node))
    })
}

/// A plan also has the types of the columns that it does not read.
fn has_multiset(node: &Node) -> bool {
    let declared = scanned(std::slice::from_ref(node)).flat_map(|table| &table.columns);
    node.columns.iter().chain(declared).any(|column| column.ty.has_multiset())
        || node.op.expressions().into_iter().any(Expr::has_multiset)
}

/// The oldest format whose peers give these nodes their meaning.
pub fn format(nodes: &[Node]) -> u32 {
    let has_new_stages = nodes.iter().any(|node| matches!(node.op, Op::Deadlines(_)) || node.op.runs_in_workers());
    if crate::plan::zones::has_any(nodes) {
        return EXTENDED_FORMAT;
    }
    if lacking_in_tables(nodes).is_some()
        || has_new_stages
        || new_query_form(nodes).is_some()
        || writers::all(nodes).any(|writer| writer.id.is_some())
    {
        EXTENDED_FORMAT
    } else {
        FORMAT
    }
}

/// What a plan does differently because it lacks these options.
pub fn shortcomings(nodes: &[Node]) -> Vec<String> {
    let skipping = scanned(nodes).filter(|table| matches!(array_option(table), Some((_, None))));
    let anonymous = writers::all(nodes).filter(|writer| writer.id.is_none());
    let mut all: Vec<String> = skipping.map(|table| format!("skips the JSON arrays in {}", table.name)).collect();
    all.extend(anonymous.map(|writer| format!("may overwrite equal rows of other inserts into {}", writer.map)));
    all.dedup();
    all
}
