//! Judges what a logged statement does to a captured table. An alteration that is not known to be harmless rewrites it.

use super::position::Table;
use crate::binlog::Statement;
use crate::catalog::has_cascades;
use crate::tokens::{self, Token, contains, skip, table_name};

/// The first words of statements that change no rows of a table, unless [`Subject::judge`] finds otherwise.
const HARMLESS: &str = "CREATE|ALTER|DROP|RENAME|GRANT|REVOKE|SET|FLUSH|OPTIMIZE|SAVEPOINT|RELEASE|INSTALL|UNINSTALL";
const HARMLESS_CLAUSES: &str = "ALTER|ALGORITHM|LOCK|COMMENT|AUTO_INCREMENT|FORCE|ROW_FORMAT|KEY_BLOCK_SIZE|\
    ENGINE|DEFAULT|CHARACTER|CHARSET|COLLATE|ENABLE|DISABLE|STATS_PERSISTENT|STATS_AUTO_RECALC|\
    STATS_SAMPLE_PAGES|ANALYZE|OPTIMIZE|REBUILD|COALESCE|REMOVE|PARTITION";
const INDEXES: &str = "INDEX|KEY|UNIQUE|FULLTEXT|SPATIAL|CONSTRAINT|FOREIGN|CHECK";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Harmless,
    MovesColumns,
    Truncates,
    Rewrites,
    /// It changes rows that are not logged: through a trigger, view or function, those of any table.
    Writes,
}

pub(super) struct Subject<'a> {
    pub(super) table: &'a Table,
    pub(super) folds_case: bool,
}

fn rewrites_if(condition: bool) -> Verdict {
    if condition { Verdict::Rewrites } else { Verdict::Harmless }
}

impl Subject<'_> {
    fn is_same(&self, logged: &str, name: &str) -> bool {
        logged == name || self.folds_case && logged.to_lowercase() == name.to_lowercase()
    }

    pub(super) fn is(&self, (database, name): (&str, &str)) -> bool {
        self.is_same(name, &self.table.capture.table) && self.is_same(database, &self.table.capture.schema)
    }

    pub(super) fn verdict(&self, Statement { database, text, is_doubtful }: &Statement) -> Verdict {
        // The session's mode decides what a backslash means, and its character set how names are spelt.
        let [with, without] = [true, false].map(|has_escapes| self.judge(&tokens::split(text, has_escapes), database));
        let Table { capture, definition, .. } = self.table;
        let mut names = definition.attributes.iter().map(|it| &it.name).chain([&capture.schema, &capture.table]);
        let is_illegible = text.contains(char::REPLACEMENT_CHARACTER) && names.any(|name| !name.is_ascii());
        with.max(without).max(rewrites_if(is_illegible || *is_doubtful && with == Verdict::Truncates))
    }

    fn judge(&self, mut tokens: &[Token], database: &str) -> Verdict {
        let rest = &mut tokens;
        while skip(rest, "SET STATEMENT") {
            while rest.split_off_first().is_some_and(|it| !it.is("FOR")) {}
        }
        let is_next = |rest: &mut &[Token]| {
            let mut after = *rest;
            let is_it = table_name(&mut after, database).is_some_and(|name| self.is(name));
            *rest = &rest[rest.len() - after.len()..];
            is_it
        };
        let is_among = |mut rest: &[Token]| (0..rest.len()).any(|_| is_next(&mut rest));
        if skip(rest, "TRUNCATE") {
            skip(rest, "TABLE");
            if is_next(rest) { Verdict::Truncates } else { Verdict::Harmless }
        } else if skip(rest, "DROP DATABASE|SCHEMA") || skip(rest, "CREATE OR REPLACE DATABASE|SCHEMA") {
            rewrites_if(rest.iter().filter_map(Token::name).any(|name| self.is_same(name, &self.table.capture.schema)))
        } else if skip(rest, "CREATE OR REPLACE TABLE") {
            rewrites_if(is_next(rest))
        } else if skip(rest, "DROP INDEX") {
            rewrites_if(names_primary_key(rest) && is_among(rest))
        } else if skip(rest, "ALTER TABLE") || skip(rest, "ALTER ONLINE TABLE") {
            skip(rest, "IF EXISTS");
            // Another table can exchange a partition with this one.
            if is_next(rest) { self.alteration(rest) } else { rewrites_if(contains(rest, "TABLE") && is_among(rest)) }
        } else if ["DROP|RENAME TABLE|TABLES", "REPAIR", "ALTER IGNORE|ONLINE"].iter().any(|start| skip(rest, start)) {
            rewrites_if(is_among(rest))
        } else if rest.is_empty()
            || skip(rest, HARMLESS)
            || skip(rest, "ANALYZE TABLE|TABLES")
            || is_housekeeping(rest, database)
        {
            Verdict::Harmless
        } else {
            Verdict::Writes
        }
    }

    fn alteration(&self, clauses: &[Token]) -> Verdict {
        let is_other_engine = contains(clauses, "ENGINE") && !contains(clauses, "InnoDB");
        if names_primary_key(clauses)
            || has_cascades(clauses)
            || is_other_engine
            || contains(clauses, "SYSTEM VERSIONING")
        {
            return Verdict::Rewrites;
        }
        let mut depth = 0;
        let ends_clause = |token: &Token| {
            depth += i32::from(*token == Token::Mark('(')) - i32::from(*token == Token::Mark(')'));
            depth == 0 && *token == Token::Mark(',')
        };
        clauses.split(ends_clause).map(|clause| self.clause(clause)).fold(Verdict::Harmless, Verdict::max)
    }

    fn clause(&self, mut tokens: &[Token]) -> Verdict {
        let (rest, Table { capture, definition, .. }) = (&mut tokens, self.table);
        let is_used = if skip(rest, &format!("ADD|DROP|RENAME {INDEXES}"))
            || skip(rest, "ADD PARTITION")
            || skip(rest, HARMLESS_CLAUSES)
        {
            return Verdict::Harmless;
        } else if skip(rest, "REORGANIZE") {
            // It drops the rows whose values the new lists lack.
            return rewrites_if(contains(rest, "VALUES IN"));
        } else if skip(rest, "ADD") {
            false
        } else if !skip(rest, "DROP PARTITION") && (skip(rest, "DROP|MODIFY|CHANGE") || skip(rest, "RENAME COLUMN")) {
            skip(rest, "COLUMN");
            skip(rest, "IF EXISTS");
            let name = rest.first().and_then(Token::name).filter(|_| rest.get(1) != Some(&Token::Mark('.')));
            name.is_none_or(|name| definition.attributes.iter().any(|it| it.is_named(name) || it.is_generated))
        } else {
            true
        };
        if is_used || capture.columns.is_none() { Verdict::Rewrites } else { Verdict::MovesColumns }
    }
}

