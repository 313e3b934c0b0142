package millrace;

/** Whether memory that the library has lent is still valid. No other thread can take it back while it is entered. */
final class Loan implements AutoCloseable {
    private final Handle client;
    boolean isValid;

    Loan(Handle client) {
        this.client = client;
    }

    Loan enter() {
        client.enter();
        return this;
    }

    @Override
    public void close() {
        client.close();
    }

    boolean hasClientOf(Loan other) {
        return client == other.client;
    }

    long check(long address) {
        if (!isValid) throw new IllegalStateException("a later call on the client has taken these bytes back");
        return address;
    }
}
