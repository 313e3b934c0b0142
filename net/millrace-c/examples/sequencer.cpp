// Numbers the records of the topic `trades`, whose values are quantities, and writes each to
// `ledger` as "NUMBER TRADE_OFFSET POSITION". Run it twice: one writes, and the other stands by.
//
//     c++ -std=c++23 -O2 sequencer.cpp -o sequencer $(pkg-config --cflags --libs millrace)
//     ./sequencer 127.0.0.1:9092 [TIMEOUT_MS]

#include <millrace.h>

#include <charconv>
#include <cstdint>
#include <deque>
#include <format>
#include <iostream>
#include <sstream>
#include <stdexcept>
#include <string>

namespace {

constexpr std::int32_t start_timeout_ms = 60'000;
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

// The state after a number of ledger entries. Each entry holds all of it, and so is a snapshot.
struct Book {
    std::int64_t entries = 0, last_trade = -1, position = 0;
};

class Sequencer {
public:
    Sequencer(millrace_client *handle, std::int32_t timeout) : client(handle), claim_timeout_ms(timeout) {
        check(millrace_open_topic(client, "trades", start_timeout_ms, &input));
        check(millrace_open_topic(client, "ledger", start_timeout_ms, &ledger));
        load_snapshot();
        check(millrace_assign(client, input, 0, stored.entries ? stored.last_trade + 1 : MILLRACE_EARLIEST));
        stand_by("started");
    }

    [[noreturn]] void run() {
        for (;;) {
            poll();
            if (!is_primary) try_take_over();
            while (is_primary && sent < trades.size() && sent < in_flight_max) write(trades[sent++]);
            check((trades.size() < trades_max ? millrace_resume : millrace_pause)(client, input, 0));
        }
    }

private:
    void load_snapshot() {
        std::int64_t end = 0;
        check(millrace_assign(client, ledger, 0, MILLRACE_LATEST));
        check(millrace_wait_until_ready(client, start_timeout_ms));
        check(millrace_position(client, ledger, 0, &end));
        if (end > 0) check(millrace_seek(client, ledger, 0, end - 1));
        while (stored.entries < end) poll();
    }

    void stand_by(const char *reason) {
        std::cout << "standby at " << stored.entries << ": " << reason << std::endl;
        check(millrace_wait_for_claim(client, ledger, 0, claim_timeout_ms));
        is_primary = false;
    }

    // The claim has fenced all other writers. Their last entries may still be on their way here.
    void try_take_over() {
        std::int64_t end = 0;
        if (!check(millrace_claimed_offset(client, ledger, 0, &end)) || stored.entries != end) return;
        std::cout << "primary at " << end << std::endl;
        planned = stored;
        sent = 0;
        is_primary = true;
    }

    void write(const Trade &trade) {
        planned.position += trade.quantity;
        const std::string entry = std::format("{} {} {}", planned.entries++, trade.offset, planned.position);
        check(millrace_send(client, ledger, 0, nullptr, 0, entry.data(), entry.size(), 0));
    }

    void poll() {
        // With a CPU of its own, a program calls millrace_poll instead.
        check(millrace_wait(client, 1000));
        const millrace_record *record = nullptr;
        while (check(millrace_next_record(client, &record))) read(*record);
        const millrace_delivery *delivery = nullptr;
        while (check(millrace_next_delivery(client, &delivery))) {
            if (delivery->error && is_primary) step_back(*delivery->error);
        }
        const millrace_event *event = nullptr;
        while (check(millrace_next_event(client, &event))) {
            if (event->kind == MILLRACE_EVENT_CLAIM_LOST) step_back(*event->error);
            else if (event->error) std::cerr << "retrying: " << event->error->message << '\n';
        }
    }

    // Even if an entry's outcome is unknown, the ledger will show it.
    void step_back(const millrace_error &error) {
        if (error.error_class == MILLRACE_HOPELESS) throw std::runtime_error(error.message);
        stand_by(error.message);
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
        for (; !trades.empty() && trades.front().offset <= stored.last_trade; trades.pop_front()) {
            if (sent > 0) sent--;
        }
    }

    millrace_client *client;
    std::int32_t claim_timeout_ms;
    millrace_topic input = 0, ledger = 0;
    // What the ledger holds, and what it will hold if all writes succeed.
    Book stored, planned;
    // The trades that the ledger lacks. A primary has sent the entries of the first `sent`.
    std::deque<Trade> trades;
    std::size_t sent = 0;
    bool is_primary = false;
};

}  // namespace

int main(int count, char **arguments) {
    millrace_options *options = nullptr;
    millrace_client *client = nullptr;
    try {
        std::int32_t timeout_ms = 200;
        if (count < 2 || count > 3 || (count == 3 && !(std::istringstream(arguments[2]) >> timeout_ms))) {
            throw std::runtime_error("expected BOOTSTRAP [TIMEOUT_MS]");
        }
        check(millrace_options_new(&options));
        check(millrace_options_set(options, "bootstrap", arguments[1]));
        check(millrace_options_set(options, "isolation", "read_committed"));
        check(millrace_options_set(options, "offset_reset", "fail"));
        check(millrace_client_new(options, &client));
        Sequencer(client, timeout_ms).run();
    } catch (const std::exception &error) {
        std::cerr << "sequencer: " << error.what() << '\n';
    }
    millrace_options_free(options);
    millrace_client_free(client);
    return 1;
}
