package millrace;

/** A header to send. Its value may be null. */
public record Header(byte[] key, byte[] value) {}
