//! The options for security, workers and telemetry. They are read apart from [`Options`](super::Options), whose fields
//! are fixed, with the same precedence of sources. Each value is validated by the part that uses it.

use super::sources::split_list;
use crate::error::{Code, Error, Result};
use std::collections::BTreeMap;

/// An option of `keystead start`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Setting {
    TlsCert,
    TlsKey,
    TlsCa,
    TlsMode,
    HttpHosts,
    AuditLog,
    AllowFiles,
    AllowUrls,
    AllowSecrets,
    WorkerPython,
    WorkerMemory,
    LogFormat,
    OtlpEndpoint,
    TraceRatio,
}

impl Setting {
    pub const ALL: [Setting; 14] = [
        Setting::TlsCert,
        Setting::TlsKey,
        Setting::TlsCa,
        Setting::TlsMode,
        Setting::HttpHosts,
        Setting::AuditLog,
        Setting::AllowFiles,
        Setting::AllowUrls,
        Setting::AllowSecrets,
        Setting::WorkerPython,
        Setting::WorkerMemory,
        Setting::LogFormat,
        Setting::OtlpEndpoint,
        Setting::TraceRatio,
    ];

    /// Its key in the configuration file, from which the names of its flag and variable follow.
    pub fn key(self) -> &'static str {
        match self {
            Setting::TlsCert => "tls_cert",
            Setting::TlsKey => "tls_key",
            Setting::TlsCa => "tls_ca",
            Setting::TlsMode => "tls_mode",
            Setting::HttpHosts => "http_hosts",
            Setting::AuditLog => "audit_log",
            Setting::AllowFiles => "allow_files",
            Setting::AllowUrls => "allow_urls",
            Setting::AllowSecrets => "allow_secrets",
            Setting::WorkerPython => "worker_python",
            Setting::WorkerMemory => "worker_memory",
            Setting::LogFormat => "log_format",
            Setting::OtlpEndpoint => "otlp_endpoint",
            Setting::TraceRatio => "trace_ratio",
        }
    }

    /// The name of its environment variable.
    pub fn variable(self) -> String {
        format!("KEYSTEAD_{}", self.key().to_uppercase())
    }

    /// Whether it takes several values: an array in the file, or text with commas.
    pub fn is_list(self) -> bool {
        matches!(self, Setting::HttpHosts | Setting::AllowFiles | Setting::AllowUrls | Setting::AllowSecrets)
    }

    fn values_of_text(self, text: &str) -> Vec<String> {
        if self.is_list() { split_list(text) } else { vec![text.to_owned()] }
    }

    fn values_of_toml(self, value: toml::Value) -> Result<Vec<String>> {
        let values = match value {
            toml::Value::String(text) => Some(self.values_of_text(&text)),
            toml::Value::Float(number) if self == Setting::TraceRatio => Some(vec![number.to_string()]),
            toml::Value::Integer(number) if self == Setting::TraceRatio => Some(vec![number.to_string()]),
            toml::Value::Array(items) if self.is_list() => {
                items.iter().map(|item| item.as_str().map(str::to_owned)).collect()
            }
            _ => None,
        };
        let expected = match self {
            Setting::TraceRatio => "a number",
            _ if self.is_list() => "a list of strings",
            _ => "a string",
        };
        values.ok_or_else(|| {
            Error::new(Code::InvalidConfig, format!("the value is not {expected}")).at(format!("option {}", self.key()))
        })
    }
}

/// The settings that were given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<Setting, Vec<String>>);

impl Settings {
    /// Adds a value from the command line.
    pub fn add(&mut self, setting: Setting, text: &str) {
        self.0.entry(setting).or_default().extend(setting.values_of_text(text));
    }

    /// The value of a setting that takes one.
    pub fn get(&self, setting: Setting) -> Option<&str> {
        self.list(setting).last().map(String::as_str)
    }

    /// The values of a setting that takes several.
    pub fn list(&self, setting: Setting) -> &[String] {
        self.0.get(&setting).map_or(&[], Vec::as_slice)
    }

    /// Whether any source has the setting, even as an empty list.
    pub fn is_given(&self, setting: Setting) -> bool {
        self.0.contains_key(&setting)
    }

    /// Completes the command line's settings from the variables, then from the text of the configuration file.
    pub fn gather(mut self, file: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        // A file that cannot be parsed is reported with the other options.
        let mut table = toml::from_str::<toml::Table>(file).unwrap_or_default();
        for setting in Setting::ALL {
            if self.is_given(setting) {
                continue;
            }
            if let Some(text) = variable(&setting.variable()).filter(|text| !text.is_empty()) {
                self.add(setting, &text);
            } else if let Some(value) = table.remove(setting.key()) {
                self.0.insert(setting, setting.values_of_toml(value)?);
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_argument_beats_the_variable_which_beats_the_file() {
        let file = "tls_ca = \"a,b.crt\"\nallow_files = [\"/a,b\", \"/c\"]\nallow_urls = []\ntrace_ratio = 0.5";
        super::super::Options::from_toml(file, "a file").expect("the keys are known");
        let read = Settings::default().gather(file, &|_| None).expect("valid");
        assert_eq!((read.get(Setting::TlsCa), read.get(Setting::TraceRatio)), (Some("a,b.crt"), Some("0.5")));
        assert_eq!(read.list(Setting::AllowFiles), ["/a,b", "/c"]);
        assert!(read.is_given(Setting::AllowUrls) && !read.is_given(Setting::HttpHosts));

        let set = |name: &str| (name == "KEYSTEAD_ALLOW_FILES").then(|| "/d, /e".to_owned());
        assert_eq!(Settings::default().gather(file, &set).expect("valid").list(Setting::AllowFiles), ["/d", "/e"]);
        let mut given = Settings::default();
        given.add(Setting::AllowFiles, "/f");
        assert_eq!(given.gather(file, &set).expect("valid").list(Setting::AllowFiles), ["/f"]);
    }

    #[test]
    fn a_value_of_the_wrong_type_names_its_option() {
        for (file, key) in [("tls_key = 1", "tls_key"), ("http_hosts = [1]", "http_hosts")] {
            let error = Settings::default().gather(file, &|_| None).expect_err(file);
            assert_eq!((error.code, error.place), (Code::InvalidConfig, format!("option {key}")));
        }
    }
}
