//! Prints the sales in a file as JSON lines, to show what the file source makes of it.
//!
//!     cargo run -p keystead-files --example read_sales -- sales.csv decimal=comma

use keystead_connectors::Decimal;
use keystead_files::{FileOptions, Files};
use keystead_stream::{Next, Result, Source, Timestamp};
use serde::{Deserialize, Serialize};
use std::process::ExitCode;

#[derive(Deserialize, Serialize)]
struct Sale {
    customer_id: Option<u64>,
    description: String,
    quantity: i64,
    unit_price: Decimal,
    invoice_date: Timestamp,
}

fn print_sales(path: &str, settings: &[String]) -> Result<()> {
    let mut options = FileOptions::default();
    for setting in settings {
        let (name, value) = setting.split_once('=').unwrap_or((setting, "true"));
        options.set(name, value)?;
    }
    let mut reader = Files::<Sale>::new(path, options).open(0, None)?;
    loop {
        match reader.next(Timestamp(0))? {
            Next::Event(sale) => println!("{}", serde_json::to_string(&sale)?),
            Next::Bad { error, .. } => return Err(error),
            Next::Commit => {}
            _ => return Ok(()),
        }
    }
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let Some((path, settings)) = arguments.split_first() else {
        eprintln!("usage: read_sales PATH [OPTION=VALUE]...");
        return ExitCode::from(2);
    };
    match print_sales(path, settings) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
