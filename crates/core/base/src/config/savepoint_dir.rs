//! The option `savepoint_dir`. It is read apart from [`Options`](super::Options), whose fields are fixed.

use crate::error::{Code, Error, Result};

/// The directory from `KEYSTEAD_SAVEPOINT_DIR`, else from the text of the configuration file.
pub fn gather_savepoint_dir(file: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Option<String>> {
    if let Some(url) = variable("KEYSTEAD_SAVEPOINT_DIR").filter(|url| !url.is_empty()) {
        return Ok(Some(url));
    }
    // A file that cannot be parsed is reported with the other options.
    match toml::from_str::<toml::Table>(file).ok().and_then(|mut table| table.remove("savepoint_dir")) {
        Some(toml::Value::String(url)) => Ok(Some(url)),
        Some(_) => Err(Error::new(Code::InvalidConfig, "the value is not a string")
            .at("option savepoint_dir")
            .remedy("give a URL such as \"s3://bucket/savepoints\", or an absolute path")),
        None => Ok(None),
    }
}
