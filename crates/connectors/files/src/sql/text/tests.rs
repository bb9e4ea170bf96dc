//! Files that are decoded ahead, in tiny pieces.

use crate::sql::Filesystem;
use keystead_connectors::sql::{Connector, Table};
use keystead_sql_types::data::{Column, SqlType, Value, arrow};
use keystead_stream::{Next, Timestamp};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::sync::Arc;

#[test]
fn rows_keep_their_order_through_quoted_line_breaks_bad_rows_and_checkpoints() {
    let mut random = StdRng::seed_from_u64(5);
    for format in ["csv", "json"] {
        let (dir, mut expected) = (tempfile::tempdir().unwrap(), Vec::new());
        for (file, end) in ["\n", "\r\n"].into_iter().enumerate() {
            let mut text = if format == "csv" { ["n,s", "s;n"][file].to_owned() + end } else { String::new() };
            for number in 0..12_000 {
                // Each line of the long cell looks like a row.
                let (n, s) = match random.random_range(0..600) {
                    0 => ("\"bad\"".to_owned(), "x".to_owned()),
                    1 | 2 => (number.to_string(), ["1,a\n", "a;1\n"][file].repeat(60)),
                    _ => (number.to_string(), format!("é{number}")),
                };
                text += &match (format, file) {
                    ("csv", 0) => format!("{n},\"{s}\"{end}"),
                    ("csv", _) => format!("\"{s}\";{n}{end}"),
                    _ => format!("{{\"n\":{n},\"s\":{s:?}}}{end}"),
                };
                expected.push(n.parse().ok().map(|n| vec![Value::Int(n), Value::Text(s)]));
            }
            std::fs::write(dir.path().join(format!("{file}.{format}")), text).unwrap();
        }
        let options = [("connector", "filesystem"), ("format", format), ("path", dir.path().to_str().unwrap())];
        let options = options.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let columns = vec![Column::new("n", SqlType::BigInt), Column::new("s", SqlType::String)];
        let table = Table { name: "t".to_owned(), columns, options, ..Table::default() };
        let source = Filesystem.source(&table, &[0, 1]).unwrap();
        let open = |checkpoint: Option<&[u8]>| {
            let mut reader = (source.open)(0, checkpoint).unwrap();
            reader.prepare_with(Arc::new(|batch| Some(Box::new(batch.rows.clone()))));
            reader
        };
        let (mut reader, mut found, mut ahead) = (open(None), Vec::new(), 0);
        loop {
            match reader.next(Timestamp(0)).unwrap() {
                Next::Event(batch) => {
                    if let Some(prepared) = reader.take_prepared() {
                        assert_eq!(prepared.downcast_ref(), Some(&batch.rows));
                        ahead += 1;
                    }
                    let mut rows = arrow::to_rows(&batch.rows).unwrap();
                    if random.random_ratio(1, 100) {
                        rows.truncate(random.random_range(0..=rows.len()));
                        reader = open(Some(&reader.checkpoint(rows.len()).unwrap()));
                    }
                    found.extend(rows.into_iter().map(Some));
                }
                Next::Bad { .. } => found.push(None),
                Next::End => break,
                _ => {}
            }
        }
        assert_eq!(found.iter().zip(&expected).find(|(found, expected)| found != expected), None, "{format}");
        assert_eq!(found.len(), expected.len());
        assert!(ahead > 100 || std::thread::available_parallelism().unwrap().get() == 1, "{ahead}");

        // The limit is the process's, so a test of its own would take this one's permit.
        let mut readers = Vec::from_iter((0..7).map(|_| open(None)));
        let decoding = readers
            .iter_mut()
            .map(|reader| (0..200).any(|_| reader.next(Timestamp(0)).is_ok() && reader.take_prepared().is_some()));
        assert!(decoding.filter(|is_ahead| *is_ahead).count() <= 4);
    }
}
