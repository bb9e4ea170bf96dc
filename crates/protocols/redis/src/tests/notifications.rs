//! Keyspace notifications.

use super::differential::{Generator, call, start_redis};
use super::*;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

/// Takes the messages that are complete, each as its channel and its text.
fn take_events(input: &mut Vec<u8>) -> Vec<String> {
    let mut events = Vec::new();
    while let Some((reply, length)) = Reply::decode(input).unwrap() {
        let parts = reply.items().iter().skip(2).filter_map(Reply::bytes).map(|part| String::from_utf8_lossy(part));
        events.push(Vec::from_iter(parts).join(" "));
        input.drain(..length);
    }
    events
}

fn events_of(client: &Client) -> Vec<String> {
    take_events(&mut std::mem::take(&mut *client.inbox.0.lock().unwrap()).concat())
}

/// The messages before the answer to a `PING`.
fn events_of_redis(subscriber: &mut UnixStream) -> Vec<String> {
    subscriber.write_all(b"ping\r\n").unwrap();
    let (mut input, mut buffer) = (Vec::new(), [0; 4096]);
    while !input.ends_with(b"pong\r\n$0\r\n\r\n") {
        let count = subscriber.read(&mut buffer).unwrap();
        input.extend_from_slice(&buffer[..count]);
    }
    Vec::from_iter(take_events(&mut input).into_iter().filter(|event| !event.is_empty()))
}

#[test]
fn events_agree_with_redis_server() {
    let Some((server, mut redis)) = start_redis() else { return };
    let mut theirs = server.connect();
    let mut client = Client::new();
    let (mut ours, mut differences) = (client.another(), BTreeMap::new());
    let (setting, subscribe) = ("config set notify-keyspace-events EAn", "psubscribe __key*");
    drop((
        call(&mut redis, &words(setting)),
        client.ask(setting),
        call(&mut theirs, &words(subscribe)),
        ours.ask(subscribe),
    ));
    let mut generator = Generator::new(7);
    for _ in 0..8000 {
        let args = generator.command();
        drop((call(&mut redis, &args), client.call(args.clone())));
        let (mut wanted, mut got) = (events_of_redis(&mut theirs), events_of(&ours));
        // Redis 7.2 also creates the consumer of an empty read or claim, and calls a replaced key new.
        for events in [&mut wanted, &mut got] {
            let replaces = args[0] == "copy" || args[0] == "rename";
            events.retain(|event| !(event.contains("consumer") || replaces && event.contains(":new ")));
            events.sort_by_key(|event| !event.contains(":new "));
        }
        let changes_nothing = args[0] == "ltrim" && got.is_empty() || args[0] == "setbit" && wanted.is_empty();
        if wanted != got && !changes_nothing {
            differences
                .entry(args[0].clone())
                .or_insert(format!("{:.150}\n  redis {wanted:?}\n  ours  {got:?}", format!("{args:?}")));
        }
    }
    assert!(differences.is_empty(), "{}", Vec::from_iter(differences.into_values()).join("\n"));
}

#[test]
fn events_follow_the_setting_the_database_and_the_commit() {
    let mut client = Client::new();
    let mut subscriber = client.another();
    subscriber.text("psubscribe *");
    client.text(
        "set a 1\nconfig set notify-keyspace-events Kgl\nselect 2\nset a 1\nmulti\nrpush b 1\ndel a\nexec\nblpop b 0",
    );
    let expected = ["b rpush", "a del", "b lpop", "b del"].map(|event| format!("__keyspace@2__:{event}"));
    assert_eq!(events_of(&subscriber), expected);
    client
        .text("eval \"redis.call('rpush', 'c', 1) redis.call('keys', '*')\" 0\neval \"redis.call('lpush', 'c', 1)\" 0");
    assert_eq!(events_of(&subscriber), ["__keyspace@2__:c lpush"]);

    assert!(!client.session.host.hub.needs_changes());
    assert_eq!(
        client.text("config set notify-keyspace-events xgE\nconfig get notify*"),
        "+OK *2 $22 notify-keyspace-events $3 gxE"
    );
    assert!(client.session.host.hub.needs_changes());
    subscriber.store().changed = vec![("a".into(), Some("expired")), ("b".into(), Some("evicted")), ("c".into(), None)];
    assert_eq!(subscriber.messages(), "*4 $8 pmessage $1 * $22 __keyevent@0__:expired $1 a");
}
