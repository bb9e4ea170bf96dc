//! A parsed query: its tree, the tables that it reads, and the positions of its words.

use super::cursor::hinted_options;
use super::dialect::Flink;
use super::lexer::{Lexeme, lex, lower_first};
use super::limits::{MAX_EXPRESSIONS, MAX_NESTING, MAX_RELATIONS, check_depth};
use super::names::{Name, invalid, position, refuse};
use super::translate::{starts_query, translate};
use datafusion::sql::sqlparser::ast::{self, Expr, SelectItem, SetExpr, TableFactor, Visit, Visitor};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use keystead_stream::{Error, Result};
use keystead_util::nearest;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;

const CLAUSES: [&str; 10] = ["SELECT", "FROM", "WHERE", "GROUP", "HAVING", "ORDER", "LIMIT", "JOIN", "UNION", "WINDOW"];

/// A query.
#[derive(Clone)]
pub struct Query {
    /// Its text.
    pub text: String,
    /// The number of parameters that it needs.
    pub parameters: usize,
    parsed: Arc<Parsed>,
}

struct Parsed {
    tree: ast::Query,
    start: Location,
    passes_table: bool,
    has_stage: bool,
    /// Where each word is first written, by its upper case.
    words: BTreeMap<String, Location>,
    /// The options of each `OPTIONS` hint, by the position of the name before it.
    options: BTreeMap<Location, Vec<(String, String)>>,
}

impl fmt::Debug for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Query").field("bytes", &self.text.len()).finish_non_exhaustive()
    }
}

impl Query {
    /// Parses the stored text of a view.
    pub fn parse(text: &str) -> Result<Query> {
        Query::of_tokens(text, &lex(text, Location::new(1, 1))?, &mut 0)
    }

    /// Parses the stored text of a computed column or watermark, as a query that selects it.
    pub fn parse_expression(text: &str) -> Result<Query> {
        Query::of_expression(text, &lex(text, Location::new(1, 1))?)
    }

    pub(super) fn of_expression(text: &str, lexemes: &[Lexeme]) -> Result<Query> {
        let select = lexemes.first().map(|first| Lexeme { token: Token::make_keyword("SELECT"), ..first.clone() });
        let lexemes: Vec<Lexeme> = select.into_iter().chain(lexemes.iter().cloned()).collect();
        let query = Query::of_tokens(text, &lexemes, &mut 0)?;
        if query.parameters > 0 || query.expression().is_none() || !query.tables().is_empty() {
            return Err(query.locate(invalid("expected one expression over the table's columns")));
        }
        Ok(query)
    }

    pub(super) fn of_tokens(text: &str, lexemes: &[Lexeme], anonymous: &mut usize) -> Result<Query> {
        let (Some(first), Some(last)) = (lexemes.first(), lexemes.last()) else {
            return Err(invalid("the query is empty"));
        };
        check_depth(lexemes)?;
        let translated = translate(lexemes, anonymous)?;
        let mut tree = parse_tree(&translated.tokens, last.span.end)?;
        let has_stage = keystead_sql_batch::mark(&mut tree)?;
        let (mut words, mut options) = (BTreeMap::new(), BTreeMap::new());
        for lexeme in lexemes {
            if let Token::Word(word) = &lexeme.token {
                words.entry(word.value.to_uppercase()).or_insert(lexeme.span.start);
            }
            if lexeme.hint.is_some() {
                options.insert(lexeme.span.start, hinted_options(lexeme)?);
            }
        }
        Ok(Query {
            text: text[first.bytes.start..last.bytes.end].to_owned(),
            parameters: translated.parameters,
            parsed: Arc::new(Parsed {
                tree,
                start: first.span.start,
                passes_table: translated.passes_table,
                has_stage,
                words,
                options,
            }),
        })
    }

    pub fn tree(&self) -> &ast::Query {
        &self.parsed.tree
    }

    /// The expression of a computed column or watermark.
    pub fn expression(&self) -> Option<&Expr> {
        let SetExpr::Select(select) = &*self.tree().body else { return None };
        match (select.projection.as_slice(), &select.selection) {
            ([SelectItem::UnnamedExpr(expr)], None) => Some(expr),
            _ => None,
        }
    }

    /// The select list of a query that has nothing else.
    pub fn items(&self) -> Option<&[SelectItem]> {
        let SetExpr::Select(select) = &*self.tree().body else { return None };
        let items: Vec<String> = select.projection.iter().map(SelectItem::to_string).collect();
        (self.tree().to_string() == format!("SELECT {}", items.join(", "))).then_some(&select.projection)
    }

