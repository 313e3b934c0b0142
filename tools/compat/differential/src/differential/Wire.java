package differential;

import java.io.DataInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.net.Socket;
import java.net.SocketException;
import java.net.SocketTimeoutException;
import java.nio.ByteBuffer;
import org.apache.kafka.common.message.ApiMessageType;

/** One connection to one broker. A closed connection or a timeout also counts as an outcome. */
final class Wire implements AutoCloseable {
    static final int TIMEOUT_MS = 15_000;
    static final Response CLOSED = new Response(null, "closes the connection");

    private final String host;
    private final int port;
    private Socket socket;
    private int correlationId;

    Wire(String address) {
        int colon = address.lastIndexOf(':');
        host = address.substring(0, colon);
        port = Integer.parseInt(address.substring(colon + 1));
    }

    /** The response body, or a description of why there was none. */
    record Response(ByteBuffer body, String otherwise) { }

    Response exchange(ApiMessageType api, short version, byte[] body) throws IOException {
        int id = send(Frame.of(api, version, body));
        return receive(id, api.responseHeaderVersion(version), TIMEOUT_MS);
    }

    /** Returns the correlation id. If the broker has closed the connection, the next read says so. */
    int send(Frame frame) throws IOException {
        if (socket == null) {
            socket = new Socket(host, port);
            socket.setTcpNoDelay(true);
        }
        try {
            socket.getOutputStream().write(frame.bytes(++correlationId));
        } catch (SocketException closed) {
            close();
        }
        return correlationId;
    }

    Response receive(int id, short headerVersion, int timeoutMs) throws IOException {
        if (socket == null) {
            return CLOSED;
        }
        try {
            socket.setSoTimeout(timeoutMs);
            DataInputStream input = new DataInputStream(socket.getInputStream());
            byte[] response = new byte[input.readInt()];
            input.readFully(response);
            ByteBuffer bytes = ByteBuffer.wrap(response);
            if (bytes.getInt() != id) {
                throw new IOException("correlation id mismatch");
            }
            if (headerVersion >= 1) {
                bytes.get();
            }
            return new Response(bytes, null);
        } catch (EOFException | SocketException closed) {
            close();
            return CLOSED;
        } catch (SocketTimeoutException silent) {
            close();
            return new Response(null, "no response within " + timeoutMs + " ms");
        }
    }

    @Override
    public void close() throws IOException {
        if (socket != null) {
            socket.close();
        }
        socket = null;
    }
}
