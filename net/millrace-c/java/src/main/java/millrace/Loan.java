package millrace;

/** Whether memory that the library has lent is still valid. No other thread can take it back while it is entered. */
final class Loan implements AutoCloseable {
    private final Handle client;
    boolean isValid;

    Loan(Handle client) {
        this.client = client;
    }

    Loan enter() {
        client.beginAccess();
        return this;
    }

    @Override
    public void close() {
        client.endAccess();
    }

    /** Excludes all other threads, for a change to a view that they could be reading. */
    Handle enterAlone() {
        return client.enter();
    }

    long check(long address) {
        if (!isValid) throw new IllegalStateException("a later call on the client has taken these bytes back");
        return address;
    }
}
