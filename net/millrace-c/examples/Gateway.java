// Sends each line of its input to the topic `orders`, and prints the records of `fills` as a member
// of a group. It ends with its input, once every order is written. It needs Java 22 or later.
//
//     java --enable-native-access=ALL-UNNAMED Gateway.java bootstrap=127.0.0.1:9092 [OPTION=VALUE]...

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BYTE;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.foreign.Arena;
import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.Linker;
import java.lang.foreign.MemoryLayout;
import java.lang.foreign.MemorySegment;
import java.lang.foreign.SymbolLookup;
import java.lang.invoke.MethodHandle;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ArrayBlockingQueue;
import java.util.concurrent.BlockingQueue;

public final class Gateway {
    private static final int TIMEOUT_MS = 60_000;
    private static final int ORDERS_QUEUED_MAX = 1024;

    private final Arena arena = Arena.ofConfined();
    /** Receives the result of each call. */
    private final MemorySegment out = arena.allocate(JAVA_LONG);
    private final BlockingQueue<byte[]> input = new ArrayBlockingQueue<>(ORDERS_QUEUED_MAX);
    private final MemorySegment client;
    private MemorySegment buffer = arena.allocate(1024);
    private long sent;
    private long written;

    private Gateway(List<String> settings) throws Throwable {
        C.check((int) C.OPTIONS_NEW.invokeExact(out));
        MemorySegment options = out.get(ADDRESS, 0);
        try {
            for (String setting : settings) {
                String[] parts = setting.split("=", 2);
                if (parts.length != 2) throw new Failure("expected OPTION=VALUE");
                MemorySegment name = arena.allocateFrom(parts[0]);
                C.check((int) C.OPTIONS_SET.invokeExact(options, name, arena.allocateFrom(parts[1])));
            }
            C.check((int) C.CLIENT_NEW.invokeExact(options, out));
            client = out.get(ADDRESS, 0);
        } finally {
            C.OPTIONS_FREE.invokeExact(options);
        }
    }

    public static void main(String[] arguments) throws Throwable {
        List<String> settings = new ArrayList<>(
                List.of("group_id=gateway", "isolation=read_committed", "offset_reset=earliest"));
        settings.addAll(List.of(arguments));
        try {
            Gateway gateway = new Gateway(settings);
            try {
                gateway.run();
            } finally {
                C.check((int) C.CLIENT_FREE.invokeExact(gateway.client));
                gateway.arena.close();
            }
        } catch (Failure failure) {
            System.err.println("gateway: " + failure.getMessage());
            System.exit(1);
        }
    }

    private void run() throws Throwable {
        int orders = openTopic("orders");
        MemorySegment fills = arena.allocateFrom(JAVA_INT, openTopic("fills"));
        C.check((int) C.SUBSCRIBE.invokeExact(client, fills, 1L));
        C.check((int) C.WAKER_NEW.invokeExact(client, out));
        MemorySegment waker = out.get(ADDRESS, 0);
        Thread reader = Thread.ofPlatform().daemon().start(() -> readInput(waker));

        while (reader.isAlive() || !input.isEmpty() || written < sent) {
            while (!input.isEmpty() && send(orders, input.peek())) input.remove();
            C.check((int) C.WAIT.invokeExact(client, 100));
            takeDeliveries();
            printFills();
            takeEvents();
        }
        C.WAKER_FREE.invokeExact(waker);
        C.check((int) C.UNSUBSCRIBE.invokeExact(client));
        C.check((int) C.FLUSH.invokeExact(client, TIMEOUT_MS));
        takeEvents();
    }

    private int openTopic(String name) throws Throwable {
        C.check((int) C.OPEN_TOPIC.invokeExact(client, arena.allocateFrom(name), TIMEOUT_MS, out));
        return out.get(JAVA_INT, 0);
    }

