//! The console's files, embedded as they are in the folder `console`.

/// A file of the console.
#[derive(Debug)]
pub struct Asset {
    /// The path of its URL.
    pub path: &'static str,
    /// The value of `Content-Type`.
    pub content_type: &'static str,
    /// Its content.
    pub body: &'static [u8],
    /// Whether it is served without a login. Only the login page and its files are.
    pub public: bool,
}

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

macro_rules! asset {
    ($path:expr, $file:literal, $content_type:expr, $public:expr) => {
        Asset {
            path: $path,
            content_type: $content_type,
            body: include_bytes!(concat!("../console/", $file)),
            public: $public,
        }
    };
    (public $file:literal, $content_type:expr) => {
        asset!(concat!("/console/", $file), $file, $content_type, true)
    };
    ($file:literal, $content_type:expr) => {
        asset!(concat!("/console/", $file), $file, $content_type, false)
    };
}

/// All files of the console.
pub const ASSETS: &[Asset] = &[
    asset!("/login", "login.html", HTML, true),
    asset!(public "base.css", CSS),
    asset!(public "icon.svg", SVG),
    asset!(public "login.js", SCRIPT),
    asset!(public "theme.js", SCRIPT),
    asset!("/", "index.html", HTML, false),
    asset!("console.css", CSS),
    asset!("app.js", SCRIPT),
    asset!("lib/api.js", SCRIPT),
    asset!("lib/catalog.js", SCRIPT),
    asset!("lib/columns.js", SCRIPT),
    asset!("lib/dom.js", SCRIPT),
    asset!("lib/format.js", SCRIPT),
    asset!("lib/history.js", SCRIPT),
    asset!("lib/poll.js", SCRIPT),
    asset!("lib/query.js", SCRIPT),
    asset!("lib/rates.js", SCRIPT),
    asset!("lib/result.js", SCRIPT),
    asset!("lib/session.js", SCRIPT),
    asset!("lib/trends.js", SCRIPT),
    asset!("pages/apps.js", SCRIPT),
    asset!("pages/examples.js", SCRIPT),
    asset!("pages/maps.js", SCRIPT),
    asset!("pages/overview.js", SCRIPT),
    asset!("pages/pipeline.js", SCRIPT),
    asset!("pages/pipelines.js", SCRIPT),
    asset!("pages/sql.js", SCRIPT),
    asset!("pages/table.js", SCRIPT),
    asset!("pages/tables.js", SCRIPT),
    asset!("views/chart.js", SCRIPT),
    asset!("views/dev.js", SCRIPT),
    asset!("views/dialogs.js", SCRIPT),
    asset!("views/editor.js", SCRIPT),
    asset!("views/entries.js", SCRIPT),
    asset!("views/graph.js", SCRIPT),
    asset!("views/highlight.js", SCRIPT),
    asset!("views/layout.js", SCRIPT),
    asset!("views/lineage.js", SCRIPT),
    asset!("views/parts.js", SCRIPT),
    asset!("views/ring.js", SCRIPT),
    asset!("views/rows.js", SCRIPT),
    asset!("views/schema.js", SCRIPT),
    asset!("views/trends.js", SCRIPT),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The URLs of the files that an asset loads.
    fn references(asset: &Asset) -> Vec<String> {
        let base = url::Url::parse("http://peer").unwrap().join(asset.path).unwrap();
        let text = std::str::from_utf8(asset.body).unwrap();
        let is_file = |quoted: &&str| {
            [".js", ".css", ".svg"].iter().any(|end| quoted.ends_with(end)) && !quoted.contains(char::is_whitespace)
        };
        let resolved = text.split('"').filter(is_file).map(|file| base.join(file).unwrap().to_string());
        resolved.map(|url| url.trim_start_matches("http://peer").to_owned()).collect()
    }

    #[test]
    fn a_file_loads_only_embedded_files_and_a_public_one_only_public_ones() {
        for asset in ASSETS {
            for path in references(asset) {
                let loaded = ASSETS.iter().find(|other| other.path == path);
                let loaded = loaded.unwrap_or_else(|| panic!("{} loads {path}, which is not embedded", asset.path));
                assert!(loaded.public || !asset.public, "{} loads {path}, which needs a login", asset.path);
            }
        }
    }

    #[test]
    fn every_file_is_used_and_a_public_one_by_the_login_page() {
        for asset in ASSETS.iter().filter(|asset| asset.content_type != HTML) {
            let mut users = ASSETS.iter().filter(|user| user.public || !asset.public);
            assert!(users.any(|user| references(user).iter().any(|path| path == asset.path)), "{}", asset.path);
        }
    }
}
