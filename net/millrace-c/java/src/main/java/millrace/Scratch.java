package millrace;

import static java.lang.foreign.ValueLayout.JAVA_BYTE;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;

/** Native memory for the arguments of one send. It only grows. */
final class Scratch {
    private MemorySegment memory = Arena.ofAuto().allocate(4096, Long.BYTES);
    private long used;

    static long length(byte[] bytes) {
        return bytes == null ? 0 : bytes.length;
    }

    /** Makes room for a record, copies its headers, and returns their address. */
    long begin(byte[] key, byte[] value, Header[] headers) {
        used = headers.length * Layout.HEADER;
        long size = used + length(key) + length(value);
        for (Header header : headers) size += length(header.key()) + length(header.value());
        if (size > memory.byteSize()) memory = Arena.ofAuto().allocate(2 * size, Long.BYTES);
        long at = 0;
        for (Header header : headers) {
            memory.set(JAVA_LONG, at + Layout.HEADER_KEY, add(header.key()));
            memory.set(JAVA_LONG, at + Layout.HEADER_KEY_LEN, length(header.key()));
            memory.set(JAVA_LONG, at + Layout.HEADER_VALUE, add(header.value()));
            memory.set(JAVA_LONG, at + Layout.HEADER_VALUE_LEN, length(header.value()));
            at += Layout.HEADER;
        }
        return memory.address();
    }

    /** The address of a copy, or 0 for null. */
    long add(byte[] bytes) {
        if (bytes == null) return 0;
        MemorySegment.copy(bytes, 0, memory, JAVA_BYTE, used, bytes.length);
        used += bytes.length;
        return memory.address() + used - bytes.length;
    }
}
