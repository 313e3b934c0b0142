package millrace;

/** The constants of millrace.h, without their prefix. A later library may return further values. */
public final class Millrace {
    public static final long LATEST = -1;
    public static final long EARLIEST = -2;
    public static final long COMMITTED = -3;
    public static final int ANY_PARTITION = -1;
    public static final long NOW = -1;

    public static final int OK = 0;
    public static final int NONE = 1;
    public static final int ERROR_INVALID = -1;
    public static final int ERROR_WRONG_STATE = -2;
    public static final int ERROR_METADATA_PENDING = -3;
    public static final int ERROR_BUFFER_FULL = -4;
    public static final int ERROR_RECORD_TOO_LARGE = -5;
    public static final int ERROR_TIMED_OUT = -6;
    public static final int ERROR_IO = -7;
    public static final int ERROR_AUTHENTICATION = -8;
    public static final int ERROR_PROTOCOL = -9;
    public static final int ERROR_BROKER = -10;
    public static final int ERROR_ABORTED = -11;
    public static final int ERROR_EARLIER_RECORD_FAILED = -12;
    public static final int ERROR_STALE_OFFSETS = -13;
    public static final int ERROR_CORRUPT = -14;
    public static final int ERROR_TRUNCATED = -15;
    public static final int ERROR_NO_COMMITTED_OFFSET = -16;
    public static final int ERROR_STOPPED = -17;
    public static final int ERROR_INTERNAL = -18;
    public static final int ERROR_OTHER = -19;
    public static final int ERROR_CONDITION_FAILED = -20;
    public static final int ERROR_CLAIM_NOT_HELD = -21;

    public static final int REPEAT = 1;
    public static final int HOPELESS = 2;
    public static final int FENCED = 3;

    public static final int EVENT_CONNECTION_FAILED = 1;
    public static final int EVENT_GROUP_FAILED = 2;
    public static final int EVENT_POSITION_RESET = 3;
    public static final int EVENT_TOPIC_UNAVAILABLE = 4;
    public static final int EVENT_TOPIC_RECREATED = 5;
    public static final int EVENT_ASSIGNED = 6;
    public static final int EVENT_REVOKED = 7;
    public static final int EVENT_LOST = 8;
    public static final int EVENT_OFFSETS_COMMITTED = 9;
    public static final int EVENT_TRANSACTION_COMMITTED = 10;
    public static final int EVENT_TRANSACTION_ABORTED = 11;
    public static final int EVENT_PRODUCER_FAILED = 12;
    public static final int EVENT_CLAIMED = 13;
    public static final int EVENT_CLAIM_LOST = 14;

    public static final int WRITTEN = 1;
    public static final int NOT_WRITTEN = 2;
    public static final int UNKNOWN = 3;

    public static final int TRANSPORT_TCP = 1;
    public static final int TRANSPORT_TLS = 2;
    public static final int TRANSPORT_UNIX_SOCKET = 4;
    public static final int TRANSPORT_SHARED_MEMORY = 8;

    private Millrace() {}

    /** The version of the native library. */
    public static String version() {
        return Native.text(Native.invoke(Native.VERSION, 0, 0, 0, 0, 0));
    }
}
