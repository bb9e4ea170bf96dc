//! Checks the module boundaries against the sources: dependencies point downwards, each large dependency is confined to
//! its own modules, every file starts with a summary, and the code map in `docs/ARCHITECTURE.md` matches the tree.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The crates of a peer, top to bottom: each depends only on those in later rows. The other crates depend on none of
/// these.
const LAYERS: &[&[&str]] = &[
    &["protocols/api", "sql/host"],
    &["grid/workers"],
    &["grid/node"],
    &["stream/runtime"],
    &["grid/partition", "protocols/client"],
    &["grid/raft", "protocols/wire"],
    &["grid/storage", "grid/net", "grid/meta"],
    &["grid/transactions"],
    &["core/base"],
];

/// Modules that use nothing else of their crate.
const SELF_CONTAINED: &[&str] =
    &["crates/grid/node/src/access", "crates/grid/net/src/membership", "crates/grid/meta/src/ring"];

/// Modules that the rest of their crate does not use.
const ON_TOP: &[&str] = &["crates/grid/partition/src/compute", "src/cli"];

/// Each large dependency and the only places in the layers and in `src` that may use it.
const NAMED_ONLY_IN: &[(&str, &[&str])] = &[
    ("openraft", &["crates/grid/raft"]),
    ("chitchat", &["crates/grid/net/src/membership"]),
    ("sled", &["crates/grid/storage/src/backend"]),
    ("fjall", &["crates/grid/storage/src/backend"]),
    ("fail", &["crates/core/base/src/failpoint"]),
    ("hashring", &["crates/grid/meta/src/ring"]),
    (
        "tonic",
        &[
            "crates/protocols/api",
            "crates/protocols/client",
            "crates/grid/net",
            "crates/protocols/wire",
            "crates/sql/host",
            "crates/grid/workers",
        ],
    ),
    ("axum", &["crates/protocols/api"]),
    ("prometheus_client", &["crates/grid/node"]),
    ("keystead_sql", &["crates/sql/host", "src"]),
    ("keystead_sql_planner", &["crates/sql/host", "src"]),
    ("keystead_sql_syntax", &["crates/sql/host", "src"]),
    ("clap", &["src/cli"]),
];

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// A source file: its path from the project's root, and its text.
struct Source {
    path: String,
    text: String,
}

fn collect(directory: &Path, into: &mut Vec<PathBuf>) {
    let mut entries: Vec<PathBuf> =
        std::fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("readable").path()).collect();
    entries.sort();
    for entry in entries {
        if entry.is_dir() {
            collect(&entry, into);
        } else if entry.extension().is_some_and(|extension| extension == "rs") {
            into.push(entry);
        }
    }
}

fn sources(directory: &str) -> Vec<Source> {
    let mut paths = Vec::new();
    collect(&root().join(directory), &mut paths);
    let source = |path: PathBuf| Source {
        path: path.strip_prefix(root()).expect("below the root").to_string_lossy().replace('\\', "/"),
        text: std::fs::read_to_string(&path).expect("a readable file"),
    };
    paths.into_iter().map(source).collect()
}

/// The name in `mod NAME;` or `pub(crate) mod NAME;`; `None` for another line.
fn declared_module(line: &str) -> Option<&str> {
    let line = line.trim();
    let at = if line.starts_with("mod ") { 0 } else { line.find(" mod ").map(|at| at + 1)? };
    if at > 0 && !line.starts_with("pub") {
        return None;
    }
    line[at + 4..].strip_suffix(';').filter(|name| name.chars().all(|c| c.is_alphanumeric() || c == '_'))
}

/// Path prefixes of the files and directories that are compiled only for tests.
fn test_only(sources: &[Source]) -> Vec<String> {
    let mut found = Vec::new();
    for source in sources {
        let parent = match source.path.strip_suffix("/mod.rs").or(source.path.strip_suffix("/lib.rs")) {
            Some(directory) => directory.to_owned(),
            None => source.path.trim_end_matches(".rs").to_owned(),
        };
        let mut lines = source.text.lines().map(str::trim);
        while let Some(line) = lines.next() {
            if line != "#[cfg(test)]" && !line.starts_with("#[cfg(any(test, ") {
                continue;
            }
            let next = lines.next().unwrap_or_default();
            if let Some(name) = declared_module(next) {
                found.push(format!("{parent}/{name}.rs"));
                found.push(format!("{parent}/{name}/"));
            }
        }
    }
    found
}

