// Numbers the records of the topic `trades`, whose values are quantities, and writes each to
// `ledger` as "NUMBER TRADE_OFFSET POSITION". Run it twice: one writes, and the other stands by.
//
//     c++ -std=c++17 -O2 sequencer.cpp -o sequencer $(pkg-config --cflags --libs millrace)
//     ./sequencer 127.0.0.1:9092 [TAKEOVER_MS]

#include <millrace.h>

#include <charconv>
#include <chrono>
#include <cstdint>
#include <deque>
#include <iostream>
#include <sstream>
#include <stdexcept>
#include <string>

namespace {

using Clock = std::chrono::steady_clock;
constexpr std::int32_t timeout_ms = 60'000;
// Keeps the unwritten entries within the option send_buffer_bytes.
constexpr std::size_t in_flight_max = 10'000;
constexpr std::size_t trades_max = 100'000;

// Throws for an error, and returns false for MILLRACE_NONE.
bool check(millrace_status status) {
    if (status < 0) throw std::runtime_error(millrace_last_error()->message);
    return status == MILLRACE_OK;
}

struct Trade {
    std::int64_t offset;
    std::int32_t quantity;
};

// The state after a number of ledger entries.
struct Book {
    std::int64_t entries = 0, last_trade = -1, position = 0;
};

class Sequencer {
public:
    Sequencer(millrace_client *handle, Clock::duration delay) : client(handle), takeover_after(delay) {
        check(millrace_open_topic(client, "trades", timeout_ms, &input));
        check(millrace_open_topic(client, "ledger", timeout_ms, &ledger));
        check(millrace_warm_up(client, ledger));
        check(millrace_assign(client, ledger, 0, MILLRACE_EARLIEST));
        catch_up();
        check(millrace_assign(client, input, 0, stored.entries ? stored.last_trade + 1 : MILLRACE_EARLIEST));
        std::cout << "standby at " << stored.entries << std::endl;
    }

    [[noreturn]] void run() {
        for (;;) {
            poll();
            const bool is_stalled = !trades.empty() && Clock::now() - progress_at >= takeover_after;
            if (!is_primary && in_flight == 0 && is_stalled) take_over();
            while (is_primary && sent < trades.size() && in_flight < in_flight_max) write(trades[sent++]);
            check((trades.size() < trades_max ? millrace_resume : millrace_pause)(client, input, 0));
        }
    }

private:
    void catch_up() {
        check(millrace_request_end(client, ledger, 0));
        while (!check(millrace_has_reached_end(client, ledger, 0))) poll();
    }

    // A wrong suspicion is harmless: the broker accepts only one writer's entry at each offset.
    void take_over() {
        takeover_at = Clock::now();
        catch_up();
        check(millrace_expect_offset(client, ledger, 0, stored.entries));
        planned = stored;
        first_number = stored.entries;
        sent = 0;
        is_primary = true;
    }

    void write(const Trade &trade) {
        planned.position += trade.quantity;
        const std::string entry = std::to_string(planned.entries++) + ' ' + std::to_string(trade.offset) +
                                  ' ' + std::to_string(planned.position);
        check(millrace_send(client, ledger, 0, nullptr, 0, entry.data(), entry.size(), 0));
        in_flight++;
    }

    void poll() {
        // With a CPU of its own, a program calls millrace_poll instead.
        check(millrace_wait(client, 5));
        if (trades.empty()) progress_at = Clock::now();
        const millrace_record *record = nullptr;
        while (check(millrace_next_record(client, &record))) read(*record);
        const millrace_delivery *delivery = nullptr;
        while (check(millrace_next_delivery(client, &delivery))) finish(*delivery);
        const millrace_event *event = nullptr;
        while (check(millrace_next_event(client, &event))) {
            if (event->error) std::cerr << "retrying: " << event->error->message << '\n';
        }
    }

    void read(const millrace_record &record) {
        const char *text = record.value ? static_cast<const char *>(record.value) : "";
        if (record.partition.topic == input) {
            Trade trade{record.offset, 0};  // A malformed quantity counts as 0.
            std::from_chars(text, text + record.value_len, trade.quantity);
            if (trade.offset > stored.last_trade) trades.push_back(trade);
            return;
        }
        std::istringstream entry(std::string(text, record.value_len));
        if (!(entry >> stored.entries >> stored.last_trade >> stored.position) || stored.entries++ != record.offset) {
            throw std::runtime_error("the ledger has a foreign record at " + std::to_string(record.offset));
        }
        progress_at = Clock::now();
        if (stored.entries > planned.entries) stand_by("another sequencer has written");
        for (; !trades.empty() && trades.front().offset <= stored.last_trade; trades.pop_front()) {
            if (sent > 0) sent--;
        }
    }

    void finish(const millrace_delivery &delivery) {
        in_flight--;
        if (!is_primary) return;
        if (delivery.error) {
            if (delivery.error->error_class == MILLRACE_HOPELESS) throw std::runtime_error(delivery.error->message);
            // Even if the outcome is unknown, the ledger will show it.
            stand_by(delivery.error->message);
        } else if (delivery.offset == first_number) {
            const std::chrono::duration<double, std::milli> took = Clock::now() - takeover_at;
            std::cout << "primary at " << first_number << " after " << took.count() << " ms" << std::endl;
        }
    }

    void stand_by(const char *reason) {
        if (is_primary) std::cout << "standby: " << reason << std::endl;
        is_primary = false;
        progress_at = Clock::now();
    }

    millrace_client *client;
    Clock::duration takeover_after;
    millrace_topic input = 0, ledger = 0;
    // What the ledger holds, and what it will hold if all writes succeed.
    Book stored, planned;
    // The trades that the ledger lacks. A primary has sent the entries of the first `sent`.
    std::deque<Trade> trades;
    std::size_t sent = 0, in_flight = 0;
    bool is_primary = false;
    std::int64_t first_number = 0;
    Clock::time_point progress_at, takeover_at;
};

}  // namespace

int main(int count, char **arguments) {
    millrace_options *options = nullptr;
    millrace_client *client = nullptr;
    try {
        int takeover_ms = 200;
        if (count < 2 || count > 3 || (count == 3 && !(std::istringstream(arguments[2]) >> takeover_ms))) {
            throw std::runtime_error("expected BOOTSTRAP [TAKEOVER_MS]");
        }
        check(millrace_options_new(&options));
        check(millrace_options_set(options, "bootstrap", arguments[1]));
        check(millrace_options_set(options, "isolation", "read_committed"));
        check(millrace_options_set(options, "offset_reset", "fail"));
        check(millrace_client_new(options, &client));
        Sequencer(client, std::chrono::milliseconds(takeover_ms)).run();
    } catch (const std::exception &error) {
        std::cerr << "sequencer: " << error.what() << '\n';
    }
    millrace_options_free(options);
    millrace_client_free(client);
    return 1;
}
