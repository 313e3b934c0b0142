//! A budget, and the handles through which requests use it and wait for it.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use limiter::ADMISSION_WAIT_MAX;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use super::ledger::{Ledger, Owner, Purpose, RETRY_INTERVAL, Shortage, Upload};

/// While others need its memory, a reader has this long, plus a second for each MiB.
const CONTENDED_TIME_MIN: Duration = Duration::from_secs(1);

/// The bytes that the requests of a port may use together.
pub struct Budget {
    ledger: Mutex<Ledger>,
    wait_max: Duration,
    gauge: Box<dyn Fn(usize) + Send + Sync>,
}

impl Budget {
    /// A request waits for up to `wait_max` at a time. `gauge` receives the bytes in use.
    pub fn new(
        capacity: usize,
        wait_max: Duration,
        gauge: impl Fn(usize) + Send + Sync + 'static,
    ) -> Arc<Budget> {
        let ledger = Mutex::new(Ledger::new(capacity));
        Arc::new(Budget { ledger, wait_max, gauge: Box::new(gauge) })
    }

    /// An empty reservation. The first of `owners` is the most specific, and the last the client.
    pub fn reservation(self: &Arc<Self>, owners: Vec<Owner>) -> Arc<Reservation> {
        Arc::new(Reservation { id: self.change(|it| it.open(owners)), budget: self.clone() })
    }

    fn change<T>(&self, change: impl FnOnce(&mut Ledger) -> T) -> T {
        let mut ledger = self.ledger.lock().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut ledger);
        (self.gauge)(ledger.total());
        result
    }
}

/// The memory of one request or response, which is released when this is dropped.
pub struct Reservation {
    budget: Arc<Budget>,
    id: u64,
}

impl Reservation {
    /// Waits for the turn of a new request. The `bytes` stay reserved, and serve its first uses.
    pub async fn admit(&self, bytes: usize) -> Result<(), Shortage> {
        self.wait(bytes, Purpose::Start).await?;
        self.budget.change(|it| it.holder(self.id).floor = bytes);
        Ok(())
    }

    /// Like [`Reservation::admit`], and also reserves the `length` of the body until it has arrived.
    ///
    /// While other uploads hold the memory, the wait outlasts the budget's limit.
    /// A client of HTTP/1 sends its whole body before it reads a rejection, and then sends it again.
    pub async fn admit_upload(&self, floor: usize, length: usize) -> Result<(), Shortage> {
        let (budget, id, began) = (&self.budget, self.id, Instant::now());
        if !budget.change(|it| it.submit(Upload { id, floor, length }, began))? {
            return Ok(());
        }
        let (_waiting, wake) = (Waiting(self), budget.change(|it| it.holder(id).wake.clone()));
        let mut deadline = began + budget.wait_max;
        loop {
            // An admission wakes the request, so one that has waited long can poll rarely.
            let _ = timeout(RETRY_INTERVAL.max(began.elapsed() / 32), wake.notified()).await;
            let now = Instant::now();
            let outcome = budget.change(|ledger| {
                ledger.retry_uploads(now);
                if ledger.holder(id).arriving > 0 {
                    return Some(Ok(()));
                }
                if ledger.awaits_uploads() {
                    deadline = now + budget.wait_max;
                }
                let is_over = now >= deadline.min(began + ADMISSION_WAIT_MAX);
                is_over.then(|| Err(ledger.shortage(id, length)))
            });
            if let Some(outcome) = outcome {
                return outcome;
            }
        }
    }

    /// The length that [`Reservation::admit_upload`] has reserved, or 0.
    pub(crate) fn upload_bytes(&self) -> usize {
        self.budget.change(|it| it.holder(self.id).arriving)
    }

    /// Like [`Reservation::admit`], without a wait.
    pub(crate) fn try_admit(&self, bytes: usize) -> Result<(), Shortage> {
        self.budget.change(|it| it.cover(self.id, bytes, Purpose::Start, Instant::now()))
    }

    /// Waits until there is room for `bytes` from a client or a broker. They are not used yet.
    pub async fn await_input(&self, bytes: usize) -> Result<(), Shortage> {
        self.wait(bytes, Purpose::Input).await
    }

    /// Waits until [`Reservation::grow`] is sure to succeed for `bytes`.
    pub async fn await_room(&self, bytes: usize) -> Result<(), Shortage> {
        self.wait(bytes, Purpose::Work).await
    }

