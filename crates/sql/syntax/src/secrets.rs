//! `CREATE`, `ALTER` and `DROP SECRET`.

use super::cursor::Cursor;
use super::names::refuse;
use keystead_sql_streaming::tables::secrets::{Change, Origin, Verb};
use keystead_stream::Result;

const VERBS: [(&str, Verb, &str); 4] = [
    ("CREATE SECRET", Verb::Create, "IF NOT EXISTS"),
    ("CREATE OR REPLACE SECRET", Verb::Replace, "IF NOT EXISTS"),
    ("ALTER SECRET", Verb::Alter, "IF EXISTS"),
    ("DROP SECRET", Verb::Drop, "IF EXISTS"),
];
const FORMS: &str = "end the statement with AS 'value', FROM FILE '/path' or FROM ENV 'NAME'";

/// `None` if the statement is of another kind.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Option<Change>> {
    let Some((_, verb, condition)) = VERBS.into_iter().find(|(words, ..)| cursor.eat(words)) else { return Ok(None) };
    let (is_lenient, name) = (cursor.eat(condition), cursor.name()?.text);
    // The usual error would show a value that is quoted wrongly.
    let origin = (verb != Verb::Drop).then(|| origin(cursor)).transpose();
    let origin =
        origin.map_err(|error| refuse("the secret's definition cannot be read", FORMS).at(error.location()))?;
    Ok(Some(Change { verb, name, is_lenient, origin }))
}

fn origin(cursor: &mut Cursor<'_>) -> Result<Origin> {
    let origin = match cursor.choose(&["AS", "FROM FILE", "FROM ENV"])? {
        "AS" => Origin::Value(cursor.string()?),
        "FROM FILE" => Origin::File(cursor.string()?),
        _ => Origin::Variable(cursor.string()?),
    };
    cursor.expect_end().map(|()| origin)
}
