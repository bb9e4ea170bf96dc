//! Parses the clauses of the JSON functions, which sqlparser lacks. The SQL dialect calls it.

use super::calls::{call, not, text};
use datafusion::sql::sqlparser::ast::{
    CastKind, DataType, Expr, FunctionArgumentClause, FunctionArguments, JsonNullClause, Value,
};
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;

type Parsed = Result<Expr, ParserError>;

fn sees(parser: &Parser<'_>, words: &str) -> bool {
    words.split(' ').enumerate().all(|(at, wanted)| {
        matches!(&parser.peek_nth_token_ref(at).token,
            Token::Word(word) if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted))
    })
}

fn eat(parser: &mut Parser<'_>, words: &str) -> bool {
    let is_next = sees(parser, words);
    words.split(' ').filter(|_| is_next).for_each(|_| parser.advance_token());
    is_next
}

/// Parses a call of a JSON function with clauses, if one is next.
pub(crate) fn parse_json_call(parser: &mut Parser<'_>) -> Option<Parsed> {
    let names = ["json_value", "json_query", "json_exists", "json_object", "json_array"];
    let is_call = parser.peek_nth_token_ref(1).token == Token::LParen;
    let name = names.into_iter().find(|name| is_call && eat(parser, name))?;
    parser.advance_token();
    let parsed =
        if matches!(name, "json_object" | "json_array") { constructor(parser, name) } else { query(parser, name) };
    Some(parsed.and_then(|expr| parser.expect_token(&Token::RParen).map(|_| expr)))
}

/// Parses `IS [NOT] JSON`, if that is next.
pub(crate) fn parse_is_json(parser: &mut Parser<'_>, operand: &Expr) -> Option<Parsed> {
    let negated = eat(parser, "IS NOT JSON");
    (negated || eat(parser, "IS JSON")).then(|| {
        eat(parser, "VALUE");
        match ["SCALAR", "ARRAY", "OBJECT"].into_iter().find(|kind| sees(parser, kind)) {
            Some(kind) => Err(ParserError::ParserError(format!("IS JSON {kind} is not supported"))),
            None => Ok(not(negated, call("is_json", [operand.clone()]))),
        }
    })
}

fn constructor(parser: &mut Parser<'_>, name: &str) -> Parsed {
    let mut arguments = Vec::new();
    while parser.peek_token_ref().token != Token::RParen
        && (arguments.is_empty() || parser.consume_token(&Token::Comma))
    {
        if name == "json_object" {
            eat(parser, "KEY");
            arguments.push(parser.parse_expr()?);
            if !eat(parser, "VALUE") {
                return parser.expected("VALUE", parser.peek_token());
            }
        }
        arguments.push(parser.parse_expr()?);
    }
    let clauses = [("NULL ON NULL", JsonNullClause::NullOnNull), ("ABSENT ON NULL", JsonNullClause::AbsentOnNull)];
    let mut expr = call(name, arguments);
    if let Expr::Function(function) = &mut expr
        && let FunctionArguments::List(list) = &mut function.args
    {
        let clause = clauses.into_iter().find(|(words, _)| eat(parser, words));
        list.clauses.extend(clause.map(|(_, clause)| FunctionArgumentClause::JsonNullClause(clause)));
    }
    Ok(expr)
}

fn cast(kind: CastKind, value: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind, expr: Box::new(value), data_type, array: false, format: None }
}

/// The call gets two more arguments: its results `ON EMPTY` and `ON ERROR`.
fn query(parser: &mut Parser<'_>, name: &str) -> Parsed {
    let document = parser.parse_expr()?;
    parser.expect_token(&Token::Comma)?;
    let path = parser.parse_expr()?;
    let ty = (name == "json_value" && eat(parser, "RETURNING")).then(|| parser.parse_data_type()).transpose()?;
    let _ = eat(parser, "WITHOUT ARRAY WRAPPER") || eat(parser, "WITHOUT WRAPPER");
    let default = Expr::value(if name == "json_exists" { Value::Boolean(false) } else { Value::Null });
    let mut results = [default.clone(), default];
    while parser.peek_token_ref().token != Token::RParen {
        let result = match name {
            _ if eat(parser, "NULL") => Expr::value(Value::Null),
            "json_value" if eat(parser, "DEFAULT") => cast(CastKind::Cast, parser.parse_expr()?, DataType::Text),
            "json_query" if eat(parser, "EMPTY ARRAY") => text("[]"),
            "json_query" if eat(parser, "EMPTY OBJECT") => text("{}"),
            "json_exists" if eat(parser, "TRUE") => Expr::value(Value::Boolean(true)),
            "json_exists" if eat(parser, "FALSE") => Expr::value(Value::Boolean(false)),
            "json_exists" if eat(parser, "UNKNOWN") => Expr::value(Value::Null),
            _ if sees(parser, "ERROR") || sees(parser, "WITH") => {
                let cause = "the clauses ERROR ON EMPTY, ERROR ON ERROR and WITH ARRAY WRAPPER are not supported";
                return Err(ParserError::ParserError(format!("{cause}{}", parser.peek_token_ref().span.start)));
            }
            _ => return parser.expected(")", parser.peek_token()),
        };
        match ["ON EMPTY", "ON ERROR"].into_iter().position(|words| eat(parser, words)) {
            Some(at) => results[at] = result,
            None => return parser.expected("ON EMPTY or ON ERROR", parser.peek_token()),
        }
    }
    let expr = call(name, [document, path].into_iter().chain(results));
    Ok(match ty {
        Some(ty) => cast(CastKind::TryCast, expr, ty),
        None => expr,
    })
}
