//! What TLS handshakes cost the other clients.

use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use tls::rustls::ClientConnection;

use crate::results::Sample;
use crate::stage::{Paced, Stage, rest};
use crate::systems::tls_address;

const HANDSHAKES_PER_SECOND: u32 = 200;
/// A response is read this many handshakes later, so that the load's CPU wakes once for each.
const HANDSHAKES_OPEN_MAX: usize = 20;
const HANDSHAKE_RECORD: u8 = 0x16;
const OTHER_CLIENTS: Paced = Paced::small(2_000);

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    stage.tls = stage.cluster.tls.clone();
    rest(stage);
    let (first, second) = (stage.topic("quiet", 1)?, stage.topic("handshakes", 1)?);
    let quiet = OTHER_CLIENTS.run(stage, &first, "quiet")?;
    let leader = stage.leader(&second)?;
    let config = stage.tls.clone().context("no TLS listener")?;
    let mut hello = Vec::new();
    ClientConnection::new(config, leader.ip().into())?.write_tls(&mut hello)?;
    let is_over = AtomicBool::new(false);
    let (sample, rate) = std::thread::scope(|scope| {
        let handshakes = scope.spawn(|| shake_hands(tls_address(leader), &hello, &is_over));
        let sample = OTHER_CLIENTS.run(stage, &second, "200 handshakes/s");
        is_over.store(true, Ordering::Relaxed);
        (sample, handshakes.join())
    });
    let mut sample = sample?;
    sample.set("handshakes/s", rate.map_err(|_| anyhow!("the handshake thread panicked"))??);
    sample.compare_with_quiet(&quiet);
    Ok(vec![sample])
}

/// Sends `hello` on new connections at a fixed rate, and returns the rate that it reached. Each
/// costs the node the key exchange and the signature of a whole handshake.
fn shake_hands(address: SocketAddr, hello: &[u8], is_over: &AtomicBool) -> Result<f64> {
    let (start, mut open, mut sent) = (Instant::now(), VecDeque::new(), 0);
    let mut response = vec![0; 16 << 10];
    while !is_over.load(Ordering::Relaxed) {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        stream.write_all(hello)?;
        open.push_back(stream);
        if open.len() > HANDSHAKES_OPEN_MAX
            && let Some(mut oldest) = open.pop_front()
        {
            let count = oldest.read(&mut response)?;
            ensure!(count > 0 && response[0] == HANDSHAKE_RECORD, "the node rejected a handshake");
        }
        sent += 1;
        let due = Duration::from_secs(1) * sent / HANDSHAKES_PER_SECOND;
        std::thread::sleep(due.saturating_sub(start.elapsed()));
    }
    Ok(f64::from(sent) / start.elapsed().as_secs_f64())
}
