//! Converts what earlier releases have stored. No other module knows those forms.

mod tables;

pub use tables::table;

use crate::plan::{FORMAT, Plan};

/// A stored plan in today's format; `None` if its format is unknown.
///
/// Release 0.1.1 wrote format 1. Release 0.1.2 wrote format 2, or 1 if a plan needed nothing newer.
pub fn plan(mut plan: Plan) -> Option<Plan> {
    match plan.format {
        1 | 2 => plan.nodes.iter_mut().for_each(|node| tables::convert(&mut node.op)),
        FORMAT => {}
        _ => return None,
    }
    plan.format = FORMAT;
    Some(plan)
}
