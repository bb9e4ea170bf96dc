//! The limits on a statement. They bound the depth of every tree that is built from it.

use super::lexer::Lexeme;
use super::names::{position, refuse};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::Token;
use keystead_stream::{Error, ErrorKind, Result};

/// The longest statement.
pub const MAX_STATEMENT_BYTES: usize = 1 << 20;
/// The deepest nesting of parentheses, brackets and types.
pub const MAX_NESTING: usize = 64;
/// The most operators, joins and set operations that may be applied to each other's results.
pub const MAX_OPERATORS: usize = 500;
/// The most `SELECT`s and tables in a query, with views and `WITH` clauses expanded.
pub(super) const MAX_RELATIONS: u64 = 500;
/// The most operands and operators in a query, counted likewise.
pub(super) const MAX_EXPRESSIONS: u64 = 200_000;
/// The longest chain of views that read each other.
pub(crate) const MAX_VIEW_DEPTH: usize = 32;

/// Enough for the deepest statement in an unoptimised build. Only the pages that are used take memory.
const STACK_BYTES: usize = 256 << 20;

/// Runs recursive work on a thread of its own, so that it does not depend on the caller's stack.
pub(crate) fn on_large_stack<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().name("keystead-sql".into()).stack_size(STACK_BYTES);
        let thread = builder.spawn_scoped(scope, || keystead_stream::engine::contain(work)).map_err(|error| {
            Error::new(ErrorKind::Unavailable, format!("cannot start a thread for the statement: {error}"))
        })?;
        thread.join().unwrap_or_else(|_| Err(Error::new(ErrorKind::Panicked, "planning the statement panicked")))
    })
}

/// An upper bound on the depth of the tree for the tokens inside one pair of parentheses.
#[derive(Default)]
struct Level {
    /// Joins and set operations, which chain across commas.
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

/// Refuses a query whose tree would be too deep, before any of it is built.
pub(super) fn check_depth(lexemes: &[Lexeme]) -> Result<()> {
    use Keyword as K;
    let mut outer = Vec::new();
    let mut level = Level::default();
    for lexeme in lexemes {
        match &lexeme.token {
            Token::LParen | Token::LBracket | Token::LBrace => {
                level.operators += usize::from(lexeme.token == Token::LBracket);
                outer.push(std::mem::take(&mut level));
                if outer.len() > MAX_NESTING {
                    let cause = format!("parentheses are nested more than {MAX_NESTING} deep");
                    return Err(refuse(cause, "move a part into a view").at(position(lexeme.span.start)));
                }
            }
            Token::RParen | Token::RBracket | Token::RBrace => {
                let depth = level.depth();
                level = outer.pop().unwrap_or_default();
                level.inner = level.inner.max(depth);
            }
            Token::Comma => level.next_item(),
            Token::Word(word) => match word.keyword {
                K::UNION | K::EXCEPT | K::INTERSECT | K::MINUS | K::JOIN | K::APPLY | K::PIVOT | K::UNPIVOT => {
                    level.relations += 1;
                }
                K::AND | K::OR | K::XOR | K::NOT | K::IS | K::IN | K::BETWEEN | K::LIKE | K::ILIKE | K::RLIKE => {
                    level.operators += 1;
                }
                K::REGEXP | K::SIMILAR | K::AT | K::COLLATE | K::OPERATOR | K::OVERLAPS | K::MEMBER | K::DIV => {
                    level.operators += 1;
                }
                K::CASE | K::MATCH | K::NOTNULL | K::ARRAY | K::STRUCT => level.operators += 1,
                _ => {}
            },
            Token::Number(..) | Token::SingleQuotedString(_) | Token::Period => {}
            Token::Placeholder(name) if name != "?" => {}
            _ => level.operators += 1,
        }
        if level.depth() > MAX_OPERATORS {
            let cause = format!("more than {MAX_OPERATORS} operators are chained");
            let remedy = "use IN for a list of values, or split the expression";
            return Err(refuse(cause, remedy).at(position(lexeme.span.start)));
        }
    }
    Ok(())
}
