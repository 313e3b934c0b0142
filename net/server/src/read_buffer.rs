//! Buffers a connection's input until it forms complete frames.
//!
//! A connection without a partial frame owns no memory: it reads into a chunk that all connections
//! of the shard share, and keeps the part that it filled. Requests are slices of that part. The
//! start of an incomplete frame is copied into a buffer of that frame's length, and the rest is read
//! straight into that buffer.
//!
//! Invariants: the connection's own buffer holds one frame, and at most the length of the next;
//! everything here is charged to the account of its connection.

use std::{
    cell::RefCell,
    collections::VecDeque,
    io, mem,
    task::{Poll, ready},
};

use bytes::BytesMut;

use crate::{
    account::Account,
    byte_budget::SMALL_BYTES_MAX,
    frame::{FrameError, FrameSplitter, LENGTH_BYTES},
};

/// The size of the shared chunk. It is replaced if requests still hold it when it is full.
const CHUNK_BYTES: usize = 128 << 10;
/// The minimum capacity for one read from a socket.
const READ_BYTES_MIN: usize = 16 << 10;
/// Buffers at least this large come from the pool and go back to it.
const POOLED_BYTES_MIN: usize = 64 << 10;
/// Larger buffers are left to the allocator.
const POOLED_BYTES_MAX: usize = 2 << 20;
/// The limits of the pool, in buffers and in bytes.
const POOL_LENGTH_MAX: usize = 32;
const POOL_BYTES_MAX: usize = 8 << 20;
/// A reused buffer is charged at the size that was asked for, so it may not be much larger.
const REUSED_RATIO_MAX: usize = 4;

/// Read memory of one shard. `runtime::buffer_pool` cannot serve here: it shares a buffer only once
/// it is complete, whereas requests are split off these while the socket still fills the rest.
#[derive(Debug)]
pub struct ReadPool {
    chunk: RefCell<BytesMut>,
    retired: RefCell<Retired>,
    bytes_max: usize,
}

impl Default for ReadPool {
    fn default() -> ReadPool {
        ReadPool::within(POOL_BYTES_MAX)
    }
}

/// Buffers that requests may still refer to; each is reused once nothing does.
#[derive(Debug, Default)]
struct Retired {
    buffers: VecDeque<(BytesMut, usize)>,
    bytes: usize,
}

impl ReadPool {
    /// A pool that keeps at most `bytes_max`.
    pub fn within(bytes_max: usize) -> ReadPool {
        let bytes_max = bytes_max.min(POOL_BYTES_MAX);
        ReadPool { chunk: RefCell::default(), retired: RefCell::default(), bytes_max }
    }

    /// Drops the buffers that are kept for reuse.
    pub fn clear(&self) {
        self.retired.take();
    }

