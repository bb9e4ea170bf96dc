//! The limits on a statement. They bound the depth of every tree that is built from it.

use super::dialect::Flink;
use super::lexer::Lexeme;
use super::names::{position, refuse};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::Parser;
use datafusion::sql::sqlparser::tokenizer::Token;
use keystead_sql_types::budget::Budget;
use keystead_stream::engine::contain;
use keystead_stream::{Error, ErrorKind, Result};

/// The longest statement.
pub const MAX_STATEMENT_BYTES: usize = 1 << 20;
/// The deepest nesting of parentheses, brackets and types.
pub const MAX_NESTING: usize = 64;
/// The most operators, joins and set operations that may be applied to each other's results.
pub const MAX_OPERATORS: usize = 500;
/// The most arithmetic operators in such a chain. DataFusion types them as nested calls, in cubic time.
const MAX_ARITHMETIC: usize = 100;
/// The most `SELECT`s and tables in a query, with views and `WITH` clauses expanded.
pub(super) const MAX_RELATIONS: u64 = 500;
/// The most operands and operators in a query, counted likewise.
pub(super) const MAX_EXPRESSIONS: u64 = 200_000;
/// The longest chain of views that read each other.
pub const MAX_VIEW_DEPTH: usize = 32;

/// Enough for the deepest statement in an unoptimised build. Only the pages that are used take memory.
const STACK_BYTES: usize = 256 << 20;

/// Runs recursive work on a thread of its own, so that it does not depend on the caller's stack. It counts as
/// the statement's planning.
pub fn on_large_stack<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    let budget = Budget::current();
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().name("keystead-sql".into()).stack_size(STACK_BYTES);
        let thread = builder.spawn_scoped(scope, || budget.plan(|| contain(work))?).map_err(|error| {
            Error::new(ErrorKind::Unavailable, format!("cannot start a thread for the statement: {error}"))
        })?;
        thread.join().unwrap_or_else(|_| Err(Error::new(ErrorKind::Panicked, "planning the statement panicked")))
    })
}

/// Tries a query with our parser, whose backtracking is limited, before one without a limit gets it.
pub fn check_backtracking(tokens: Vec<Token>) -> Result<()> {
    let dialect = Flink::for_tokens(tokens.len());
    if Parser::new(&dialect).with_tokens(tokens).parse_statements().is_err() && dialect.is_exhausted() {
        return Err(refuse("the query is nested too deeply to be parsed", "check its innermost expressions"));
    }
    Ok(())
}

/// An upper bound on the depth of the tree for the tokens inside one pair of parentheses.
#[derive(Default)]
struct Level {
    /// Joins, set operations and types, which chain across commas.
    relations: usize,
    /// The operators of the current list item, and the depth of its deepest parentheses.
    operators: usize,
    inner: usize,
    /// The depth of the deepest earlier item.
    deepest: usize,
}

impl Level {
    fn item(&self) -> usize {
        self.deepest.max(self.operators + self.inner)
    }

    fn depth(&self) -> usize {
        self.relations + self.item()
    }

    fn next_item(&mut self) {
        *self = Level { relations: self.relations, deepest: self.item(), ..Level::default() };
    }
}

/// What a token does to the chain that it is in.
enum Link {
    None,
    /// It ends a list item.
    End,
    Operator,
    /// It adds a level that commas do not end.
    Relation,
}

/// Refuses a query whose tree would be too deep, before any of it is built.
pub(super) fn check_depth(lexemes: &[Lexeme]) -> Result<()> {
    check_chains(lexemes, MAX_OPERATORS, "operators", any_operator)?;
    check_chains(lexemes, MAX_ARITHMETIC, "arithmetic operators", arithmetic)
}

fn any_operator(token: &Token, next: Option<&Token>) -> Link {
    use Keyword as K;
    match token {
        Token::Comma => Link::End,
        Token::Word(word) => match word.keyword {
            K::UNION | K::EXCEPT | K::INTERSECT | K::MINUS | K::JOIN | K::APPLY | K::PIVOT | K::UNPIVOT => {
                Link::Relation
            }
            K::ARRAY | K::STRUCT | K::MAP if next == Some(&Token::Lt) => Link::Relation,
            K::INTERVAL if matches!(next, Some(Token::Word(_))) => Link::Operator,
            K::AND | K::OR | K::XOR | K::NOT | K::IS | K::IN | K::BETWEEN | K::LIKE | K::ILIKE | K::RLIKE => {
                Link::Operator
            }
            K::REGEXP | K::SIMILAR | K::AT | K::COLLATE | K::OPERATOR | K::OVERLAPS | K::MEMBER | K::DIV => {
                Link::Operator
            }
            K::CASE | K::MATCH | K::NOTNULL => Link::Operator,
            _ => Link::None,
        },
        Token::Number(..) | Token::SingleQuotedString(_) | Token::Period => Link::None,
        Token::LParen | Token::RParen | Token::RBracket => Link::None,
        Token::Placeholder(name) if name != "?" => Link::None,
        _ => Link::Operator,
    }
}

fn arithmetic(token: &Token, _next: Option<&Token>) -> Link {
    use Keyword as K;
    match token {
        Token::Plus | Token::Minus | Token::Mul | Token::Div | Token::Mod => Link::Operator,
        Token::StringConcat | Token::DoubleColon | Token::LBracket => Link::Operator,
        Token::Word(word) if matches!(word.keyword, K::AND | K::OR | K::WHEN | K::THEN | K::FROM | K::SELECT) => {
            Link::End
        }
        Token::Comma => Link::End,
        _ => Link::None,
    }
}

fn check_chains(lexemes: &[Lexeme], limit: usize, what: &str, link: fn(&Token, Option<&Token>) -> Link) -> Result<()> {
    let mut outer = Vec::new();
    let mut level = Level::default();
    for (index, lexeme) in lexemes.iter().enumerate() {
        match link(&lexeme.token, lexemes.get(index + 1).map(|next| &next.token)) {
            Link::None => {}
            Link::End => level.next_item(),
            Link::Operator => level.operators += 1,
            Link::Relation => level.relations += 1,
        }
        match lexeme.token {
            Token::LParen | Token::LBracket => outer.push(std::mem::take(&mut level)),
            Token::RParen | Token::RBracket => {
                let depth = level.depth();
                level = outer.pop().unwrap_or_default();
                level.inner = level.inner.max(depth);
            }
            _ => {}
        }
        let error = if outer.len() > MAX_NESTING {
            refuse(format!("parentheses are nested more than {MAX_NESTING} deep"), "move a part into a view")
        } else if level.depth() + outer.iter().map(|open| open.relations + open.operators).sum::<usize>() > limit {
            refuse(format!("more than {limit} {what} are chained"), "split the expression, or use IN for a list")
        } else {
            continue;
        };
        return Err(error.at(position(lexeme.span.start)));
    }
    Ok(())
}
