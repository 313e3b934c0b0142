package millrace;

import java.util.concurrent.atomic.AtomicInteger;

/**
 * A native client, which one thread enters at a time. The library's own check does not cover the memory that Java uses
 * around a call: arguments, results and lent bytes. While no thread has entered, many may use the lent bytes.
 */
final class Handle implements AutoCloseable {
    private static final int ENTERED = -1;

    /** ENTERED, or the number of accesses to lent bytes that are under way. */
    private final AtomicInteger state = new AtomicInteger();
    private long address;

    /** Never waits. Use it in a try statement, which leaves the handle again. */
    Handle enter() {
        if (!state.compareAndSet(0, ENTERED)) throw MillraceException.inUse();
        return this;
    }

    @Override
    public void close() {
        state.setRelease(0);
    }

    /** Never waits. No thread can enter until the access has ended. */
    void beginAccess() {
        int accesses;
        do {
            accesses = state.get();
            if (accesses == ENTERED) throw MillraceException.inUse();
        } while (!state.compareAndSet(accesses, accesses + 1));
    }

    void endAccess() {
        state.decrementAndGet();
    }

    long address() {
        if (address == 0) throw new IllegalStateException("the client is closed");
        return address;
    }

    /** Returns the previous address. Both are 0 for a closed client. */
    long replace(long client) {
        long previous = address;
        address = client;
        return previous;
    }
}
