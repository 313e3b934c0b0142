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
 */
public final class Client implements AutoCloseable {
    private static final Header[] NO_HEADERS = {};

    private final MemorySegment results = Arena.ofAuto().allocate(JAVA_LONG, 2);
    private final long out = results.address();
    private final Scratch scratch = new Scratch();
    private final ConsumerRecord record = new ConsumerRecord();
    private final Delivery delivery = new Delivery();
    private final Loan spaceLoan = new Loan();
    private final WritableBytes space = new WritableBytes(spaceLoan);
    private long handle;

    /** Takes the options of millrace_options_set. */
    public Client(Map<String, String> options) {
        withOptions(options, it -> call(Native.CLIENT_NEW, it, out));
        handle = Native.longAt(out);
    }

    /** Closes the sockets at once. For an orderly end, unsubscribe and flush first. */
    @Override
    public void close() {
        if (handle != 0) call(Native.CLIENT_FREE, handle());
        handle = 0;
    }

    public void setLogin(Map<String, String> options) {
        withOptions(options, it -> call(Native.SET_LOGIN, handle(), it));
    }

    public int addTopic(String name) {
        try (Arena names = Arena.ofConfined()) {
            call(Native.ADD_TOPIC, handle(), Native.text(names, name), out);
        }
        return Native.intAt(out);
    }

    public int openTopic(String name, int timeoutMs) {
        try (Arena names = Arena.ofConfined()) {
            call(Native.OPEN_TOPIC, handle(), Native.text(names, name), timeoutMs, out);
        }
        return Native.intAt(out);
    }

    public long counter(String name) {
        try (Arena names = Arena.ofConfined()) {
            call(Native.COUNTER, handle(), Native.text(names, name), out);
        }
        return Native.longAt(out);
    }

    public String topicName(int topic) {
        call(Native.TOPIC_NAME, handleKeepingRecord(), topic, out);
        return Native.text(Native.longAt(out));
    }

    public int partitionCount(int topic) {
        call(Native.PARTITION_COUNT, handle(), topic, out);
        return Native.intAt(out);
    }

    /** Returns -1 if it is not known. */
    public int leader(int topic, int partition) {
        call(Native.LEADER, handle(), topic, partition, out);
        return Native.intAt(out);
    }

    public int transports() {
        call(Native.TRANSPORTS, handle(), out);
        return Native.intAt(out);
    }

    public void poll() {
        call(Native.POLL, handle());
    }

    /** This is millrace_wait. */
    public void await(int timeoutMs) {
        call(Native.WAIT, handle(), timeoutMs);
    }

    public void waitUntilReady(int timeoutMs) {
        call(Native.WAIT_UNTIL_READY, handle(), timeoutMs);
    }

    public void flush(int timeoutMs) {
        call(Native.FLUSH, handle(), timeoutMs);
    }

    public int descriptor() {
        call(Native.DESCRIPTOR, handle(), out);
        return Native.intAt(out);
    }

    public int prepareWait() {
        call(Native.PREPARE_WAIT, handle(), out);
        return Native.intAt(out);
    }

    public Waker newWaker() {
        call(Native.WAKER_NEW, handle(), out);
        return new Waker(Native.longAt(out));
    }

    /** Returns null if there is none. */
    public Event nextEvent() {
        return call(Native.NEXT_EVENT, handle(), out) ? Event.at(Native.longAt(out)) : null;
    }

    /** The key and the value may be null. */
    public void send(int topic, int partition, byte[] key, byte[] value, long token) {
        scratch.begin(key, value, NO_HEADERS);
        send(Native.SEND, topic, partition, key, scratch.add(value), length(value), token);
    }

    public void sendWith(
            int topic, int partition, byte[] key, byte[] value, long token, Header[] headers, long timestampMs) {
        long copies = scratch.begin(key, value, headers);
        try {
            Native.check((long) Native.SEND_WITH.invokeExact(
                    handleKeepingRecord(), (long) topic, (long) partition, scratch.add(key), length(key),
                    scratch.add(value), length(value), token, copies, (long) headers.length, timestampMs));
        } catch (Throwable error) {
            throw Native.unchecked(error);
        }
    }

    public WritableBytes sendInPlace(int topic, int partition, byte[] key, int valueLength, long token) {
        scratch.begin(key, null, NO_HEADERS);
        send(Native.SEND_IN_PLACE, topic, partition, key, out, valueLength, token);
        space.wrap(Native.longAt(out), valueLength);
        spaceLoan.isValid = true;
        return space;
    }

