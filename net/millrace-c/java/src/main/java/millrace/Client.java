package millrace;

import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;
import static millrace.Native.call;
import static millrace.Scratch.length;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.util.List;
import java.util.Map;
import java.util.function.LongConsumer;

/**
 * A producer and a consumer, for one platform thread at a time. Each method is the function of the same name in
 * millrace.h, which describes it, and throws a {@link MillraceException} for a negative status.
 *
 * <p>While one thread is inside a method of the client, its methods and those of the bytes that it has lent throw
 * ERROR_WRONG_STATE on every other thread, and change nothing. Many threads may use the lent bytes between calls.
 */
public final class Client implements AutoCloseable {
    private static final Header[] NO_HEADERS = {};

    private final MemorySegment results = Arena.ofAuto().allocate(JAVA_LONG, 2);
    private final long out = results.address();
    private final Scratch scratch = new Scratch();
    private final Handle handle = new Handle();
    private final Reused<ConsumerRecord> record = new Reused<>(() -> new ConsumerRecord(new Loan(handle)));
    private final Reused<WritableBytes> space = new Reused<>(() -> new WritableBytes(new Loan(handle)));
    private final Reused<Delivery> delivery = new Reused<>(Delivery::new);

    /** Takes the options of millrace_options_set. */
    public Client(Map<String, String> options) {
        try (Handle it = enter()) {
            withOptions(options, settings -> call(Native.CLIENT_NEW, settings, out));
            it.replace(Native.longAt(out));
        }
    }

    /** Closes the sockets at once. For an orderly end, unsubscribe and flush first. */
    @Override
    public void close() {
        try (Handle it = enter()) {
            call(Native.CLIENT_FREE, it.replace(0));
        }
    }

    public void setLogin(Map<String, String> options) {
        try (Handle it = enter()) {
            withOptions(options, login -> call(Native.SET_LOGIN, it.address(), login));
        }
    }

    public int addTopic(String name) {
        try (Handle it = enter(); Arena names = Arena.ofConfined()) {
            call(Native.ADD_TOPIC, it.address(), Native.text(names, name), out);
            return Native.intAt(out);
        }
    }

    public int openTopic(String name, int timeoutMs) {
        try (Handle it = enter(); Arena names = Arena.ofConfined()) {
            call(Native.OPEN_TOPIC, it.address(), Native.text(names, name), timeoutMs, out);
            return Native.intAt(out);
        }
    }

    public long counter(String name) {
        try (Handle it = enter(); Arena names = Arena.ofConfined()) {
            call(Native.COUNTER, it.address(), Native.text(names, name), out);
            return Native.longAt(out);
        }
    }

    public String topicName(int topic) {
        try (Handle it = enterKeepingRecord()) {
            call(Native.TOPIC_NAME, it.address(), topic, out);
            return Native.text(Native.longAt(out));
        }
    }

    public int partitionCount(int topic) {
        try (Handle it = enter()) {
            call(Native.PARTITION_COUNT, it.address(), topic, out);
            return Native.intAt(out);
        }
    }

