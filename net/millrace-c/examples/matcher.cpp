// Turns each record of the topic `orders` into one record of `fills`, exactly once, until SIGINT or
// SIGTERM. Several matchers share the orders if each has its own transactional_id.
//
//     c++ -std=c++23 -O2 matcher.cpp -o matcher $(pkg-config --cflags --libs millrace)
//     ./matcher bootstrap=127.0.0.1:9092 [OPTION=VALUE]...

#include <millrace.h>

#include <csignal>
#include <cstdint>
#include <iostream>
#include <memory>
#include <stdexcept>
#include <string>
#include <vector>

namespace {

constexpr std::int32_t timeout_ms = 60'000;
// The output of one transaction must fit into the option send_buffer_bytes.
constexpr int transaction_records_max = 1000;
constexpr std::size_t transaction_bytes_max = 8 << 20;

using Options = std::unique_ptr<millrace_options, decltype(&millrace_options_free)>;
using Client = std::unique_ptr<millrace_client, decltype(&millrace_client_free)>;

volatile std::sig_atomic_t is_stopping = 0;

// Throws for an error, and returns false for MILLRACE_NONE.
bool check(millrace_status status) {
    if (status < 0) throw std::runtime_error(millrace_last_error()->message);
    return status == MILLRACE_OK;
}

Client create_client(const std::vector<std::string> &settings) {
    millrace_options *raw_options = nullptr;
    check(millrace_options_new(&raw_options));
    const Options options(raw_options, millrace_options_free);
    for (const std::string &setting : settings) {
        const std::size_t equals = setting.find('=');
        if (equals == std::string::npos) throw std::runtime_error("expected OPTION=VALUE");
        const std::string name = setting.substr(0, equals), value = setting.substr(equals + 1);
        check(millrace_options_set(options.get(), name.c_str(), value.c_str()));
    }
    millrace_client *client = nullptr;
    check(millrace_client_new(options.get(), &client));
    return Client(client, millrace_client_free);
}

void print_transports(millrace_client *client) {
    std::uint32_t transports = 0;
    check(millrace_transports(client, &transports));
    std::cout << "connected by" << ((transports & MILLRACE_TRANSPORT_TCP) ? " tcp" : "")
              << ((transports & MILLRACE_TRANSPORT_TLS) ? " tls" : "")
              << ((transports & MILLRACE_TRANSPORT_UNIX_SOCKET) ? " unix-socket" : "")
              << ((transports & MILLRACE_TRANSPORT_SHARED_MEMORY) ? " shared-memory" : "")
              << std::endl;
}

void take_outcomes(millrace_client *client) {
    // A record that fails aborts its transaction, so the events report all that matters.
    const millrace_delivery *delivery = nullptr;
    while (check(millrace_next_delivery(client, &delivery))) {}

    const millrace_event *event = nullptr;
    while (check(millrace_next_event(client, &event))) {
        if (event->kind == MILLRACE_EVENT_PRODUCER_FAILED) {
            throw std::runtime_error(event->error->message);
        } else if (event->kind == MILLRACE_EVENT_ASSIGNED) {
            std::cout << "partitions assigned: " << event->partition_count << std::endl;
        } else if (event->error) {
            std::cerr << "retrying: " << event->error->message << '\n';
        }
    }
}

// Runs one transaction, if there are orders. After an abort, the same orders come again.
void match(millrace_client *client, millrace_topic fills, std::string &fill) {
    const millrace_record *order = nullptr;
    std::size_t bytes = 0;
    for (int count = 0; count < transaction_records_max && bytes < transaction_bytes_max; count++) {
        if (!check(millrace_transact_next(client, &order))) break;
        fill = "filled:";
        if (order->value) fill.append(static_cast<const char *>(order->value), order->value_len);
        bytes += order->key_len + fill.size();
        const millrace_status sent = millrace_send(client, fills, MILLRACE_ANY_PARTITION, order->key,
                                                   order->key_len, fill.data(), fill.size(), 0);
        // The commit then aborts, and says whether another attempt can succeed.
        if (sent < 0) break;
    }
    const millrace_status status = millrace_transact_commit(client);
    if (status == MILLRACE_ERROR_ABORTED) {
        std::cerr << millrace_last_error()->message << '\n';
    } else {
        check(status);
    }
}

void run(const std::vector<std::string> &settings) {
    const Client owner = create_client(settings);
    millrace_client *client = owner.get();
    millrace_topic orders = 0, fills = 0;
    check(millrace_open_topic(client, "orders", timeout_ms, &orders));
    check(millrace_open_topic(client, "fills", timeout_ms, &fills));
    check(millrace_warm_up(client, fills));
    check(millrace_subscribe(client, &orders, 1));
    check(millrace_wait_until_ready(client, timeout_ms));
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, [](int) { is_stopping = 1; });
    print_transports(client);

    std::string fill;
    while (!is_stopping) {
        // With a CPU of its own, a program calls millrace_poll instead.
        check(millrace_wait(client, 100));
        take_outcomes(client);
        match(client, fills, fill);
    }

    // The last transaction ends while this is still a member of the group.
    check(millrace_flush(client, timeout_ms));
    check(millrace_unsubscribe(client));
    check(millrace_flush(client, timeout_ms));
    take_outcomes(client);
}

}  // namespace

int main(int count, char **arguments) {
    std::vector<std::string> settings = {"group_id=matcher", "transactional_id=matcher-1",
                                         "isolation=read_committed", "offset_reset=earliest"};
    settings.insert(settings.end(), arguments + 1, arguments + count);
    try {
        run(settings);
    } catch (const std::exception &error) {
        std::cerr << "matcher: " << error.what() << '\n';
        return 1;
    }
}
