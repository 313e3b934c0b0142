import com.sun.management.ThreadMXBean;
import java.lang.management.ManagementFactory;
import java.lang.reflect.Array;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;
import java.util.function.Supplier;
import millrace.Bytes;
import millrace.Client;
import millrace.ConsumerRecord;
import millrace.Delivery;
import millrace.Event;
import millrace.Header;
import millrace.Millrace;
import millrace.MillraceException;
import millrace.Partition;
import millrace.Waker;
import millrace.WritableBytes;

/** Tests the Maven artifact on the empty topics `input` and `output`, which allow conditional appends. */
public final class User {
    private static final int TIMEOUT_MS = 60_000;
    private static final byte[] KEY = {1, 2};
    private static final Header[] HEADERS = {new Header(KEY, null), new Header(KEY, new byte[] {9})};

    private User() {}

    public static void main(String[] arguments) {
        Map<String, String> options = new HashMap<>(Map.of("bootstrap", arguments[0], "group_id", "java"));
        try (Client client = new Client(options)) {
            writeAndRead(client, client.openTopic("input", TIMEOUT_MS));
            allocateNothing(client, client.addTopic("input"));
            shareBetweenThreads(client, client.addTopic("input"));
        }
        try (Client first = new Client(options); Client second = new Client(options)) {
            passClaim(first, second);
        }
        options.putAll(Map.of("transactional_id", "java", "standby", "true"));
        try (Client client = new Client(options)) {
            takeOver(client, client.openTopic("input", TIMEOUT_MS), client.openTopic("output", TIMEOUT_MS));
        }
        misuse(new Client(options));
        System.out.println(Millrace.version());
    }

    private static void writeAndRead(Client client, int topic) {
        expect(List.of(client.topicName(topic), client.partitionCount(topic)), List.of("input", 1));
        client.expectOffset(topic, 0, 5);
        client.send(topic, 0, null, null, 0);
        MillraceException error = take(client, client::nextDelivery).error();
        expect(List.of(error.errorClass(), error.endOffset()), List.of(Millrace.FENCED, 0L));
        client.expectOffset(topic, 0, 0);
        client.sendWith(topic, 0, null, new byte[10_000], -7, HEADERS, 1234);
        Delivery it = take(client, client::nextDelivery);
        expect(List.of(it.token(), it.topic(), it.offset(), it.outcome()), List.of(-7L, topic, 0L, Millrace.WRITTEN));

        expect(client.position(topic, 0), -1L);
        client.assign(topic, 0, Millrace.EARLIEST);
        client.requestEnd(topic, 0);
        ConsumerRecord record = take(client, client::nextRecord);
        Bytes value = record.value();
        expect(List.of(record.timestampMs(), value.length(), record.headerCount()), List.of(1234L, 10_000, 2));
        expect(record.key() == null && record.headerValue(0) == null && record.headerValue(1).getByte(0) == 9, true);
        thrown(IndexOutOfBoundsException.class, () -> value.getLong(9_993));
        take(client, () -> client.hasReachedEnd(topic, 0) ? true : null);
        thrown(IllegalStateException.class, value::toArray);
        client.endReplay(topic, 0);
        expect(client.assignment(), List.of(new Partition(topic, 0)));
        expect(List.of(client.lag(topic, 0), client.counter("records_read")), List.of(0L, 1L));
        expect(client.commitOffset(topic, 0, 1), event(client, Millrace.EVENT_OFFSETS_COMMITTED).commitId());
    }

    /** The first rounds load classes and link method handles. */
    private static void allocateNothing(Client client, int topic) {
        ThreadMXBean threads = (ThreadMXBean) ManagementFactory.getThreadMXBean();
        for (int round = 0; round < 20; round++) {
            long before = threads.getCurrentThreadAllocatedBytes();
            for (int count = 0; count < 1000; count++) {
                client.sendInPlace(topic, 0, KEY, 8, 0).putLong(0, 1);
                client.send(topic, 0, KEY, KEY, 0);
                client.sendWith(topic, 0, KEY, KEY, 0, HEADERS, Millrace.NOW);
            }
            for (int left = 6000; left > 0; client.await(1)) {
                while (client.nextDelivery() != null) left--;
                for (ConsumerRecord it; (it = client.nextRecord()) != null; ) left -= it.value().getByte(0);
            }
            if (threads.getCurrentThreadAllocatedBytes() == before) return;
        }
        throw new AssertionError("every round has allocated");
    }

