//! Tests against both servers. They need `eval "$(.ci/servers start mariadb mysql)"`, and reset their logs.
#![allow(clippy::disallowed_methods)]

mod changes;
mod connections;
mod follower;
mod gaps;
mod values;
mod writes;

use crate::session::Session;
use crate::{MySql, MySqlCdc, MySqlTable};
use follower::Follower;
use keystead_stream::Error;
use parking_lot::Mutex;
use serde_json::{Value, json};

const DATABASE: &str = "keystead_tests";
const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 1), (2, 2), (3, 3)";

/// An empty database on a server that no other test uses meanwhile.
struct Db {
    server: &'static str,
    url: String,
    database: MySql,
}

fn on_both(test: impl Fn(&Db)) {
    static SERVERS: [(&str, Mutex<()>); 2] = [("mariadb", Mutex::new(())), ("mysql", Mutex::new(()))];
    for (server, lock) in &SERVERS {
        let Some(url) = keystead_testkit::require_server(&format!("KEYSTEAD_TEST_{}", server.to_uppercase())) else {
            continue;
        };
        let _alone = lock.lock();
        println!("on {server}");
        let prepare = format!(
            "SET GLOBAL binlog_row_metadata = FULL; DROP DATABASE IF EXISTS {DATABASE}; CREATE DATABASE {DATABASE}"
        );
        Session::open(&MySql::new(&url).unwrap()).unwrap().rows(prepare).unwrap();
        let url = format!("{url}/{DATABASE}");
        test(&Db { server, database: MySql::new(&url).unwrap(), url });
    }
}

impl Db {
    fn pick<T>(&self, mariadb: T, mysql: T) -> T {
        if self.server == "mariadb" { mariadb } else { mysql }
    }

    fn session(&self) -> Session {
        Session::open(&self.database).unwrap()
    }

    /// The first column of the results, from a session of their own.
    #[track_caller]
    fn run(&self, statements: &str) -> Vec<String> {
        self.session().rows(statements).unwrap().iter().map(|row| row.text(0)).collect()
    }

    /// A user who has only these grants.
    fn user(&self, grants: &[&str]) -> MySql {
        let grants = String::from_iter(grants.iter().map(|grant| format!("; GRANT {grant} TO limited")));
        self.run(&format!("DROP USER IF EXISTS limited; CREATE USER limited IDENTIFIED BY 'word'{grants}"));
        self.database.clone().user("limited").password("word")
    }

    fn table(&self, name: &str) -> MySqlTable {
        MySqlTable::new(self.database.clone(), name).unwrap()
    }

    fn settings(&self) -> MySqlCdc {
        MySqlCdc::new(self.database.clone()).snapshot_connections(2)
    }

    /// A follower of `id` and `n` in `t` that has caught up.
    #[track_caller]
    fn follow(&self, settings: MySqlCdc) -> Follower {
        let mut follower = Follower::new(settings, &["t"], &["id", "n"]);
        follower.catch_up(self);
        follower
    }
}

/// A table of the numbers `i` from 0, with this many digits.
fn numbers(digits: u32) -> String {
    let digit = Vec::from_iter((0..10).map(|it| format!("SELECT {it} d"))).join(" UNION ALL ");
    let (terms, tables): (Vec<_>, Vec<_>) =
        (0..digits).map(|at| (format!("d{at}.d * {}", 10_u32.pow(at)), format!("({digit}) d{at}"))).unzip();
    format!("(SELECT {} i FROM {}) numbers", terms.join(" + "), tables.join(", "))
}

#[track_caller]
fn assert_says(error: &Error, words: &str) {
    assert!(error.to_string().contains(words), "{error}");
}
