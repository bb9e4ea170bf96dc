//! The parts of sqlparser's grammar that are switched on.

use super::calls::call;
use super::json::{parse_is_json, parse_json_call};
use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{CaseWhen, Expr, UnaryOperator};
use datafusion::sql::sqlparser::dialect::{Dialect, GenericDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword::{
    self, DISTINCT, EXCEPT, EXISTS, FETCH, FOR, FROM, IN, INTERSECT, IS, LIMIT, MINUS, NOT, OFFSET, ORDER, UNION,
};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;
use std::any::TypeId;
use std::cell::Cell;

/// The words with which a query goes on after a part in parentheses.
const CONTINUE_QUERIES: [Keyword; 9] = [UNION, INTERSECT, EXCEPT, MINUS, ORDER, LIMIT, OFFSET, FETCH, FOR];

/// A call of this name holds the values of `WHEN a, b`, or the first bound of `BETWEEN SYMMETRIC`.
pub const ALTERNATIVES: &str = "$ALTERNATIVES";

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

/// Whether `IN ((...)` follows and goes on as a list of values. sqlparser would take the first for the whole subquery.
fn sees_list(parser: &Parser) -> bool {
    let tokens = (parser.index()..).map(|at| &parser.token_at(at).token).take_while(|token| **token != Token::EOF);
    let mut tokens = tokens.filter(|token| !matches!(token, Token::Whitespace(_)));
    let is_in = tokens.by_ref().take(2).any(|token| matches!(token, Token::Word(word) if word.keyword == IN));
    if !is_in || [tokens.next(), tokens.next()] != [Some(&Token::LParen); 2] {
        return false;
    }
    let mut depth = 1;
    let mut after = tokens.skip_while(|token| {
        let is_inside = depth > 0;
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        is_inside
    });
    match after.next() {
        None | Some(Token::RParen) => false,
        Some(Token::Word(word)) => !CONTINUE_QUERIES.contains(&word.keyword),
        Some(_) => true,
    }
}

fn parse_list(parser: &mut Parser, operand: &Expr) -> Result<Expr, ParserError> {
    let negated = parser.parse_keyword(NOT);
    parser.expect_keyword_is(IN)?;
    parser.expect_token(&Token::LParen)?;
    let list = parser.parse_comma_separated(Parser::parse_expr)?;
    parser.expect_token(&Token::RParen)?;
    Ok(Expr::InList { expr: Box::new(operand.clone()), list, negated })
}

/// `CASE operand WHEN a, b THEN ...`.
fn parse_simple_case(parser: &mut Parser) -> Result<Expr, ParserError> {
    let case_token = AttachedToken(parser.next_token());
    let (operand, mut conditions) = (Some(Box::new(parser.parse_expr()?)), Vec::new());
    parser.expect_keyword_is(Keyword::WHEN)?;
    while conditions.is_empty() || parser.parse_keyword(Keyword::WHEN) {
        let mut values = parser.parse_comma_separated(Parser::parse_expr)?;
        let condition = if values.len() == 1 { values.remove(0) } else { call(ALTERNATIVES, values) };
        parser.expect_keyword_is(Keyword::THEN)?;
        conditions.push(CaseWhen { condition, result: parser.parse_expr()? });
    }
    let else_result = parser.parse_keyword(Keyword::ELSE).then(|| parser.parse_expr().map(Box::new)).transpose()?;
    let end_token = AttachedToken(parser.expect_keyword(Keyword::END)?);
    Ok(Expr::Case { case_token, end_token, operand, conditions, else_result })
}

/// Whether `[NOT] BETWEEN [A]SYMMETRIC` follows. In `symmetric - 1` and `symmetric(x)` the word is a name.
fn sees_symmetry(parser: &Parser) -> bool {
    let first = usize::from(sees(parser, &[NOT]));
    let [between, word, next, after] = [0, 1, 2, 3].map(|at| parser.peek_nth_token_ref(first + at));
    let is = |token: &Token, keywords: &[Keyword]| matches!(token, Token::Word(it) if keywords.contains(&it.keyword));
    let starts_bound = match &next.token {
        Token::Word(next) => !matches!(next.keyword, Keyword::AND | Keyword::AT),
        Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) => true,
        Token::LParen => word.span.end != next.span.start,
        Token::Minus | Token::Plus => word.span.end != next.span.start && next.span.end == after.span.start,
        _ => false,
    };
    is(&between.token, &[Keyword::BETWEEN])
        && is(&word.token, &[Keyword::SYMMETRIC, Keyword::ASYMMETRIC])
        && starts_bound
}

fn parse_symmetry(parser: &mut Parser, operand: &Expr) -> Result<Expr, ParserError> {
    let negated = parser.parse_keyword(NOT);
    parser.advance_token();
    let is_symmetric = sees(parser, &[Keyword::SYMMETRIC]);
    parser.advance_token();
    let mut between = parser.parse_between(operand.clone(), negated)?;
    if let (Expr::Between { low, .. }, true) = (&mut between, is_symmetric) {
        **low = call(ALTERNATIVES, [(**low).clone()]);
    }
    Ok(between)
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
        if sees(parser, &[Keyword::CASE]) && !sees(parser, &[Keyword::CASE, Keyword::WHEN]) {
            return parser.maybe_parse(parse_simple_case).transpose();
        }
        // sqlparser would apply NOT before the operators that follow the subquery.
        if sees(parser, &[NOT, EXISTS]) && parser.parse_keyword(NOT) {
            let operand = parser.parse_subexpr(self.prec_value(Precedence::UnaryNot));
            return Some(operand.map(|operand| Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(operand) }));
        }
        parse_json_call(parser)
    }

    fn parse_infix(&self, parser: &mut Parser, operand: &Expr, precedence: u8) -> Option<Result<Expr, ParserError>> {
        if (sees(parser, &[IN]) || sees(parser, &[NOT, IN])) && sees_list(parser) {
            return Some(parse_list(parser, operand));
        }
        if sees_symmetry(parser) {
            return Some(parse_symmetry(parser, operand));
        }
        // sqlparser would take all that follows, including AND and OR, as the right operand.
        let build = if parser.parse_keywords(&[IS, DISTINCT, FROM]) {
            Expr::IsDistinctFrom
        } else if parser.parse_keywords(&[IS, NOT, DISTINCT, FROM]) {
            Expr::IsNotDistinctFrom
        } else {
            return parse_is_json(parser, operand);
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
        supports_select_expr_star
        supports_string_escape_constant
        supports_table_versioning
        supports_unicode_string_literal
        supports_window_function_null_treatment_arg
    }
}
