//! Blocking commands whose keys change while they wait.

use super::*;

fn blocked(command: &str, meanwhile: &[&'static str]) -> String {
    let mut client = Client::new();
    client.session.host.meanwhile.extend(meanwhile);
    client.text(command)
}

#[test]
fn a_client_stays_blocked_while_its_key_has_another_type() {
    let list = ["set k text", "set k again", "del k\nrpush k job"];
    assert_eq!(blocked("blpop k 0", &list), "*2 $1 k $3 job");
    assert_eq!(blocked("blmpop 0 1 k left", &list), "*2 $1 k *1 $3 job");
    assert_eq!(blocked("brpoplpush k {k}2 0", &list), "$3 job");
    assert_eq!(blocked("bzpopmin k 0", &["rpush k 1", "del k\nzadd k 1 job"]), "*3 $1 k $3 job $1 1");
    assert!(blocked("xread block 0 streams k $", &["set k text", "del k\nxadd k 1-1 f v"]).ends_with("$1 f $1 v"));
    assert_eq!(blocked("blpop k 1", &["set k text"]), "*-1");
}

#[test]
fn a_key_of_another_type_does_not_hide_the_other_keys() {
    let list = ["set {t}a text", "rpush {t}b job"];
    assert_eq!(blocked("brpop {t}a {t}b 0", &list), "*2 $4 {t}b $3 job");
    assert_eq!(blocked("blmpop 0 2 {t}a {t}b left", &list), "*2 $4 {t}b *1 $3 job");
    let stream = ["set {t}a text", "xadd {t}b 1-1 f old", "xadd {t}b 6-1 f new"];
    let read = blocked("xread block 0 streams {t}a {t}b 0 5", &stream);
    assert_eq!(read, "*1 *2 $4 {t}b *1 *2 $3 6-1 *2 $1 f $3 new");
}

#[test]
fn the_wrong_type_is_an_error_at_the_start_for_a_target_and_for_a_group() {
    assert!(blocked("set k text\nblpop k 0", &[]).contains("WRONGTYPE"));
    assert!(blocked("blmove k {k}2 left left 0", &["set {k}2 text", "rpush k job"]).contains("WRONGTYPE"));
    let group = "xgroup create k g $ mkstream\nxreadgroup group g c block 0 streams k >";
    assert!(blocked(group, &["set k text"]).contains("WRONGTYPE"));
}

#[test]
fn a_wrong_target_is_an_error_although_another_client_then_takes_the_element() {
    let mut client = Client::new();
    client.session.host.meanwhile.push_back("set {k}2 text\nrpush k job");
    client.session.host.after_error = Some("lpop k");
    assert!(client.text("brpoplpush k {k}2 0").starts_with("-WRONGTYPE"));
}

#[test]
fn a_move_waits_only_for_its_source() {
    let mut client = Client::new();
    client.session.host.meanwhile.extend(["rpush {a}to 1", "info clients"]);
    client.text("blmove {a}from {a}to left left 1");
    assert_eq!(client.session.host.rounds.len(), 1);
    assert!(client.session.host.seen_meanwhile[1].contains("total_blocking_keys:1 "));
}
