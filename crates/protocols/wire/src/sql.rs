//! SQL statements that clients and the REST API compose.

/// The statement that follows a table behind a token, or else from its rows or from now. An idle one shows progress.
pub fn subscribe_statement(table: &str, token: Option<&str>, has_snapshot: bool) -> String {
    let start = match token {
        Some(token) => format!("FROM '{}'", token.replace('\'', "''")),
        None if has_snapshot => String::new(),
        None => "WITHOUT SNAPSHOT".to_owned(),
    };
    format!("SUBSCRIBE `{}` {start} WITH PROGRESS", table.replace('`', "``"))
}
