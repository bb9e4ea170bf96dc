//! Flink's type names, and Postgres' for the same types.

use super::cursor::Cursor;
use super::limits::MAX_NESTING;
use super::names::{invalid, position, refuse, unknown};
use datafusion::sql::sqlparser::tokenizer::{Location, Token};
use keystead_sql_types::data::{Column, SqlType};
use keystead_stream::Result;
use std::ops::RangeInclusive;

const NAMES: &str = "BOOLEAN TINYINT SMALLINT INT INTEGER BIGINT FLOAT DOUBLE DECIMAL NUMERIC STRING VARCHAR CHAR \
                     BYTES VARBINARY BINARY DATE TIME TIMESTAMP TIMESTAMP_LTZ ARRAY MAP ROW";

/// Reads a type, whether it may be `NULL`, and the mask of its instants.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<(SqlType, bool, String)> {
    let mut types = Types { cursor, closed: false, mask: String::new() };
    types.nullable(0).map(|(ty, nullable)| (ty, nullable, types.mask))
}

pub fn parse_type(text: &str) -> Result<SqlType> {
    let lexemes = super::lexer::lex(text, Location::new(1, 1))?;
    let mut cursor = Cursor::new(text, &lexemes);
    let (ty, ..) = parse(&mut cursor)?;
    cursor.expect_end().map(|()| ty)
}

struct Types<'c, 'a> {
    cursor: &'c mut Cursor<'a>,
    /// Whether half of a `>>` is left over.
    closed: bool,
    mask: String,
}

impl Types<'_, '_> {
    fn nullable(&mut self, mut depth: usize) -> Result<(SqlType, bool)> {
        let mut ty = self.plain(depth)?;
        loop {
            if self.closed {
                return Ok((ty, true));
            }
            let mut collection: fn(_) -> _ = SqlType::Array;
            if self.cursor.eat_token(&Token::LBracket) {
                self.cursor.expect_token(&Token::RBracket)?;
            } else {
                let nullable = self.cursor.eat("NULL") || !self.cursor.eat("NOT NULL");
                if self.cursor.eat("MULTISET") {
                    collection = SqlType::Multiset;
                } else if !self.cursor.eat("ARRAY") {
                    return Ok((ty, nullable));
                }
            }
            depth += 1;
            self.check(depth)?;
            ty = collection(Box::new(ty));
        }
    }

    /// Stored types must stay within the depth that a JSON reader accepts.
    fn check(&self, depth: usize) -> Result<()> {
        const MAX_DEPTH: usize = MAX_NESTING / 4;
        if depth > MAX_DEPTH {
            return Err(
                invalid(format!("types are nested more than {MAX_DEPTH} deep")).at(position(self.cursor.here()))
            );
        }
        Ok(())
    }

    fn plain(&mut self, depth: usize) -> Result<SqlType> {
        self.check(depth)?;
        let name = self.cursor.name().map_err(|_| self.cursor.expected("a type"))?;
        Ok(match name.text.to_uppercase().as_str() {
            "BOOLEAN" | "BOOL" => SqlType::Boolean,
            "TINYINT" => SqlType::TinyInt,
            "SMALLINT" | "INT2" => SqlType::SmallInt,
            "INT" | "INTEGER" | "INT4" => SqlType::Int,
            "BIGINT" | "INT8" => SqlType::BigInt,
            "FLOAT" => match self.size("precision", 1..=53)? {
                Some(25..) => SqlType::Double,
                _ => SqlType::Float,
            },
            "REAL" | "FLOAT4" => SqlType::Float,
            "FLOAT8" => SqlType::Double,
            "DOUBLE" => {
                self.cursor.eat("PRECISION");
                SqlType::Double
            }
            "DECIMAL" | "DEC" | "NUMERIC" => self.decimal()?,
            "STRING" | "TEXT" => SqlType::String,
            "VARCHAR" | "CHAR" | "CHARACTER" | "BPCHAR" => {
                self.cursor.eat("VARYING");
                self.size("length", 1..=u32::MAX).map(|_| SqlType::String)?
            }
            "BYTES" | "BYTEA" => SqlType::Bytes,
            "VARBINARY" | "BINARY" => self.size("length", 1..=u32::MAX).map(|_| SqlType::Bytes)?,
            "DATE" => SqlType::Date,
            "TIME" => self.fraction().map(|_| SqlType::Time)?,
            word @ ("TIMESTAMP" | "TIMESTAMP_LTZ" | "TIMESTAMPTZ") => {
                let (digits, has_local_zone) = self.fraction()?;
                let is_instant = self.cursor.eat("WITH TIME ZONE") || has_local_zone || word != "TIMESTAMP";
                self.mask.push(if is_instant { '1' } else { '0' });
                SqlType::Timestamp(digits)
            }
            kind @ ("ARRAY" | "MULTISET") => {
                self.cursor.expect_token(&Token::Lt)?;
                let element = self.nullable(depth + 1)?.0;
                self.close()?;
                if kind == "ARRAY" { SqlType::Array(Box::new(element)) } else { SqlType::Multiset(Box::new(element)) }
            }
            "MAP" => {
                self.cursor.expect_token(&Token::Lt)?;
                let key = self.nullable(depth + 1)?.0;
                self.cursor.expect_token(&Token::Comma)?;
                let value = self.nullable(depth + 1)?.0;
                self.close()?;
                SqlType::Map(Box::new(key), Box::new(value))
            }
            "ROW" => self.row(depth)?,
            other @ ("RAW" | "INTERVAL" | "VARIANT" | "BITMAP") => {
                return Err(invalid(format!("columns of type {other} are not supported")).at(name.location()));
            }
            other @ ("JSON" | "JSONB" | "UUID") => {
                return Err(
                    refuse(format!("columns of type {other} are not supported"), "use TEXT").at(name.location())
                );
            }
            _ => return Err(unknown("type", &name.text, NAMES.split(' ')).at(name.location())),
        })
    }

