//! Joins whose right side depends on the left row: temporal joins, lookup joins and `UNNEST`.

use super::graph::{Graph, Operands, Rel, Role};
use super::join::{Condition, equality, shifted};
use super::time::updating_input;
use super::{properties, stream_source};
use crate::errors::explain_error;
use crate::extension::Kind;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{self as df, ExprSchemable, LogicalPlan};
use keystead_sql_streaming::plan::{JoinKind, JoinType, LookupJoin, Op, RankOrder, Scan};
use keystead_sql_streaming::tables;
use keystead_sql_syntax::{invalid, refuse};
use keystead_sql_types::data::{Column, SqlType, Value, instants};
use keystead_sql_types::expr::Expr;
use keystead_stream::Result;

const CLAUSE: &str = "SYSTEM_TIME AS OF";

impl Graph {
    pub(super) fn correlated(
        &mut self,
        left: &Rel,
        schema: &DFSchema,
        right: (&Kind, Option<&LogicalPlan>),
        join_type: JoinType,
        condition: Condition,
    ) -> Result<Rel> {
        let outer = join_type == JoinType::Left;
        match right {
            _ if !outer && join_type != JoinType::Inner => {
                Err(invalid("FOR SYSTEM_TIME AS OF and UNNEST need an inner or left join").at("JOIN"))
            }
            (Kind::Elements(_), _) if outer && !condition.parts.is_empty() => {
                Err(refuse("a left join with `UNNEST` takes no condition", "write ON TRUE"))
            }
            (Kind::Elements(array), _) => {
                let elements = self.unnest(left, schema, array, outer)?;
                Ok(self.keep(&elements, condition.parts))
            }
            (Kind::Versioned(time), Some(table)) => {
                // Flink also takes the right table's own processing time.
                let is_own = |time: &&datafusion::common::Column| {
                    let own = table.schema().maybe_index_of_column(time).zip(scan_of(table));
                    schema.maybe_index_of_column(time).is_none()
                        && own.is_some_and(|(at, scan)| Role::of(&scan.projection[at], &[]) == Role::ProcessingTime)
                };
                let time = time.as_ref().filter(|time| !is_own(time)).map(|time| {
                    let (qualifier, field) = schema.qualified_field_from_column(time)?;
                    schema.index_of_column(&(qualifier, field).into())
                });
                match time.transpose().map_err(explain_error)?.map(|time| (time, left.roles[time])) {
                    None | Some((_, Role::ProcessingTime)) => self.lookup(left, table, outer, condition),
                    Some(_) if self.is_updating(left.node) => Err(updating_input(CLAUSE)),
                    Some((_, Role::EventTime)) => self.temporal(left, table, join_type, condition),
                    Some((time, Role::JoinedTime(_))) => {
                        let left = self.timed_by(left, time);
                        self.temporal(&left, table, join_type, condition)
                    }
                    Some((time, _)) => Err(self.not_a_time(left, time, CLAUSE)),
                }
            }
            _ => Err(invalid("this join is not supported")),
        }
    }

    fn temporal(
        &mut self,
        left: &Rel,
        table: &LogicalPlan,
        join_type: JoinType,
        mut condition: Condition,
    ) -> Result<Rel> {
        let right = self.lower(table)?;
        let is_timed = right.roles.iter().any(|role| matches!(role, Role::EventTime | Role::VersionTime));
        let mut missing = self.version_key(right.node).filter(|_| is_timed).ok_or_else(|| {
            let remedy =
                "use a table with a PRIMARY KEY and a WATERMARK, or a view of each key's last row; filter it in ON";
            refuse("the right side of a temporal join needs a primary key and an event time", remedy).at("SYSTEM_TIME")
        })?;
        let types = self.types(right.node);
        let keys = condition.take_equalities(|equality| {
            let index = missing.iter().position(|key| Some(*key) == key_column(&equality.right, &types));
            index.map(|index| missing.remove(index)).is_some()
        });
        if let Some(key) = missing.first() {
            let cause = format!(
                "a temporal join needs an equality on `{}`, which is in the primary key",
                self.columns(right.node)[*key].name
            );
            return Err(invalid(cause).at("SYSTEM_TIME"));
        }
        self.add_join((left, &right), JoinKind::Temporal, join_type, keys, condition.parts)
    }