/// The text without comments, and without a test module at the file's end.
fn code(source: &Source) -> String {
    let text = source.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let text = text.split("#[cfg(test)]\npub(super) mod tests {").next().unwrap_or_default();
    let without_comment = |line: &str| line.split("//").next().unwrap_or_default().to_owned();
    text.lines().map(without_comment).collect::<Vec<_>>().join("\n")
}

/// The sources under a directory, excluding test-only files.
fn compiled(directory: &str) -> Vec<Source> {
    let all = sources(directory);
    let tests = test_only(&all);
    all.into_iter().filter(|source| !tests.iter().any(|test| source.path.starts_with(test.as_str()))).collect()
}

/// The top-level modules that `text` refers to as `crate::name` or `crate::{a, b}`.
fn reached(text: &str) -> BTreeSet<String> {
    let is_name = |c: char| c.is_alphanumeric() || c == '_';
    let first_name = |text: &str| text.trim_start().chars().take_while(|c| is_name(*c)).collect::<String>();
    let mut names = BTreeSet::new();
    for (at, _) in text.match_indices("crate::") {
        let rest = &text[at + "crate::".len()..];
        let Some(list) = rest.strip_prefix('{') else {
            names.insert(first_name(rest));
            continue;
        };
        let mut depth = 0;
        for part in list.split_inclusive([',', '{', '}']) {
            if depth == 0 {
                names.insert(first_name(part));
            }
            match part.chars().last() {
                Some('{') => depth += 1,
                Some('}') if depth == 0 => break,
                Some('}') => depth -= 1,
                _ => {}
            }
        }
    }
    names.remove("");
    names
}

/// The source folders of the root package and the layers.
fn peer_folders() -> Vec<String> {
    let layers = LAYERS.iter().flat_map(|row| row.iter()).map(|name| format!("crates/{name}/src"));
    layers.chain(["src".to_owned()]).collect()
}

fn peer_sources() -> Vec<Source> {
    peer_folders().iter().flat_map(|folder| compiled(folder)).collect()
}

fn names_in(folder: &str) -> Vec<String> {
    let entries = std::fs::read_dir(root().join(folder)).expect("a folder").flatten();
    entries.map(|entry| entry.file_name().display().to_string()).collect()
}

/// Each crate's folder below `crates`, such as `grid/raft`.
fn crate_names() -> Vec<String> {
    let mut names = Vec::new();
    for group in names_in("crates") {
        names.extend(names_in(&format!("crates/{group}")).iter().map(|name| format!("{group}/{name}")));
    }
    names
}

fn manifest(folder: &str) -> toml::Table {
    let text = std::fs::read_to_string(root().join(folder).join("Cargo.toml")).expect("a manifest");
    text.parse().expect("valid TOML")
}

/// The layers in a crate's `[dependencies]` that are not below it.
fn upward_dependencies(name: &str, own: &toml::Table) -> Vec<String> {
    let workspace = manifest(".");
    let row = |name: &str| LAYERS.iter().position(|row| row.contains(&name));
    let folder_of = |package: &String| {
        let path = workspace["workspace"]["dependencies"].get(package)?.get("path")?;
        path.as_str()?.strip_prefix("crates/")
    };
    let packages = own.get("dependencies").and_then(toml::Value::as_table).into_iter().flat_map(toml::Table::keys);
    let is_upward = |used: &&str| row(used).is_some_and(|used| row(name).is_none_or(|own| used <= own));
    packages.filter_map(folder_of).filter(is_upward).map(|used| format!("{name} depends on {used}")).collect()
}

/// Violations of [`SELF_CONTAINED`] and [`ON_TOP`].
fn upward_uses(sources: &[Source]) -> Vec<String> {
    let mut wrong = Vec::new();
    for source in sources {
        let is_in = |folder: &str| source.path.starts_with(&format!("{folder}/"));
        for used in reached(&code(source)) {
            let leaves = SELF_CONTAINED.iter().any(|module| is_in(module) && !module.ends_with(&format!("/{used}")));
            let enters = ON_TOP.iter().any(|module| {
                let is_sibling = module.strip_suffix(&format!("/{used}")).is_some_and(is_in);
                is_sibling && !is_in(module)
            });
            if leaves || enters {
                wrong.push(format!("{} uses {used}, which is in a higher layer", source.path));
            }
        }
    }
    wrong
}

