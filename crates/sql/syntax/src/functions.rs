//! `CREATE FUNCTION` and `DROP FUNCTION`, in Flink's grammar.

use super::cursor::Cursor;
use super::names::Name;
use keystead_stream::Result;

const DEPLOY: &str = "run `keystead deploy FILE`; CREATE FUNCTION name AS 'app.function' then adds a name";

#[derive(Clone, Debug)]
pub struct FunctionStatement {
    pub name: Name,
    /// The function of a `CREATE`.
    pub target: Option<String>,
    pub temporary: bool,
    /// With `IF EXISTS` or `IF NOT EXISTS`.
    pub is_lenient: bool,
}

/// `None` if the statement is of another kind.
pub(super) fn parse(cursor: &mut Cursor<'_>) -> Result<Option<FunctionStatement>> {
    let creates = cursor.sees("CREATE");
    let begins = |scope: &&str| cursor.eat(&format!("{} {scope}FUNCTION", if creates { "CREATE" } else { "DROP" }));
    let Some(scope) = ["", "TEMPORARY ", "TEMPORARY SYSTEM "].into_iter().find(begins) else { return Ok(None) };
    let is_lenient = cursor.eat(if creates { "IF NOT EXISTS" } else { "IF EXISTS" });
    let name = cursor.global_name()?;
    if creates && !cursor.eat("AS") {
        return Err(cursor.unsupported("a function's code or types in SQL", DEPLOY));
    }
    let target = creates.then(|| cursor.string()).transpose()?;
    if creates && cursor.eat("LANGUAGE") {
        cursor.choose(&["PYTHON", "JAVA", "SCALA"])?;
    }
    if cursor.sees("USING") {
        return Err(cursor.unsupported("USING JAR", "run the function in a worker; see docs/WORKERS.md"));
    }
    Ok(Some(FunctionStatement { name, target, temporary: !scope.is_empty(), is_lenient }))
}