fn names_primary_key(tokens: &[Token]) -> bool {
    tokens.iter().filter_map(Token::name).any(|name| name.eq_ignore_ascii_case("PRIMARY"))
}

/// Hosted services log their heartbeats as statements, in the database `mysql`, which can have no triggers.
fn is_housekeeping<'a>(mut rest: &'a [Token], database: &'a str) -> bool {
    let writes = skip(&mut rest, "INSERT|REPLACE|DELETE INTO|FROM") || skip(&mut rest, "UPDATE");
    let is_internal = writes && table_name(&mut rest, database).is_some_and(|(database, _)| database == "mysql");
    is_internal && rest.first().is_none_or(|next| *next == Token::Mark('(') || next.is("SET|VALUES|WHERE"))
}

#[cfg(test)]
mod tests {
    use super::super::position::Phase;
    use super::*;
    use crate::catalog::{Attribute, Kind};
    use keystead_connectors::change::{Capture, Identity};

    #[test]
    fn statements_are_judged_by_what_they_do_to_the_used_columns() {
        let (columns, (signature, charset, collation)) = (Some(vec!["n".into()]), Default::default());
        let capture = Capture { schema: "d".into(), table: "t".into(), columns, identity: Identity::Any, signature };
        let mut table = Table::new(capture, Phase::Following);
        let column = Attribute {
            name: "n".into(),
            place: 0,
            kind: Kind::Signed,
            charset,
            collation,
            is_logged: true,
            is_generated: false,
        };
        table.definition.attributes.push(column);
        for (verdict, statements) in [
            (Verdict::Harmless, "TRUNCATE T; TRUNCATE e.t; DROP TABLE e.t, t.u; CREATE TABLE u LIKE t; # nothing"),
            (
                Verdict::Harmless,
                "ALTER TABLE t ADD INDEX (n, m), COMMENT 'a, DROP n'; /*!40000 ALTER TABLE `t` DISABLE KEYS */",
            ),
            (
                Verdict::Harmless,
                "ALTER TABLE u ADD FOREIGN KEY (n) REFERENCES t (n); INSERT INTO mysql.beat (n) VALUES (1)",
            ),
            (
                Verdict::MovesColumns,
                "ALTER TABLE t ADD m decimal(5, 2) AFTER n; alter table d.t drop column m, LOCK = NONE",
            ),
            (Verdict::Truncates, "/* u */ truncate -- u\n `d` . \"t\"; SET STATEMENT a = 1 FOR /*!TRUNCATE TABLE*/ t"),
            (
                Verdict::Rewrites,
                "ALTER TABLE t ADD m int, MODIFY `N` int; ALTER TABLE t COMMENT 'a\\', DROP n; DROP SCHEMA d",
            ),
            (Verdict::Rewrites, "ALTER TABLE t DROP PARTITION p; ALTER TABLE u EXCHANGE PARTITION p WITH TABLE t"),
            (
                Verdict::Rewrites,
                "ALTER IGNORE TABLE t ADD UNIQUE (n); DROP INDEX `PRIMARY` ON t; RENAME TABLE a TO b, t TO u",
            ),
            (
                Verdict::Rewrites,
                "ALTER TABLE t ENGINE = BLACKHOLE; ALTER TABLE t CONVERT TO CHARSET ascii; ALTER TABLE t RENAME u",
            ),
            (
                Verdict::Writes,
                "UPDATE u SET n = 1; SELECT f(); UPDATE mysql.beat, t SET n = 1; WITH a AS (SELECT 1) DELETE FROM t",
            ),
            (Verdict::Writes, "ANALYZE DELETE FROM t; ANALYZE FORMAT = JSON UPDATE t SET n = 1"),
            (Verdict::Harmless, "ANALYZE TABLE t; ANALYZE TABLES t, u"),
        ] {
            for text in statements.split(';') {
                let statement = Statement { database: "d".into(), text: text.into(), is_doubtful: false };
                assert_eq!(Subject { table: &table, folds_case: false }.verdict(&statement), verdict, "{text}");
            }
        }
    }
}
