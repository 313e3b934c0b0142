package millrace;

/** Whether memory that the library has lent is still valid. */
final class Loan {
    boolean isValid;

    long check(long address) {
        if (!isValid) throw new IllegalStateException("a later call on the client has taken these bytes back");
        return address;
    }
}