    /// The rows of a query that is only `VALUES`.
    pub fn values(&self) -> Option<Vec<&[Expr]>> {
        let ast::Query { body, with: None, order_by: None, limit_clause: None, fetch: None, .. } = self.tree() else {
            return None;
        };
        if let SetExpr::Values(values) = &**body {
            Some(values.rows.iter().map(|row| &row[..]).collect())
        } else {
            None
        }
    }

    /// Whether it has the syntax of a process function's call.
    pub fn passes_table(&self) -> bool {
        self.parsed.passes_table
    }

    /// Whether it is recursive or calls a graph function.
    pub fn has_stage(&self) -> bool {
        self.parsed.has_stage
    }

    /// Whether it has this word, which is given in upper case.
    pub fn has_word(&self, word: &str) -> bool {
        self.parsed.words.contains_key(word)
    }

    /// The options that a hint gives for the table with this name.
    pub fn options(&self, table: &ast::Ident) -> &[(String, String)] {
        self.parsed.options.get(&table.span.start).map(Vec::as_slice).unwrap_or_default()
    }

    /// The options of all its hints.
    pub fn all_options(&self) -> impl Iterator<Item = &(String, String)> {
        self.parsed.options.values().flatten()
    }

    /// Gives an error a position. An error without one may have a word of the query as its location, or quote one.
    pub fn locate(&self, error: Error) -> Error {
        if error.location().starts_with("line ") && !error.location().starts_with("line 0") {
            return error;
        }
        let mentioned = error.cause().split(['`', '\'', '"']).skip(1).step_by(2);
        let leading = error.cause().split(' ').next().filter(|word| word.chars().all(|letter| !letter.is_lowercase()));
        let found = std::iter::once(error.location())
            .chain(mentioned)
            .chain(leading)
            .find_map(|word| self.parsed.words.get(&word.to_uppercase()));
        let at = position(*found.unwrap_or(&self.parsed.start));
        error.at(at)
    }

    /// The names of the tables and views that it reads, each in its parts.
    pub fn tables(&self) -> Vec<Vec<String>> {
        let mut tables = Vec::new();
        // The walk fails only if the callback does.
        let _ = self.measure(&mut |parts, _| {
            if !tables.contains(&parts) {
                tables.push(parts);
            }
            Ok(Size::default())
        });
        tables
    }

    /// Its size once it is expanded. `table` is called for each table or view that it reads, and gives that one's.
    pub fn measure(&self, table: &mut dyn FnMut(Vec<String>, Name) -> Result<Size>) -> Result<Size> {
        let mut walk = Walk { table, size: Size::default(), scopes: Vec::new(), starts: Vec::new() };
        match self.tree().visit(&mut walk) {
            ControlFlow::Break(error) => Err(error),
            ControlFlow::Continue(()) => Ok(walk.size),
        }
    }
}

fn parse_tree(tokens: &[TokenWithSpan], end: Location) -> Result<ast::Query> {
    let dialect = Flink::for_tokens(tokens.len());
    let parse = |tokens: &[TokenWithSpan]| -> Result<ast::Query, ParserError> {
        let parser = Parser::new(&dialect).with_recursion_limit(4 * MAX_NESTING);
        let mut parser = parser.with_tokens_with_locations(tokens.to_vec());
        let query = parser.parse_query()?;
        match parser.peek_token() {
            next if next.token == Token::EOF => Ok(*query),
            next => parser.expected("the end of the query", next),
        }
    };
    parse(tokens).map_err(|outer| {
        // After a mistake in a subquery sqlparser tries other rules, and reports their failure. Find the mistake.
        let mut open = Vec::new();
        for (index, token) in tokens.iter().enumerate() {
            if token.token == Token::LParen {
                open.push(index + 1);
            } else if token.token == Token::RParen
                && let Some(start) = open.pop()
                && starts_query(&tokens[start].token)
                && let Err(inner @ ParserError::ParserError(_)) = parse(&tokens[start..index])
            {
                return syntax_error(&inner, tokens, token.span.start);
            }
        }
        syntax_error(&outer, tokens, end)
    })
}

fn syntax_error(error: &ParserError, tokens: &[TokenWithSpan], end: Location) -> Error {
    let (ParserError::ParserError(message) | ParserError::TokenizerError(message)) = error else {
        let start = tokens.first().map_or(end, |first| first.span.start);
        let remedy = "check its innermost expressions, or move a part into a view";
        return refuse("the query is nested too deeply to be parsed", remedy).at(position(start));
    };
    let located = message.rsplit_once(" at Line: ").and_then(|(message, at)| {
        let (line, column) = at.split_once(", Column: ")?;
        Some((message, Location::new(line.parse().ok()?, column.parse().ok()?)))
    });
    let (message, at) = located.unwrap_or((message, end));
    let message = message.replacen("Expected: ", "expected ", 1).replace("found: EOF", "found the end of the query");
    let message: String = lower_first(&message.replacen("found: ", "found ", 1)).chars().take(200).collect();
    // A misspelt keyword is often taken for an alias, so that the mistake shows one token later.
    let near = tokens.iter().rev().skip_while(|token| token.span.start > at).take(2).find_map(|token| {
        let Token::Word(word) = &token.token else { return None };
        (word.keyword == Keyword::NoKeyword && word.value.len() > 2).then(|| nearest(&word.value, CLAUSES))?
    });
    refuse(message, near.map(|near| format!("did you mean {near}?")).unwrap_or_default()).at(position(at))
}