    private static void shareBetweenThreads(Client client, int topic) {
        WritableBytes space = client.sendInPlace(topic, 0, null, 8, 1);
        CompletableFuture.runAsync(() -> client.sendInPlace(topic, 0, null, 8, 2).putLong(0, 2)).join();
        thrown(IllegalStateException.class, () -> space.putLong(0, 1));

        Delivery delivery = take(client, client::nextDelivery);
        expect(CompletableFuture.supplyAsync(() -> take(client, client::nextDelivery).token()).join(), 2L);
        expect(delivery.token(), 1L);

        ConsumerRecord record = take(client, client::nextRecord);
        Bytes value = record.value();
        readTogether(record, value);
        expect(CompletableFuture.supplyAsync(() -> take(client, client::nextRecord).value().getLong(0)).join(), 2L);
        thrown(IllegalStateException.class, () -> value.getLong(0));

        // The client iterates over these options, which keeps this thread inside it.
        Map<String, String> options = new HashMap<>() {
            private static final long serialVersionUID = 1;

            @Override
            public void forEach(BiConsumer<? super String, ? super String> action) {
                for (Object shared : List.of(client, record, value, space)) {
                    CompletableFuture.runAsync(() -> expectEveryMethodInUse(shared)).join();
                }
            }
        };
        expect(thrown(MillraceException.class, () -> client.setLogin(options)).status(), Millrace.ERROR_INVALID);
        client.poll();
    }

    private static void readTogether(ConsumerRecord record, Bytes value) {
        Runnable read = () -> {
            for (int round = 0; round < 1_000_000; round++) expect(value.getLong(0), record.value().getLong(0));
        };
        CompletableFuture<Void> other = CompletableFuture.runAsync(read);
        read.run();
        other.join();
    }

    private static void expectEveryMethodInUse(Object shared) {
        for (Method method : shared.getClass().getMethods()) {
            if (method.getDeclaringClass() == Object.class || method.getName().equals("length")) continue;
            Object[] zeros = Arrays.stream(method.getParameterTypes())
                    .map(type -> Array.get(Array.newInstance(type, 1), 0))
                    .toArray();
            try {
                method.invoke(shared, zeros);
                throw new AssertionError(method + " has returned");
            } catch (InvocationTargetException failure) {
                String message = failure.getCause().getMessage();
                expect(method + ": " + message, method + ": another thread is using this client");
            } catch (IllegalAccessException failure) {
                throw new AssertionError(failure);
            }
        }
    }

    private static void passClaim(Client first, Client second) {
        int topic = first.openTopic("output", TIMEOUT_MS);
        int ofSecond = second.openTopic("output", TIMEOUT_MS);
        first.waitForClaim(topic, 0, TIMEOUT_MS);
        expect(first.claimedOffset(topic, 0), -1L);
        expect(event(first, Millrace.EVENT_CLAIMED).partitions(), List.of(new Partition(topic, 0)));

        second.claim(ofSecond, 0, TIMEOUT_MS);
        event(second, Millrace.EVENT_CLAIMED);
        expect(second.claimedOffset(ofSecond, 0), 0L);
        expect(event(first, Millrace.EVENT_CLAIM_LOST).error().status(), Millrace.ERROR_CLAIM_NOT_HELD);
        second.releaseClaim(ofSecond, 0);
        second.flush(TIMEOUT_MS);
    }

    private static void takeOver(Client client, int input, int output) {
        client.subscribe(input);
        client.warmUp(output);
        client.waitUntilReady(TIMEOUT_MS);
        expect(thrown(MillraceException.class, client::beginTransaction).status(), Millrace.ERROR_WRONG_STATE);
        client.takeOver();
        expect(event(client, Millrace.EVENT_ASSIGNED).partitions(), List.of(new Partition(input, 0)));
        for (Runnable end : List.<Runnable>of(client::abortTransaction, client::transactCommit)) {
            ConsumerRecord record = take(client, client::transactNext);
            WritableBytes space = client.sendInPlace(output, Millrace.ANY_PARTITION, null, 8, 0);
            space.put(0, record.value());
            expect(List.of(record.offset(), space.getLong(0)), List.of(1L, 1L));
            end.run();
            thrown(IllegalStateException.class, () -> space.putInt(0, 0));
        }
        event(client, Millrace.EVENT_TRANSACTION_COMMITTED);
    }

    private static void misuse(Client client) {
        expect(thrown(MillraceException.class, () -> new Client(Map.of("a", "b"))).status(), Millrace.ERROR_INVALID);
        thrown(IllegalArgumentException.class, () -> client.addTopic("a\0b"));
        Waker waker = client.newWaker();
        client.close();
        client.close();
        thrown(IllegalStateException.class, client::poll);
        waker.wake();
        waker.close();
        thrown(IllegalStateException.class, waker::wake);
    }

    private static <T> T take(Client client, Supplier<T> next) {
        for (; ; client.await(100)) {
            T taken = next.get();
            if (taken != null) return taken;
        }
    }

    private static Event event(Client client, int kind) {
        Event event = take(client, client::nextEvent);
        return event.kind() == kind ? event : event(client, kind);
    }

    private static <T extends RuntimeException> T thrown(Class<T> type, Runnable call) {
        try {
            call.run();
        } catch (RuntimeException exception) {
            return type.cast(exception);
        }
        throw new AssertionError("expected " + type);
    }

    private static void expect(Object actual, Object expected) {
        if (!Objects.equals(actual, expected)) throw new AssertionError("expected " + expected + ", got " + actual);
    }
}
