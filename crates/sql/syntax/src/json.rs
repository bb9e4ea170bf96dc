//! Parses the clauses of the JSON functions, which sqlparser lacks. The SQL dialect calls it.

use super::calls::{call, not, text};
use super::type_names::sql_type;
use datafusion::sql::sqlparser::ast::{
    CastKind, DataType, Expr, FunctionArgumentClause, FunctionArguments, JsonNullClause, Value, WindowType,
};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;
use keystead_sql_types::data::SqlType;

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
pub(super) fn parse_json_call(parser: &mut Parser<'_>) -> Option<Parsed> {
    let names = ["json_value", "json_query", "json_exists", "json_object", "json_array"];
    let is_call = parser.peek_nth_token_ref(1).token == Token::LParen;
    if is_call && sees(parser, "json_objectagg") {
        // `key` and `value` may be columns. A call without `VALUE` is left to sqlparser, as it may be a user's function.
        let is_column =
            matches!(&parser.peek_nth_token_ref(3).token, Token::Word(word) if word.keyword == Keyword::VALUE);
        let attempt = |has_keyword| parser.maybe_parse(|parser| object_aggregate(parser, has_keyword)).transpose();
        return Some(
            [!is_column, is_column].into_iter().find_map(attempt)?.and_then(|call| filter_and_window(parser, call)),
        );
    }
    let name = names.into_iter().find(|name| is_call && eat(parser, name))?;
    parser.advance_token();
    let parsed =
        if matches!(name, "json_object" | "json_array") { constructor(parser, name) } else { query(parser, name) };
    Some(parsed.and_then(|expr| parser.expect_token(&Token::RParen).map(|_| expr)))
}

