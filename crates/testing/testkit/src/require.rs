//! Skips a test whose prerequisite is missing, or fails it if CI has installed that prerequisite.

use std::io::Write;

/// The variable that lists, separated by spaces, the prerequisites that must be present. `.ci/lib.sh` sets it.
const REQUIRED: &str = "KEYSTEAD_TEST_REQUIRE";

/// Each prerequisite's name, and how to provide it.
const PREREQUISITES: &[(&str, &str)] = &[
    ("chromium", "install Chromium, or name it in KEYSTEAD_CHROMIUM"),
    ("duckdb", "pip install duckdb; KEYSTEAD_PYTHON names the Python"),
    ("go", "install Go and run examples/go/generate.sh"),
    ("grpcio", "pip install grpcio grpcio-tools grpcio-reflection grpcio-status; KEYSTEAD_PYTHON names the Python"),
    ("hdfs", "see `.ci/servers start hdfs`"),
    ("iceberg", "see `.ci/servers start iceberg`"),
    ("kafka", "see `.ci/servers start kafka`"),
    ("kinesis", "see `.ci/servers start kinesis`"),
    ("loop-device", "run as root on a machine that can mount one"),
    ("mariadb", "see `.ci/servers start mariadb`"),
    ("mysql", "see `.ci/servers start mysql`"),
    ("opensearch", "see `.ci/servers start opensearch`"),
    ("playwright", "pip install playwright; KEYSTEAD_PYTHON names the Python"),
    ("postgres", "see `.ci/servers start postgres`"),
    ("postgres-drivers", "see `.ci/nightly postgres-clients`"),
    ("psql", "install PostgreSQL's client"),
    ("psycopg", "pip install psycopg redis; KEYSTEAD_PYTHON names the Python"),
    ("python", "install python3"),
    ("redis", "install redis-server and redis-cli"),
    ("registry", "see `.ci/servers start registry`"),
    ("s3", "see `.ci/servers start s3`"),
    ("shared", "the data sets and reference results belong in ../shared"),
    ("sysbench", "install sysbench"),
    ("workers", "pip install './clients/python[functions]'; KEYSTEAD_TEST_WORKER_PYTHON names the Python"),
];

/// Returns `is_present`. If it is false, reports the test as skipped, and the caller must return.
///
/// # Panics
/// If the prerequisite is missing although `KEYSTEAD_TEST_REQUIRE` names it, or if a name is unknown.
#[must_use]
#[track_caller]
pub fn require(prerequisite: &str, is_present: bool) -> bool {
    if let Some(line) = skip_line(prerequisite, is_present, &std::env::var(REQUIRED).unwrap_or_default()) {
        // Not `eprintln!`, whose output the test runner hides. One write, so that parallel tests do not mix lines.
        std::io::stderr().write_all(line.as_bytes()).expect("the standard error is writable");
    }
    is_present
}

/// [`require`] for a variable that `.ci/servers` sets, such as `KEYSTEAD_TEST_KAFKA_TLS`. Returns its value.
#[must_use]
#[track_caller]
pub fn require_server(variable: &str) -> Option<String> {
    let value = std::env::var(variable).ok();
    let server = variable.trim_start_matches("KEYSTEAD_TEST_").split('_').next().unwrap_or_default();
    require(&server.to_lowercase(), value.is_some()).then_some(value).flatten()
}

#[track_caller]
fn skip_line(prerequisite: &str, is_present: bool, required: &str) -> Option<String> {
    let remedy = remedy_for(prerequisite);
    for name in required.split_whitespace() {
        remedy_for(name);
        assert!(is_present || name != prerequisite, "{name} is missing, although {REQUIRED} names it: {remedy}");
    }
    let thread = std::thread::current();
    (!is_present).then(|| format!("skipped: {} needs {prerequisite} ({remedy})\n", thread.name().unwrap_or("a test")))
}

#[track_caller]
fn remedy_for(prerequisite: &str) -> &'static str {
    let Some((_, remedy)) = PREREQUISITES.iter().find(|(name, _)| *name == prerequisite) else {
        panic!("there is no prerequisite {prerequisite:?}: add it to crates/testing/testkit/src/require.rs");
    };
    remedy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_prerequisite_is_reported() {
        assert_eq!(skip_line("python", true, "python"), None);
        let line = skip_line("postgres", false, "psql python").unwrap();
        assert!(
            line.starts_with("skipped: ") && line.ends_with(" needs postgres (see `.ci/servers start postgres`)\n")
        );
    }

    #[test]
    #[should_panic(expected = "redis is missing, although KEYSTEAD_TEST_REQUIRE names it")]
    fn a_required_prerequisite_must_be_present() {
        skip_line("redis", false, "go redis");
    }

    #[test]
    #[should_panic(expected = "there is no prerequisite \"reddis\"")]
    fn a_misspelt_requirement_is_refused() {
        skip_line("redis", true, "reddis");
    }
}
