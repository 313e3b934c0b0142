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
    private static final int TIMEOUT_MS = 15_000;
    private static final byte[] CLIENT_ID = "differential".getBytes();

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
        if (socket == null) {
            socket = new Socket(host, port);
            socket.setTcpNoDelay(true);
            socket.setSoTimeout(TIMEOUT_MS);
        }
        int headerVersion = api.requestHeaderVersion(version);
        int tags = headerVersion >= 2 ? 1 : 0;
        ByteBuffer frame = ByteBuffer.allocate(4 + 10 + CLIENT_ID.length + tags + body.length);
        frame.putInt(frame.capacity() - 4).putShort(api.apiKey()).putShort(version).putInt(++correlationId);
        frame.putShort((short) CLIENT_ID.length).put(CLIENT_ID);
        if (tags > 0) {
            frame.put((byte) 0);
        }
        frame.put(body);
        try {
            socket.getOutputStream().write(frame.array());
            DataInputStream input = new DataInputStream(socket.getInputStream());
            byte[] response = new byte[input.readInt()];
            input.readFully(response);
            ByteBuffer bytes = ByteBuffer.wrap(response);
            if (bytes.getInt() != correlationId) {
                throw new IOException("correlation id mismatch");
            }
            if (api.responseHeaderVersion(version) >= 1) {
                bytes.get();
            }
            return new Response(bytes, null);
        } catch (EOFException | SocketException closed) {
            close();
            return new Response(null, "closes the connection");
        } catch (SocketTimeoutException silent) {
            close();
            return new Response(null, "no response within " + TIMEOUT_MS / 1000 + " s");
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
