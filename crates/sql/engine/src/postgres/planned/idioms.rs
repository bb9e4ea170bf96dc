//! Replaces Postgres' idioms in a query of the catalogue with forms that DataFusion plans.

use datafusion::sql::sqlparser::ast::{
    self, ArrayElemTypeDef, BinaryOperator, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    SelectItem, TableFactor, VisitMut, VisitorMut,
};
use keystead_pg::{Type, codec};
use keystead_sql_planner::expr::rewrite::calls::take;
use keystead_sql_planner::expr::rewrite::postgres::three_valued;
use keystead_sql_syntax::calls::{call, text};
use keystead_sql_types::data::Value;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

/// DataFusion needs distinct names for columns. Clients get what comes before this, which no statement can contain.
pub(super) const END_OF_NAME: char = '\0';
pub(super) const KEYWORDS: &str = "pg_get_keywords";
const REFERENCES: [&str; 5] = ["regclass", "regtype", "regnamespace", "regrole", "regproc"];

/// What an adapted query needs of the interpreter.
#[derive(Default)]
pub(super) struct Needs {
    /// The functions that stand for casts, with names such as `::regclass::oid`.
    pub(super) casts: BTreeSet<String>,
    pub(super) keywords: bool,
}

pub(super) fn adapt(tree: &mut ast::Query) -> Needs {
    let mut needs = Needs::default();
    if let ast::SetExpr::Select(select) = &mut *tree.body {
        needs.result(&mut select.projection);
        if let ast::GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            keys.iter_mut().for_each(|key| needs.reference(key, "text"));
        }
    }
    if let Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }) = &mut tree.order_by {
        keys.iter_mut().for_each(|key| needs.reference(&mut key.expr, "oid"));
    }
    let ControlFlow::Continue(()) = tree.visit(&mut needs);
    needs
}

fn name_of(ty: &DataType) -> String {
    ty.to_string().to_lowercase()
}

fn has_reference(expr: &Expr) -> bool {
    matches!(expr, Expr::Cast { expr, data_type, .. } if REFERENCES.contains(&name_of(data_type).as_str()) || has_reference(expr))
}

fn is_known(collation: &ast::ObjectName) -> bool {
    collation
        .0
        .last()
        .and_then(|part| part.as_ident())
        .is_some_and(|name| keystead_pg::catalog::has_collation(&name.value))
}

fn column_name(expr: &Expr) -> Option<String> {
    let name = match expr {
        Expr::Identifier(name) => name,
        Expr::CompoundIdentifier(path) => path.last()?,
        Expr::Function(function) => function.name.0.last()?.as_ident()?,
        Expr::Cast { expr, data_type, .. } => return column_name(expr).or_else(|| Some(name_of(data_type))),
        _ => return None,
    };
    Some(if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() })
}

fn plain_type(ty: &mut DataType) {
    if let DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) = ty {
        return plain_type(element);
    }
    match name_of(ty).as_str() {
        // The interpreter has no names for these objects.
        "oid" | "regprocedure" | "regoper" | "regoperator" | "regconfig" | "regdictionary" | "regcollation" => {
            *ty = DataType::BigInt(None)
        }
        "name" | "bpchar" => *ty = DataType::Text,
        _ => {}
    }
}

/// DataFusion would take `'{a,b}'` for one element.
fn spell_out(array: &mut Expr) {
    if let Expr::Value(constant) = array
        && let Some(written) = constant.value.clone().into_string()
        && let Ok((Value::List(values), _)) = codec::text::read(&written, Type::TEXT_ARRAY)
    {
        let element = |value| if let Value::Text(value) = value { text(value) } else { Expr::value(ast::Value::Null) };
        *array = Expr::Array(ast::Array { elem: values.into_iter().map(element).collect(), named: true });
    }
}