/// The size of a query with its views and `WITH` clauses expanded.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    pub relations: u64,
    pub expressions: u64,
}

impl Size {
    /// The size of a query that reads no views.
    pub fn of(tree: &ast::Query) -> Result<Size> {
        let table = &mut |_, _| Ok(Size::default());
        let mut walk = Walk { table, size: Size::default(), scopes: Vec::new(), starts: Vec::new() };
        tree.visit(&mut walk).break_value().map_or(Ok(walk.size), Err)
    }

    pub fn add(&mut self, other: Size) {
        self.relations = self.relations.saturating_add(other.relations);
        self.expressions = self.expressions.saturating_add(other.expressions);
    }

    pub fn check(self) -> Result<()> {
        let excess = if self.relations > MAX_RELATIONS {
            format!("{MAX_RELATIONS} SELECTs and tables")
        } else if self.expressions > MAX_EXPRESSIONS {
            format!("{MAX_EXPRESSIONS} expressions")
        } else {
            return Ok(());
        };
        let cause = format!("with its views and WITH clauses expanded, the statement has more than {excess}");
        Err(refuse(cause, "split it into several pipelines"))
    }
}

/// A query that is being walked.
struct Scope {
    /// The names in its `WITH` clause, and the sizes of those that have been walked: these are in scope.
    names: Vec<String>,
    sizes: Vec<Size>,
    before: Size,
}

struct Walk<'a> {
    table: &'a mut dyn FnMut(Vec<String>, Name) -> Result<Size>,
    size: Size,
    scopes: Vec<Scope>,
    /// The number of expressions before each one that is being walked.
    starts: Vec<u64>,
}

impl Visitor for Walk<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<Error> {
        let names = query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| cte.alias.name.value.clone());
        self.scopes.push(Scope { names: names.collect(), sizes: Vec::new(), before: std::mem::take(&mut self.size) });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &ast::Query) -> ControlFlow<Error> {
        let (own, before) = (self.size, self.scopes.pop().map(|scope| scope.before));
        if let Some(outer) = self.scopes.last_mut().filter(|outer| outer.sizes.len() < outer.names.len()) {
            outer.sizes.push(own);
            // It counts where it is used. It is planned even if it is unused, so one that is too large counts here.
            self.size = if own.check().is_ok() { Size { relations: 1, expressions: 0 } } else { own };
        }
        self.size.add(before.unwrap_or_default());
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, _select: &ast::Select) -> ControlFlow<Error> {
        self.size.add(Size { relations: 1, expressions: 0 });
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Error> {
        self.size.add(Size { relations: 1, expressions: 0 });
        let TableFactor::Table { name, args: None, .. } = factor else { return ControlFlow::Continue(()) };
        let idents: Vec<&ast::Ident> = name.0.iter().filter_map(|part| part.as_ident()).collect();
        let parts: Vec<String> = idents.iter().map(|ident| ident.value.clone()).collect();
        let joined = parts.join(".");
        let mut in_scope = self.scopes.iter().rev().flat_map(|scope| scope.names.iter().zip(&scope.sizes));
        let size = match (in_scope.find(|(name, _)| **name == joined), idents.first()) {
            (Some((_, size)), _) => Ok(*size),
            (None, Some(first)) => (self.table)(parts, Name::new(&joined, first.span.start)),
            (None, None) => Ok(Size::default()),
        };
        size.map_or_else(ControlFlow::Break, |size| {
            self.size.add(size);
            ControlFlow::Continue(())
        })
    }

    fn pre_visit_expr(&mut self, _expr: &Expr) -> ControlFlow<Error> {
        self.starts.push(self.size.expressions);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        let own = self.size.expressions.saturating_sub(self.starts.pop().unwrap_or_default());
        // These are planned with copies of an operand, so nesting them multiplies the size.
        let copied = match expr {
            Expr::Between { .. } | Expr::Case { operand: Some(_), .. } => own,
            Expr::InList { list, .. } if list.len() <= 3 => own.saturating_mul(2),
            _ => 0,
        };
        self.size.add(Size { relations: 0, expressions: copied.saturating_add(1) });
        ControlFlow::Continue(())
    }
}
