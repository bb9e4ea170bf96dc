//! The parts of sqlparser's grammar that are switched on.

use datafusion::sql::sqlparser::ast::Expr;
use datafusion::sql::sqlparser::dialect::{Dialect, GenericDialect};
use datafusion::sql::sqlparser::keywords::Keyword::{DISTINCT, FROM, IS, NOT};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use std::any::TypeId;
use std::cell::Cell;

/// Flink's dialect, with double-quoted names and escape strings for Postgres clients.
#[derive(Debug, Default)]
pub(super) struct Flink {
    /// The operands that may still be parsed. sqlparser backtracks, which takes exponential time on some mistakes.
    fuel: Cell<usize>,
}

impl Flink {
    pub(super) fn for_tokens(count: usize) -> Self {
        Flink { fuel: Cell::new(5_000 + 8 * count) }
    }
}

macro_rules! enable {
    ($($feature:ident)*) => {
        $(fn $feature(&self) -> bool { true })*
    };
}

impl Dialect for Flink {
    /// sqlparser ties some standard syntax, such as `UNNEST`, to the identity of its own dialects.
    fn dialect(&self) -> TypeId {
        TypeId::of::<GenericDialect>()
    }

    fn is_identifier_start(&self, letter: char) -> bool {
        letter.is_alphabetic() || letter == '_'
    }

    fn is_identifier_part(&self, letter: char) -> bool {
        letter.is_alphanumeric() || letter == '_' || letter == '$'
    }

    fn parse_prefix(&self, parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
        let Some(left) = self.fuel.get().checked_sub(1) else { return Some(Err(ParserError::RecursionLimitExceeded)) };
        self.fuel.set(left);
        crate::expr::rewrite::parse_json_call(parser)
    }

    fn parse_infix(&self, parser: &mut Parser, operand: &Expr, precedence: u8) -> Option<Result<Expr, ParserError>> {
        // sqlparser would take all that follows, including AND and OR, as the right operand.
        let build = if parser.parse_keywords(&[IS, DISTINCT, FROM]) {
            Expr::IsDistinctFrom
        } else if parser.parse_keywords(&[IS, NOT, DISTINCT, FROM]) {
            Expr::IsNotDistinctFrom
        } else {
            return crate::expr::rewrite::parse_is_json(parser, operand);
        };
        Some(parser.parse_subexpr(precedence).map(|right| build(Box::new(operand.clone()), Box::new(right))))
    }

    enable! {
        allow_extract_custom
        supports_array_typedef_with_brackets
        supports_filter_during_aggregation
        supports_group_by_expr
        supports_match_recognize
        supports_parens_around_table_factor
        supports_string_escape_constant
        supports_table_versioning
        supports_unicode_string_literal
        supports_window_function_null_treatment_arg
    }
}
