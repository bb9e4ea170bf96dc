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
