//! `CLIENT TRACKING`.

use super::*;

fn invalidation(key: &str) -> String {
    format!(">2 $10 invalidate *1 ${} {key}", key.len())
}

fn tracker(options: &str) -> (Client, Client) {
    let mut client = Client::new();
    assert!(client.text(&format!("hello 3\nclient tracking on {options}")).ends_with("+OK"));
    let writer = client.another();
    (client, writer)
}

#[test]
fn a_key_that_was_read_is_invalidated_once() {
    let (mut client, mut writer) = tracker("");
    client.text("get a\nmulti\nhgetall b\nexec");
    writer.text("set a 1\nset c 1");
    assert_eq!(client.messages(), invalidation("a"));
    writer.text("set a 2\nhset b f v");
    assert_eq!(client.messages(), invalidation("b"));
    // Its own write is announced with the reply, before the partition reports it.
    client.text("get a\nset a 3");
    client.store().changed.clear();
    assert_eq!(client.messages(), invalidation("a"));
    writer.text("flushall");
    assert_eq!(client.messages(), ">2 $10 invalidate _");
    client.text("get a\nclient tracking off");
    writer.text("set a 4");
    assert_eq!((client.messages(), client.session.host.hub.needs_changes()), (String::new(), false));
}

#[test]
fn the_modes_choose_the_keys() {
    let (mut client, mut writer) = tracker("optin");
    client.text("get a\nclient caching yes\nmulti\npttl b\nget c\nexec\nget d");
    writer.text("mset a 1 b 1 c 1 d 1");
    assert_eq!(client.messages(), ">2 $10 invalidate *2 $1 b $1 c");
    let (mut client, mut writer) = tracker("optout");
    client.text("client caching no\nget a\nget b");
    writer.text("mset a 1 b 1");
    assert_eq!(client.messages(), invalidation("b"));
    let (mut client, mut writer) = tracker("bcast prefix u:");
    writer.text("mset u:1 1 v:1 1");
    assert_eq!(client.messages(), invalidation("u:1"));
    assert!(client.text("client tracking on").starts_with("-ERR You can't switch"));
}

#[test]
fn messages_can_go_to_another_connection() {
    let mut listener = Client::new();
    let mut client = listener.another();
    listener.text("subscribe __redis__:invalidate");
    assert!(client.text("client tracking on redirect 9").contains("does not exist"));
    assert_eq!(client.text("client tracking on redirect 1\nclient getredir\nget a"), "+OK :1 $-1");
    client.another().text("set a 1");
    assert_eq!(listener.messages(), "*3 $7 message $20 __redis__:invalidate *1 $1 a");
    client.text("hello 3\nget a");
    drop(listener);
    client.another().text("set a 2");
    assert_eq!(client.messages(), ">2 $21 tracking-redir-broken :1");
}

#[test]
fn caches_are_emptied_when_too_many_keys_are_tracked() {
    let (mut client, _) = tracker("");
    for number in 0..1100 {
        client.call(vec!["exists".into(), format!("{{k}}{number:065000}").into()]);
    }
    assert_eq!(client.messages(), ">2 $10 invalidate _");
}

#[test]
fn a_read_is_tracked_or_refused_however_it_is_sent() {
    let (mut client, mut writer) = tracker("");
    client.text("xread streams s 0");
    writer.text("xadd s 1-1 f v");
    assert_eq!(client.messages(), invalidation("s"));
    let (mut client, _) = tracker("optin");
    assert!(client.text("multi\nclient caching yes\nget a\nexec").contains("before MULTI"));
}

#[test]
fn a_client_that_would_miss_invalidations_is_disconnected() {
    let (mut client, _) = tracker("");
    client.session.host.users.lock().unwrap().insert("shop".to_owned(), Role::Read);
    client.session.check_subscriber();
    assert!(client.session.is_closing);
}
