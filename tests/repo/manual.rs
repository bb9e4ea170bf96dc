//! Checks that the manual's Rust blocks are compiled and run, and that its Cargo profile is the workspace's.

use std::collections::BTreeSet;
use std::path::Path;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).expect("a readable file")
}

/// The Markdown files below a folder, as paths from the root.
fn pages(folder: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(root().join(folder)).expect("a folder") {
        let path = format!("{folder}/{}", entry.expect("readable").file_name().display());
        if root().join(&path).is_dir() {
            found.extend(pages(&path));
        } else if path.ends_with(".md") {
            found.push(path);
        }
    }
    found
}

/// A page's code blocks, each with the tag of its fence. An indented block has an empty tag.
fn blocks(page: &str) -> Vec<(&str, String)> {
    let (mut found, mut lines, mut after_blank) = (Vec::new(), page.lines(), true);
    while let Some(line) = lines.next() {
        if let Some(tag) = line.trim_start().strip_prefix("```") {
            let code: Vec<&str> = lines.by_ref().take_while(|line| !line.trim_start().starts_with("```")).collect();
            found.push((tag, code.join("\n")));
        } else if after_blank && line.starts_with("    ") {
            found.push(("", line.to_owned()));
        }
        after_blank = line.is_empty();
    }
    found
}

/// Why a block could be wrong Rust without failing a doctest, if it could.
fn escape(tag: &str, code: &str, page_is_included: bool) -> Option<&'static str> {
    match tag {
        "rust" | "rust,no_run" if !page_is_included => Some("src/manual.rs does not include the page"),
        "rust" | "rust,no_run" if code.lines().any(|line| line.trim_start().starts_with("# ")) => {
            Some("a hidden line shows in the repository")
        }
        "rust" if !code.contains("fn main()") => Some("give the block a `main`, or tag it `rust,no_run`"),
        "rust" | "rust,no_run" => None,
        "" => Some("a block needs a fence that names its language"),
        _ if tag.starts_with("rust") || tag.starts_with("rs") || tag.starts_with("ignore") => {
            Some("tag Rust as `rust` or `rust,no_run`")
        }
        _ => None,
    }
}

#[test]
fn every_rust_block_is_a_doctest() {
    let included = read("src/manual.rs");
    let (mut escaped, mut compiled) = (Vec::new(), 0);
    for page in pages("docs").into_iter().chain(["README.md".to_owned()]) {
        let is_included = included.contains(&format!("\n#[doc = include_str!(\"../{page}\")]"));
        for (tag, code) in blocks(&read(&page)) {
            match escape(tag, &code, is_included) {
                Some(why) => escaped.push(format!("{page}: {why}:\n{code}")),
                None => compiled += usize::from(tag.starts_with("rust")),
            }
        }
    }
    assert!(escaped.is_empty(), "{}", escaped.join("\n\n"));
    assert!(compiled > 0, "no Rust block was found");
    assert!(read("src/lib.rs").contains("#[cfg(doctest)]\nmod manual;"));
}

#[test]
fn a_block_that_would_not_be_compiled_or_run_is_found() {
    for (page, is_included, count) in [
        ("```rust\nfn main() {\n\n    g();\n}\n```\n\n```sh\n# a comment\n```\n", true, 0),
        ("```rust\nfn main() {}\n```\n", false, 1),
        ("```rust\nfn f() {}\n```\n", true, 1),
        ("```rust,no_run\nfn f() {}\n```\n", true, 0),
        ("```rust,ignore\nf()\n```\n", true, 1),
        ("```rs\nf()\n```\n", true, 1),
        ("```rust\n# use std::fs;\nfn main() {}\n```\n", true, 1),
        ("```\nf()\n```\n", false, 1),
        ("Text:\n\n    let a = f();\n    g(a);\n", false, 1),
    ] {
        let escaped = blocks(page).into_iter().filter_map(|(tag, code)| escape(tag, &code, is_included));
        assert_eq!(escaped.count(), count, "{page}");
    }
}

/// The packages that a manifest's `release` profile does not optimise.
fn unoptimised(manifest: &str) -> BTreeSet<String> {
    let manifest: toml::Table = manifest.parse().expect("TOML");
    let packages = manifest["profile"]["release"]["package"].as_table().expect("a table");
    let level = |settings: &toml::Value| settings.get("opt-level").and_then(toml::Value::as_integer);
    packages.iter().filter(|(_, settings)| level(settings) == Some(0)).map(|(name, _)| name.clone()).collect()
}

#[test]
fn the_profile_for_embedders_is_that_of_the_workspace() {
    let guide = read("docs/EMBEDDING.md");
    let (_, block) = blocks(&guide).into_iter().find(|(_, code)| code.starts_with("[profile.")).expect("a profile");
    let (theirs, ours) = (unoptimised(&block), unoptimised(&read("Cargo.toml")));
    let differing: Vec<_> = theirs.symmetric_difference(&ours).collect();
    assert!(differing.is_empty(), "only one of docs/EMBEDDING.md and Cargo.toml has {differing:?}");
    assert!(ours.contains("datafusion"));
}

#[test]
fn the_dist_profile_optimises_every_package_fully() {
    let manifest: toml::Table = read("Cargo.toml").parse().expect("TOML");
    let level = |profile: &str, package: &str| manifest["profile"][profile]["package"].get(package)?.get("opt-level");
    for package in manifest["profile"]["release"]["package"].as_table().expect("a table").keys() {
        if level("release", package).is_some() {
            assert_eq!(level("dist", package), Some(&toml::Value::Integer(3)), "`dist` inherits {package}'s level");
        }
    }
}
