//! Writes the running total of the quantities in `trades` to `totals`, exactly once. At its start,
//! it rebuilds the total by a replay of the trades that its group has committed.
//!
//!     cargo run -p millrace-client --example running_total -- 127.0.0.1:9092

use std::time::Duration;

use millrace_client::{
    Client, ConsumerRecord, Error, Event, OffsetReset, Options, ProducerRecord, Start,
    TopicPartition,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const TRANSACTION_RECORDS_MAX: usize = 1000;

/// A malformed quantity counts as 0.
fn quantity(trade: &ConsumerRecord<'_>) -> i64 {
    let text = String::from_utf8_lossy(trade.value.unwrap_or_default());
    text.parse::<i32>().map_or(0, i64::from)
}

/// Returns the total at the group's offset, and leaves the consumer there.
fn replay(client: &mut Client, trades: TopicPartition) -> Result<i64, Error> {
    client.consumer().assign(trades, Start::Committed)?;
    client.wait_until_ready(TIMEOUT)?;
    let end = client.consumer().position(trades).ok_or(Error::NoCommittedOffset)?;

    let mut total = 0;
    client.consumer().seek(trades, Start::Earliest)?;
    while client.consumer().position(trades) < Some(end) {
        client.wait(Duration::from_millis(100))?;
        while let Some(trade) = client.consumer().next_record()? {
            if trade.offset >= end {
                break;
            }
            total += quantity(&trade);
        }
    }

    client.consumer().seek(trades, Start::Offset(end))?;
    // From here on, records are input: an abort returns to them, and to none before.
    client.consumer().end_replay(trades)?;
    Ok(total)
}

fn main() -> Result<(), Error> {
    let mut options = Options::new(std::env::args().nth(1).unwrap_or("127.0.0.1:9092".into()));
    options.group_id = Some("running-total".into());
    options.transactional_id = Some("running-total".into());
    options.offset_reset = OffsetReset::Earliest;
    let mut client = Client::new(options)?;
    let trades = client.open_topic("trades", TIMEOUT)?.partition(0);
    let totals = client.open_topic("totals", TIMEOUT)?;

    let mut committed = replay(&mut client, trades)?;
    let mut total = committed;
    loop {
        client.wait(Duration::from_millis(100))?;
        while client.producer().next_delivery().is_some() {}
        while let Some(event) = client.next_event() {
            match event {
                Event::TransactionCommitted => committed = total,
                Event::TransactionAborted { .. } => total = committed,
                event => eprintln!("{event:?}"),
            }
        }

        let (mut producer, mut consumer) = client.split();
        producer.transact(&mut consumer, TRANSACTION_RECORDS_MAX, |trade, producer| {
            total += quantity(&trade);
            let value = total.to_string();
            producer.send(ProducerRecord::to(totals).partition(0).value(value.as_bytes())).map(drop)
        })?;
    }
}
