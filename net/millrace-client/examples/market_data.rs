//! A market-data reader: follows the orders that `order_gateway` writes, and prints the latest
//! price of each symbol once a second, until it is interrupted.
//!
//!     cargo run --release -p millrace-client --example market_data -- 127.0.0.1:9092

#![allow(clippy::disallowed_methods, reason = "an application has its own clock")]

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use millrace_client::{Client, Error, Options, Start};

fn main() -> Result<(), Error> {
    let mut options = Options::new(std::env::args().nth(1).unwrap_or("127.0.0.1:9092".into()));
    options.auto_create_topics = true;
    let mut client = Client::new(options)?;
    let orders = client.open_topic("orders", Duration::from_secs(10))?;
    for partition in 0..client.cluster().partition_count(orders)? {
        client.consumer().assign(orders.partition(partition), Start::Latest)?;
    }

    let mut prices_cents: BTreeMap<Vec<u8>, u64> = BTreeMap::new();
    let mut printed = Instant::now();
    loop {
        client.poll()?;
        let mut consumer = client.consumer();
        while let Some(record) = consumer.next_record()? {
            let price = record.value.and_then(<[u8]>::last_chunk).copied().map(u64::from_be_bytes);
            let (Some(symbol), Some(price)) = (record.key, price) else { continue };
            // The key is borrowed from the receive buffer, and copied only for a new symbol.
            match prices_cents.get_mut(symbol) {
                Some(latest) => *latest = price,
                None => drop(prices_cents.insert(symbol.to_vec(), price)),
            }
        }
        while let Some(event) = client.next_event() {
            eprintln!("{event:?}");
        }
        if printed.elapsed() >= Duration::from_secs(1) {
            printed = Instant::now();
            for (symbol, cents) in &prices_cents {
                println!("{} {}.{:02}", symbol.escape_ascii(), cents / 100, cents % 100);
            }
        }
    }
}
