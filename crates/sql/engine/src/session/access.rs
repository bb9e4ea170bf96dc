//! Who runs a statement, and the roles that its tables need.

use super::{Error, Result};
use keystead_connectors::sql::Table;
use keystead_sql_planner as planner;
use keystead_sql_planner::catalog::databases::key_of;
use keystead_sql_planner::catalog::{Catalog, Entry, MAP_CONNECTOR};
use keystead_sql_streaming::plan::{Op, Plan};
use keystead_sql_streaming::tables::{MapFormat, secrets};
use keystead_sql_syntax::{Query, on_large_stack};

/// Connectors that reach nothing. Every other one, except that of maps, is external.
const INERT_CONNECTORS: [&str; 3] = ["blackhole", "datagen", keystead_sql_streaming::tables::feed::CONNECTOR];
/// A session's settings add these options to a table. They do not change what it reaches.
const WATERMARK_OPTIONS: &str = "scan.watermark.";

/// What a caller may do. Each role includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Reading.
    Read,
    /// Writing.
    Write,
    /// Creating, changing and removing.
    Admin,
}

/// What a role is held on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Anything at all.
    Any,
    /// The whole grid.
    Grid,
    /// A map.
    Map(String),
    /// A pipeline.
    Pipeline(String),
}

/// The owner of a session. Its answers follow the current grants, so they can change between two calls.
#[async_trait::async_trait]
pub trait Caller: Send + Sync + 'static {
    /// Fails, and records the refusal, unless the caller has the role.
    fn check(&self, role: Role, resource: &Resource) -> Result<()>;

    /// Whether the caller has the role. It filters lists, and records nothing.
    fn allows(&self, role: Role, resource: &Resource) -> bool;

    /// Completes when the caller has no role left on anything.
    async fn revoked(&self) -> Error;

    /// Records an administrative action.
    fn audit(&self, action: &str, resource: &str, outcome: Result<(), &Error>);
}

/// A role that a statement needs.
pub(super) type Need = (Role, Resource);

/// Whether a table reaches files, other servers or the peer's output. Its options may hold credentials.
pub(super) fn is_external(table: &Table) -> bool {
    table.connector() != MAP_CONNECTOR && !INERT_CONNECTORS.contains(&table.connector())
}

/// Whether `used` is the table that an administrator stored, with no hint that changes it.
pub(super) fn is_unchanged(used: &Table, stored: &Table) -> bool {
    let essence = |table: &Table| {
        let mut table = table.clone();
        keystead_sql_streaming::tables::changelog::unmark(&mut table);
        keystead_sql_streaming::plan::zones::forget_instants(&mut table);
        table.options.retain(|name, _| !name.starts_with(WATERMARK_OPTIONS) && !name.ends_with("json.read-arrays"));
        table
    };
    essence(used) == essence(stored) && secrets::references(used).eq(secrets::references(stored))
}

/// What reading or writing a table needs. Choosing the options of an external table is choosing what the peers connect
/// to, and where they send a stored password, so only an administrator may.
fn of_table(role: Role, table: &Table, is_stored: impl FnOnce() -> bool) -> Result<Need> {
    Ok(match is_external(table) {
        true if is_stored() => (role, Resource::Grid),
        true => (Role::Admin, Resource::Grid),
        false if table.connector() == MAP_CONNECTOR => (role, Resource::Map(MapFormat::new(table)?.map().to_owned())),
        false => (Role::Read, Resource::Any),
    })
}

/// What running a plan needs. A plan has its views expanded and its hints applied, so it names all that it touches.
#[deny(clippy::wildcard_enum_match_arm, reason = "a new operator must state what it reaches")]
pub(super) fn of_plan(plan: &Plan, is_stored: impl Fn(&Table) -> bool) -> Result<Vec<Need>> {
    let mut needs = vec![(Role::Read, Resource::Any)];
    for node in &plan.nodes {
        let (role, table) = match &node.op {
            Op::Scan(scan) => (Role::Read, &scan.table),
            Op::LookupJoin(join) => (Role::Read, &join.table),
            Op::Insert(table) => (Role::Write, table),
            Op::Normalize(_)
            | Op::Values(_)
            | Op::Calc { .. }
            | Op::Unnest { .. }
            | Op::Union
            | Op::AssignWindows(_)
            | Op::Group(_)
            | Op::WindowGroup(_)
            | Op::Over(_)
            | Op::Rank(_)
            | Op::SortByTime(_)
            | Op::Deadlines(_)
            | Op::Join(_)
            | Op::Match(_)
            | Op::Process(_)
            | Op::SortedOver(_)
            | Op::Stamp(_)
            | Op::Watermark
            | Op::Retime { .. }
            | Op::Collect => continue,
            _ => unreachable!("every operator is listed"),
        };
        needs.push(of_table(role, table, || is_stored(table))?);
    }
    Ok(needs)
}

/// What listing or describing a stored object needs: the roles that a query of it would.
pub(super) fn of_object(name: &str, entry: &Entry, catalog: &Catalog) -> Result<Vec<Need>> {
    let of_leaf = |name: &str, entry: Option<&Entry>| match entry {
        Some(Entry::Table(entry)) => of_table(Role::Read, &entry.table, || true),
        _ => Ok((Role::Read, Resource::Map(name.to_owned()))),
    };
    let Entry::View(view) = entry else { return Ok(vec![of_leaf(name, Some(entry))?]) };
    let read = on_large_stack(|| planner::tables_read(&Query::parse(&view.query)?, catalog))?;
    let of_name = |parts: &Vec<String>| match &parts[..] {
        [schema, pipeline, _] if schema == "state" => Ok((Role::Read, Resource::Pipeline(pipeline.clone()))),
        [schema, _] if schema == "system" => Ok((Role::Read, Resource::Any)),
        [.., name] => of_leaf(key_of(parts).as_ref().unwrap_or(name), catalog.resolve(parts)),
        [] => Ok((Role::Read, Resource::Grid)),
    };
    read.iter().map(of_name).collect()
}