#[test]
fn dependencies_point_downwards() {
    let mut wrong = upward_uses(&peer_sources());
    for name in crate_names() {
        wrong.extend(upward_dependencies(&name, &manifest(&format!("crates/{name}"))));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn an_upward_use_is_found() {
    let source = |path: &str, text: &str| Source { path: path.to_owned(), text: text.to_owned() };
    let table = [
        ("crates/grid/meta/src/ring/x.rs", "use crate::MetaView;", 1),
        ("crates/grid/meta/src/ring/x.rs", "use crate::ring::place;", 0),
        (
            "crates/grid/partition/src/x.rs",
            "use crate::{
    rows::{A, B}, compute::Registry,
    entry,
};",
            1,
        ),
        ("crates/grid/partition/src/compute/x.rs", "use crate::{SlotView, compute::Registry};", 0),
        ("src/grid/x.rs", "fn f() { crate::cli::run() }", 1),
        (
            "src/grid/x.rs",
            "// crate::cli
#[cfg(test)]
mod tests {
    use crate::cli::run;
}",
            0,
        ),
    ];
    for (path, text, count) in table {
        let wrong = upward_uses(&[source(path, text)]);
        assert_eq!(wrong.len(), count, "{path}: {wrong:?}");
    }
    let manifest = "
[dependencies]
keystead-partition.workspace = true
[dev-dependencies]
keystead-api = {}
";
    for (name, count) in [("grid/node", 0), ("protocols/client", 1), ("grid/raft", 1), ("stream/stream", 1)] {
        assert_eq!(upward_dependencies(name, &manifest.parse().unwrap()).len(), count, "{name}");
    }
}

/// Whether `text` refers to a crate: as the first segment of a path, or in `use name;` or `use name as`.
fn names_crate(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| {
        let before = text[..at].chars().next_back();
        let after = &text[at + name.len()..];
        let is_head = before.is_none_or(|c| !c.is_alphanumeric() && c != '_' && c != ':' && c != '.' && c != '"');
        let is_use = text[..at].ends_with("use ") && (after.starts_with(';') || after.starts_with(" as "));
        is_head && (after.starts_with("::") || is_use)
    })
}

fn misplaced_names(sources: &[Source]) -> Vec<String> {
    let mut wrong = Vec::new();
    for source in sources {
        let code = code(source);
        for (name, places) in NAMED_ONLY_IN {
            let allowed = places.iter().any(|place| source.path.starts_with(&format!("{place}/")));
            if !allowed && names_crate(&code, name) {
                wrong.push(format!("{} uses {name}, which is allowed only in {}", source.path, places.join(", ")));
            }
        }
    }
    wrong
}

