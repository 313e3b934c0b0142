// What only a C program can check of the installed library: its layouts, and that neither a panic
// nor a closed connection ends the caller. It takes the path for a socket of its own.

#define _DEFAULT_SOURCE
#include <errno.h>
#include <millrace.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

// Programs that were built earlier rely on these.
static_assert(sizeof(millrace_status) == 4 && sizeof(millrace_partition) == 8);
static_assert(sizeof(millrace_header) == 32);
static_assert(offsetof(millrace_error, message) == 8 && offsetof(millrace_error, partition) == 16);
static_assert(offsetof(millrace_delivery, token) == 0 && offsetof(millrace_delivery, error) == 24);
static_assert(offsetof(millrace_delivery, outcome) == 32);
static_assert(offsetof(millrace_record, value) == 40 && offsetof(millrace_record, value_len) == 48);
static_assert(offsetof(millrace_record, header_count) == 64);
static_assert(offsetof(millrace_event, error) == 0 && offsetof(millrace_event, kind) == 40);

#define EXPECT(condition) expect(condition, #condition)

static void expect(bool holds, const char *condition) {
    if (holds) return;
    fprintf(stderr, "expected %s; the last error: %s\n", condition, millrace_last_error()->message);
    exit(1);
}

static bool is_clock_broken;

// Replaces the C library's. Rust panics if the clock fails, so no hook is needed in the library.
int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!is_clock_broken) return (int)syscall(SYS_clock_gettime, clock, time);
    errno = EINVAL;
    return -1;
}

static int listener = -1, peer = -1;

// Replaces the C library's, so that the peer stops reading before the client's first write. The
// client sees no end of its input, and finds out only by writing.
int connect(int socket, const struct sockaddr *address, socklen_t length) {
    int result = (int)syscall(SYS_connect, socket, address, length);
    if (result == 0 && listener >= 0 && peer < 0) {
        peer = accept(listener, NULL, NULL);
        EXPECT(shutdown(peer, SHUT_RD) == 0);
    }
    return result;
}

static millrace_client *create_client(const char *path, const char *shared_memory) {
    millrace_options *options;
    millrace_client *client;
    EXPECT(millrace_options_new(&options) == MILLRACE_OK);
    EXPECT(millrace_options_set(options, "bootstrap", path) == MILLRACE_OK);
    EXPECT(millrace_options_set(options, "shared_memory", shared_memory) == MILLRACE_OK);
    EXPECT(millrace_client_new(options, &client) == MILLRACE_OK);
    millrace_options_free(options);
    return client;
}

static void a_panic_is_an_error_that_stops_one_client(const char *path) {
    millrace_client *client = create_client(path, "true"), *other = create_client(path, "true");
    is_clock_broken = true;
    millrace_status status = millrace_poll(client);
    is_clock_broken = false;
    EXPECT(status == MILLRACE_ERROR_INTERNAL);
    EXPECT(strstr(millrace_last_error()->message, "a bug in the library") != NULL);
    EXPECT(millrace_poll(client) == MILLRACE_ERROR_INTERNAL);
    EXPECT(millrace_poll(other) == MILLRACE_OK);
    EXPECT(millrace_client_free(client) == MILLRACE_OK);
    EXPECT(millrace_client_free(other) == MILLRACE_OK);
}

// Unlike a Rust program, this one does not ignore SIGPIPE.
static void a_write_to_a_closed_socket_is_an_event(const char *path) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
    listener = socket(AF_UNIX, SOCK_STREAM, 0);
    EXPECT(bind(listener, (struct sockaddr *)&address, sizeof address) == 0);
    EXPECT(listen(listener, 8) == 0);
    millrace_client *client = create_client(path, "false");
    const millrace_event *event;
    while (millrace_next_event(client, &event) == MILLRACE_NONE) {
        EXPECT(millrace_wait(client, 100) == MILLRACE_OK);
    }
    EXPECT(event->kind == MILLRACE_EVENT_CONNECTION_FAILED);
    puts(event->error->message);
    EXPECT(millrace_client_free(client) == MILLRACE_OK);
    EXPECT(close(peer) == 0 && close(listener) == 0 && unlink(path) == 0);
}

int main(int count, char **arguments) {
    EXPECT(count == 2);
    a_panic_is_an_error_that_stops_one_client(arguments[1]);
    a_write_to_a_closed_socket_is_an_event(arguments[1]);
    puts(millrace_version());
    return 0;
}