    /// Uses `bytes` more. It never waits, so that workers stay free for those who have memory.
    pub fn grow(&self, bytes: usize) -> Result<(), Shortage> {
        self.take(bytes, Purpose::Work)
    }

    /// Like [`Reservation::grow`], for bytes from a client or a broker.
    pub fn grow_input(&self, bytes: usize) -> Result<(), Shortage> {
        self.take(bytes, Purpose::Input)
    }

    /// Like [`Reservation::grow`], until the result is dropped.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Result<Charge, Shortage> {
        self.grow(bytes).map(|()| Charge { reservation: self.clone(), bytes })
    }

    /// Like [`Reservation::grow_input`], until the result is dropped.
    pub fn charge_input(self: &Arc<Self>, bytes: usize) -> Result<Charge, Shortage> {
        self.grow_input(bytes).map(|()| Charge { reservation: self.clone(), bytes })
    }

    pub(crate) fn wait_max(&self) -> Duration {
        self.budget.wait_max
    }

    /// The bytes in use.
    pub fn bytes(&self) -> usize {
        self.budget.change(|it| it.holder(self.id).used)
    }

    /// Frees `bytes` of those in use, and all that are reserved but unused.
    pub fn shrink(&self, bytes: usize) {
        self.budget.change(|ledger| {
            let holder = ledger.holder(self.id);
            holder.used -= bytes;
            let kept = holder.used.max(holder.floor);
            ledger.release(self.id, kept);
        });
    }

    /// Declares that a client has been reading `bytes` since `began`. If that takes too
    /// long and others need the memory, it is theirs, and `evicted` is notified to end the client.
    pub fn depend_on_client(&self, began: Instant, bytes: usize, evicted: &Arc<Notify>) {
        let due = began + CONTENDED_TIME_MIN + Duration::from_secs((bytes >> 20) as u64);
        self.expect_client_by(due, evicted);
    }

    /// Like [`Reservation::depend_on_client`], for a client that counts as stalled from `due` on.
    pub(crate) fn expect_client_by(&self, due: Instant, evicted: &Arc<Notify>) {
        self.budget.change(|it| it.set_stall(self.id, Some((due, evicted.clone()))));
    }

    /// Ends [`Reservation::depend_on_client`].
    pub fn end_dependence(&self) {
        self.budget.change(|it| it.set_stall(self.id, None));
    }

    fn take(&self, bytes: usize, purpose: Purpose) -> Result<(), Shortage> {
        self.budget.change(|ledger| {
            ledger.cover(self.id, bytes, purpose, Instant::now())?;
            ledger.holder(self.id).used += bytes;
            Ok(())
        })
    }

    async fn wait(&self, bytes: usize, purpose: Purpose) -> Result<(), Shortage> {
        let cover = || self.budget.change(|it| it.cover(self.id, bytes, purpose, Instant::now()));
        let Err(shortage) = cover() else { return Ok(()) };
        let begin = |it: &mut Ledger| {
            it.begin_wait(self.id, purpose).then(|| it.holder(self.id).wake.clone())
        };
        let wake = self.budget.change(begin).ok_or(shortage)?;
        let (_waiting, deadline) = (Waiting(self), Instant::now() + self.budget.wait_max);
        loop {
            let _ = timeout(RETRY_INTERVAL, wake.notified()).await;
            match cover() {
                Err(_) if Instant::now() < deadline => {}
                result => return result,
            }
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.change(|ledger| {
            let had_body = ledger.holder(self.id).used > ledger.holder(self.id).floor;
            ledger.close(self.id);
            if had_body {
                ledger.admit_waiting(Instant::now());
            }
        });
    }
}

/// Ends a wait, also if its request is dropped.
struct Waiting<'a>(&'a Reservation);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.budget.change(|it| it.end_wait(self.0.id));
    }
}

/// A part of a reservation, which is freed when this is dropped.
pub struct Charge {
    reservation: Arc<Reservation>,
    bytes: usize,
}

impl Charge {
    /// The reservation that this is a part of.
    pub fn reservation(&self) -> &Arc<Reservation> {
        &self.reservation
    }

    /// `bytes`, which keep this charge for as long as any slice of them lives.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Charged { bytes, _charge: self })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.reservation.shrink(self.bytes);
    }
}

struct Charged {
    bytes: Bytes,
    _charge: Charge,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
