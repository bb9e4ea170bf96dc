//! `CURRENT_WATERMARK`, and the change to another time attribute after an interval join.

use super::graph::{Graph, Rel, Role};
use crate::errors::{carry, explain_error};
use crate::markers::watermark_argument;
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{self as df, ExprSchemable};
use keystead_sql_streaming::plan::Op;
use keystead_sql_syntax::refuse;
use keystead_sql_types::data::{Column, SqlType};
use keystead_sql_types::expr::Expr;
use keystead_stream::Result;

const WATERMARK: &str = "$watermark";

pub(super) fn reads_watermark(expr: &df::Expr) -> bool {
    expr.exists(|part| Ok(watermark_argument(part).is_some())).unwrap_or(false)
}

impl Graph {
    /// The same rows with this column as their event time, if it is the right side's time of an interval join.
    pub(super) fn timed_by(&mut self, input: &Rel, column: usize) -> Rel {
        let Role::JoinedTime(lag_ms) = input.roles[column] else { return input.clone() };
        let mut roles: Vec<Role> = input.roles.iter().map(|role| role.untimed()).collect();
        roles[column] = Role::EventTime;
        let columns = self.columns(input.node).to_vec();
        Rel { node: self.add(Op::Retime { column, lag_ms }, vec![input.node], columns), roles }
    }

    /// Converts expressions. If they call `CURRENT_WATERMARK`, the returned input has that as a further column.
    pub(super) fn with_watermark(
        &mut self,
        input: &Rel,
        exprs: &[df::Expr],
        schema: &DFSchema,
    ) -> Result<(Rel, Vec<Expr>)> {
        let (mut input, mut ty) = (input.clone(), None);
        let mut replace = |part: df::Expr| {
            let Some(time) = watermark_argument(&part) else { return Ok(Transformed::no(part)) };
            let time = time.try_as_col().and_then(|time| schema.maybe_index_of_column(time));
            if let Some(time) = time.filter(|_| ty.is_none()) {
                input = self.timed_by(&input, time);
            }
            if !time.is_some_and(|time| matches!(input.roles[time], Role::EventTime | Role::VersionTime)) {
                let remedy = "give it a column with a WATERMARK, before any GROUP BY or regular join";
                return Err(carry(refuse("CURRENT_WATERMARK needs an event-time attribute", remedy)));
            }
            ty = Some(part.get_type(schema)?);
            Ok(Transformed::yes(df::ident(WATERMARK)))
        };
        let replaced =
            exprs.iter().map(|expr| Ok(expr.clone().transform_down(&mut replace).map_err(explain_error)?.data));
        let replaced = replaced.collect::<Result<Vec<_>>>()?;
        let Some(ty) = ty else { return Ok((input, self.convert_all(exprs, schema)?)) };
        let added = DFSchema::try_from(Schema::new(vec![Field::new(WATERMARK, ty, true)]));
        let values =
            self.convert_all(&replaced, &added.and_then(|added| schema.join(&added)).map_err(explain_error)?)?;
        let columns = [self.columns(input.node), &[Column::new(WATERMARK, SqlType::Timestamp(3))]].concat();
        Ok((Rel { node: self.add(Op::Watermark, vec![input.node], columns), ..input }, values))
    }
}
