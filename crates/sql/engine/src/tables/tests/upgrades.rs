//! Plans that peers of 0.1.1 would run with another result. Those run only plans of format 1.

use super::{plan, plan_with};
use crate::planner::Settings;
use crate::tables::upgrades::shortcomings;

fn json(ignores_errors: bool) -> String {
    format!(
        "CREATE TABLE t (n INT) WITH ('connector' = 'filesystem', 'path' = '/in', 'format' = 'json',
           'json.ignore-parse-errors' = '{ignores_errors}'); TABLE t"
    )
}

fn map(key: &str) -> String {
    format!("CREATE TABLE m (n INT {key}) WITH ('connector' = 'keystead'); INSERT INTO m VALUES (1)")
}

#[test]
fn only_plans_that_older_peers_would_misread_have_the_new_format() {
    let scripts = [json(true), map(""), json(false), map("PRIMARY KEY NOT ENFORCED")];
    assert_eq!(scripts.map(|script| plan(&script).unwrap().format), [2, 2, 1, 1]);
}

#[test]
fn beside_older_peers_a_job_is_planned_as_they_run_it_and_a_restore_keeps_that_choice() {
    let mut mixed = Settings::default();
    mixed.suit_older_peers();
    for script in [json(true), map("")] {
        let (old, new) = (plan_with(&script, mixed.clone()).unwrap(), plan(&script).unwrap());
        assert_eq!((old.format, shortcomings(&old.nodes).len(), shortcomings(&new.nodes).len()), (1, 1, 0));
        for (saved, mut settings) in [(old, Settings::default()), (new, mixed.clone())] {
            settings.follow(&saved);
            assert_eq!(plan_with(&script, settings).unwrap(), saved);
        }
    }
}
