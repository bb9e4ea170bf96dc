//! Rewrites the tokens of the Flink syntax that sqlparser lacks into syntax that it has.
//!
//! | Flink | sqlparser sees |
//! |---|---|
//! | `HOP(TABLE t PARTITION BY k, ...)` | `HOP((SELECT * FROM t), $keys => k, ...)` |
//! | `f(TABLE t ORDER BY ts)` | `f((SELECT * FROM t), $order => ts)` |
//! | `(query) MATCH_RECOGNIZE` | `$input((query)) MATCH_RECOGNIZE` |
//! | `PATTERN (...) WITHIN i DEFINE` | `PATTERN (...) DEFINE $within AS i,` |
//! | `SKIP TO v` | `SKIP TO LAST v` |
//! | `MAP[k, v]` | `MAP(k, v)` |
//! | `CAST(x AS ROW<...>)` | `CAST(x AS marker)` |
//! | `pg_catalog.f(x)`, `x::pg_catalog.t` | `f(x)`, `x::t` |
//! | `TRIM(BOTH FROM s)`, `LATERAL UNNEST(a)`, `FINAL LAST(x)` | `TRIM(BOTH s)`, `UNNEST(a)`, `LAST(x)` |
//! | `VALUES 1, 2` | `VALUES (1), (2)` |
//! | `?` | `$1`, `$2`, ... |

use super::cursor::Cursor;
use super::lexer::Lexeme;
use super::names::{invalid, position, refuse};
use super::type_names::type_marker;
use super::types;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Span, Token, TokenWithSpan};
use keystead_stream::Result;

pub const KEYS: &str = "$keys";
pub const ORDER: &str = "$order";
pub const INPUT: &str = "$input";
pub const WITHIN: &str = "$within";

/// The most parameters that the Postgres protocol can bind.
const MAX_PARAMETERS: usize = 65_535;

/// What an open parenthesis or bracket belongs to.
#[derive(Clone, Copy, PartialEq)]
enum Inside {
    Window,
    /// A call where a table may stand, and one that has turned out to take a table.
    Call,
    Process,
    Cast,
    Trim,
    Map,
    Match,
    Pattern,
    Other,
}

#[derive(Default)]
pub(super) struct Translated {
    pub(super) tokens: Vec<TokenWithSpan>,
    /// The highest parameter number.
    pub(super) parameters: usize,
    /// Whether a function other than a window or graph function gets a table.
    pub(super) passes_table: bool,
    /// The open parentheses, and where each is in `tokens`.
    open: Vec<(Inside, usize)>,
    /// Whether the interval of a `WITHIN` is being copied.
    within: bool,
    numbered: bool,
}

/// `anonymous` counts the statement's `?` parameters.
pub(super) fn translate(lexemes: &[Lexeme], anonymous: &mut usize) -> Result<Translated> {
    let mut out = Translated::default();
    let mut cursor = Cursor::new("", lexemes);
    while let [lexeme] = cursor.take(1) {
        let previous = (lexemes.len() - cursor.rest.len()).checked_sub(2).map(|index| &lexemes[index]);
        match &lexeme.token {
            Token::LParen | Token::LBracket => out.open(lexeme, previous),
            Token::RParen | Token::RBracket => out.close(lexeme, &cursor),
            Token::Placeholder(name) if out.inside() != Inside::Pattern => {
                out.parameter(name, lexeme.span, anonymous)?
            }
            Token::Word(_) => out.word(lexeme, previous, &mut cursor)?,
            Token::NationalStringLiteral(text) => out.push(Token::SingleQuotedString(text.clone()), lexeme.span),
            token => out.push(token.clone(), lexeme.span),
        }
    }
    Ok(out)
}

impl Translated {
    fn inside(&self) -> Inside {
        self.open.last().map_or(Inside::Other, |(inside, _)| *inside)
    }

    fn push(&mut self, token: Token, span: Span) {
        self.tokens.push(TokenWithSpan::new(token, span));
    }

    fn extend(&mut self, tokens: impl IntoIterator<Item = Token>, span: Span) {
        tokens.into_iter().for_each(|token| self.push(token, span));
    }