    /** Returns null if there is none. */
    public Delivery nextDelivery() {
        return call(Native.NEXT_DELIVERY, handle(), out) ? delivery.read(Native.longAt(out)) : null;
    }

    public void warmUp(int topic) {
        call(Native.WARM_UP, handle(), topic);
    }

    public void resumeSending(int topic, int partition) {
        call(Native.RESUME_SENDING, handle(), topic, partition);
    }

    public void expectOffset(int topic, int partition, long offset) {
        call(Native.EXPECT_OFFSET, handle(), topic, partition, offset);
    }

    /** Returns null if there is none. */
    public ConsumerRecord nextRecord() {
        return call(Native.NEXT_RECORD, handle(), out) ? record.lend(Native.longAt(out)) : null;
    }

    public void assign(int topic, int partition, long offset) {
        call(Native.ASSIGN, handle(), topic, partition, offset);
    }

    public void unassign(int topic, int partition) {
        call(Native.UNASSIGN, handle(), topic, partition);
    }

    public void subscribe(int... topics) {
        try (Arena arena = Arena.ofConfined()) {
            call(Native.SUBSCRIBE, handle(), arena.allocateFrom(JAVA_INT, topics).address(), topics.length);
        }
    }

    public void unsubscribe() {
        call(Native.UNSUBSCRIBE, handle());
    }

    public List<Partition> assignment() {
        call(Native.ASSIGNMENT, handle(), out, out + Long.BYTES);
        return Partition.listAt(Native.longAt(out), Native.longAt(out + Long.BYTES));
    }

    public void seek(int topic, int partition, long offset) {
        call(Native.SEEK, handle(), topic, partition, offset);
    }

    public void seekToTime(int topic, int partition, long timestampMs) {
        call(Native.SEEK_TO_TIME, handle(), topic, partition, timestampMs);
    }

    public void pause(int topic, int partition) {
        call(Native.PAUSE, handle(), topic, partition);
    }

    public void resume(int topic, int partition) {
        call(Native.RESUME, handle(), topic, partition);
    }

    /** Returns -1 if it is not known. */
    public long position(int topic, int partition) {
        call(Native.POSITION, handle(), topic, partition, out);
        return Native.longAt(out);
    }

    /** Returns -1 if it is not known. */
    public long highWatermark(int topic, int partition) {
        call(Native.HIGH_WATERMARK, handle(), topic, partition, out);
        return Native.longAt(out);
    }

    /** Returns -1 if it is not known. */
    public long lag(int topic, int partition) {
        call(Native.LAG, handle(), topic, partition, out);
        return Native.longAt(out);
    }

    public void requestEnd(int topic, int partition) {
        call(Native.REQUEST_END, handle(), topic, partition);
    }

    public boolean hasReachedEnd(int topic, int partition) {
        return call(Native.HAS_REACHED_END, handle(), topic, partition);
    }

    public long commit() {
        call(Native.COMMIT, handle(), out);
        return Native.longAt(out);
    }

    public long commitOffset(int topic, int partition, long offset) {
        Native.check(Native.invoke(Native.COMMIT_OFFSET, handle(), topic, partition, offset, out));
        return Native.longAt(out);
    }

    /** Returns null if there is none. */
    public ConsumerRecord transactNext() {
        return call(Native.TRANSACT_NEXT, handle(), out) ? record.lend(Native.longAt(out)) : null;
    }

    public void transactCommit() {
        call(Native.TRANSACT_COMMIT, handle());
    }

    public void beginTransaction() {
        call(Native.BEGIN_TRANSACTION, handleKeepingRecord());
    }

    public void sendOffsets(Client consumer) {
        call(Native.SEND_OFFSETS, handle(), consumer.handle());
    }

    public void commitTransaction() {
        call(Native.COMMIT_TRANSACTION, handle());
    }

    public void abortTransaction() {
        call(Native.ABORT_TRANSACTION, handle());
    }

    public void takeOver() {
        call(Native.TAKE_OVER, handle());
    }

    private void send(MethodHandle function, long topic, long partition, byte[] key, long value, long size, long token) {
        try {
            Native.check((long) function.invokeExact(
                    handleKeepingRecord(), topic, partition, scratch.add(key), length(key), value, size, token));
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

    private long handle() {
        record.takeBack();
        return handleKeepingRecord();
    }

    private long handleKeepingRecord() {
        if (handle == 0) throw new IllegalStateException("the client is closed");
        spaceLoan.isValid = false;
        return handle;
    }
}
