//! An order gateway: writes orders to the topic `orders`, and acknowledges each once it is stored.
//!
//!     cargo run --release -p millrace-client --example order_gateway -- 127.0.0.1:9092
//!
//! It makes up its orders, 1,000 a second, and spins on one core. The symbol is the key, so the
//! orders of a symbol stay in order.

#![allow(clippy::disallowed_methods, reason = "an application has its own clock")]

use std::time::{Duration, Instant};

use millrace_client::{Client, Error, Options, Outcome, ProducerRecord};

const ORDERS: usize = 5000;
const INTERVAL: Duration = Duration::from_millis(1);
const SYMBOLS: [&str; 3] = ["ACME", "GLOBEX", "INITECH"];

fn main() -> Result<(), Error> {
    let mut options = Options::new(std::env::args().nth(1).unwrap_or("127.0.0.1:9092".into()));
    options.auto_create_topics = true;
    // An order that is stored late is worse than one that is rejected.
    options.delivery_timeout = Duration::from_secs(2);
    let mut client = Client::new(options)?;
    let orders = client.open_topic("orders", Duration::from_secs(10))?;
    client.producer().warm_up(orders)?;
    client.wait_until_ready(Duration::from_secs(10))?;

    let started = Instant::now();
    let due = |id: usize| INTERVAL * id as u32;
    let (mut sent, mut ended, mut latencies) = (0, 0, Vec::with_capacity(ORDERS));
    while ended < ORDERS {
        if sent < ORDERS && started.elapsed() >= due(sent) {
            let price_cents = 10_000 + sent as u64 % 100;
            let order = [(sent as u64).to_be_bytes(), price_cents.to_be_bytes()];
            let record = ProducerRecord::to(orders).key(SYMBOLS[sent % SYMBOLS.len()].as_bytes());
            match client.producer().send(record.value(order.as_flattened()).token(sent as u64)) {
                Ok(_) => sent += 1,
                Err(Error::BufferFull) => {}
                Err(error) => return Err(error),
            }
        }
        client.poll()?;
        let mut producer = client.producer();
        while let Some(delivery) = producer.next_delivery() {
            let id = delivery.token as usize;
            match delivery.outcome {
                Outcome::Written { .. } => latencies.push(started.elapsed() - due(id)),
                Outcome::NotWritten(error) => eprintln!("order {id} is rejected: {error}"),
                Outcome::Unknown(error) => eprintln!("order {id} must be reconciled: {error}"),
            }
            ended += 1;
        }
        while let Some(event) = client.next_event() {
            eprintln!("{event:?}");
        }
    }
    latencies.sort_unstable();
    if let Some(median) = latencies.get(latencies.len() / 2) {
        println!("{} orders acknowledged; median {median:?}", latencies.len());
    }
    Ok(())
}
