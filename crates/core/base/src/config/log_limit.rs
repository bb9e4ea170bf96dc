//! The option `log_limit`: the disk space of a peer's log. It is read apart from [`Options`](super::Options), whose
//! fields are fixed, with the same precedence of sources.

use super::parse_size;
use crate::error::{Code, Error, Result};

/// A smaller log would force checkpoints more often than housekeeping can make them.
const MIN_LOG_LIMIT: u64 = 128 << 20;

fn invalid(what: impl Into<String>) -> Error {
    Error::new(Code::InvalidConfig, what).at("option log_limit").remedy("give a size such as \"2GiB\"")
}

/// Refuses a limit that the log cannot keep to.
pub fn check_log_limit(bytes: u64) -> Result<u64> {
    match bytes {
        MIN_LOG_LIMIT.. => Ok(bytes),
        _ => Err(invalid(format!("the log needs at least {} MiB", MIN_LOG_LIMIT >> 20))),
    }
}

/// The limit from the command line, else `KEYSTEAD_LOG_LIMIT`, else the text of the configuration file.
pub fn gather_log_limit(
    argument: Option<String>,
    file: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<u64>> {
    let mut text = argument.or_else(|| variable("KEYSTEAD_LOG_LIMIT").filter(|text| !text.is_empty()));
    if text.is_none() {
        // A file that cannot be parsed is reported with the other options.
        let table = toml::from_str::<toml::Table>(file).ok();
        text = match table.and_then(|mut table| table.remove("log_limit")) {
            Some(toml::Value::String(text)) => Some(text),
            Some(_) => return Err(invalid("the value is not a string")),
            None => None,
        };
    }
    text.map(|text| check_log_limit(parse_size(&text).map_err(invalid)?)).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_argument_beats_the_variable_which_beats_the_file() {
        let file = "log_limit = \"1GiB\"";
        super::super::Options::from_toml(file, "a file").expect("the key is known");
        let set = |name: &str| (name == "KEYSTEAD_LOG_LIMIT").then(|| "2GiB".to_owned());
        assert_eq!(gather_log_limit(None, "", &|_| None), Ok(None));
        assert_eq!(gather_log_limit(None, file, &|_| None), Ok(Some(1 << 30)));
        assert_eq!(gather_log_limit(None, file, &set), Ok(Some(2 << 30)));
        assert_eq!(gather_log_limit(Some("128MiB".into()), file, &set), Ok(Some(128 << 20)));
        for bad in ["\"127MiB\"", "\"much\"", "true"] {
            let error = gather_log_limit(None, &format!("log_limit = {bad}"), &|_| None).expect_err(bad);
            assert_eq!((error.code, error.place.as_str()), (Code::InvalidConfig, "option log_limit"));
        }
    }
}
