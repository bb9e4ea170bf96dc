//! URLs, TLS and the allowlist.

use super::*;
use keystead_connectors::Allowlist;
use keystead_stream::ErrorKind;

#[test]
fn a_wrong_url_is_refused_without_its_password() {
    for url in [
        "postgresql://u:hunter2@h",
        "mysql://u:hunter2@a,b/d",
        "mysql://u:1/hunter2@h",
        "mysql://u:1?hunter2@h",
        "mysql://h?sslMode=hunter2",
    ] {
        assert!(!MySql::new(url).unwrap_err().to_string().contains("hunter2"), "{url}");
    }
    assert_says(&MySql::new("mysql://h?allowLoadLocalInfile=true").unwrap_err(), "allowLoadLocalInfile");
    let server = MySql::new("jdbc:mariadb://u:hunter2@[::1]/d?useUnicode=true&serverTimezone=UTC").unwrap();
    for (name, shown) in [("t", "d.t"), ("e.`a``b`", "e.a`b"), ("a-b", "d.a-b"), ("a#b", "d.a#b")] {
        assert_eq!(
            MySqlTable::new(server.clone(), name).unwrap().to_string(),
            format!("table {shown} of MySQL at [::1]:3306/d")
        );
    }
}

#[test]
fn the_allowlist_covers_the_server_the_database_and_the_certificates() {
    let list =
        Allowlist::default().urls(["mysql://db:3306/shop"]).unwrap().files([env!("CARGO_MANIFEST_DIR")]).unwrap();
    let allows = |url, database| MySql::new(url).unwrap().check_allowed(&list, database).is_ok();
    assert!(allows("jdbc:mariadb://db", "shop"));
    assert!(!allows("mysql://db", "bank") && !allows("mysql://db:3307", "shop") && !allows("mysql://other", "shop"));
    assert!(!allows("mysql://db?serverSslCert=/elsewhere/ca.pem", "shop"));
}

#[test]
fn tls_is_preferred_and_verified_on_request() {
    on_both(|db| {
        let is_encrypted = |query: &str| -> keystead_stream::Result<bool> {
            Ok(!Session::open(&MySql::new(&format!("{}?{query}", db.url))?)?
                .row("SHOW STATUS LIKE 'Ssl_cipher'")?
                .text(1)
                .is_empty())
        };
        let authority = std::env::var(format!("KEYSTEAD_TEST_{}_CA", db.server.to_uppercase())).unwrap();
        assert_eq!(
            ["", "useSSL=false", &format!("serverSslCert={authority}")].map(is_encrypted),
            [Ok(true), Ok(false), Ok(true)]
        );
        for (query, words) in [("sslMode=VERIFY_IDENTITY", "certificate"), ("password=wrong", "and the password")] {
            let error = is_encrypted(query).unwrap_err();
            assert_says(&error, words);
            assert_eq!(error.kind(), ErrorKind::Fatal);
        }
    });
}

#[test]
fn a_locked_account_is_a_refused_login() {
    on_both(|db| {
        let user = db.user(&["SELECT ON *"]);
        db.run("ALTER USER limited ACCOUNT LOCK");
        assert_eq!(Session::open(&user).err().unwrap().remedy(), crate::errors::CHECK_LOGIN);
    });
}