    /** Returns -1 if it is not known. */
    public int leader(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.LEADER, it.address(), topic, partition, out);
            return Native.intAt(out);
        }
    }

    public int transports() {
        try (Handle it = enter()) {
            call(Native.TRANSPORTS, it.address(), out);
            return Native.intAt(out);
        }
    }

    public void poll() {
        try (Handle it = enter()) {
            call(Native.POLL, it.address());
        }
    }

    /** This is millrace_wait. */
    public void await(int timeoutMs) {
        try (Handle it = enter()) {
            call(Native.WAIT, it.address(), timeoutMs);
        }
    }

    public void waitUntilReady(int timeoutMs) {
        try (Handle it = enter()) {
            call(Native.WAIT_UNTIL_READY, it.address(), timeoutMs);
        }
    }

    public void flush(int timeoutMs) {
        try (Handle it = enter()) {
            call(Native.FLUSH, it.address(), timeoutMs);
        }
    }

    public int descriptor() {
        try (Handle it = enter()) {
            call(Native.DESCRIPTOR, it.address(), out);
            return Native.intAt(out);
        }
    }

    public int prepareWait() {
        try (Handle it = enter()) {
            call(Native.PREPARE_WAIT, it.address(), out);
            return Native.intAt(out);
        }
    }

    public Waker newWaker() {
        try (Handle it = enter()) {
            call(Native.WAKER_NEW, it.address(), out);
            return new Waker(Native.longAt(out));
        }
    }

    /** Returns null if there is none. */
    public Event nextEvent() {
        try (Handle it = enter()) {
            return call(Native.NEXT_EVENT, it.address(), out) ? Event.at(Native.longAt(out)) : null;
        }
    }

    /** The key and the value may be null. */
    public void send(int topic, int partition, byte[] key, byte[] value, long token) {
        try (Handle it = enterKeepingRecord()) {
            scratch.begin(key, value, NO_HEADERS);
            send(Native.SEND, it, topic, partition, key, scratch.add(value), length(value), token);
        }
    }

    public void sendWith(
            int topic, int partition, byte[] key, byte[] value, long token, Header[] headers, long timestampMs) {
        try (Handle it = enterKeepingRecord()) {
            long copies = scratch.begin(key, value, headers);
            Native.check((long) Native.SEND_WITH.invokeExact(
                    it.address(), (long) topic, (long) partition, scratch.add(key), length(key),
                    scratch.add(value), length(value), token, copies, (long) headers.length, timestampMs));
        } catch (Throwable error) {
            throw Native.unchecked(error);
        }
    }

    public WritableBytes sendInPlace(int topic, int partition, byte[] key, int valueLength, long token) {
        try (Handle it = enterKeepingRecord()) {
            scratch.begin(key, null, NO_HEADERS);
            send(Native.SEND_IN_PLACE, it, topic, partition, key, out, valueLength, token);
            WritableBytes value = space.forThisThread();
            value.wrap(Native.longAt(out), valueLength);
            value.loan.isValid = true;
            return value;
        }
    }

    /** Returns null if there is none. */
    public Delivery nextDelivery() {
        try (Handle it = enter()) {
            if (!call(Native.NEXT_DELIVERY, it.address(), out)) return null;
            return delivery.forThisThread().read(Native.longAt(out));
        }
    }

    public void warmUp(int topic) {
        try (Handle it = enter()) {
            call(Native.WARM_UP, it.address(), topic);
        }
    }

    public void resumeSending(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.RESUME_SENDING, it.address(), topic, partition);
        }
    }

    public void expectOffset(int topic, int partition, long offset) {
        try (Handle it = enter()) {
            call(Native.EXPECT_OFFSET, it.address(), topic, partition, offset);
        }
    }

    public void waitForClaim(int topic, int partition, int timeoutMs) {
        try (Handle it = enter()) {
            call(Native.WAIT_FOR_CLAIM, it.address(), topic, partition, timeoutMs);
        }
    }

    public void claim(int topic, int partition, int timeoutMs) {
        try (Handle it = enter()) {
            call(Native.CLAIM, it.address(), topic, partition, timeoutMs);
        }
    }

    /** Returns -1 unless this client holds the claim. */
    public long claimedOffset(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.CLAIMED_OFFSET, it.address(), topic, partition, out);
            return Native.longAt(out);
        }
    }

    public void releaseClaim(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.RELEASE_CLAIM, it.address(), topic, partition);
        }
    }

    /** Returns null if there is none. */
    public ConsumerRecord nextRecord() {
        try (Handle it = enter()) {
            if (!call(Native.NEXT_RECORD, it.address(), out)) return null;
            return record.forThisThread().lend(Native.longAt(out));
        }
    }

    public void assign(int topic, int partition, long offset) {
        try (Handle it = enter()) {
            call(Native.ASSIGN, it.address(), topic, partition, offset);
        }
    }

    public void unassign(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.UNASSIGN, it.address(), topic, partition);
        }
    }

    public void subscribe(int... topics) {
        try (Handle it = enter(); Arena arena = Arena.ofConfined()) {
            call(Native.SUBSCRIBE, it.address(), arena.allocateFrom(JAVA_INT, topics).address(), topics.length);
        }
    }

    public void unsubscribe() {
        try (Handle it = enter()) {
            call(Native.UNSUBSCRIBE, it.address());
        }
    }

    public List<Partition> assignment() {
        try (Handle it = enter()) {
            call(Native.ASSIGNMENT, it.address(), out, out + Long.BYTES);
            return Partition.listAt(Native.longAt(out), Native.longAt(out + Long.BYTES));
        }
    }

    public void seek(int topic, int partition, long offset) {
        try (Handle it = enter()) {
            call(Native.SEEK, it.address(), topic, partition, offset);
        }
    }

    public void seekToTime(int topic, int partition, long timestampMs) {
        try (Handle it = enter()) {
            call(Native.SEEK_TO_TIME, it.address(), topic, partition, timestampMs);
        }
    }

    public void endReplay(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.END_REPLAY, it.address(), topic, partition);
        }
    }

    public void pause(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.PAUSE, it.address(), topic, partition);
        }
    }

    public void resume(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.RESUME, it.address(), topic, partition);
        }
    }

    /** Returns -1 if it is not known. */
    public long position(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.POSITION, it.address(), topic, partition, out);
            return Native.longAt(out);
        }
    }

    /** Returns -1 if it is not known. */
    public long highWatermark(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.HIGH_WATERMARK, it.address(), topic, partition, out);
            return Native.longAt(out);
        }
    }

    /** Returns -1 if it is not known. */
    public long lag(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.LAG, it.address(), topic, partition, out);
            return Native.longAt(out);
        }
    }

    public void requestEnd(int topic, int partition) {
        try (Handle it = enter()) {
            call(Native.REQUEST_END, it.address(), topic, partition);
        }
    }

    public boolean hasReachedEnd(int topic, int partition) {
        try (Handle it = enter()) {
            return call(Native.HAS_REACHED_END, it.address(), topic, partition);
        }
    }

    public long commit() {
        try (Handle it = enter()) {
            call(Native.COMMIT, it.address(), out);
            return Native.longAt(out);
        }
    }

    public long commitOffset(int topic, int partition, long offset) {
        try (Handle it = enter()) {
            Native.check(Native.invoke(Native.COMMIT_OFFSET, it.address(), topic, partition, offset, out));
            return Native.longAt(out);
        }
    }

    /** Returns null if there is none. */
    public ConsumerRecord transactNext() {
        try (Handle it = enter()) {
            if (!call(Native.TRANSACT_NEXT, it.address(), out)) return null;
            return record.forThisThread().lend(Native.longAt(out));
        }
    }

    public void transactCommit() {
        try (Handle it = enter()) {
            call(Native.TRANSACT_COMMIT, it.address());
        }
    }

    public void beginTransaction() {
        try (Handle it = enterKeepingRecord()) {
            call(Native.BEGIN_TRANSACTION, it.address());
        }
    }

    public void sendOffsets(Client consumer) {
        try (Handle it = enter()) {
            if (consumer == this) {
                call(Native.SEND_OFFSETS, it.address(), it.address());
                return;
            }
            try (Handle other = consumer.enter()) {
                call(Native.SEND_OFFSETS, it.address(), other.address());
            }
        }
    }

    public void commitTransaction() {
        try (Handle it = enter()) {
            call(Native.COMMIT_TRANSACTION, it.address());
        }
    }

    public void abortTransaction() {
        try (Handle it = enter()) {
            call(Native.ABORT_TRANSACTION, it.address());
        }
    }

    public void takeOver() {
        try (Handle it = enter()) {
            call(Native.TAKE_OVER, it.address());
        }
    }

    private void send(
            MethodHandle function, Handle it, long topic, long partition,
            byte[] key, long value, long size, long token) {
        try {
            Native.check((long) function.invokeExact(
                    it.address(), topic, partition, scratch.add(key), length(key), value, size, token));
        } catch (Throwable error) {
            throw Native.unchecked(error);
        }
    }

    private void withOptions(Map<String, String> settings, LongConsumer use) {
        call(Native.OPTIONS_NEW, out);
        long options = Native.longAt(out);
        try (Arena arena = Arena.ofConfined()) {
            settings.forEach((name, value) ->
                    call(Native.OPTIONS_SET, options, Native.text(arena, name), Native.text(arena, value)));
            use.accept(options);
        } finally {
            call(Native.OPTIONS_FREE, options);
        }
    }

    private Handle enter() {
        enterKeepingRecord();
        record.latest().takeBack();
        return handle;
    }

    private Handle enterKeepingRecord() {
        handle.enter();
        space.latest().loan.isValid = false;
        return handle;
    }
}
