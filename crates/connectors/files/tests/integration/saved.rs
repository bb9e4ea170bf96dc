//! Files as people save them give the same events as clean ones.

use crate::support::*;
use keystead_files::{FileOptions, Files};
use keystead_stream::ErrorKind;
use serde::Deserialize;
use std::collections::BTreeMap;

const CLEAN: &str =
    "customer_id,item,price,at\n13047,\"Café, 5 €\",4.95,2024-01-31 08:30:00\n,tea,-1200.5,2024-01-31 08:30:00\n";

fn expected() -> Vec<Sale> {
    vec![sale(Some(13047), "Café, 5 €", "4.95"), sale(None, "tea", "-1200.5")]
}

#[test]
fn every_layout_in_every_encoding_gives_the_same_events() {
    let semicolons =
        "Customer ID;ITEM; Price ;At\n13047,0;Café, 5 €;4,95;31.01.2024 08:30\n;tea;-1.200,50;31.01.2024 08:30\n";
    let layouts = [
        CLEAN.to_owned(),
        CLEAN.trim_end().to_owned(),
        semicolons.to_owned(),
        semicolons.replace(';', "\t"),
        semicolons.replace(';', "|"),
        format!(
            "sep=:\n{}",
            "customer_id:item:price:at\n13047:Café, 5 €:4.95:1706689800000\n:tea:-1200.5:1706689800000"
        ),
        format!("Sales, by item;;;\nExported;2024-02-01;;\n;;;\n\n{semicolons};;;\n;;;\n"),
        format!("Price\n\n{}", CLEAN.replace('\n', "\n\n  \n")),
        CLEAN.replace('\n', ",\n"),
        CLEAN.replace(":00\n", ":00,\n"),
        "at, note, price, item, CustomerID\n2024-01-31T08:30Z, x, 4.95, \"Café, 5 €\", 13047.0\n\
         2024-01-31T09:30:00+01:00, y, \"-1,200.50\", tea , \n"
            .to_owned(),
    ];
    for layout in layouts {
        for (encoding, bytes) in encodings(&layout) {
            assert_eq!(csv::<Sale>(bytes), Ok(expected()), "{encoding}: {layout}");
        }
    }
}

#[test]
fn no_encoding_is_guessed() {
    let utf16: Vec<u8> = "name\ncafé\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (bytes, label) in [(b"name\ncaf\xE9\n".to_vec(), "windows-1252"), (utf16, "utf-16le")] {
        let folder = Folder::new();
        let files = Files::<(String,)>::csv(folder.write("in.csv", bytes));
        assert_says(&events(&files).unwrap_err(), &["`encoding`"]);
        assert_eq!(events(&files.encoding(label)), Ok(vec![("café".to_owned(),)]));
    }
    assert_says(&csv::<BTreeMap<String, String>>(b"caf\xE9,b\n1,2\n").unwrap_err(), &["`encoding`"]);
}

#[test]
fn another_script_needs_its_encoding_named() {
    let folder = Folder::new();
    let path = folder.write("in.csv", encoding_rs::WINDOWS_1251.encode("id,name\n1,Москва\n").0);
    let files = Files::<(u8, String)>::csv(path);
    assert_says(&events(&files).unwrap_err(), &["line 2, column \"name\"", "`encoding`"]);
    assert_eq!(events(&files.encoding("windows-1251")), Ok(vec![(1, "Москва".to_owned())]));
}

#[test]
fn damage_in_a_known_encoding_is_a_bad_row_only_where_it_is_read() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Id {
        id: u8,
    }
    let lone_surrogate = "\u{feff}id,name\n1,".encode_utf16().chain([0xD800, 10]).flat_map(u16::to_le_bytes).collect();
    for bytes in [b"\xEF\xBB\xBFid,name\n1,caf\xE9\n".to_vec(), lone_surrogate] {
        assert_says(&csv::<(u8, String)>(&bytes).unwrap_err(), &["not valid in the file's encoding"]);
        assert_eq!(csv(&bytes), Ok(vec![Id { id: 1 }]));
    }
}