    /// The columns whose rows are versions of one entity.
    fn version_key(&self, node: usize) -> Option<Vec<usize>> {
        let node = &self.nodes[node];
        match &node.op {
            Op::Scan(scan) if !scan.table.primary_key.is_empty() => {
                properties::follow(&scan.table.primary_key, &scan.projection)
            }
            Op::Normalize(keys) => Some(keys.clone()),
            Op::Rank(rank) if rank.order == RankOrder::LastByTime => Some(rank.keys.clone()),
            // A filter would hide that a newer version has replaced a row, unless that one is retracted at that time.
            Op::Calc { filter, projection } if filter.is_none() || self.is_normalized(node.inputs[0]) => {
                properties::follow(&self.version_key(node.inputs[0])?, projection)
            }
            _ => None,
        }
    }

    /// Whether these are the rows of an upsert table. Only their retractions have the time of the newer version.
    fn is_normalized(&self, node: usize) -> bool {
        let node = &self.nodes[node];
        match node.op {
            Op::Calc { .. } => self.is_normalized(node.inputs[0]),
            Op::Normalize(_) => true,
            _ => false,
        }
    }

    fn lookup(&mut self, left: &Rel, table: &LogicalPlan, outer: bool, mut condition: Condition) -> Result<Rel> {
        let has_lookups = |scan: &&Scan| tables::capabilities(&scan.table, self.connectors).is_ok_and(|can| can.lookup);
        let Some(scan) = scan_of(table).filter(has_lookups) else {
            let cause = "a join as of processing time needs a table that supports lookups on its right side";
            let remedy = "use the connector keystead, jdbc, http or filesystem (without change events), or join as of event time";
            return Err(refuse(cause, remedy).at("SYSTEM_TIME"));
        };
        let (table, width) = (&scan.table, left.roles.len());
        if !table.metadata.is_empty() {
            return Err(invalid(format!("`{}` has metadata columns, which a lookup does not read", table.name)));
        }
        // From here on the right columns are the physical ones.
        let value = |column: usize, left_width: usize| match column.checked_sub(width) {
            None => Expr::Column(column),
            Some(right) => shifted(&scan.projection[right], left_width),
        };
        let (types, mut operands) = (self.types(left.node), Operands::of(left));
        let mut keys: Vec<(usize, usize)> = Vec::new();
        let mut rest = Vec::new();
        let table_types: Vec<SqlType> = table.physical().iter().map(|column| column.ty.clone()).collect();
        for part in condition.parts.drain(..) {
            let found = lookup_key(&part.substitute(&|column| value(column, width)), width, &table_types);
            let Some((from, key)) = found.filter(|(_, key)| keys.iter().all(|known| known.1 != *key)) else {
                rest.push(part);
                continue;
            };
            let ty = &table.columns[key].ty;
            if from.ty(&types) == *ty {
                keys.push((operands.column(from), key));
            } else {
                keys.push((operands.column(Expr::Call("try_cast".to_owned(), vec![from], ty.clone())), key));
                rest.push(part);
            }
        }
        let input = self.extend(left, operands);
        let extended = input.roles.len();
        let condition = rest.iter().map(|part| part.substitute(&|column| value(column, extended))).reduce(Expr::and);
        let right = table.physical().iter().map(|column| Column::new(&column.name, column.ty.clone()));
        let columns = self.columns(input.node).iter().cloned().chain(right).collect();
        let node = self.add(
            Op::LookupJoin(LookupJoin { table: table.clone(), outer, keys, condition }),
            vec![input.node],
            columns,
        );
        let values = (0..width + scan.projection.len()).map(|column| value(column, extended)).collect();
        Ok(self.calc(&Rel { node, roles: input.roles }, None, values))
    }