    /** Runs on a thread of its own, which may use the waker but not the client. */
    private void readInput(MemorySegment waker) {
        try (BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                input.put(line.getBytes(UTF_8));
                C.check((int) C.WAKE.invokeExact(waker));
            }
        } catch (Throwable error) {
            System.err.println("gateway: cannot read the input: " + error);
            System.exit(1);
        }
    }

    /** Returns false if the order has to wait for room. */
    private boolean send(int topic, byte[] order) throws Throwable {
        if (order.length > buffer.byteSize()) buffer = arena.allocate(2L * order.length);
        MemorySegment.copy(order, 0, buffer, JAVA_BYTE, 0, order.length);
        int status = (int) C.SEND.invokeExact(
                client, topic, C.ANY_PARTITION, MemorySegment.NULL, 0L, buffer, (long) order.length, sent);
        if (status == C.ERROR_BUFFER_FULL) return false;
        C.check(status);
        sent++;
        return true;
    }

    private void takeDeliveries() throws Throwable {
        while (C.check((int) C.NEXT_DELIVERY.invokeExact(client, out))) {
            long delivery = out.get(JAVA_LONG, 0);
            long error = C.longAt(delivery + C.DELIVERY_ERROR);
            if (error != 0) {
                long line = C.longAt(delivery + C.DELIVERY_TOKEN) + 1;
                throw new Failure("the order in line " + line + " failed: " + C.message(error));
            }
            written++;
        }
    }

    /** Commits after printing, so that a crash repeats fills and loses none. */
    private void printFills() throws Throwable {
        boolean hasRead = false;
        while (C.check((int) C.NEXT_RECORD.invokeExact(client, out))) {
            long fill = out.get(JAVA_LONG, 0);
            // The bytes are the client's own, and valid until the next call.
            MemorySegment value =
                    C.MEMORY.asSlice(C.longAt(fill + C.RECORD_VALUE), C.longAt(fill + C.RECORD_VALUE_LEN));
            System.out.println(new String(value.toArray(JAVA_BYTE), UTF_8));
            hasRead = true;
        }
        if (hasRead) C.check((int) C.COMMIT.invokeExact(client, out));
    }

    private void takeEvents() throws Throwable {
        while (C.check((int) C.NEXT_EVENT.invokeExact(client, out))) {
            long error = C.longAt(out.get(JAVA_LONG, 0) + C.EVENT_ERROR);
            if (error != 0) System.err.println("gateway: " + C.message(error));
        }
    }

    private static final class Failure extends Exception {
        private static final long serialVersionUID = 1;

        Failure(String message) {
            super(message);
        }
    }

    /** The part of millrace.h that this program uses, for 64-bit hosts. */
    @SuppressWarnings("restricted")
    private static final class C {
        static final int OK = 0;
        static final int ERROR_BUFFER_FULL = -4;
        static final int ANY_PARTITION = -1;

        // The offsets of fields.
        static final long ERROR_MESSAGE = 8;
        static final long DELIVERY_TOKEN = 0;
        static final long DELIVERY_ERROR = 24;
        static final long RECORD_VALUE = 40;
        static final long RECORD_VALUE_LEN = 48;
        static final long EVENT_ERROR = 0;

        /** Reads the library's structures by their addresses, without an object for each. */
        static final MemorySegment MEMORY = MemorySegment.NULL.reinterpret(Long.MAX_VALUE);
        static final SymbolLookup LIBRARY = SymbolLookup.libraryLookup("libmillrace.so.0", Arena.global());

        static final MethodHandle LAST_ERROR = find("last_error", FunctionDescriptor.of(ADDRESS));
        static final MethodHandle OPTIONS_NEW = function("options_new", ADDRESS);
        static final MethodHandle OPTIONS_SET = function("options_set", ADDRESS, ADDRESS, ADDRESS);
        static final MethodHandle OPTIONS_FREE = find("options_free", FunctionDescriptor.ofVoid(ADDRESS));
        static final MethodHandle CLIENT_NEW = function("client_new", ADDRESS, ADDRESS);
        static final MethodHandle CLIENT_FREE = function("client_free", ADDRESS);
        static final MethodHandle OPEN_TOPIC = function("open_topic", ADDRESS, ADDRESS, JAVA_INT, ADDRESS);
        static final MethodHandle SUBSCRIBE = function("subscribe", ADDRESS, ADDRESS, JAVA_LONG);
        static final MethodHandle UNSUBSCRIBE = function("unsubscribe", ADDRESS);
        static final MethodHandle SEND = function(
                "send", ADDRESS, JAVA_INT, JAVA_INT, ADDRESS, JAVA_LONG, ADDRESS, JAVA_LONG, JAVA_LONG);
        static final MethodHandle WAIT = function("wait", ADDRESS, JAVA_INT);
        static final MethodHandle FLUSH = function("flush", ADDRESS, JAVA_INT);
        static final MethodHandle NEXT_DELIVERY = function("next_delivery", ADDRESS, ADDRESS);
        static final MethodHandle NEXT_RECORD = function("next_record", ADDRESS, ADDRESS);
        static final MethodHandle NEXT_EVENT = function("next_event", ADDRESS, ADDRESS);
        static final MethodHandle COMMIT = function("commit", ADDRESS, ADDRESS);
        static final MethodHandle WAKER_NEW = function("waker_new", ADDRESS, ADDRESS);
        static final MethodHandle WAKE = function("wake", ADDRESS);
        static final MethodHandle WAKER_FREE = find("waker_free", FunctionDescriptor.ofVoid(ADDRESS));

        private C() {}

        /** Throws for an error, and returns false for MILLRACE_NONE. */
        static boolean check(int status) throws Throwable {
            if (status < 0) throw new Failure(message(((MemorySegment) LAST_ERROR.invokeExact()).address()));
            return status == OK;
        }

        static String message(long error) {
            return MEMORY.getString(longAt(error + ERROR_MESSAGE));
        }

        static long longAt(long address) {
            return MEMORY.get(JAVA_LONG, address);
        }

        /** A function that returns a status. */
        private static MethodHandle function(String name, MemoryLayout... arguments) {
            return find(name, FunctionDescriptor.of(JAVA_INT, arguments));
        }

        private static MethodHandle find(String name, FunctionDescriptor type) {
            return Linker.nativeLinker().downcallHandle(LIBRARY.find("millrace_" + name).orElseThrow(), type);
        }
    }
}
