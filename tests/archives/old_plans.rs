//! Savepoints of 889cc2e whose statements are now planned differently. `scripts/889cc2e-*.sh` describe the archives.

use crate::harness::Archive;
use std::fs;

#[tokio::test]
async fn a_statement_that_is_now_planned_differently_keeps_its_saved_plan() {
    let mut archive = Archive::unpack("889cc2e-subquery");
    archive.start_empty(3).await;
    archive.run(&["sql", "-f", "tables.sql"]);
    let restore = |insert: &str| {
        let path = archive.path("savepoint");
        archive.output(&["sql", "-e", &format!("SET 'execution.state-recovery.path' = '{}'; {insert}", path.display())])
    };
    let changed = restore(&archive.text("job.sql").replace("> 0", "> 1"));
    assert!(String::from_utf8_lossy(&changed.stderr).contains("the savepoint has the state of"), "{changed:?}");
    let same = restore(&archive.text("job.sql"));
    assert!(same.status.success() && String::from_utf8_lossy(&same.stderr).contains("plan of 0.1.1"), "{same:?}");
    // The parents of the other two new nodes are only in the saved state.
    archive.add_later_input();
    fs::write(archive.path("expected"), "\"id\",\"parent\"\n8,20\n").unwrap();
    archive.until_it_prints(&["sql", "--format", "csv", "-e", "SELECT * FROM orphans"], "expected").await;
}

#[tokio::test]
async fn an_edit_that_the_released_planner_ignored_is_refused_for_a_new_job() {
    let mut archive = Archive::unpack("889cc2e-subquery");
    archive.start_empty(2).await;
    archive.run(&["sql", "-f", "tables.sql"]);
    let insert = |offset: &str| {
        format!(
            "INSERT INTO orphans SELECT * FROM nodes n WHERE EXISTS (SELECT 1 FROM nodes WHERE id = n.parent {offset})"
        )
    };
    archive.run(&["sql", "-e", &format!("SET 'pipeline.name' = 'j'; {}", insert(""))]);
    // The refusal names the join's state only if the job has some.
    fs::write(archive.path("expected"), "\"id\",\"parent\"\n1,2\n").unwrap();
    archive.until_it_prints(&["sql", "--format", "csv", "-e", "SELECT * FROM orphans"], "expected").await;
    let saved = archive.run(&["pipeline", "stop", "j", "--savepoint", &archive.path("saved").display().to_string()]);
    let script = format!("SET 'execution.state-recovery.path' = '{}'; {}", saved.trim(), insert("LIMIT 1 OFFSET 1"));
    let output = archive.output(&["sql", "-e", &script]);
    assert!(String::from_utf8_lossy(&output.stderr).contains("the savepoint has the state of"), "{output:?}");
}

#[tokio::test]
async fn a_job_whose_named_window_was_ignored_keeps_its_state_with_a_warning() {
    let mut archive = Archive::unpack("889cc2e-window");
    archive.start_empty(3).await;
    archive.run(&["sql", "-f", "tables.sql"]);
    let (path, insert) = (archive.path("savepoint"), archive.text("job.sql"));
    let script = format!("SET 'execution.state-recovery.path' = '{}'; {insert}", path.display());
    let output = archive.output(&["sql", "-e", &script]);
    assert!(output.status.success() && String::from_utf8_lossy(&output.stderr).contains("named windows"), "{output:?}");
    archive.add_later_input();
    fs::write(archive.path("expected"), "\"v\",\"total\"\n100,111\n").unwrap();
    archive.until_it_prints(&["sql", "--format", "csv", "-e", "SELECT * FROM sums"], "expected").await;
}

#[tokio::test]
async fn a_view_that_keeps_its_saved_plan_keeps_that_plans_types() {
    let mut archive = Archive::unpack("889cc2e-view");
    archive.start_empty(3).await;
    archive.run(&["sql", "-f", "tables.sql"]);
    let path = format!("SET 'execution.state-recovery.path' = '{}';", archive.path("savepoint").display());
    archive.run(&["sql", "-e", &(path + &archive.text("view.sql"))]);
    archive.add_later_input();
    fs::write(archive.path("expected"), "\"id\",\"total\"\n1,4.500000000000000\n").unwrap();
    archive.until_it_prints(&["sql", "--format", "csv", "-e", "SELECT * FROM totals"], "expected").await;
}
