//! The stored formats of `rolling-total`.

use crate::common::TIMEOUT;
use keystead::Grid;
use keystead::client::Client;
use keystead::compute::rolling_total::{Input, NAME, Output};
use keystead::types::{KeyCodec, MapOptions, MapSpec, ValueCodec};

async fn add(client: &Client, map: &str, hour: i64) -> i64 {
    let event = Input { map: map.to_owned(), time_s: hour * 3600, amount: 1, bucket_s: 3600, buckets: 168 };
    client.submit::<_, Output>(NAME, "k", &event).await.expect("runs").total
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_window_is_packed_unless_its_entries_expire() {
    let peer = Grid::builder().name("n1").listen("127.0.0.1:0").partitions(2).memory().start().await.expect("starts");
    peer.wait_ready(TIMEOUT).await.expect("serves");
    let client = peer.client().await.expect("connects");
    for (map, ttl_ms) in [("plain", 0), ("expiring", 3_600_000)] {
        let options = MapOptions { ttl_ms, ..MapOptions::default() };
        let spec = MapSpec::new(map, KeyCodec::Utf8, ValueCodec::Msgpack).options(options);
        client.create_map_as(&spec).await.expect("creates");
    }
    for hour in 0..8 {
        assert_eq!((add(&client, "plain", hour).await, add(&client, "expiring", hour).await), (hour + 1, hour + 1));
    }
    assert_eq!(client.size("plain").await.expect("counts").entries, 1);
    assert_eq!(client.size("expiring").await.expect("counts").entries, 8);
}