    /// The result has the left columns, then the element or its fields.
    pub(super) fn unnest(&mut self, left: &Rel, schema: &DFSchema, array: &df::Expr, outer: bool) -> Result<Rel> {
        crate::workers::lateral::check_scope(array, schema)?;
        let mask = |array: &df::Expr| array.get_type(schema).map(|ty| instants::mask(&ty)).map_err(explain_error);
        let planned = self.functions.zone().map(|_| mask(array)).transpose()?;
        let array = array.clone().transform(|expr| match expr {
            df::Expr::OuterReferenceColumn(_, column) => Ok(Transformed::yes(df::Expr::Column(column))),
            other => Ok(Transformed::no(other)),
        });
        let array = array.map_err(explain_error)?.data;
        // The elements got their type while a UNION still had that of its first query.
        if planned.is_some() && planned != Some(mask(&array)?) {
            let cause = "`UNNEST` reads a column in which a UNION mixes TIMESTAMP and TIMESTAMP_LTZ";
            return Err(refuse(cause, "cast it to one type in each of its queries"));
        }
        let (mut array, types) = (self.convert(&array, schema)?, self.types(left.node));
        if let SqlType::Map(..) = array.ty(&types) {
            array = Expr::call("map_entries", vec![array], &types, &self.functions)?;
        } else if let SqlType::Multiset(_) = array.ty(&types) {
            array = Expr::call("multiset elements", vec![array], &types, &self.functions)?;
        }
        let SqlType::Array(element) = array.ty(&types) else { return Err(invalid("UNNEST needs an array or a map")) };
        let mut operands = Operands::of(left);
        let column = operands.column(array);
        let input = self.extend(left, operands);
        let last = Expr::Column(input.roles.len());
        let mut values: Vec<Expr> = (0..types.len()).map(Expr::Column).collect();
        match &*element {
            SqlType::Row(fields) => values.extend(fields.iter().zip(0..).map(|(field, index)| {
                let index = Expr::Literal(Value::Int(index), SqlType::Int);
                Expr::Call("field".to_owned(), vec![last.clone(), index], field.ty.clone())
            })),
            _ => values.push(last),
        }
        let columns = self.columns(input.node).iter().cloned().chain([Column::new("element", *element)]).collect();
        let node = self.add(Op::Unnest { column, outer }, vec![input.node], columns);
        Ok(self.calc(&Rel { node, roles: input.roles }, None, values))
    }
}

fn scan_of(table: &LogicalPlan) -> Option<&Scan> {
    match table {
        LogicalPlan::SubqueryAlias(alias) => scan_of(&alias.input),
        LogicalPlan::TableScan(scan) => Some(&stream_source(scan).ok()?.scan),
        _ => None,
    }
}

/// A value of the left row, or a constant, and the table's column that it must equal.
fn lookup_key(condition: &Expr, left_width: usize, table: &[SqlType]) -> Option<(Expr, usize)> {
    if let Some(equality) = equality(condition, left_width).filter(|equality| !equality.null_matches) {
        return Some((equality.left, key_column(&equality.right, table)?));
    }
    let Expr::Call(name, arguments, _) = condition else { return None };
    match (name.as_str(), arguments.as_slice()) {
        (
            "=",
            [constant @ Expr::Literal(..), Expr::Column(key)] | [Expr::Column(key), constant @ Expr::Literal(..)],
        ) => Some((constant.clone(), key.checked_sub(left_width)?)),
        _ => None,
    }
}

/// The column that a key is, perhaps widened to the type of the other side.
fn key_column(value: &Expr, types: &[SqlType]) -> Option<usize> {
    match value {
        Expr::Column(column) => Some(*column),
        Expr::Call(name, arguments, ty) if name == "cast" && ty.is_integer() => match arguments.as_slice() {
            [Expr::Column(column)] if types[*column].is_integer() => Some(*column),
            _ => None,
        },
        _ => None,
    }
}