impl Needs {
    fn result(&mut self, items: &mut [SelectItem]) {
        let has_star =
            items.iter().any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));
        for (at, item) in items.iter_mut().enumerate() {
            if let SelectItem::UnnamedExpr(expr) = item
                && let Some(name) = column_name(expr)
                && (has_star || matches!(expr, Expr::Function(_)) || has_reference(expr))
            {
                let alias = Ident::with_quote('"', format!("{name}{END_OF_NAME}{at}"));
                *item = SelectItem::ExprWithAlias { expr: take(expr), alias };
            }
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                self.reference(expr, "text");
            }
        }
    }

    /// A `regclass` or its like is a name or a number, as its place requires. Where that is not known, it is refused.
    fn reference(&mut self, expr: &mut Expr, form: &str) {
        match expr {
            Expr::Array(array) => array.elem.iter_mut().for_each(|element| self.reference(element, form)),
            Expr::Function(function) if function.name.to_string().eq_ignore_ascii_case("coalesce") => {
                self.arguments(function, form)
            }
            Expr::Subquery(query) => {
                if let ast::SetExpr::Select(select) = &mut *query.body
                    && let [SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }] =
                        &mut select.projection[..]
                {
                    self.reference(expr, form);
                }
            }
            Expr::Nested(inner) => self.reference(inner, form),
            Expr::Cast { expr: operand, data_type, .. } if REFERENCES.contains(&name_of(data_type).as_str()) => {
                let name = format!("::{}::{form}", name_of(data_type));
                *expr = call(&name, [take(operand)]);
                self.casts.insert(name);
            }
            _ => {}
        }
    }

    fn function(&mut self, function: &mut ast::Function) {
        function.name.0.drain(..function.name.0.len().saturating_sub(1));
        let name = function.name.to_string().to_lowercase();
        if ["pg_", "has_", "format_type"].iter().any(|start| name.starts_with(start)) {
            self.arguments(function, "oid");
        }
    }

    fn arguments(&mut self, function: &mut ast::Function, form: &str) {
        if let FunctionArguments::List(list) = &mut function.args {
            for argument in &mut list.args {
                if let FunctionArg::Unnamed(FunctionArgExpr::Expr(argument)) = argument {
                    self.reference(argument, form);
                }
            }
        }
    }
}

impl VisitorMut for Needs {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Table { name, args: args @ Some(_), .. } = factor
            && name.to_string().eq_ignore_ascii_case(KEYWORDS)
        {
            (*args, self.keywords) = (None, true);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        match expr {
            Expr::BinaryOp { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right } => {
                [left, right].into_iter().for_each(|side| self.reference(side, "oid"))
            }
            Expr::InList { expr, list, .. } => {
                list.iter_mut().chain([&mut **expr]).for_each(|side| self.reference(side, "oid"))
            }
            Expr::BinaryOp { op, .. } => match op.to_string().as_str() {
                "OPERATOR(~)" => *op = BinaryOperator::PGRegexMatch,
                "OPERATOR(~*)" => *op = BinaryOperator::PGRegexIMatch,
                "OPERATOR(!~)" => *op = BinaryOperator::PGRegexNotMatch,
                "OPERATOR(!~*)" => *op = BinaryOperator::PGRegexNotIMatch,
                _ => {}
            },
            Expr::AnyOp { compare_op: Eq, right, .. } | Expr::AllOp { compare_op: NotEq, right, .. } => {
                self.reference(right, "oid");
                spell_out(right)
            }
            Expr::Cast { expr: operand, data_type, .. } => {
                plain_type(data_type);
                let target = name_of(data_type);
                self.reference(operand, if target == "text" || target.contains("char") { "text" } else { "oid" });
                if matches!(data_type, DataType::Array(_)) {
                    spell_out(operand);
                }
            }
            Expr::Function(function) => self.function(function),
            Expr::Identifier(name) if name.to_string().eq_ignore_ascii_case("current_schema") => {
                *expr = call("current_schema", [])
            }
            Expr::Collate { expr: inner, collation } if is_known(collation) => *expr = take(inner),
            _ => {}
        }
        if let Expr::AnyOp { left, compare_op, right, .. } = expr
            && let Some(corrected) = three_valued(left, compare_op, right)
        {
            *expr = corrected;
        }
        ControlFlow::Continue(())
    }
}
