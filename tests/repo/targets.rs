//! Checks that `test = false` and `doctest = false`, which save build time, switch off no test.

use std::path::{Path, PathBuf};

/// The files below `directory`, without build output and hidden directories.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("readable").path();
        let name = path.file_name().expect("a name").to_string_lossy();
        if !path.is_dir() {
            found.push(path);
        } else if !name.starts_with('.') && name != "target" && name != "node_modules" {
            found.extend(files(&path));
        }
    }
    found
}

fn has_test(source: &str) -> bool {
    source.contains("#[test]") || source.contains("#[tokio::test") || source.contains("#[cfg(test)]")
}

/// Whether the documentation has a fenced block of Rust, or includes a file that may have one.
fn has_doctest(source: &str) -> bool {
    let comments = source.lines().filter_map(|line| {
        let line = line.trim_start();
        line.strip_prefix("///").or_else(|| line.strip_prefix("//!"))
    });
    let mut opening_fences = comments.filter_map(|line| line.trim().strip_prefix("```")).step_by(2);
    let is_rust = |tag: &str| matches!(tag, "" | "rust" | "no_run" | "should_panic" | "compile_fail");
    source.contains("doc = include_str!") || opening_fences.any(|tags| tags.split(',').any(is_rust))
}

#[test]
fn no_manifest_switches_off_a_test() {
    let all = files(Path::new(env!("CARGO_MANIFEST_DIR")));
    let read = |path: &Path| std::fs::read_to_string(path).expect("text");
    let is_off = |target: &toml::Value, key: &str| target.get(key).and_then(toml::Value::as_bool) == Some(false);
    for path in all.iter().filter(|path| path.ends_with("Cargo.toml")) {
        let manifest: toml::Table = read(path).parse().expect("a manifest");
        let src = path.with_file_name("src");
        if let Some(library) = manifest.get("lib") {
            let is_source = |file: &&PathBuf| file.starts_with(&src) && file.extension().is_some_and(|end| end == "rs");
            for file in all.iter().filter(is_source) {
                let (source, file) = (read(file), file.display());
                assert!(!is_off(library, "test") || !has_test(&source), "{file} has a test: remove `test = false`");
                assert!(
                    !is_off(library, "doctest") || !has_doctest(&source),
                    "{file} has a doctest: remove `doctest = false`"
                );
            }
        }
        let programs = manifest.get("bin").and_then(toml::Value::as_array);
        if programs.into_iter().flatten().any(|program| is_off(program, "test")) {
            assert!(!has_test(&read(&src.join("main.rs"))), "{}: remove `test = false`", path.display());
        }
    }
}

#[test]
fn only_blocks_of_rust_are_doctests() {
    assert!(has_doctest("    /// ```\n    /// let a = 1;\n    /// ```"));
    assert!(has_doctest("//! ```text\n//! ```\n//! ```no_run\n//! ```"));
    assert!(!has_doctest("//! ```text\n//! a table\n//! ```"));
}
