//! What the replies of SQL carry inside their fields.

use grid_proto::keystead::v1;
use serde::Deserialize;

/// A statement's warnings. They travel in its session, because released messages cannot gain a field.
pub fn sql_warnings(start: &v1::SqlStart) -> Vec<String> {
    #[derive(Deserialize)]
    struct Session {
        warnings: Vec<String>,
    }
    let session = start.session.as_deref().and_then(|json| serde_json::from_str::<Session>(json).ok());
    session.map(|session| session.warnings).unwrap_or_default()
}

/// The rows that a statement has written, which travel likewise.
pub fn sql_row_count(start: &v1::SqlStart) -> Option<u64> {
    #[derive(Deserialize)]
    struct Session {
        row_count: u64,
    }
    Some(serde_json::from_str::<Session>(start.session.as_deref()?).ok()?.row_count)
}

/// The statement that follows a table behind a token, or else from its rows or from now. An idle one shows progress.
pub fn subscribe_statement(table: &str, token: Option<&str>, has_snapshot: bool) -> String {
    let start = match token {
        Some(token) => format!("FROM '{}'", token.replace('\'', "''")),
        None if has_snapshot => String::new(),
        None => "WITHOUT SNAPSHOT".to_owned(),
    };
    format!("SUBSCRIBE `{}` {start} WITH PROGRESS", table.replace('`', "``"))
}
