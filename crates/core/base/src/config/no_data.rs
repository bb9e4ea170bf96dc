//! The option `no_data`. It is read apart from [`Options`](super::Options), whose fields are fixed.

use super::sources::truth;
use crate::error::{Code, Error, Result};

/// The option from `KEYSTEAD_NO_DATA`, else from the text of the configuration file.
pub fn gather_no_data(file: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<bool> {
    if let Some(text) = variable("KEYSTEAD_NO_DATA").filter(|text| !text.is_empty()) {
        return truth("no_data", &text);
    }
    // A file that cannot be parsed is reported with the other options.
    let value = toml::from_str::<toml::Table>(file).ok().and_then(|mut table| table.remove("no_data"));
    let invalid = || Error::new(Code::InvalidConfig, "the value is neither true nor false").at("option no_data");
    value.map_or(Ok(false), |value| value.as_bool().ok_or_else(invalid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variable_beats_the_file_and_other_values_are_refused() {
        super::super::Options::from_toml("no_data = true", "a file").expect("the key is known");
        let read = |file, text: &str| gather_no_data(file, &|_| Some(text.to_owned())).map_err(|error| error.place);
        assert_eq!(
            [read("", ""), read("no_data = true", ""), read("no_data = true", "0")],
            [false, true, false].map(Ok)
        );
        assert_eq!(read("no_data = 1", ""), Err("option no_data".to_owned()));
        assert_eq!(read("", "maybe"), Err("variable KEYSTEAD_NO_DATA".to_owned()));
    }
}
