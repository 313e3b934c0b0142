package millrace;

import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.Arena;
import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.Linker;
import java.lang.foreign.MemoryLayout;
import java.lang.foreign.MemorySegment;
import java.lang.foreign.SymbolLookup;
import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.util.Collections;
import java.util.List;

/** The functions of millrace.h. Pointers are numbers, so no call depends on escape analysis to avoid garbage. */
@SuppressWarnings("restricted")
final class Native {
    static final MemorySegment MEMORY = MemorySegment.NULL.reinterpret(Long.MAX_VALUE);
    /** Shorter functions are padded to this many arguments, so that one method invokes them all. */
    private static final int ARGUMENTS_MIN = 5;
    private static final SymbolLookup LIBRARY =
            SymbolLookup.libraryLookup(System.getProperty("millrace.library", "libmillrace.so.0"), Arena.global());

    static final MethodHandle VERSION = bind("version", ":l");
    static final MethodHandle CLIENT_NEW = bind("client_new", "ll:i");
    static final MethodHandle CLIENT_FREE = bind("client_free", "l:i");
    static final MethodHandle SET_LOGIN = bind("set_login", "ll:i");
    static final MethodHandle ADD_TOPIC = bind("add_topic", "lll:i");
    static final MethodHandle OPEN_TOPIC = bind("open_topic", "llil:i");
    static final MethodHandle TOPIC_NAME = bind("topic_name", "lil:i");
    static final MethodHandle PARTITION_COUNT = bind("partition_count", "lil:i");
    static final MethodHandle LEADER = bind("leader", "liil:i");
    static final MethodHandle COUNTER = bind("counter", "lll:i");
    static final MethodHandle TRANSPORTS = bind("transports", "ll:i");
    static final MethodHandle NEXT_RECORD = bind("next_record", "ll:i");
    static final MethodHandle ASSIGN = bind("assign", "liil:i");
    static final MethodHandle UNASSIGN = bind("unassign", "lii:i");
    static final MethodHandle SUBSCRIBE = bind("subscribe", "lll:i");
    static final MethodHandle UNSUBSCRIBE = bind("unsubscribe", "l:i");
    static final MethodHandle ASSIGNMENT = bind("assignment", "lll:i");
    static final MethodHandle SEEK = bind("seek", "liil:i");
    static final MethodHandle SEEK_TO_TIME = bind("seek_to_time", "liil:i");
    static final MethodHandle END_REPLAY = bind("end_replay", "lii:i");
    static final MethodHandle PAUSE = bind("pause", "lii:i");
    static final MethodHandle RESUME = bind("resume", "lii:i");
    static final MethodHandle POSITION = bind("position", "liil:i");
    static final MethodHandle HIGH_WATERMARK = bind("high_watermark", "liil:i");
    static final MethodHandle LAG = bind("lag", "liil:i");
    static final MethodHandle REQUEST_END = bind("request_end", "lii:i");
    static final MethodHandle HAS_REACHED_END = bind("has_reached_end", "lii:i");
    static final MethodHandle COMMIT = bind("commit", "ll:i");
    static final MethodHandle COMMIT_OFFSET = bind("commit_offset", "liill:i");
    static final MethodHandle LAST_ERROR = bind("last_error", ":l");
    static final MethodHandle NEXT_EVENT = bind("next_event", "ll:i");
    static final MethodHandle OPTIONS_NEW = bind("options_new", "l:i");
    static final MethodHandle OPTIONS_SET = bind("options_set", "lll:i");
    static final MethodHandle OPTIONS_FREE = bind("options_free", "l:v");
    static final MethodHandle POLL = bind("poll", "l:i");
    static final MethodHandle WAIT = bind("wait", "li:i");
    static final MethodHandle WAIT_UNTIL_READY = bind("wait_until_ready", "li:i");
    static final MethodHandle FLUSH = bind("flush", "li:i");
    static final MethodHandle DESCRIPTOR = bind("descriptor", "ll:i");
    static final MethodHandle PREPARE_WAIT = bind("prepare_wait", "ll:i");
    static final MethodHandle WAKER_NEW = bind("waker_new", "ll:i");
    static final MethodHandle WAKE = bind("wake", "l:i");
    static final MethodHandle WAKER_FREE = bind("waker_free", "l:v");
    static final MethodHandle SEND = bind("send", "liilllll:i");
    static final MethodHandle SEND_WITH = bind("send_with", "liillllllll:i");
    static final MethodHandle SEND_IN_PLACE = bind("send_in_place", "liilllll:i");
    static final MethodHandle NEXT_DELIVERY = bind("next_delivery", "ll:i");
    static final MethodHandle WARM_UP = bind("warm_up", "li:i");
    static final MethodHandle RESUME_SENDING = bind("resume_sending", "lii:i");
    static final MethodHandle EXPECT_OFFSET = bind("expect_offset", "liil:i");
    static final MethodHandle WAIT_FOR_CLAIM = bind("wait_for_claim", "liii:i");
    static final MethodHandle CLAIM = bind("claim", "liii:i");
    static final MethodHandle CLAIMED_OFFSET = bind("claimed_offset", "liil:i");
    static final MethodHandle RELEASE_CLAIM = bind("release_claim", "lii:i");
    static final MethodHandle TRANSACT_NEXT = bind("transact_next", "ll:i");
    static final MethodHandle TRANSACT_COMMIT = bind("transact_commit", "l:i");
    static final MethodHandle BEGIN_TRANSACTION = bind("begin_transaction", "l:i");
    static final MethodHandle SEND_OFFSETS = bind("send_offsets", "ll:i");
    static final MethodHandle COMMIT_TRANSACTION = bind("commit_transaction", "l:i");
    static final MethodHandle ABORT_TRANSACTION = bind("abort_transaction", "l:i");
    static final MethodHandle TAKE_OVER = bind("take_over", "l:i");

