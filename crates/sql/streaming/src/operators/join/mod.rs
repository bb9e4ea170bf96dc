//! Joins of two inputs: regular, interval, window and temporal.

mod convert;
mod regular;
mod rows;
mod store;
mod temporal;
#[cfg(test)]
mod tests;
mod timed;

use super::{Built, RowOperator};
use crate::functions::Functions;
use crate::plan::{self, JoinKind, Op, Plan};
use keystead_stream::engine::join::{IntervalJoin, IntervalSpec, JoinType};
use keystead_stream::engine::windows::Zone;
use keystead_stream::{Error, ErrorKind, Result};
use regular::RegularJoin;
use rows::Rows;
use std::sync::Arc;
use temporal::TemporalJoin;
use timed::TimedJoin;

pub(super) use convert::conversion;
pub(super) use rows::describe;

/// SQL takes a row at the watermark to be late, and the engine's joins and patterns do not. So the stages that use
/// them hold their watermark back by this much.
pub(super) const INCLUSIVE_LAG: std::time::Duration = std::time::Duration::from_millis(1);

type Create = Arc<dyn Fn() -> Box<dyn RowOperator> + Send + Sync>;

fn refuse<T>(cause: &str, remedy: &str) -> Result<T> {
    Err(Error::new(ErrorKind::Invalid, cause).with_remedy(remedy))
}

/// Builds the operator of an [`Op::Join`].
pub(crate) fn build(plan: &Plan, node: usize, functions: &Functions) -> Result<Built> {
    let (Op::Join(join), &[left, right]) = (&plan.nodes[node].op, &plan.nodes[node].inputs[..]) else {
        return refuse("a node of the plan is not a join of two inputs", "plan the statement again");
    };
    let inputs = [&plan.nodes[left], &plan.nodes[right]];
    let (rows, updating) = (Rows::new(join, inputs, functions)?, inputs.map(|input| input.updating));
    let join_type = rows.join_type;
    let zone = if join.kind == JoinKind::Regular { Zone::UTC } else { plan::zones::of_time(plan, node)? };
    let timed = |lower, upper, ends: Option<[usize; 2]>, rows: Rows| -> Result<Create> {
        if updating.contains(&true) {
            let remedy = "join insert-only inputs, or cast the time columns to TIMESTAMP for a regular join";
            return refuse("an interval or window join of an updating input is not supported", remedy);
        }
        let spec = IntervalSpec { join_type, lower, upper, keeps_left_time: true };
        Ok(Arc::new(move || Box::new(TimedJoin { join: IntervalJoin::new(spec), ends, zone, rows: rows.clone() })))
    };
    let (states, create): (_, Create) = match join.kind {
        JoinKind::Regular => {
            let ttl_ms = plan.state_ttl_ms;
            (RegularJoin::STATES, Arc::new(move || Box::new(RegularJoin::new(rows.clone(), updating, ttl_ms))))
        }
        JoinKind::Interval(lower, upper) => (IntervalJoin::STATES, timed(lower, upper, None, rows)?),
        JoinKind::Window(left, right) => (IntervalJoin::STATES, timed(0, 0, Some([left, right]), rows)?),
        JoinKind::Temporal if updating[0] => {
            return refuse("a temporal join of an updating left input is not supported", "use an insert-only table");
        }
        JoinKind::Temporal if !matches!(join_type, JoinType::Inner | JoinType::Left) => {
            return refuse("a temporal join must be an inner or a left join", "use JOIN or LEFT JOIN");
        }
        JoinKind::Temporal => (TemporalJoin::STATES, Arc::new(move || Box::new(TemporalJoin::new(rows.clone())))),
    };
    // Stored rows are positional, and their timers and counts depend on the kind of join.
    let types = inputs.map(|input| input.columns.iter().map(|column| &column.ty).collect::<Vec<_>>());
    let shape = xxhash_rust::xxh3::xxh3_64(&serde_json::to_vec(&(join, types, updating))?);
    let states = states.iter().map(|(name, format)| (*name, format!("{format} {shape:016x}"))).collect();
    let (left_keys, right_keys) = join.keys.iter().map(|(left, right, _)| (*left, *right)).unzip();
    Ok(Built { keys: vec![left_keys, right_keys], states, create })
}

fn engine_type(join_type: plan::JoinType) -> JoinType {
    match join_type {
        plan::JoinType::Inner => JoinType::Inner,
        plan::JoinType::Left => JoinType::Left,
        plan::JoinType::Right => JoinType::Right,
        plan::JoinType::Full => JoinType::Full,
        plan::JoinType::Semi => JoinType::Semi,
        plan::JoinType::Anti => JoinType::Anti,
    }
}
