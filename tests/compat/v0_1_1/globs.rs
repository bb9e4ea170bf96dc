//! A name added to `keystead::stream` would shadow a crate of that name in programs that import the module whole.

use keystead::stream::*;

#[test]
fn a_glob_import_leaves_the_csv_crate_usable() {
    let mut reader = csv::Reader::from_reader("at\n1000\n".as_bytes());
    let times: Vec<_> = reader.records().map(|record| Timestamp(record.unwrap()[0].parse().unwrap())).collect();
    assert_eq!(times, [Timestamp(1_000)]);
}