#[test]
fn each_big_dependency_is_named_in_its_place_only() {
    let wrong = misplaced_names(&peer_sources());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_misplaced_dependency_is_found() {
    let source = |path: &str, text: &str| Source { path: path.to_owned(), text: text.to_owned() };
    let table = [
        ("crates/grid/node/src/x.rs", "use openraft::Raft;", 1),
        ("crates/grid/node/src/x.rs", "use sled;", 1),
        ("crates/grid/node/src/x.rs", "let x = tonic::Status::ok();", 1),
        ("crates/grid/node/src/x.rs", "mod openraft_like; let x = super::sled::open(); // openraft::x", 0),
        ("crates/grid/raft/src/x.rs", "use openraft::Raft;", 0),
        ("crates/grid/storage/src/log/x.rs", "use sled::Db;", 1),
    ];
    for (path, text, count) in table {
        assert_eq!(misplaced_names(&[source(path, text)]).len(), count, "{path}: {text}");
    }
}

#[test]
fn each_file_says_what_it_is() {
    let mut silent = Vec::new();
    let others = ["chaos-tests/src", "grid-proto/src", "examples", "tests"].map(str::to_owned);
    for directory in peer_folders().into_iter().chain(others) {
        for source in compiled(&directory) {
            let first = source.text.lines().next().unwrap_or_default();
            if !first.starts_with("//! ") || first.len() < 12 {
                silent.push(source.path);
            }
        }
    }
    assert!(silent.is_empty(), "these files do not start with a `//!` summary: {silent:?}");
}

/// The folders directly below a directory that hold modules of the program.
fn folders_in(directory: &str, program: &[Source]) -> BTreeSet<String> {
    let prefix = format!("{directory}/");
    let below = program.iter().filter_map(|source| source.path.strip_prefix(&prefix)?.split_once('/'));
    below.map(|(folder, _)| folder.to_owned()).collect()
}

/// The code map: for each heading "### `path`" the names in backticks that open its list items.
fn code_map(document: &str) -> Vec<(String, BTreeSet<String>)> {
    let quoted = |text: &str| text.split('`').next().unwrap_or_default().to_owned();
    let mut map: Vec<(String, BTreeSet<String>)> = Vec::new();
    let mut inside = false;
    for line in document.lines() {
        if let Some(path) = line.strip_prefix("### `") {
            map.push((quoted(path), BTreeSet::new()));
            inside = true;
        } else if line.starts_with('#') {
            inside = false;
        } else if let (true, Some(name), Some((_, names))) = (inside, line.strip_prefix("- `"), map.last_mut()) {
            names.insert(quoted(name));
        }
    }
    map
}

#[test]
fn the_overview_names_every_crate_in_its_group() {
    let document = std::fs::read_to_string(root().join("docs/ARCHITECTURE.md")).expect("the document");
    let overview = document.split_once("\ncrates\n").expect("the overview").1;
    let mut named = BTreeSet::new();
    let mut group = "";
    for line in overview.lines().take_while(|line| line.starts_with(' ')) {
        let mut words = line.split_whitespace();
        if !line.starts_with("   ") {
            group = words.next().expect("the name of a group");
        }
        named.extend(words.map(|word| format!("{group}/{word}")));
    }
    let missing: Vec<_> = crate_names().into_iter().filter(|name| !named.contains(name)).collect();
    assert!(missing.is_empty(), "docs/ARCHITECTURE.md lacks {missing:?}");
}

#[test]
fn the_code_map_names_every_folder_and_nothing_else() {
    let document = std::fs::read_to_string(root().join("docs/ARCHITECTURE.md")).expect("the document");
    let map = code_map(&document);
    let mut program = peer_sources();
    program.extend(compiled("chaos-tests/src"));

    let mut expected = BTreeSet::from_iter(peer_folders());
    expected.extend(["src/cli", "chaos-tests/src"].map(str::to_owned));
    let headings: BTreeSet<String> = map.iter().map(|(path, _)| path.clone()).collect();
    assert_eq!(headings, expected, "headings of the code map (left) and source folders (right)");
    for (path, names) in &map {
        let modules = folders_in(path, &program);
        let missing: Vec<_> = modules.difference(names).collect();
        let unknown: Vec<_> = names.difference(&modules).collect();
        assert!(
            missing.is_empty() && unknown.is_empty(),
            "{path}: missing from the code map {missing:?}, missing from the tree {unknown:?}"
        );
    }
}

/// The README, the changelog and the pages of the manual.
fn documents() -> Vec<String> {
    let mut documents = vec!["README.md".to_owned(), "CHANGELOG.md".to_owned()];
    let mut folders = vec!["docs".to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(root().join(&folder)).expect("a folder").flatten() {
            let path = format!("{folder}/{}", entry.file_name().display());
            if entry.path().is_dir() {
                folders.push(path);
            } else if path.ends_with(".md") {
                documents.push(path);
            }
        }
    }
    documents
}

/// Paths in backticks.
fn paths_named(document: &str) -> Vec<String> {
    let tops = ["src/", "crates/", "chaos-tests/", "grid-proto/", "docs/", "tests/", "examples/", "benches/", ".ci/"];
    let spans = document.split('`').skip(1).step_by(2);
    spans
        .filter(|span| tops.iter().any(|top| span.starts_with(top)) && !span.contains(' '))
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_documents_name_only_files_that_are_there() {
    let documents = documents();
    assert!(documents.len() >= 9, "{documents:?}");
    for document in &documents {
        let text = std::fs::read_to_string(root().join(document)).expect("the document");
        let missing: Vec<_> = paths_named(&text).into_iter().filter(|path| !root().join(path).exists()).collect();
        assert!(missing.is_empty(), "{document} names {missing:?}");
    }
    let summary = std::fs::read_to_string(root().join("docs/SUMMARY.md")).expect("the document");
    let pages = documents.iter().filter_map(|document| document.strip_prefix("docs/"));
    let unnamed: Vec<_> =
        pages.filter(|page| *page != "SUMMARY.md" && !summary.contains(&format!("({page})"))).collect();
    assert!(unnamed.is_empty(), "docs/SUMMARY.md does not name {unnamed:?}");
    let found = paths_named("see `src/nowhere.rs`, `docs`, and `src/lib.rs`");
    assert_eq!(found, ["src/nowhere.rs", "src/lib.rs"]);
}
