//! Joins of two streams. The condition decides whether a join is a window, interval or regular one.

use super::graph::{Graph, Operands, Rel, Role};
use super::rank::mirrored;
use crate::errors::explain_error;
use crate::extension::{Kind, Relation};
use datafusion::common::NullEquality;
use datafusion::logical_expr::{self as df, LogicalPlan};
use keystead_sql_streaming::plan::{Join, JoinKind, JoinType, Op};
use keystead_sql_syntax::{invalid, refuse};
use keystead_sql_types::data::{Column, SqlType, Value};
use keystead_sql_types::expr::Expr;
use keystead_stream::Result;

/// An equality of a value of the left row and one of the right row, each over its own columns.
pub(super) struct Equality {
    pub(super) left: Expr,
    pub(super) right: Expr,
    pub(super) null_matches: bool,
}

/// The parts of a join's condition, over the left and then the right columns.
pub(super) struct Condition {
    pub(super) parts: Vec<Expr>,
    pub(super) left_width: usize,
}

impl Condition {
    /// Removes and returns the equalities that `wanted` accepts.
    pub(super) fn take_equalities(&mut self, mut wanted: impl FnMut(&Equality) -> bool) -> Vec<Equality> {
        let (mut taken, width) = (Vec::new(), self.left_width);
        self.parts.retain(|part| {
            let found = equality(part, width).filter(&mut wanted);
            found.map(|found| taken.push(found)).is_none()
        });
        taken
    }
}

pub(super) fn equality(condition: &Expr, left_width: usize) -> Option<Equality> {
    let Expr::Call(name, arguments, _) = condition else { return None };
    let ("=" | "is_not_distinct_from", [a, b], false) = (name.as_str(), arguments.as_slice(), condition.is_volatile())
    else {
        return None;
    };
    let is_left = |value: &Expr| value.columns().last().is_some_and(|last| *last < left_width);
    let is_right = |value: &Expr| value.columns().first().is_some_and(|first| *first >= left_width);
    let (left, right) = [(a, b), (b, a)].into_iter().find(|(left, right)| is_left(left) && is_right(right))?;
    let right = right.substitute(&|column| Expr::Column(column - left_width));
    Some(Equality { left: left.clone(), right, null_matches: name != "=" })
}

/// The equality of a `NOT IN`, whose whole condition is `x = y` or `x = y OR x IS NULL OR y IS NULL`.
fn compared(condition: &Condition) -> Option<Equality> {
    match &condition.parts[..] {
        [Expr::Call(name, terms, _)] if name == "or" => equality(terms.first()?, condition.left_width),
        [only] => equality(only, condition.left_width),
        _ => None,
    }
}

fn is_restrictive(condition: &Expr) -> bool {
    !matches!(condition, Expr::Literal(Value::Bool(true), _))
}

pub(super) fn shifted(value: &Expr, by: usize) -> Expr {
    value.substitute(&|column| Expr::Column(column + by))
}

impl Graph {
    pub(super) fn join(&mut self, join: &df::Join) -> Result<Rel> {
        let join_type = match join.join_type {
            df::JoinType::Inner => JoinType::Inner,
            df::JoinType::Left => JoinType::Left,
            df::JoinType::Right => JoinType::Right,
            df::JoinType::Full => JoinType::Full,
            df::JoinType::LeftSemi => JoinType::Semi,
            df::JoinType::LeftAnti => JoinType::Anti,
            df::JoinType::LeftMark => return self.marked(join),
            other => return Err(refuse(format!("a {other} join is not supported"), "swap its sides")),
        };
        let left = self.lower(&join.left)?;
        let mut condition = self.condition(join)?;
        // A join cannot call workers for a pair of rows, but a filter behind it can.
        let width = condition.left_width;
        let is_filter =
            |part: &mut Expr| join_type == JoinType::Inner && part.calls_workers() && equality(part, width).is_none();
        let later: Vec<Expr> = condition.parts.extract_if(.., is_filter).collect();
        let joined = self.join_with(join, left, join_type, condition)?;
        Ok(if later.is_empty() { joined } else { self.keep(&joined, later) })
    }

