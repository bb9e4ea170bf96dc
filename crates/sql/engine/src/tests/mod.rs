//! Tests of the planner and of the budget that need this crate's connectors, sessions or batch queries.

mod budget;
mod planner;
