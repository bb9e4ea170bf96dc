//! The kind `sample`, which `keystead dev` launches: totals of an endless stream of generated orders.

use keystead_stream::{Error, Generator, MapCodec, Pipeline, SECOND, ToMap, Tumbling, count};
use keystead_util::mix;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The name of the kind.
pub const KIND: &str = "sample";

const DEFAULT_RATE: u64 = 100;
/// Longer than the default, because the pipeline runs in the background of a developer's machine.
const COMMIT_INTERVAL: Duration = Duration::from_millis(500);
/// Each product with its price in cents.
const PRODUCTS: [(&str, u64); 8] = [
    ("grinder", 5_900),
    ("kettle", 3_450),
    ("scale", 2_200),
    ("teapot", 2_790),
    ("beans", 1_150),
    ("mug", 890),
    ("tea", 640),
    ("filters", 320),
];
const CITIES: [&str; 6] = ["Accra", "Lima", "Lisbon", "Osaka", "Oslo", "Toronto"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Arguments {
    /// Orders per second.
    rate: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Sales {
    product: String,
    orders: u64,
    cents: u64,
}

/// The city and the sales of one order.
fn order(index: u64) -> (String, Sales) {
    let [product, city, pieces, ..] = mix(index).to_le_bytes().map(usize::from);
    let (product, price) = PRODUCTS[product % PRODUCTS.len()];
    let sales = Sales { product: product.to_owned(), orders: 1, cents: price * (1 + pieces as u64 % 3) };
    (CITIES[city % CITIES.len()].to_owned(), sales)
}

pub(super) fn define(p: &Pipeline, arguments: Option<Arguments>) {
    let rate = arguments.and_then(|arguments| arguments.rate).unwrap_or(DEFAULT_RATE);
    if rate == 0 {
        return p.refuse(Error::failed("the argument `rate` is 0").with_remedy("give at least one order per second"));
    }
    p.commit_interval(COMMIT_INTERVAL);
    let orders = p.source("orders", Generator::new(None, order).rate(rate)).ingestion_time();
    let add = |sum: Sales, one: Sales| Sales { orders: sum.orders + one.orders, cents: sum.cents + one.cents, ..sum };
    orders
        .map(|(_, sales)| sales)
        .key_by(|sales| sales.product.clone())
        .reduce("totals", add)
        .map(|sales| (sales.product.clone(), sales))
        .sink("write-totals", ToMap::new("sales_by_product").codec(MapCodec::Json));
    orders
        .key_by(|(city, _)| city.clone())
        .window(Tumbling::of(10 * SECOND))
        .aggregate("windows", count())
        .map(|window| (window.key, window.value))
        .sink("write-windows", ToMap::new("orders_by_city").codec(MapCodec::Json));
}