    fn row(&mut self, depth: usize) -> Result<SqlType> {
        let parenthesized = self.cursor.eat_token(&Token::LParen);
        if !parenthesized {
            self.cursor.expect_token(&Token::Lt)?;
        }
        let mut fields: Vec<Column> = Vec::new();
        let mut names = std::collections::BTreeSet::new();
        while fields.is_empty() || (!self.closed && self.cursor.eat_token(&Token::Comma)) {
            let name = self.cursor.name()?;
            if !names.insert(name.text.clone()) {
                return Err(invalid(format!("the field `{}` is declared twice", name.text)).at(name.location()));
            }
            fields.push(Column::new(name.text, self.nullable(depth + 1)?.0));
            if !self.closed && matches!(self.cursor.peek(), Some(Token::SingleQuotedString(_))) {
                self.cursor.take(1);
            }
        }
        if parenthesized { self.cursor.expect_token(&Token::RParen) } else { self.close() }?;
        Ok(SqlType::Row(fields))
    }

    fn close(&mut self) -> Result<()> {
        if std::mem::take(&mut self.closed) {
            return Ok(());
        }
        self.closed = self.cursor.eat_token(&Token::ShiftRight);
        if self.closed { Ok(()) } else { self.cursor.expect_token(&Token::Gt) }
    }

    fn decimal(&mut self) -> Result<SqlType> {
        if !self.cursor.eat_token(&Token::LParen) {
            return Ok(SqlType::Decimal(10, 0));
        }
        let precision = self.within("precision", 1..=38)?;
        let scale = if self.cursor.eat_token(&Token::Comma) { self.within("scale", 0..=precision)? } else { 0 };
        self.cursor.expect_token(&Token::RParen)?;
        Ok(SqlType::Decimal(precision as u8, scale as i8))
    }

    /// The fractional digits of a time, and whether it has the local zone. Values hold microseconds.
    fn fraction(&mut self) -> Result<(u8, bool)> {
        let digits = self.size("precision", 0..=9)?.map_or(6, |digits| digits.min(6));
        Ok((digits as u8, !self.cursor.eat("WITHOUT TIME ZONE") && self.cursor.eat("WITH LOCAL TIME ZONE")))
    }

    fn size(&mut self, what: &str, range: RangeInclusive<u32>) -> Result<Option<u32>> {
        if !self.cursor.eat_token(&Token::LParen) {
            return Ok(None);
        }
        let size = self.within(what, range)?;
        self.cursor.expect_token(&Token::RParen)?;
        Ok(Some(size))
    }

    fn within(&mut self, what: &str, range: RangeInclusive<u32>) -> Result<u32> {
        let at = position(self.cursor.here());
        let number = self.cursor.number()?;
        if !range.contains(&number) {
            return Err(invalid(format!("the {what} must be from {} to {}", range.start(), range.end())).at(at));
        }
        Ok(number)
    }
}