    fn open(&mut self, lexeme: &Lexeme, previous: Option<&Lexeme>) {
        let after = |words: &[&str]| previous.is_some_and(|previous| previous.is_any(words));
        let inside = match lexeme.token {
            Token::LBracket if after(&["MAP"]) => Inside::Map,
            Token::LBracket => Inside::Other,
            _ if self.inside() == Inside::Pattern => Inside::Pattern,
            _ if after(&["TUMBLE", "HOP", "CUMULATE", "SESSION"]) => Inside::Window,
            _ if after(&["CAST", "TRY_CAST"]) => Inside::Cast,
            _ if after(&["TRIM"]) => Inside::Trim,
            _ if after(&["MATCH_RECOGNIZE"]) => Inside::Match,
            _ if after(&["PATTERN"]) && self.inside() == Inside::Match => Inside::Pattern,
            _ if !after(&[
                "LATERAL", "TABLE", "UNNEST", "EXISTS", "ARRAY", "NOT", "CASE", "ANY", "ALL", "SOME", "FROM",
            ]) && self.may_name_table() =>
            {
                Inside::Call
            }
            _ => Inside::Other,
        };
        self.open.push((inside, self.tokens.len()));
        self.push(if inside == Inside::Map { Token::LParen } else { lexeme.token.clone() }, lexeme.span);
    }

    /// Whether the last token is a word in a place where a table may stand.
    fn may_name_table(&self) -> bool {
        let mut before = self.tokens.iter().rev().map(|last| &last.token);
        match (before.next(), before.next(), before.next()) {
            (Some(Token::Word(_)), Some(Token::Comma), _) => true,
            (Some(Token::Word(_)), Some(Token::Word(word)), _) => matches!(word.keyword, Keyword::FROM | Keyword::JOIN),
            (Some(Token::Word(_)), Some(Token::LParen), Some(Token::Word(word))) => word.keyword == Keyword::TABLE,
            _ => false,
        }
    }

    /// Whether the open `TRIM` has no characters so far.
    fn has_only_side(&self) -> bool {
        let is_side = |word: Keyword| matches!(word, Keyword::BOTH | Keyword::LEADING | Keyword::TRAILING);
        let mut inside = self.open.last().into_iter().flat_map(|(_, start)| &self.tokens[start + 1..]);
        inside.all(|part| matches!(&part.token, Token::Word(word) if is_side(word.keyword)))
    }

    fn close(&mut self, lexeme: &Lexeme, cursor: &Cursor<'_>) {
        let (inside, start) = self.open.pop().unwrap_or((Inside::Other, self.tokens.len()));
        let ends_map = inside == Inside::Map && lexeme.token == Token::RBracket;
        self.push(if ends_map { Token::RParen } else { lexeme.token.clone() }, lexeme.span);
        let matched = match cursor.rest {
            [next, ..] if next.is("MATCH_RECOGNIZE") => true,
            [word, _, next, ..] if word.is("AS") => next.is("MATCH_RECOGNIZE"),
            [alias, next, ..] => next.is("MATCH_RECOGNIZE") && !alias.is_any(&["FROM", "JOIN"]),
            _ => false,
        };
        if matched && self.tokens.get(start + 1).is_some_and(|first| starts_query(&first.token)) {
            let span = self.tokens[start].span;
            let call = [marker(INPUT), Token::LParen].map(|token| TokenWithSpan::new(token, span));
            self.tokens.splice(start..start, call);
            self.push(Token::RParen, lexeme.span);
        }
    }

    fn parameter(&mut self, name: &str, span: Span, anonymous: &mut usize) -> Result<()> {
        let number = if name == "?" {
            *anonymous += 1;
            Some(*anonymous)
        } else {
            self.numbered = true;
            name.strip_prefix('$').and_then(|digits| digits.parse().ok())
        };
        let Some(number) = number.filter(|number| (1..=MAX_PARAMETERS).contains(number)) else {
            let remedy = format!("write ? or $1 to ${MAX_PARAMETERS}");
            return Err(refuse(format!("`{name}` is not a parameter"), remedy).at(position(span.start)));
        };
        if self.numbered && *anonymous > 0 {
            return Err(invalid("a statement cannot have both ? and $1 parameters").at(position(span.start)));
        }
        self.parameters = self.parameters.max(number);
        self.push(Token::Placeholder(format!("${number}")), span);
        Ok(())
    }

