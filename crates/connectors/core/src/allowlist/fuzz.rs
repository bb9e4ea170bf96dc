//! Property tests: however an allowed path or URL is written, what is opened lies inside the list.

use super::Allowlist;
use crate::store::Address;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn an_allowed_url_stays_below_its_prefix(
        host in r"(\.other|@other|:1|%2f)?",
        rest in r"(/|/\.\.|/%2e%2e|%2f\.\.|/events|[a.?#\\é]){0,5}"
    ) {
        let list = Allowlist::default().urls(["s3://lake/events"]).expect("valid");
        for url in [format!("s3://lake{host}/events{rest}"), format!("s3://lake/events{rest}")] {
            if list.check_url(&url).is_ok() {
                let address = Address::parse(&url, &[]).expect("a store's URL");
                let segments: Vec<&str> = address.path.split('/').collect();
                prop_assert_eq!(address.authority.as_str(), "lake");
                prop_assert!(segments[0] == "events" && !segments.contains(&".."));
            }
        }
    }

    #[test]
    fn an_allowed_path_stays_inside_its_directory(rest in r"((in|sub|exit|new|\.|\.\.)/){0,5}") {
        let root = tempfile::tempdir().expect("a directory");
        let real = root.path().canonicalize().expect("exists");
        let (inside, outside) = (real.join("in"), real.join("out"));
        std::fs::create_dir_all(inside.join("sub")).expect("created");
        std::fs::create_dir_all(outside.join("sub")).expect("created");
        std::os::unix::fs::symlink(&outside, inside.join("exit")).expect("linked");
        let path = inside.join(rest);
        let is_allowed = Allowlist::default().files([&inside]).expect("valid").check_file(&path).is_ok();
        if let Ok(opened) = path.canonicalize() {
            prop_assert_eq!(is_allowed, opened.starts_with(&inside));
        }
    }
}
