package millrace;

import static java.lang.foreign.ValueLayout.JAVA_BYTE;
import static java.lang.foreign.ValueLayout.JAVA_INT_UNALIGNED;
import static java.lang.foreign.ValueLayout.JAVA_LONG_UNALIGNED;

import java.lang.foreign.MemorySegment;

/** The space for a value in an outgoing batch, until the next call on the client. */
public final class WritableBytes extends Bytes {
    WritableBytes(Loan loan) {
        super(loan);
    }

    public void putByte(int index, byte value) {
        Native.MEMORY.set(JAVA_BYTE, at(index, 1), value);
    }

    public void putInt(int index, int value) {
        Native.MEMORY.set(JAVA_INT_UNALIGNED, at(index, 4), value);
    }

    public void putLong(int index, long value) {
        Native.MEMORY.set(JAVA_LONG_UNALIGNED, at(index, 8), value);
    }

    public void put(int index, byte[] source, int offset, int count) {
        MemorySegment.copy(source, offset, Native.MEMORY, JAVA_BYTE, at(index, count), count);
    }

    public void put(int index, MemorySegment source, long offset, int count) {
        MemorySegment.copy(source, offset, Native.MEMORY, at(index, count), count);
    }

    public void put(int index, Bytes source) {
        put(index, Native.MEMORY, source.at(0, source.length()), source.length());
    }
}