    fn word(&mut self, lexeme: &Lexeme, previous: Option<&Lexeme>, cursor: &mut Cursor<'_>) -> Result<()> {
        let (span, keyword) = (lexeme.span, Token::make_keyword);
        let names_table = lexeme.is("TABLE") && matches!(cursor.peek(), Some(Token::Word(_)));
        let names_builtin = cursor.rest.get(2).is_some_and(|next| next.token == Token::LParen)
            || previous.is_some_and(|last| last.token == Token::DoubleColon || last.is("AS"));
        let follows = |tokens: &[Token]| previous.is_some_and(|last| tokens.contains(&last.token));
        let rest = cursor.rest;
        let calls =
            |names: &[&str]| matches!(rest, [name, next, ..] if name.is_any(names) && next.token == Token::LParen);
        let is_table_argument = lexeme.is("TABLE")
            && follows(&[Token::LParen, Token::RArrow])
            && (names_table || cursor.peek() == Some(&Token::LParen))
            || lexeme.is("PARTITION") && cursor.sees("BY") && follows(&[Token::RParen]);
        if let Some((inside @ Inside::Call, start)) = self.open.last_mut().filter(|_| is_table_argument) {
            *inside = Inside::Process;
            self.passes_table |= !keystead_sql_batch::is_graph_function(&self.tokens[*start - 1].to_string());
        }
        match self.inside() {
            _ if lexeme.is("pg_catalog") && names_builtin && cursor.eat_token(&Token::Period) => {}
            Inside::Window | Inside::Process if names_table => {
                self.extend([Token::LParen, keyword("SELECT"), Token::Mul, keyword("FROM")], span);
                let clauses =
                    if self.inside() == Inside::Process { &["PARTITION", "ORDER"][..] } else { &["PARTITION"] };
                for part in cursor.take_until(|next| next.token == Token::Comma || next.is_any(clauses)) {
                    self.push(part.token.clone(), part.span);
                }
                self.push(Token::RParen, span);
            }
            Inside::Window | Inside::Process if lexeme.is("TABLE") => {}
            Inside::Window | Inside::Process if lexeme.is("PARTITION") && cursor.eat("BY") => {
                self.extend([Token::Comma, marker(KEYS), Token::RArrow], span);
            }
            Inside::Process if lexeme.is("ORDER") && cursor.eat("BY") => {
                self.extend([Token::Comma, marker(ORDER), Token::RArrow], span);
            }
            Inside::Process if lexeme.is("ASC") => {}
            _ if names_table => self.extend([keyword("SELECT"), Token::Mul, keyword("FROM")], span),
            Inside::Match if lexeme.is("WITHIN") && previous.is_some_and(|last| last.token == Token::RParen) => {
                self.within = true;
                self.extend([keyword("DEFINE"), marker(WITHIN), keyword("AS")], span);
            }
            Inside::Match if lexeme.is("DEFINE") && std::mem::take(&mut self.within) => self.push(Token::Comma, span),
            Inside::Match if lexeme.is("SKIP") && cursor.eat("TO") => {
                self.extend([keyword("SKIP"), keyword("TO")], span);
                if !["NEXT ROW", "FIRST", "LAST"].iter().any(|words| cursor.sees(words)) {
                    self.push(keyword("LAST"), span);
                }
            }
            Inside::Trim if lexeme.is("FROM") && self.has_only_side() => {}
            Inside::Match
                if lexeme.is_any(&["FINAL", "RUNNING"])
                    && calls(&["FIRST", "LAST", "COUNT", "SUM", "AVG", "MIN", "MAX"]) => {}
            _ if lexeme.is("LATERAL") && calls(&["UNNEST"]) => {}
            _ if lexeme.is("VALUES") && (previous.is_none() || follows(&[Token::LParen])) => {
                self.push(lexeme.token.clone(), span);
                while let Some(constant @ (Token::Number(..) | Token::SingleQuotedString(_))) = cursor.peek() {
                    self.extend([Token::LParen, constant.clone(), Token::RParen], cursor.take(1)[0].span);
                    self.extend(cursor.eat_token(&Token::Comma).then_some(Token::Comma), span);
                }
            }
            Inside::Cast if lexeme.is("AS") => {
                self.push(lexeme.token.clone(), span);
                let ty = Cursor::new("", cursor.rest).take_until(|_| false);
                if ty.iter().any(|part| part.is_any(&["ROW", "MAP", "MULTISET", "ARRAY", "LOCAL", "NULL"])) {
                    let marker = types::parse(cursor).map(|(ty, _, mask)| type_marker(&ty, &mask))?;
                    self.push(Token::make_word(&marker, None), span);
                }
            }
            _ => self.push(lexeme.token.clone(), span),
        }
        Ok(())
    }
}

fn marker(name: &str) -> Token {
    Token::make_word(name, Some('`'))
}

pub(super) fn starts_query(token: &Token) -> bool {
    use Keyword::{SELECT, VALUES, WITH};
    matches!(token, Token::Word(word) if matches!(word.keyword, SELECT | WITH | VALUES))
}