    fn join_with(&mut self, join: &df::Join, left: Rel, join_type: JoinType, mut condition: Condition) -> Result<Rel> {
        let (mut right, mut filters) = (&*join.right, Vec::new());
        while let LogicalPlan::Filter(filter) = right {
            filters.push(filter);
            right = &filter.input;
        }
        match Relation::of(right).map(|relation| (&*relation.kind, &relation.input)) {
            Some((kind @ (Kind::Versioned(_) | Kind::Elements(_)), input)) => {
                for filter in filters {
                    let filter = self.convert(&filter.predicate, filter.input.schema())?;
                    condition
                        .parts
                        .extend(shifted(&filter, condition.left_width).conjuncts().into_iter().filter(is_restrictive));
                }
                self.correlated(&left, join.left.schema(), (kind, input.as_ref()), join_type, condition)
            }
            _ => {
                let right = self.lower(&join.right)?;
                match compared(&condition).filter(|_| join.null_aware) {
                    Some(key) => self.not_in(&left, &right, key),
                    None if join.null_aware && !join.on.is_empty() => {
                        Err(refuse("this NOT IN cannot refer to the outer query", "use NOT EXISTS"))
                    }
                    None => self.join_streams(left, right, join_type, condition),
                }
            }
        }
    }

    /// `x NOT IN (SELECT y ...)` holds if no `y` equals `x`, and neither is `NULL` in any pair.
    fn not_in(&mut self, left: &Rel, right: &Rel, key: Equality) -> Result<Rel> {
        let is_null = |value: &Expr| Expr::Call("is_null".to_owned(), vec![value.clone()], SqlType::Boolean);
        let nulls = self.calc(right, None, vec![is_null(&key.right)]);
        let nulls = self.group(&nulls, &[0], Vec::new());
        let unknown =
            Expr::Call("or".to_owned(), vec![is_null(&key.left), Expr::Column(left.roles.len())], SqlType::Boolean);
        let unequal = self.add_join((left, right), JoinKind::Regular, JoinType::Anti, vec![key], Vec::new())?;
        self.add_join((&unequal, &nulls), JoinKind::Regular, JoinType::Anti, Vec::new(), vec![unknown])
    }

    /// `IN` or `EXISTS` inside a larger condition: each left row, and whether it has a partner.
    fn marked(&mut self, join: &df::Join) -> Result<Rel> {
        let (left, right) = (self.lower(&join.left)?, self.lower(&join.right)?);
        let mut halves = Vec::new();
        for join_type in [JoinType::Semi, JoinType::Anti] {
            let half = self.join_streams(left.clone(), right.clone(), join_type, self.condition(join)?)?;
            let mark = Expr::Literal(Value::Bool(join_type == JoinType::Semi), SqlType::Boolean);
            halves.push(self.calc(&half, None, (0..left.roles.len()).map(Expr::Column).chain([mark]).collect()));
        }
        let columns = self.columns(halves[0].node).to_vec();
        self.union(&halves, &columns)
    }

    fn condition(&self, join: &df::Join) -> Result<Condition> {
        let (left, right) = (join.left.schema(), join.right.schema());
        let left_width = left.fields().len();
        let equals = if join.null_equality == NullEquality::NullEqualsNull { "is_not_distinct_from" } else { "=" };
        let mut parts = Vec::new();
        for (a, b) in &join.on {
            let operands = vec![self.convert(a, left)?, shifted(&self.convert(b, right)?, left_width)];
            parts.push(Expr::Call(equals.to_owned(), operands, SqlType::Boolean));
        }
        if let Some(filter) = &join.filter {
            parts.extend(self.convert(filter, &left.join(right).map_err(explain_error)?)?.conjuncts());
        }
        parts.retain(is_restrictive);
        Ok(Condition { parts, left_width })
    }

