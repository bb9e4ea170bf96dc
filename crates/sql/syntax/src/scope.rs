//! The current database. The parser writes it into a statement's names, so that nothing later depends on a session, and
//! a view keeps its meaning.

use super::cursor::Cursor;
use super::databases::{self, DEFAULT_CATALOG, DEFAULT_DATABASE, is_default_qualifier};
use super::lexer::Lexeme;
use super::names::{Name, quoted, refuse, string};
use super::{Query, Size, Statement, on_large_stack, script, statements};
use datafusion::sql::sqlparser::tokenizer::{Location, Token};
use keystead_stream::{Error, Result};
use std::collections::BTreeSet;

#[derive(Clone, Copy, Default, PartialEq)]
pub struct Scope<'a> {
    /// `None` for the default one.
    pub database: Option<&'a str>,
    /// Whether `CURRENT_DATABASE()` is Flink's function. Postgres has one too, and so may an application.
    pub has_function: bool,
}

/// The text of a statement, and where it starts in its script.
pub struct Written(String, Location);

impl Written {
    pub fn all(script: &str) -> Result<Vec<Written>> {
        Ok(script::pieces(script)?.into_iter().map(|piece| Written(piece.text.to_owned(), piece.start)).collect())
    }

    pub fn parse(&self, scope: Scope<'_>) -> Result<Statement> {
        on_large_stack(|| statements::parse(&self.0, self.1, scope))
    }
}

pub(super) fn no_catalog(name: &Name) -> Error {
    refuse(format!("there is no catalog `{}`", name.text), format!("a grid has only {DEFAULT_CATALOG}"))
        .at(name.location())
}

impl Cursor<'_> {
    /// The database of a table or view, unless it is the default one, and its name there.
    pub(super) fn qualified_name(&mut self) -> Result<(Option<Name>, Name)> {
        let (mut qualifier, mut name): (Option<Name>, _) = (None, self.name()?);
        while self.eat_token(&Token::Period) {
            if let Some(catalog) = qualifier.replace(name).filter(|it| !is_default_qualifier(&it.text)) {
                return Err(no_catalog(&catalog));
            }
            name = self.name()?;
        }
        let current = || self.scope.database.map(|text| Name { text: text.to_owned(), ..name.clone() });
        Ok((qualifier.or_else(current).filter(|it| !is_default_qualifier(&it.text)), name))
    }

    /// The name under which the catalogue has a table or view.
    pub(super) fn object_name(&mut self) -> Result<Name> {
        self.qualified_name().map(|(database, name)| name.within(database.as_ref()))
    }

    /// The name of a function or index, which all databases share.
    pub(super) fn global_name(&mut self) -> Result<Name> {
        let scope = std::mem::take(&mut self.scope);
        let (database, name) = self.qualified_name()?;
        self.scope = scope;
        database.map_or(Ok(name), |it| {
            Err(refuse("functions and indexes belong to no database", "use the name without a qualifier")
                .at(it.location()))
        })
    }

    pub(super) fn database_name(&mut self) -> Result<Name> {
        let first = self.name()?;
        match self.eat_token(&Token::Period) {
            true if is_default_qualifier(&first.text) => self.name(),
            true => Err(no_catalog(&first)),
            false => Ok(first),
        }
    }

    /// The query in these tokens. Its errors keep the positions of what was written.
    pub(super) fn query(&mut self, lexemes: &[Lexeme]) -> Result<Query> {
        let mut anonymous = self.anonymous;
        let query = Query::of_tokens(self.text, lexemes, &mut self.anonymous)?;
        if self.scope == Scope::default() {
            return Ok(query);
        }
        let (mut bare, database) = (BTreeSet::new(), self.scope.database.unwrap_or(DEFAULT_DATABASE));
        query.measure(&mut |parts, name| {
            bare.extend(
                (parts.len() == 1 && self.scope.database.is_some()).then(|| Location::new(name.line, name.column)),
            );
            Ok(Size::default())
        })?;
        let (mut bound, mut edits, mut rest) = (Vec::new(), Vec::new(), lexemes);
        while let Some(lexeme) = rest.split_off_first() {
            let (start, added) = (lexeme.bytes.start, |token| Lexeme { token, hint: None, ..lexeme.clone() });
            if let [Lexeme { token: Token::LParen, .. }, Lexeme { token: Token::RParen, bytes, .. }, after @ ..] = rest
                && self.scope.has_function
                && lexeme.is(databases::FUNCTION)
            {
                bound.push(added(Token::SingleQuotedString(database.to_owned())));
                edits.push((start..bytes.end, string(database)));
                rest = after;
                continue;
            }
            // Tokens that were put in front of a name have its position.
            if bare.contains(&lexeme.span.start) && rest.first().is_none_or(|next| next.span != lexeme.span) {
                bound.extend([Token::make_word(database, Some('`')), Token::Period].map(added));
                edits.push((start..start, format!("{}.", quoted(database))));
            }
            bound.push(lexeme.clone());
        }
        let (mut bound, first) = (Query::of_tokens(self.text, &bound, &mut anonymous)?, lexemes[0].bytes.start);
        bound.text = query.text;
        for (bytes, text) in edits.into_iter().rev() {
            bound.text.replace_range(bytes.start - first..bytes.end - first, &text);
        }
        Ok(bound)
    }
}

impl Name {
    pub(super) fn within(self, database: Option<&Name>) -> Name {
        Name { text: databases::key(database.map(|it| &*it.text), &self.text), ..self }
    }
}