#[test]
fn maps_get_every_column_below_a_title() {
    let rows = csv::<BTreeMap<String, serde_json::Value>>("Report;;\n\nzip;n;x\n007;5;1.50\n").unwrap();
    assert_eq!(serde_json::to_string(&rows).unwrap(), r#"[{"n":5,"x":1.5,"zip":"007"}]"#);
}

#[test]
fn columns_are_chosen_at_run_time_and_rows_are_numbered() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Line {
        row: u64,
        key: u64,
        value: i64,
    }
    let folder = Folder::new();
    folder.write("a.csv", "Title\nkey,Customer,N\nx,1,10\n\nx,,junk\n,,\nx,2,20\n");
    folder.write("b.jsonl", "{\"customer\":null}\n\n{\"key\":\"x\",\"Customer\":3,\"N\":30}\n");
    let mut options = FileOptions::default();
    let settings =
        [("columns", "key=Customer"), ("columns", "value=n"), ("row-number", "row"), ("skip_if_empty", "key")];
    settings.iter().for_each(|(name, text)| options.set(name, text).unwrap());
    let files = Files::<Line>::new(folder.path(), options);
    let line = |row, key, value| Line { row, key, value };
    assert_eq!(events(&files), Ok(vec![line(1, 1, 10), line(4, 2, 20), line(6, 3, 30)]));
    assert_says(&files.column("kye", "x").check().unwrap_err(), &["no field \"kye\"", "\"row\", \"key\", \"value\""]);
}

#[test]
fn an_alias_and_an_exact_name_pick_one_column() {
    #[derive(Debug, PartialEq, Deserialize)]
    struct Aliased {
        #[serde(alias = "UserID")]
        user_id: u8,
    }
    assert_eq!(csv("USER ID\n1\n"), Ok(vec![Aliased { user_id: 1 }]));
    assert_eq!(csv("User Id,user_id\n1,2\n"), Ok(vec![Aliased { user_id: 2 }]));
    assert_says(&csv::<Aliased>("User Id,userid\n1,2\n").unwrap_err(), &["ambiguous", "`columns`"]);
}

#[test]
fn a_file_without_a_header_is_read_by_position() {
    let folder = Folder::new();
    let path = folder.write("in.csv", "junk\n7;tea;1,5;2024-01-31 08:30\n");
    let files = Files::<Sale>::csv(path).no_header().skip_lines(1);
    assert_eq!(events(&files), Ok(vec![sale(Some(7), "tea", "1.5")]));
    let by_number = files.column("item", "2").column("price", "1").column("at", "4");
    assert_eq!(events(&by_number), Ok(vec![sale(None, "tea", "7")]));
}

#[test]
fn lines_keep_their_blanks() {
    for (encoding, bytes) in encodings("één \n\n\"two\n") {
        let lines = events(&Files::lines(Folder::new().write("in.txt", bytes)));
        assert_eq!(lines.unwrap(), ["één ", "", "\"two"], "{encoding}");
    }
}

#[test]
fn wrong_options_are_refused() {
    let wrong = [
        ("decimal", "dot", "`point` or `comma`"),
        ("encoding", "klingon", "no known encoding"),
        ("delimiter", "\"", "ASCII"),
        ("utc_offset", "Paris", "+01:00"),
        ("date_format", "DD.MM.YYYY", "strftime"),
        ("columns", "key", "FIELD=COLUMN"),
        ("watch_ms", "0", "at least 1 ms"),
        ("colour", "red", "unknown field"),
    ];
    for (name, text, says) in wrong {
        let mut options = FileOptions::default();
        let error = options.set(name, text).unwrap_err();
        assert_says(&error, &[says]);
        assert_eq!((error.kind(), options), (ErrorKind::Invalid, FileOptions::default()));
    }
}

#[test]
fn the_root_of_a_volume_can_be_read() {
    let folder = Folder::new();
    folder.write("a", "a");
    folder.write("lost+found/12", "recovered");
    assert_eq!(events(&Files::lines(folder.path())).unwrap(), ["a"]);
}

#[test]
fn a_directory_with_files_in_a_subdirectory_needs_a_glob() {
    let folder = Folder::new();
    folder.write("a", "a");
    folder.write("sub/deep/b", "b");
    assert_says(&events(&Files::lines(folder.path())).unwrap_err(), &["subdirectory \"sub\"", "/**/*"]);
    assert_eq!(events(&Files::lines(folder.path().join("**/*"))).unwrap(), ["a", "b"]);
    assert_eq!(events(&Files::lines(folder.path().join("*"))).unwrap(), ["a"]);
}