    fn join_streams(
        &mut self,
        mut left: Rel,
        mut right: Rel,
        join_type: JoinType,
        mut condition: Condition,
    ) -> Result<Rel> {
        let appends = !self.is_updating(left.node) && !self.is_updating(right.node);
        let mut kind = JoinKind::Regular;
        if appends && self.is_second_try {
            let read = condition.parts.iter().flat_map(Expr::columns).collect::<Vec<_>>();
            for (side, first) in [(&mut left, 0), (&mut right, condition.left_width)] {
                let mut own = (0..side.roles.len()).filter(|column| read.contains(&(first + column)));
                if !own.clone().any(|column| side.roles[column] == Role::EventTime)
                    && let Some(time) = own.find(|column| matches!(side.roles[*column], Role::JoinedTime(_)))
                {
                    *side = self.timed_by(side, time);
                }
            }
        }
        if appends && let Some(window) = take_window(&left, &right, &mut condition) {
            // Several ends are one instant when the clocks go forward.
            if let (JoinKind::Window(a, b), Some(_)) = (&window, self.functions.zone()) {
                let ends = vec![Expr::Column(*a), Expr::Column(condition.left_width + b)];
                condition.parts.push(Expr::Call("=".to_owned(), ends, SqlType::Boolean));
            }
            kind = window;
        } else if appends && let Some(interval) = take_interval(&left, &right, Role::EventTime, &mut condition) {
            kind = interval;
        } else if appends && let Some(interval) = take_interval(&left, &right, Role::ProcessingTime, &mut condition) {
            kind = interval;
            for side in [&mut left, &mut right] {
                side.node = self.timed_by_arrival(side.node, "JOIN")?;
                side.roles.iter_mut().for_each(|role| *role = role.untimed());
            }
        }
        let keys = condition.take_equalities(|_| true);
        self.add_join((&left, &right), kind, join_type, keys, condition.parts)
    }

    pub(super) fn add_join(
        &mut self,
        (left, right): (&Rel, &Rel),
        kind: JoinKind,
        join_type: JoinType,
        equalities: Vec<Equality>,
        rest: Vec<Expr>,
    ) -> Result<Rel> {
        let (left_types, right_types) = (self.types(left.node), self.types(right.node));
        let (mut left_operands, mut right_operands, mut keys) = (Operands::of(left), Operands::of(right), Vec::new());
        for Equality { left, right, null_matches } in equalities {
            let (a, b) = (left.ty(&left_types), right.ty(&right_types));
            let ty = a.common(&b).ok_or_else(|| invalid(format!("JOIN cannot compare {a} with {b}")))?;
            let (left, right) = (left.cast(&left_types, &ty)?, right.cast(&right_types, &ty)?);
            keys.push((left_operands.column(left), right_operands.column(right), null_matches));
        }
        let inputs = [self.extend(left, left_operands).node, self.extend(right, right_operands).node];
        let (old_width, new_width) = (left_types.len(), self.columns(inputs[0]).len());
        let moved = |column: usize| if column < old_width { column } else { column - old_width + new_width };
        let condition =
            rest.iter().map(|part| part.substitute(&|column| Expr::Column(moved(column)))).reduce(Expr::and);
        let sides = if matches!(join_type, JoinType::Semi | JoinType::Anti) { &inputs[..1] } else { &inputs[..] };
        let columns = sides.iter().flat_map(|side| self.columns(*side));
        let columns = columns.map(|column| Column::new(&column.name, column.ty.clone())).collect();
        let mut roles = joined_roles(left, right, &kind, join_type);
        roles.truncate(if sides.len() == 1 { old_width } else { usize::MAX });
        let node = self.add(Op::Join(Join { kind, join_type, keys, condition }), inputs.to_vec(), columns);
        Ok(Rel { node: self.project(node, None, (0..roles.len()).map(moved).map(Expr::Column).collect()), roles })
    }
}

