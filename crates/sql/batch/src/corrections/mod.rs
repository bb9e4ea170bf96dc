//! Works around the parts of DataFusion that would change a result, or run out of memory.

pub mod lists;
pub mod ordering;
pub mod pools;
pub mod postgres;
pub mod scopes;
pub mod shadowing;
pub mod unnests;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::LogicalPlan;

pub type Rewritten = Result<Transformed<LogicalPlan>>;
/// Applies DataFusion's rule to a node.
pub type Apply<'a> = &'a dyn Fn(LogicalPlan) -> Rewritten;