    private Native() {}

    /** The signature is "arguments:result", with i for 32 bits, l for 64 bits and v for void. */
    private static MethodHandle bind(String name, String signature) {
        int count = signature.indexOf(':');
        MemoryLayout[] arguments = signature.chars().limit(count).mapToObj(Native::layout).toArray(MemoryLayout[]::new);
        FunctionDescriptor type = signature.endsWith("v")
                ? FunctionDescriptor.ofVoid(arguments)
                : FunctionDescriptor.of(layout(signature.charAt(count + 1)), arguments);
        MemorySegment symbol = LIBRARY.find("millrace_" + name)
                .orElseThrow(() -> new UnsatisfiedLinkError("libmillrace lacks millrace_" + name + "; upgrade it"));
        MethodHandle function = MethodHandles.explicitCastArguments(
                Linker.nativeLinker().downcallHandle(symbol, type), MethodType.methodType(long.class, longs(count)));
        return MethodHandles.dropArguments(function, count, longs(Math.max(0, ARGUMENTS_MIN - count)));
    }

    private static MemoryLayout layout(int letter) {
        return letter == 'i' ? JAVA_INT : JAVA_LONG;
    }

    private static List<Class<?>> longs(int count) {
        return Collections.nCopies(count, long.class);
    }

    static long invoke(MethodHandle function, long a, long b, long c, long d, long e) {
        try {
            return (long) function.invokeExact(a, b, c, d, e);
        } catch (Throwable error) {
            throw unchecked(error);
        }
    }

    static boolean call(MethodHandle function, long a) {
        return call(function, a, 0, 0, 0);
    }

    static boolean call(MethodHandle function, long a, long b) {
        return call(function, a, b, 0, 0);
    }

    static boolean call(MethodHandle function, long a, long b, long c) {
        return call(function, a, b, c, 0);
    }

    static boolean call(MethodHandle function, long a, long b, long c, long d) {
        return check(invoke(function, a, b, c, d, 0));
    }

    /** Throws for an error, and returns false for NONE. */
    static boolean check(long status) {
        if (status < 0) throw MillraceException.at(invoke(LAST_ERROR, 0, 0, 0, 0, 0));
        return status == Millrace.OK;
    }

    /** A downcall declares Throwable, but throws no checked exception. */
    static RuntimeException unchecked(Throwable thrown) {
        if (thrown instanceof Error error) throw error;
        return thrown instanceof RuntimeException exception ? exception : new IllegalStateException(thrown);
    }

    static int intAt(long address) {
        return MEMORY.get(JAVA_INT, address);
    }

    static long longAt(long address) {
        return MEMORY.get(JAVA_LONG, address);
    }

    static String text(long address) {
        return address == 0 ? null : MEMORY.getString(address);
    }

    static long text(Arena arena, String text) {
        if (text.indexOf(0) >= 0) throw new IllegalArgumentException("a name or value has a null character");
        return arena.allocateFrom(text).address();
    }
}
