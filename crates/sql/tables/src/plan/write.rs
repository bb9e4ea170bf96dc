//! `INSERT ... VALUES`, and `UPDATE` and `DELETE` by keys or through an index.

use super::operand::Arguments;
use super::read::{MAX_ENTRIES, conditions, select};
use super::{Answer, Comparison, Direct, Operand};
use crate::{Assignment, Edit, Fallback, RowStore, Rule, Target, Writer, check_assignment};
use keystead_sql_streaming::data::SqlType;
use keystead_sql_streaming::expr::{Expr, RowEvaluator};
use keystead_sql_streaming::functions::Functions;
use keystead_stream::Result;
use std::sync::Arc;

/// A statement that changes a table.
pub struct Write {
    /// The kind of statement.
    pub tag: &'static str,
    /// What it applies to.
    pub rows: Rows,
    /// Without the items of `SET` that have an operand.
    pub rule: Rule,
    /// Those items.
    pub settings: Vec<Setting>,
    /// `RETURNING`.
    pub returning: Vec<RowEvaluator>,
    /// Resolves the operators of `settings`.
    pub functions: Functions,
}

/// The rows of a statement.
pub enum Rows {
    /// Each has an operand for every physical column that is given. The others get the fallbacks.
    Values(Vec<Vec<Option<Operand>>>, Arc<[(usize, Fallback)]>),
    /// Those that pass these comparisons.
    Selected(Vec<Comparison>),
}

/// An item of `SET`.
pub struct Setting {
    /// The column's position.
    pub column: usize,
    /// A number of the row, and `+` or `-`.
    pub base: Option<(Expr, &'static str)>,
    /// The value, or what is added or subtracted.
    pub operand: Operand,
}

impl Write {
    fn assignment(&self, setting: &Setting, target: &Target, arguments: &Arguments<'_>) -> Option<Assignment> {
        let (column, types) = (&target.table.columns[setting.column], &target.types);
        let expr = match &setting.base {
            None => Expr::Literal(setting.operand.assigned(arguments, column, &target.table)?, column.ty.clone()),
            Some((base, sign)) => {
                let (value, ty) = match (setting.operand.typed(arguments)?, base.ty(types)) {
                    ((_, SqlType::String), ty) => (setting.operand.compared(arguments, &ty)?, ty),
                    (typed, _) => Some(typed).filter(|(_, ty)| ty.is_numeric())?,
                };
                Expr::call(sign, vec![base.clone(), Expr::Literal(value, ty)], types, &self.functions).ok()?
            }
        };
        let (value, ty) = (RowEvaluator::new(&expr, types, &self.functions).ok()?, expr.ty(types));
        check_assignment(&ty, column).ok().map(|()| Assignment { column: setting.column, value, ty })
    }

    pub(super) async fn run(
        &self,
        session: &Direct,
        store: &dyn RowStore,
        target: &Arc<Target>,
        arguments: &Arguments<'_>,
    ) -> Result<Option<Answer>> {
        let mut rule = self.rule.clone();
        if let Rule::Update(assignments, _) = &mut rule {
            let more = self.settings.iter().map(|setting| self.assignment(setting, target, arguments));
            let Some(more) = more.collect::<Option<Vec<_>>>() else { return Ok(None) };
            assignments.extend(more);
        }
        let edit = Edit::new(target.clone(), rule, self.returning.clone());
        let mut writer = Writer::new(session.gate.clone(), edit, session.number, arguments.now);
        match &self.rows {
            Rows::Values(rows, fallbacks) => {
                let value = |(operand, column): (&Option<Operand>, _)| match operand {
                    Some(operand) => operand.assigned(arguments, column, &target.table).map(Some),
                    None => Some(None),
                };
                let rows = rows.iter().map(|row| row.iter().zip(&target.table.columns).map(value).collect());
                let Some(rows) = rows.collect::<Option<_>>() else { return Ok(None) };
                writer.fallbacks = fallbacks.clone();
                match writer.propose(rows).await {
                    Err(error) if error.code().is_none() => return Ok(None),
                    proposed => proposed?,
                }
            }
            Rows::Selected(comparisons) => {
                let Some(conditions) = conditions(comparisons, target, arguments) else { return Ok(None) };
                if let Some(keys) = target.keys(&conditions) {
                    if keys.len() > MAX_ENTRIES {
                        return Ok(None);
                    }
                    keys.into_iter().try_for_each(|key| writer.edit.select_key(key))?;
                } else {
                    let Some(rows) = select(store, target, &conditions, None).await? else { return Ok(None) };
                    rows.into_iter().try_for_each(|row| writer.edit.select(row, false))?;
                }
                writer.edit.conditions = conditions;
            }
        }
        let rows = writer.commit().await.map_err(|error| writer.failed(error))?;
        Ok(Some(Answer { tag: self.tag, rows, count: Some(writer.edit.count()) }))
    }
}