fn joined_roles(left: &Rel, right: &Rel, kind: &JoinKind, join_type: JoinType) -> Vec<Role> {
    let has_left = !matches!(join_type, JoinType::Right | JoinType::Full);
    let has_right = !matches!(join_type, JoinType::Left | JoinType::Full);
    let (left_keeps, right_keeps) = match kind {
        JoinKind::Regular => (false, false),
        JoinKind::Window(..) => (has_left, has_right),
        JoinKind::Interval(..) | JoinKind::Temporal => (has_left, false),
    };
    let side = |side: &Rel, keeps: bool| -> Vec<Role> {
        side.roles.iter().map(|role| if keeps { *role } else { role.untimed() }).collect()
    };
    let joined = |(role, kept): (&Role, Role)| match (kind, role) {
        (JoinKind::Interval(lower, _), Role::EventTime) if has_right => Role::JoinedTime(lower.min(&0).unsigned_abs()),
        _ => kept,
    };
    side(left, left_keeps).into_iter().chain(right.roles.iter().zip(side(right, right_keeps)).map(joined)).collect()
}

/// Finds equalities of both bounds of a window, and removes that of the ends.
fn take_window(left: &Rel, right: &Rel, condition: &mut Condition) -> Option<JoinKind> {
    let find = |role: Role| {
        condition.parts.iter().enumerate().find_map(|(index, part)| match equality(part, condition.left_width)? {
            Equality { left: Expr::Column(a), right: Expr::Column(b), .. } => {
                (left.roles[a] == role && right.roles[b] == role).then_some((index, JoinKind::Window(a, b)))
            }
            _ => None,
        })
    };
    let (index, kind) = find(Role::WindowStart).and(find(Role::WindowEnd))?;
    condition.parts.remove(index);
    Some(kind)
}

/// Finds and removes a lower and an upper bound on the difference of the two sides' times.
fn take_interval(left: &Rel, right: &Rel, role: Role, condition: &mut Condition) -> Option<JoinKind> {
    let roles = [left.roles.as_slice(), &right.roles].concat();
    let bounds = |part: &Expr| -> Option<(Option<i64>, Option<i64>)> {
        let Expr::Call(name, arguments, _) = part else { return None };
        let [a, b] = arguments.as_slice() else { return None };
        let (a, b) = (offset(a)?, offset(b)?);
        let ((right, ahead), name, (left, behind)) =
            if a.0 > b.0 { (a, name.as_str(), b) } else { (b, mirrored(name), a) };
        if roles[left] != role || roles[right] != role || left >= condition.left_width || right < condition.left_width {
            return None;
        }
        // Times are whole milliseconds.
        let micros = behind.checked_sub(ahead)?;
        let (floor, ceiling) = (micros.div_euclid(1_000), micros.checked_add(999)?.div_euclid(1_000));
        match name {
            ">=" => Some((Some(ceiling), None)),
            ">" => Some((Some(floor + 1), None)),
            "<=" => Some((None, Some(floor))),
            "<" => Some((None, Some(ceiling - 1))),
            "=" => Some((Some(ceiling), Some(floor))),
            _ => None,
        }
    };
    let found: Vec<_> = condition.parts.iter().map(bounds).collect();
    let lower = found.iter().flatten().filter_map(|bound| bound.0).max()?;
    let upper = found.iter().flatten().filter_map(|bound| bound.1).min().filter(|upper| *upper >= lower)?;
    let mut found = found.iter();
    condition.parts.retain(|_| found.next().is_some_and(Option::is_none));
    Some(JoinKind::Interval(lower, upper))
}

/// A column, and the constant microseconds that are added to it.
fn offset(value: &Expr) -> Option<(usize, i64)> {
    let (inner, added) = match value {
        Expr::Column(column) => return Some((*column, 0)),
        Expr::Call(name, arguments, SqlType::Timestamp(3..)) => match (name.as_str(), arguments.as_slice()) {
            ("cast", [inner]) => (inner, 0),
            (
                "+",
                [inner, Expr::Literal(by, SqlType::IntervalDay)] | [Expr::Literal(by, SqlType::IntervalDay), inner],
            ) => (inner, by.as_int()?),
            ("-", [inner, Expr::Literal(by, SqlType::IntervalDay)]) => (inner, by.as_int()?.checked_neg()?),
            _ => return None,
        },
        _ => return None,
    };
    let (column, before) = offset(inner)?;
    Some((column, before.checked_add(added)?))
}
