package millrace;

/** Why a call, a connection, a record or a transaction failed. */
public final class MillraceException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final int status;
    private final int errorClass;
    private final int brokerCode;
    private final Partition partition;
    private final long endOffset;

    private MillraceException(long error) {
        super(Native.text(Native.longAt(error + Layout.ERROR_MESSAGE)));
        status = Native.intAt(error + Layout.ERROR_STATUS);
        errorClass = Native.intAt(error + Layout.ERROR_ERROR_CLASS);
        brokerCode = Native.intAt(error + Layout.ERROR_BROKER_CODE);
        partition = Partition.at(error + Layout.ERROR_PARTITION);
        endOffset = Native.longAt(error + Layout.ERROR_END_OFFSET);
    }

    private MillraceException() {
        super("another thread is using this client");
        status = Millrace.ERROR_WRONG_STATE;
        errorClass = Millrace.HOPELESS;
        brokerCode = 0;
        partition = new Partition(0, -1);
        endOffset = -1;
    }

    /** The same error as the library's for a second thread. */
    static MillraceException inUse() {
        return new MillraceException();
    }

    static MillraceException at(long error) {
        return error == 0 ? null : new MillraceException(error);
    }

    /** One of the ERROR constants of {@link Millrace}. */
    public int status() {
        return status;
    }

    /** REPEAT, HOPELESS or FENCED. */
    public int errorClass() {
        return errorClass;
    }

    /** Kafka's error code, or 0. */
    public int brokerCode() {
        return brokerCode;
    }

    /** The partition of ERROR_STOPPED. */
    public Partition partition() {
        return partition;
    }

    /** The log's end for ERROR_CONDITION_FAILED, or -1. */
    public long endOffset() {
        return endOffset;
    }
}
