//! Large collections: their cost, their pages, and scans while they change.

use super::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeSet;

fn fill(client: &mut Client, command: &str, count: usize, element: impl Fn(usize) -> String) {
    for start in (0..count).step_by(500) {
        let elements: String = (start..count.min(start + 500)).map(&element).collect();
        client.ask(&format!("{command} {elements}"));
    }
}

#[test]
fn point_commands_read_few_pages_of_a_large_collection() {
    let mut client = Client::new();
    fill(&mut client, "zadd z", 20_000, |n| format!("{n} member-{n} "));
    assert!(client.store().pages.len() > 1000);
    for (command, reply) in [
        ("zrank z member-12345", ":12345"),
        ("zrange z 7777 7777", "*1 $11 member-7777"),
        ("zcount z (100 15000", ":14900"),
        ("zadd z ch 5.5 member-9", ":1"),
        ("zpopmax z", "*2 $12 member-19999 $5 19999"),
        ("rename z {z}2\ndel {z}2", "+OK :1"),
    ] {
        assert_eq!(client.text(command), reply);
        assert!(client.store().spent < 20_000, "{command} read {} bytes", client.store().spent);
    }
    assert!(client.store().pages.is_empty());
}

#[test]
fn a_deep_list_agrees_with_a_vector_and_leaks_no_page() {
    let (mut client, mut model, mut random) = (Client::new(), Vec::new(), StdRng::seed_from_u64(3));
    for step in 0..4000 {
        let value = format!("{step:0width$}", width = random.random_range(1..900));
        let at = random.random_range(0..model.len().max(1));
        match random.random_range(0..10) {
            0 if model.len() > 5 => {
                client.ask("ltrim l 1 -3");
                model = model[1..model.len() - 2].to_vec();
            }
            1 if !model.is_empty() => {
                client.ask(&format!("lset l {at} {value}"));
                model[at] = value;
            }
            2..6 => {
                client.ask(&format!("lpush l {value}"));
                model.insert(0, value);
            }
            _ => {
                client.ask(&format!("rpush l {value}"));
                model.push(value);
            }
        }
    }
    assert_eq!(client.ask("lrange l 0 -1"), Reply::bulks(model.clone()));
    let header = client.store().entries[&b"l"[..]].header().unwrap();
    assert_eq!(header.bytes, model.iter().map(|value| value.len() as u64 + 2).sum::<u64>());
    assert!(client.store().pages.len() > 32 * 32, "the tree has three levels of branches");
    client.ask("ltrim l 900 902");
    assert_eq!(client.ask("lrange l 0 -1"), Reply::bulks(model[900..=902].to_vec()));
    assert!(client.store().pages.len() <= 7);
    client.text("multi\ncopy l {l}2\ndel {l}2 l\nexec");
    assert!(client.store().pages.is_empty());
}

#[test]
fn a_scan_returns_all_that_stays_while_the_rest_changes() {
    for (add, remove, scan) in
        [("sadd s ", "srem s ", "sscan s"), ("incr {t}", "del {t}", "scan"), ("incr ", "del ", "scan")]
    {
        let mut client = Client::new();
        (0..400).for_each(|n| drop(client.text(&format!("{add}stays{n}\n{add}goes{n}"))));
        let (mut seen, mut cursor, mut steps) = (BTreeSet::new(), "0".to_owned(), 0);
        while steps == 0 || cursor != "0" {
            let reply = client.ask(&format!("{scan} {cursor} match *stays* count 7"));
            cursor = String::from_utf8_lossy(reply.items()[0].bytes().unwrap()).into_owned();
            seen.extend(reply.items()[1].items().iter().map(|member| member.bytes().unwrap().clone()));
            client.text(&format!("{remove}goes{steps}\n{add}comes{steps}"));
            steps += 1;
        }
        assert_eq!(seen.len(), 400);
        assert!((50..400).contains(&steps), "{steps}");
    }
}

#[test]
fn a_damaged_collection_gives_an_error_and_can_be_deleted() {
    let mut client = Client::new();
    fill(&mut client, "sadd s", 500, |n| format!("{n} "));
    client.store().pages.pop_first();
    assert!(client.text("smembers s").starts_with("-ERR the stored collection is damaged"));
    assert_eq!(client.text("del s"), ":1");
}
