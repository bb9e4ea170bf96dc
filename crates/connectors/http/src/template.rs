//! Puts the values of a key into a URL or a JSON body, such that none can change the structure around it.

use crate::invalid;
use crate::urls::{self, MAX_URL_BYTES};
use keystead_connectors::errors::quoted;
use keystead_stream::{Error, ErrorKind, Result};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use url::Url;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The fields of a key, each as JSON.
pub(crate) type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Text with placeholders such as `{{id}}`.
pub(crate) struct Template {
    /// The text before each placeholder, and its name.
    parts: Vec<(String, String)>,
    end: String,
}

impl Template {
    fn parse(mut rest: &str) -> Result<Template> {
        let mut parts = Vec::new();
        while let Some((text, after)) = rest.split_once("{{") {
            let open = || invalid("a placeholder is not closed", "write it like {{id}}");
            let (name, after) = after.split_once("}}").ok_or_else(open)?;
            parts.push((text.to_owned(), name.trim().to_owned()));
            rest = after;
        }
        Ok(Template { parts, end: rest.to_owned() })
    }

    pub(crate) fn of_url(text: &str) -> Result<Template> {
        let template = Template::parse(text)?;
        let origin = |value| urls::parse(&template.example(value)).map(|url| url.origin());
        if origin("1")? != origin("2")? {
            return Err(invalid("the URL's host or port has a placeholder", "use them in the path and the query"));
        } else if urls::has_dot_segment(path_of(text)) {
            return Err(invalid("the URL has `.` or `..` as a segment", "remove it"));
        }
        Ok(template)
    }

    pub(crate) fn of_json(text: &str) -> Result<Template> {
        let template = Template::parse(text)?;
        // Both fit only where a whole value belongs.
        if ["0", "\"x\""].iter().any(|value| serde_json::from_str::<&RawValue>(&template.example(value)).is_err()) {
            let remedy = r#"write each placeholder as a whole value without quotes, like {"id": {{id}}}"#;
            return Err(invalid("the template of the body is not JSON", remedy));
        }
        Ok(template)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().map(|(_, name)| name.as_str())
    }

    pub(crate) fn example(&self, value: &str) -> String {
        self.parts.iter().flat_map(|(text, _)| [text, value]).chain([self.end.as_str()]).collect()
    }

    /// `write` gets the text so far, and appends a value.
    fn fill(&self, key: &Fields<'_>, write: impl Fn(&mut String, &RawValue) -> Result<()>) -> Result<String> {
        let mut filled = String::new();
        for (text, name) in &self.parts {
            let missing = || invalid(format!("the key has no field {}", quoted(name)), "correct the placeholder");
            filled.push_str(text);
            write(&mut filled, key.get(name).ok_or_else(missing)?)?;
        }
        Ok(filled + &self.end)
    }

    pub(crate) fn json(&self, key: &Fields<'_>) -> Result<String> {
        self.fill(key, |json, value| {
            json.push_str(value.get());
            Ok(())
        })
    }

    /// With `adds_query`, every field also becomes a parameter.
    pub(crate) fn url(&self, key: &Fields<'_>, adds_query: bool) -> Result<Url> {
        let other_path = || {
            Error::failed("a value in a URL's path cannot be empty, or have `.` or `..` as a segment")
                .with_remedy("filter such keys out, or send them in the query")
        };
        let mut url = self.fill(key, |url, value| {
            let text = text_of(value);
            // Some servers decode slashes and then merge them.
            if !url.contains('?') && text.trim_matches(['/', '\\']).is_empty() {
                return Err(other_path());
            }
            url.extend(utf8_percent_encode(&text, ESCAPED));
            Ok(())
        })?;
        for (name, value) in key.iter().filter(|_| adds_query) {
            url.push(if url.contains('?') { '&' } else { '?' });
            url.extend(utf8_percent_encode(name, ESCAPED).chain(["="]));
            url.extend(utf8_percent_encode(&text_of(value), ESCAPED));
        }
        if urls::has_dot_segment(path_of(&url)) {
            return Err(other_path());
        }
        Some(Url::parse(&url)?).filter(|url| url.as_str().len() <= MAX_URL_BYTES).ok_or_else(|| {
            Error::new(ErrorKind::TooLarge, format!("the key's URL has more than {MAX_URL_BYTES} bytes"))
                .with_remedy("send the key with POST")
        })
    }
}

fn path_of(url: &str) -> &str {
    url.split_once('?').map_or(url, |(path, _)| path)
}

/// The content of a string, or the JSON of another value.
fn text_of(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}
