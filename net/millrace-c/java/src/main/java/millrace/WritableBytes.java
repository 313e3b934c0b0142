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
        try (Loan it = loan.enter()) {
            Native.MEMORY.set(JAVA_BYTE, at(it, index, 1), value);
        }
    }

    public void putInt(int index, int value) {
        try (Loan it = loan.enter()) {
            Native.MEMORY.set(JAVA_INT_UNALIGNED, at(it, index, 4), value);
        }
    }

    public void putLong(int index, long value) {
        try (Loan it = loan.enter()) {
            Native.MEMORY.set(JAVA_LONG_UNALIGNED, at(it, index, 8), value);
        }
    }

    public void put(int index, byte[] source, int offset, int count) {
        try (Loan it = loan.enter()) {
            MemorySegment.copy(source, offset, Native.MEMORY, JAVA_BYTE, at(it, index, count), count);
        }
    }

    public void put(int index, MemorySegment source, long offset, int count) {
        try (Loan it = loan.enter()) {
            MemorySegment.copy(source, offset, Native.MEMORY, at(it, index, count), count);
        }
    }

    public void put(int index, Bytes source) {
        try (Loan it = loan.enter(); Loan other = source.loan.enter()) {
            int count = source.length();
            MemorySegment.copy(Native.MEMORY, source.at(other, 0, count), Native.MEMORY, at(it, index, count), count);
        }
    }
}
