package millrace;

import static java.lang.foreign.ValueLayout.JAVA_BYTE;
import static java.lang.foreign.ValueLayout.JAVA_INT_UNALIGNED;
import static java.lang.foreign.ValueLayout.JAVA_LONG_UNALIGNED;

import java.lang.foreign.MemorySegment;
import java.util.Objects;

/** Bytes that the client lends. Each access checks their bounds and lifetime. Numbers have the host's byte order. */
public sealed class Bytes permits WritableBytes {
    final Loan loan;
    private long address;
    private int length;

    Bytes(Loan loan) {
        this.loan = loan;
    }

    /** Returns null for a null pointer. */
    final Bytes wrap(long start, long count) {
        address = start;
        length = (int) count;
        return start == 0 ? null : this;
    }

    final long at(Loan entered, int index, int count) {
        return entered.check(address) + Objects.checkFromIndexSize(index, count, length);
    }

    public int length() {
        return length;
    }

    public byte getByte(int index) {
        try (Loan it = loan.enter()) {
            return Native.MEMORY.get(JAVA_BYTE, at(it, index, 1));
        }
    }

    public int getInt(int index) {
        try (Loan it = loan.enter()) {
            return Native.MEMORY.get(JAVA_INT_UNALIGNED, at(it, index, 4));
        }
    }

    public long getLong(int index) {
        try (Loan it = loan.enter()) {
            return Native.MEMORY.get(JAVA_LONG_UNALIGNED, at(it, index, 8));
        }
    }

    public void get(int index, byte[] target, int offset, int count) {
        try (Loan it = loan.enter()) {
            MemorySegment.copy(Native.MEMORY, JAVA_BYTE, at(it, index, count), target, offset, count);
        }
    }

    public void get(int index, MemorySegment target, long offset, int count) {
        try (Loan it = loan.enter()) {
            MemorySegment.copy(Native.MEMORY, at(it, index, count), target, offset, count);
        }
    }

    /** Allocates a copy. */
    public byte[] toArray() {
        byte[] copy = new byte[length];
        get(0, copy, 0, length);
        return copy;
    }
}
