//! When each record of a run is due. Times are nanoseconds since the start of the run.

pub struct Schedule {
    /// `None` to send as fast as the broker acknowledges; a record is then due when it is claimed.
    per_second: Option<f64>,
    end_ns: u64,
    records: u64,
    next: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Claim {
    /// The due times of the records to send now.
    Send(Vec<u64>),
    WaitUntil(u64),
    Done,
}

impl Schedule {
    /// The run ends at `end_ns` or after `records_max`, whichever comes first.
    pub fn new(per_second: Option<f64>, end_ns: u64, records_max: u64) -> Self {
        let in_time =
            per_second.map_or(u64::MAX, |rate| (rate * end_ns as f64 / 1e9).ceil() as u64);
        Self { per_second, end_ns, records: in_time.min(records_max), next: 0 }
    }

    /// Takes the records that are due, oldest first.
    pub fn claim(&mut self, now_ns: u64, count_max: usize) -> Claim {
        if self.next == self.records || (self.per_second.is_none() && now_ns >= self.end_ns) {
            return Claim::Done;
        }
        let due = |index| self.per_second.map_or(now_ns, |rate| (index as f64 * 1e9 / rate) as u64);
        let times = (self.next..self.records).take(count_max).map(due);
        let times: Vec<u64> = times.take_while(|time| *time <= now_ns).collect();
        if times.is_empty() {
            return Claim::WaitUntil(due(self.next));
        }
        self.next += times.len() as u64;
        Claim::Send(times)
    }

    /// The number of records in the run, if that is known in advance.
    pub fn records(&self) -> Option<u64> {
        Some(self.records).filter(|records| *records < u64::MAX)
    }

    /// When the last record is due, if there is a rate.
    pub fn length_ns(&self) -> Option<u64> {
        self.per_second.map(|rate| (self.records as f64 * 1e9 / rate) as u64)
    }

    /// The number of records that were due and have not been claimed.
    pub fn overdue(&self, now_ns: u64) -> u64 {
        let due = self.per_second.map_or(0, |rate| (rate * now_ns as f64 / 1e9) as u64);
        due.min(self.records).saturating_sub(self.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_stay_due_at_their_own_times_through_a_stall() {
        let mut schedule = Schedule::new(Some(1e8), 60, u64::MAX);
        assert_eq!(schedule.claim(0, 3), Claim::Send(vec![0]));
        assert_eq!(schedule.claim(1, 3), Claim::WaitUntil(10));
        assert_eq!(schedule.claim(500, 3), Claim::Send(vec![10, 20, 30]));
        assert_eq!(schedule.overdue(500), 2);
        assert_eq!(schedule.claim(900, 3), Claim::Send(vec![40, 50]));
        assert_eq!(schedule.claim(900, 3), Claim::Done);
    }

    #[test]
    fn without_a_rate_full_batches_are_sent_until_either_limit() {
        let mut schedule = Schedule::new(None, 60, 3);
        assert_eq!(schedule.claim(7, 2), Claim::Send(vec![7, 7]));
        assert_eq!(schedule.claim(60, 2), Claim::Done);
        assert_eq!(schedule.claim(8, 2), Claim::Send(vec![8]));
    }
}
