//! The parts of sqlparser's grammar that are switched on.

use datafusion::sql::sqlparser::ast::{Expr, UnaryOperator};
use datafusion::sql::sqlparser::dialect::{Dialect, GenericDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword::{self, DISTINCT, EXISTS, FROM, IS, NOT};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;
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

    pub(super) fn is_exhausted(&self) -> bool {
        self.fuel.get() == 0
    }
}

fn sees(parser: &Parser, keywords: &[Keyword]) -> bool {
    let is_at = |(at, keyword): (usize, &Keyword)| matches!(&parser.peek_nth_token_ref(at).token, Token::Word(word) if word.keyword == *keyword);
    keywords.iter().enumerate().all(is_at)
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

    /// `BETWEEN`, `IN` and `LIKE` bind more tightly than comparisons, and those more tightly than `IS NULL`.
    fn prec_value(&self, precedence: Precedence) -> u8 {
        match precedence {
            Precedence::Like => GenericDialect.prec_value(Precedence::Between),
            Precedence::Eq => GenericDialect.prec_value(Precedence::Is) + 1,
            other => GenericDialect.prec_value(other),
        }
    }

    fn get_next_precedence(&self, parser: &Parser) -> Option<Result<u8, ParserError>> {
        let is_comparison = sees(parser, &[IS, DISTINCT]) || sees(parser, &[IS, NOT, DISTINCT]);
        is_comparison.then(|| Ok(self.prec_value(Precedence::Eq)))
    }

    fn parse_prefix(&self, parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
        let Some(left) = self.fuel.get().checked_sub(1) else { return Some(Err(ParserError::RecursionLimitExceeded)) };
        self.fuel.set(left);
        // sqlparser would apply NOT before the operators that follow the subquery.
        if sees(parser, &[NOT, EXISTS]) && parser.parse_keyword(NOT) {
            let operand = parser.parse_subexpr(self.prec_value(Precedence::UnaryNot));
            return Some(operand.map(|operand| Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(operand) }));
        }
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
