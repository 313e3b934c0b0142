// Sends each line of its input to the topic `orders`, and prints the records of `fills` as a member
// of a group. It ends with its input, once every order is written. It needs Java 25 or later.
//
//     java --enable-native-access=ALL-UNNAMED Gateway.java bootstrap=127.0.0.1:9092 [OPTION=VALUE]...

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.BlockingQueue;
import millrace.Client;
import millrace.ConsumerRecord;
import millrace.Delivery;
import millrace.Event;
import millrace.Millrace;
import millrace.MillraceException;
import millrace.Waker;

public final class Gateway {
    private static final int TIMEOUT_MS = 60_000;
    private static final int ORDERS_QUEUED_MAX = 1024;

    private final BlockingQueue<byte[]> input = new ArrayBlockingQueue<>(ORDERS_QUEUED_MAX);
    private final Client client;
    private long sent;
    private long written;

    private Gateway(Client client) {
        this.client = client;
    }

    public static void main(String[] arguments) {
        Map<String, String> options =
                new HashMap<>(Map.of("group_id", "gateway", "isolation", "read_committed", "offset_reset", "earliest"));
        for (String argument : arguments) {
            String[] parts = argument.split("=", 2);
            if (parts.length != 2) fail("expected OPTION=VALUE");
            options.put(parts[0], parts[1]);
        }
        try (Client client = new Client(options); Waker waker = client.newWaker()) {
            new Gateway(client).run(waker);
        } catch (MillraceException error) {
            fail(error.getMessage());
        }
    }

    private static void fail(String message) {
        System.err.println("gateway: " + message);
        System.exit(1);
    }

    private void run(Waker waker) {
        int orders = client.openTopic("orders", TIMEOUT_MS);
        client.subscribe(client.openTopic("fills", TIMEOUT_MS));
        Thread reader = Thread.ofPlatform().daemon().start(() -> readInput(waker));

        while (reader.isAlive() || !input.isEmpty() || written < sent) {
            while (!input.isEmpty() && send(orders, input.peek())) input.remove();
            client.await(100);
            takeDeliveries();
            printFills();
            takeEvents();
        }
        client.unsubscribe();
        client.flush(TIMEOUT_MS);
        takeEvents();
    }

    /** Runs on a thread of its own, which may use the waker but not the client. */
    private void readInput(Waker waker) {
        try (BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                input.put(line.getBytes(UTF_8));
                waker.wake();
            }
        } catch (IOException | InterruptedException error) {
            fail("cannot read the input: " + error);
        }
    }

    /** Returns false if the order has to wait for room. */
    private boolean send(int topic, byte[] order) {
        try {
            client.send(topic, Millrace.ANY_PARTITION, null, order, sent + 1);
        } catch (MillraceException error) {
            if (error.status() == Millrace.ERROR_BUFFER_FULL) return false;
            throw error;
        }
        sent++;
        return true;
    }

    private void takeDeliveries() {
        for (Delivery it; (it = client.nextDelivery()) != null; written++) {
            if (it.error() != null) fail("the order in line " + it.token() + " failed: " + it.error().getMessage());
        }
    }

    /** Commits after printing, so that a crash repeats fills and loses none. */
    private void printFills() {
        boolean hasRead = false;
        for (ConsumerRecord fill; (fill = client.nextRecord()) != null; hasRead = true) {
            System.out.println(fill.value() == null ? "" : new String(fill.value().toArray(), UTF_8));
        }
        if (hasRead) client.commit();
    }

    private void takeEvents() {
        for (Event event; (event = client.nextEvent()) != null; ) {
            if (event.error() != null) System.err.println("gateway: " + event.error().getMessage());
        }
    }
}