    fn poll_read_chunk(
        &self,
        read: impl FnOnce(&mut BytesMut) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<BytesMut>> {
        let mut chunk = self.chunk.borrow_mut();
        // Whenever no request holds the chunk, start again where the CPU's cache has it.
        if !chunk.try_reclaim(CHUNK_BYTES) && chunk.capacity() < READ_BYTES_MIN {
            chunk.reserve(CHUNK_BYTES);
        }
        ready!(read(&mut chunk))?;
        Poll::Ready(Ok(chunk.split()))
    }

    /// Reads a few heartbeat-sized requests into a separate allocation.
    fn poll_read_small(
        read: impl FnOnce(&mut BytesMut) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<BytesMut>> {
        let mut room = BytesMut::with_capacity(SMALL_BYTES_MAX);
        ready!(read(&mut room))?;
        Poll::Ready(Ok(BytesMut::from(&room[..])))
    }

    fn take(&self, capacity: usize) -> BytesMut {
        if capacity >= POOLED_BYTES_MIN {
            let mut retired = self.retired.borrow_mut();
            let free = |(buffer, _): &mut (BytesMut, usize)| {
                buffer.try_reclaim(capacity) && buffer.capacity() <= REUSED_RATIO_MAX * capacity
            };
            if let Some(place) = retired.buffers.iter_mut().position(free) {
                let (mut buffer, size) =
                    retired.buffers.remove(place).expect("the index was just found");
                retired.bytes -= size;
                // What is read beyond the frame would have to be copied.
                drop(buffer.split_off(capacity));
                return buffer;
            }
        }
        BytesMut::with_capacity(capacity)
    }

    /// Returns a buffer of original size `capacity` to the pool, even if requests still refer to
    /// it. Its content is cleared, so that the next user does not see it.
    fn retire(&self, mut buffer: BytesMut, capacity: usize) {
        if !(POOLED_BYTES_MIN..=POOLED_BYTES_MAX).contains(&capacity) {
            return;
        }
        buffer.clear();
        let mut retired = self.retired.borrow_mut();
        retired.bytes += capacity;
        retired.buffers.push_back((buffer, capacity));
        while retired.bytes > self.bytes_max || retired.buffers.len() > POOL_LENGTH_MAX {
            let Some((_, size)) = retired.buffers.pop_front() else {
                break;
            };
            retired.bytes -= size;
        }
    }
}

/// The received and not yet parsed bytes of one connection.
#[derive(Debug, Default)]
pub struct ReadBuffer {
    data: BytesMut,
    /// Capacity of the connection's own buffer; 0 while `data` is a part of the shared chunk.
    own_capacity: usize,
    /// The bytes of the connection's own buffer that are charged but not filled.
    slack: usize,
    has_sent_large_frame: bool,
}

impl ReadBuffer {
    /// A buffer that starts with bytes which another shard has received.
    pub fn holding(data: BytesMut, account: &Account) -> ReadBuffer {
        account.charge(data.len());
        ReadBuffer { data, ..ReadBuffer::default() }
    }

    /// Empties the buffer, and returns its bytes in memory that this shard does not reuse.
    pub fn take_copy(&mut self, pool: &ReadPool, account: &Account) -> BytesMut {
        let copy = BytesMut::from(&self.data[..]);
        self.clear(pool, account);
        copy
    }

    /// The bytes received of the partial frame.
    pub fn partial_bytes(&self) -> usize {
        self.data.len()
    }

    /// The bytes that the partial frame lacks and the buffer has room for.
    pub fn missing_bytes(&self, splitter: &FrameSplitter) -> Result<usize, FrameError> {
        Ok(splitter.wanted(&self.data)?.saturating_sub(self.data.len()).min(self.slack))
    }

    /// Takes the next whole frame, whose bytes plus length field stay charged to the account until
    /// the caller releases them.
    pub fn split(
        &mut self,
        splitter: &FrameSplitter,
        pool: &ReadPool,
        account: &Account,
    ) -> Result<Option<BytesMut>, FrameError> {
        let Some(frame) = splitter.split(&mut self.data)? else { return Ok(None) };
        self.has_sent_large_frame |= frame.len() > SMALL_BYTES_MAX;
        if self.own_capacity > 0 {
            let next_length = BytesMut::from(&self.data[..]);
            self.release(pool, account);
            self.data = next_length;
        }
        Ok(Some(frame))
    }

    /// The capacity of the buffer that the partial frame needs before the next read, if any.
    pub fn wanted_capacity(&self, splitter: &FrameSplitter) -> Result<Option<usize>, FrameError> {
        if self.data.is_empty() || self.slack > 0 {
            return Ok(None);
        }
        let length = splitter.wanted(&self.data)?;
        Ok(Some(if self.data.len() < SMALL_BYTES_MAX && !self.has_sent_large_frame {
            // A stranger's length alone reserves nothing.
            length.min(SMALL_BYTES_MAX)
        } else if length >= CHUNK_BYTES {
            // The next frame is probably large too. With its length known, it bypasses the chunk.
            length + LENGTH_BYTES
        } else {
            length
        }))
    }

    /// Moves the partial frame into a buffer of its own.
    pub fn allocate(&mut self, capacity: usize, pool: &ReadPool, account: &Account) {
        let mut buffer = pool.take(capacity);
        buffer.extend_from_slice(&self.data);
        (self.own_capacity, self.slack) = (capacity, capacity - buffer.len());
        self.data = buffer;
        account.charge(self.slack);
    }

    /// Keeps a short start of a frame from pinning the shared chunk during a wait.
    pub fn unpin_chunk(&mut self) {
        if self.data.len() < CHUNK_BYTES / 2 {
            self.data = BytesMut::from(&self.data[..]);
        }
    }

    /// Releases the memory of an empty buffer.
    pub fn release_if_empty(&mut self, pool: &ReadPool, account: &Account) {
        if self.data.is_empty() {
            self.release(pool, account);
        }
    }

    /// Reads once, with `read` appending to the buffer it is given. The number of bytes, 0 at end.
    pub fn poll_fill(
        &mut self,
        pool: &ReadPool,
        account: &Account,
        read: impl FnOnce(&mut BytesMut) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if self.own_capacity == 0 {
            assert!(self.data.is_empty(), "allocate comes before poll_fill");
            self.data = ready!(match account.limits_read_size() {
                true => ReadPool::poll_read_small(read),
                false => pool.poll_read_chunk(read),
            })?;
            account.charge(self.data.len());
            return Poll::Ready(Ok(self.data.len()));
        }
        let count = ready!(read(&mut self.data))?;
        self.slack = self.slack.checked_sub(count).expect("a read stays within the buffer");
        Poll::Ready(Ok(count))
    }

    /// Drops everything that is not a split frame.
    pub fn clear(&mut self, pool: &ReadPool, account: &Account) {
        account.release(self.data.len());
        self.data.clear();
        self.release(pool, account);
    }

    fn release(&mut self, pool: &ReadPool, account: &Account) {
        let buffer = mem::take(&mut self.data);
        pool.retire(buffer, mem::take(&mut self.own_capacity));
        account.release(mem::take(&mut self.slack));
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;
    use std::sync::Arc;

    use super::*;
    use crate::{byte_budget::ByteBudget, connection_info::ConnectionId};

    const SPLITTER_MAX: usize = 100 << 20;

    fn account() -> Rc<Account> {
        Account::new(
            &Rc::new(ByteBudget::new(1 << 30, Arc::default())),
            ConnectionId(1),
            [10, 0, 0, 1].into(),
        )
    }

    struct Stream<'a> {
        bytes: &'a [u8],
        per_read: usize,
    }

    impl Stream<'_> {
        fn read(&mut self, buffer: &mut BytesMut) -> Poll<io::Result<usize>> {
            let room = buffer.capacity() - buffer.len();
            assert!(room > 0, "there is always room to read");
            let (now, later) = self.bytes.split_at(room.min(self.per_read).min(self.bytes.len()));
            buffer.extend_from_slice(now);
            self.bytes = later;
            Poll::Ready(Ok(now.len()))
        }
    }

    #[test]
    fn the_chunk_is_reused_from_its_start_only_when_no_request_holds_it() {
        let pool = ReadPool::default();
        let read = |bytes: &[u8]| {
            let mut stream = Stream { bytes, per_read: usize::MAX };
            let Poll::Ready(Ok(part)) = pool.poll_read_chunk(|into| stream.read(into)) else {
                panic!("the stream is ready");
            };
            part
        };
        let (first, second) = (read(b"first"), read(b"second"));
        let start = first.as_ptr();
        assert_eq!((&first[..], second.as_ptr()), (&b"first"[..], start.wrapping_add(5)));
        drop((first, second));
        assert_eq!(read(b"third").as_ptr(), start);
    }

    #[test]
    fn a_buffer_is_empty_when_reused() {
        let account = account();
        let splitter = FrameSplitter::new(SPLITTER_MAX);
        let (pool, mut buffer) = (ReadPool::default(), ReadBuffer::default());
        let lengths = [130_000, 66_000, 64_186, 90_000, 70_000].repeat(20);
        let bytes = lengths.iter().flat_map(|&l| frame(l, l as u8)).collect::<Vec<_>>();
        let mut stream = Stream { bytes: &bytes, per_read: 70_000 };
        let mut seen = Vec::new();
        loop {
            // Each frame is dropped before the next one reuses its memory.
            while let Some(frame) = buffer.split(&splitter, &pool, &account).expect("good frames") {
                account.release(frame.len() + LENGTH_BYTES);
                assert!(frame.iter().all(|&b| b == frame.len() as u8));
                seen.push(frame.len());
            }
            make_room(&mut buffer, &splitter, &pool, &account);
            if fill(&mut buffer, &pool, &account, &mut stream) == 0 {
                break;
            }
        }
        buffer.clear(&pool, &account);
        assert_eq!(seen, lengths);
        assert_eq!(account.held(), 0);
    }

    fn make_room(
        buffer: &mut ReadBuffer,
        splitter: &FrameSplitter,
        pool: &ReadPool,
        account: &Account,
    ) {
        buffer.release_if_empty(pool, account);
        if let Some(capacity) = buffer.wanted_capacity(splitter).expect("good frames") {
            buffer.allocate(capacity, pool, account);
        }
    }

    fn fill(
        buffer: &mut ReadBuffer,
        pool: &ReadPool,
        account: &Account,
        stream: &mut Stream<'_>,
    ) -> usize {
        match buffer.poll_fill(pool, account, |b| stream.read(b)) {
            Poll::Ready(read) => read.expect("no errors"),
            Poll::Pending => panic!("the stream is always ready"),
        }
    }

    fn frame(length: usize, fill: u8) -> Vec<u8> {
        [&(length as i32).to_be_bytes()[..], &vec![fill; length]].concat()
    }

    /// Reads a stream to its end, releasing every frame as soon as it is split.
    fn frames(bytes: &[u8], per_read: usize, account: &Account) -> Vec<BytesMut> {
        let splitter = FrameSplitter::new(SPLITTER_MAX);
        let (pool, mut buffer) = (ReadPool::default(), ReadBuffer::default());
        let mut stream = Stream { bytes, per_read };
        let mut frames = Vec::new();
        loop {
            while let Some(frame) = buffer.split(&splitter, &pool, account).expect("good frames") {
                account.release(frame.len() + LENGTH_BYTES);
                frames.push(frame);
            }
            make_room(&mut buffer, &splitter, &pool, account);
            let length = splitter.wanted(&buffer.data).expect("good frames");
            assert!(account.held() <= length + LENGTH_BYTES, "{} for {length}", account.held());
            if fill(&mut buffer, &pool, account, &mut stream) == 0 {
                buffer.clear(&pool, account);
                return frames;
            }
        }
    }

    #[test]
    fn frames_of_all_sizes_survive_reads_of_all_sizes_and_leave_nothing_charged() {
        let lengths = [0, 1, 3, 100, 511, 4096, 65_532, 65_536, 200_000, 1 << 20, 5, 3 << 20, 7];
        let bytes: Vec<u8> =
            lengths.iter().enumerate().flat_map(|(i, &l)| frame(l, i as u8)).collect();
        for per_read in [997, 4096, 70_001, 1 << 20, usize::MAX] {
            let account = account();
            let frames = frames(&bytes, per_read, &account);
            assert_eq!(frames.len(), lengths.len());
            for (i, frame) in frames.iter().enumerate() {
                assert_eq!(frame.len(), lengths[i]);
                assert!(frame.iter().all(|&b| b == i as u8), "frame {i}, reads of {per_read}");
            }
            assert_eq!(account.held(), 0, "reads of {per_read}");
        }
    }

    #[test]
    fn a_declared_length_alone_gets_only_a_small_buffer() {
        let buffer = ReadBuffer::holding((90i32 << 20).to_be_bytes()[..].into(), &account());
        let wanted = buffer.wanted_capacity(&FrameSplitter::new(SPLITTER_MAX));
        assert_eq!(wanted, Ok(Some(SMALL_BYTES_MAX)));
    }

    #[test]
    fn consecutive_large_frames_take_one_read_each_into_one_reused_buffer() {
        let (pool, account) = (ReadPool::default(), account());
        let (splitter, mut buffer) = (FrameSplitter::new(SPLITTER_MAX), ReadBuffer::default());
        let lengths = [2_000_000, 1_500_000, 1_900_000];
        let bytes = lengths.map(|length| frame(length, 1)).concat();
        let mut stream = Stream { bytes: &bytes, per_read: usize::MAX };
        fill(&mut buffer, &pool, &account, &mut stream);
        let places = lengths.map(|_| {
            make_room(&mut buffer, &splitter, &pool, &account);
            fill(&mut buffer, &pool, &account, &mut stream);
            let frame = buffer.split(&splitter, &pool, &account).unwrap().expect("whole");
            assert!(buffer.partial_bytes() <= LENGTH_BYTES);
            frame.as_ptr()
        });
        assert_eq!(places, [places[0]; 3]);
    }

    #[test]
    fn an_idle_connection_holds_no_memory() {
        let (pool, account) = (ReadPool::default(), account());
        let splitter = FrameSplitter::new(SPLITTER_MAX);
        let mut buffer = ReadBuffer::default();
        let bytes = frame(300_000, 1);
        let mut stream = Stream { bytes: &bytes, per_read: 100_000 };
        while !stream.bytes.is_empty() {
            make_room(&mut buffer, &splitter, &pool, &account);
            fill(&mut buffer, &pool, &account, &mut stream);
        }
        let frame = buffer.split(&splitter, &pool, &account).expect("good frames").expect("whole");
        account.release(frame.len() + LENGTH_BYTES);
        make_room(&mut buffer, &splitter, &pool, &account);
        assert_eq!((buffer.own_capacity, buffer.data.capacity(), account.held()), (0, 0, 0));
    }

    #[test]
    fn a_retired_buffer_is_reused_only_when_no_request_refers_to_it() {
        let pool = ReadPool::default();
        let mut buffer = pool.take(POOLED_BYTES_MIN);
        buffer.extend_from_slice(b"request");
        let request = buffer.split().freeze();
        pool.retire(buffer, POOLED_BYTES_MIN);
        let other = pool.take(POOLED_BYTES_MIN);
        assert_ne!(other.as_ptr(), request.as_ptr());
        let place = request.as_ptr();
        drop(request);
        assert_eq!(pool.take(POOLED_BYTES_MIN).as_ptr(), place);
    }

    #[test]
    fn the_pool_keeps_a_bounded_number_of_bytes() {
        let pool = ReadPool::default();
        for _ in 0..100 {
            pool.retire(BytesMut::with_capacity(1 << 20), 1 << 20);
        }
        let retired = pool.retired.borrow();
        assert_eq!(retired.bytes, POOL_BYTES_MAX);
        assert_eq!(retired.buffers.len(), POOL_BYTES_MAX >> 20);
    }
}
