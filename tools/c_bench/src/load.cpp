// The load of load.rs in C++:  load BOOTSTRAP RECORDS

#include <millrace.h>

#include <array>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <iostream>
#include <string>
#include <vector>

namespace {

using Clock = std::chrono::steady_clock;
constexpr std::int32_t timeout_ms = 30'000;
constexpr std::chrono::milliseconds interval(1);

[[noreturn]] void fail(const char *reason) {
    std::cerr << "load.cpp: " << reason << '\n';
    std::exit(1);
}

bool check(millrace_status status) {
    if (status < 0) fail(millrace_last_error()->message);
    return status == MILLRACE_OK;
}

}  // namespace

int main(int count, char **arguments) {
    if (count != 3) fail("expected BOOTSTRAP RECORDS");
    millrace_options *options = nullptr;
    millrace_client *client = nullptr;
    millrace_topic topic = 0;
    check(millrace_options_new(&options));
    check(millrace_options_set(options, "bootstrap", arguments[1]));
    check(millrace_options_set(options, "auto_create_topics", "true"));
    check(millrace_client_new(options, &client));
    millrace_options_free(options);
    check(millrace_open_topic(client, "latency", timeout_ms, &topic));
    check(millrace_warm_up(client, topic));
    check(millrace_assign(client, topic, 0, MILLRACE_LATEST));
    check(millrace_wait_until_ready(client, timeout_ms));

    std::array<char, 256> value{};
    std::vector<std::chrono::nanoseconds> latencies(std::stoul(arguments[2]));
    for (std::uint64_t number = 0; number < latencies.size(); number++) {
        std::memcpy(value.data(), &number, sizeof number);
        const Clock::time_point began = Clock::now();
        check(millrace_send(client, topic, 0, nullptr, 0, value.data(), value.size(), number));
        for (bool is_read = false; !is_read || Clock::now() - began < interval;) {
            check(millrace_poll(client));
            const millrace_record *record = nullptr;
            if (check(millrace_next_record(client, &record))) {
                latencies[number] = Clock::now() - began;
                if (is_read || record->value_len != value.size() ||
                    std::memcmp(record->value, value.data(), value.size()) != 0) {
                    fail("another record has arrived");
                }
                is_read = true;
            }
            const millrace_delivery *delivery = nullptr;
            while (check(millrace_next_delivery(client, &delivery))) {
                if (delivery->error) fail(delivery->error->message);
            }
        }
    }
    for (const std::chrono::nanoseconds latency : latencies) std::cout << latency.count() << '\n';
    check(millrace_client_free(client));
}