/// Parses `IS [NOT] JSON`, if that is next.
pub(super) fn parse_is_json(parser: &mut Parser<'_>, operand: &Expr) -> Option<Parsed> {
    let negated = eat(parser, "IS NOT JSON");
    (negated || eat(parser, "IS JSON")).then(|| {
        eat(parser, "VALUE");
        let kind = ["SCALAR", "ARRAY", "OBJECT"].into_iter().find(|kind| eat(parser, kind));
        Ok(not(negated, call("is_json", [operand.clone()].into_iter().chain(kind.map(text)))))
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
    Ok(with_null_clause(parser, name, arguments))
}

/// Parses `JSON_OBJECTAGG([KEY] key VALUE value ...)`.
fn object_aggregate(parser: &mut Parser<'_>, has_keyword: bool) -> Parsed {
    parser.advance_token();
    parser.advance_token();
    if has_keyword && !eat(parser, "KEY") {
        return parser.expected("KEY", parser.peek_token());
    }
    let key = parser.parse_expr()?;
    parser.expect_keyword_is(Keyword::VALUE)?;
    let arguments = vec![key, parser.parse_expr()?];
    let expr = with_null_clause(parser, "json_objectagg", arguments);
    parser.expect_token(&Token::RParen).map(|_| expr)
}

fn filter_and_window(parser: &mut Parser<'_>, mut expr: Expr) -> Parsed {
    let Expr::Function(function) = &mut expr else { return Ok(expr) };
    if eat(parser, "FILTER") {
        parser.expect_token(&Token::LParen)?;
        parser.expect_keyword_is(Keyword::WHERE)?;
        function.filter = Some(Box::new(parser.parse_expr()?));
        parser.expect_token(&Token::RParen)?;
    }
    if eat(parser, "OVER") {
        function.over = Some(match parser.consume_token(&Token::LParen) {
            true => WindowType::WindowSpec(parser.parse_window_spec()?),
            false => WindowType::NamedWindow(parser.parse_identifier()?),
        });
    }
    Ok(expr)
}

fn with_null_clause(parser: &mut Parser<'_>, name: &str, arguments: Vec<Expr>) -> Expr {
    let clauses = [("NULL ON NULL", JsonNullClause::NullOnNull), ("ABSENT ON NULL", JsonNullClause::AbsentOnNull)];
    let mut expr = call(name, arguments);
    if let Expr::Function(function) = &mut expr
        && let FunctionArguments::List(list) = &mut function.args
    {
        let clause = clauses.into_iter().find(|(words, _)| eat(parser, words));
        list.clauses.extend(clause.map(|(_, clause)| FunctionArgumentClause::JsonNullClause(clause)));
    }
    expr
}

fn cast(kind: CastKind, value: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind, expr: Box::new(value), data_type, format: None }
}

/// Parses the clauses that only `JSON_QUERY` has.
fn shape(parser: &mut Parser<'_>) -> Result<Vec<&'static str>, ParserError> {
    let mut clauses = Vec::new();
    if eat(parser, "RETURNING") {
        let start = parser.peek_token();
        match sql_type(&parser.parse_data_type()?) {
            Ok(SqlType::String) => {}
            Ok(SqlType::Array(element)) if *element == SqlType::String => clauses.push("RETURNING ARRAY"),
            _ => return parser.expected("STRING or ARRAY<STRING>", start),
        }
    }
    if eat(parser, "WITH") {
        let is_conditional = !eat(parser, "UNCONDITIONAL") && eat(parser, "CONDITIONAL");
        if !eat(parser, "ARRAY WRAPPER") && !eat(parser, "WRAPPER") {
            return parser.expected("ARRAY WRAPPER", parser.peek_token());
        }
        clauses.push(if is_conditional { "CONDITIONAL WRAPPER" } else { "UNCONDITIONAL WRAPPER" });
    }
    Ok(clauses)
}

/// The call gets more arguments: its results `ON EMPTY` and `ON ERROR`, and its other clauses if it has any.
fn query(parser: &mut Parser<'_>, name: &str) -> Parsed {
    let document = parser.parse_expr()?;
    parser.expect_token(&Token::Comma)?;
    let path = parser.parse_expr()?;
    let ty = (name == "json_value" && eat(parser, "RETURNING")).then(|| parser.parse_data_type()).transpose()?;
    let mut clauses = if name == "json_query" { shape(parser)? } else { Vec::new() };
    let _ = eat(parser, "WITHOUT ARRAY WRAPPER") || eat(parser, "WITHOUT WRAPPER");
    let default = Expr::value(if name == "json_exists" { Value::Boolean(false) } else { Value::Null });
    // `::` writes a boolean in lower case, as JSON has it.
    let is_text = ty.as_ref().is_none_or(|ty| matches!(sql_type(ty), Ok(SqlType::String)));
    let kind = if is_text { CastKind::DoubleColon } else { CastKind::Cast };
    let mut results = [default.clone(), default];
    while parser.peek_token_ref().token != Token::RParen {
        if let Some(clause) = ["ERROR ON EMPTY", "ERROR ON ERROR"].into_iter().find(|words| eat(parser, words)) {
            clauses.push(clause);
            continue;
        }
        let result = match name {
            _ if eat(parser, "NULL") => Expr::value(Value::Null),
            "json_value" if eat(parser, "DEFAULT") => cast(kind.clone(), parser.parse_expr()?, DataType::Text),
            "json_query" if eat(parser, "EMPTY ARRAY") => text("[]"),
            "json_query" if !clauses.contains(&"RETURNING ARRAY") && eat(parser, "EMPTY OBJECT") => text("{}"),
            "json_exists" if eat(parser, "TRUE") => Expr::value(Value::Boolean(true)),
            "json_exists" if eat(parser, "FALSE") => Expr::value(Value::Boolean(false)),
            "json_exists" if eat(parser, "UNKNOWN") => Expr::value(Value::Null),
            _ => return parser.expected(")", parser.peek_token()),
        };
        match ["ON EMPTY", "ON ERROR"].into_iter().position(|words| eat(parser, words)) {
            Some(at) => results[at] = result,
            None => return parser.expected("ON EMPTY or ON ERROR", parser.peek_token()),
        }
    }
    let others = (!clauses.is_empty()).then(|| text(clauses.join(",")));
    let expr = call(name, [document, path].into_iter().chain(results).chain(others));
    Ok(match ty {
        Some(ty) if clauses.contains(&"ERROR ON ERROR") => cast(CastKind::Cast, expr, ty),
        Some(ty) => cast(CastKind::TryCast, expr, ty),
        None => expr,
    })
}
