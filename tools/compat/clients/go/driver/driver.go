// Package driver holds the code that the Go programs share: the request, the records and the output
// lines (see ../README.md).
package driver

import (
	"bufio"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// Request is the one argument of a program.
type Request struct {
	Command    string          `json:"command"`
	Bootstrap  string          `json:"bootstrap"`
	Topic      string          `json:"topic"`
	Group      string          `json:"group"`
	Partitions int             `json:"partitions"`
	First      int             `json:"first"`
	Count      int             `json:"count"`
	Size       int             `json:"size"`
	Codec      string          `json:"codec"`
	Headers    bool            `json:"headers"`
	Timestamp  int64           `json:"timestamp"`
	Assignor   string          `json:"assignor"`
	Protocol   string          `json:"protocol"`
	Replicas   int             `json:"replicas"`
	Chunk      int             `json:"chunk"`
	Idempotent bool            `json:"idempotent"`
	From       json.RawMessage `json:"from"`

	TransactionalID string `json:"transactional_id"`
	ReadCommitted   bool   `json:"read_committed"`
}

// FromTime returns the time at which reading starts, or false to start at the beginning.
func (r Request) FromTime() (time.Time, bool) {
	var ms int64
	if json.Unmarshal(r.From, &ms) != nil {
		return time.Time{}, false
	}
	return time.UnixMilli(ms), true
}

// Header of a record.
type Header struct {
	Name string
	Data []byte
}

// Record to send. A zero Time lets the library choose the timestamp.
type Record struct {
	Key, Value []byte
	Headers    []Header
	Time       time.Time
}

// Records of a produce request.
func (r Request) Records() []Record {
	var records []Record
	for i := r.First; i < r.First+r.Count; i++ {
		value := fmt.Sprintf("v%d", i)
		value += strings.Repeat(".", max(0, r.Size-len(value)))
		record := Record{Key: fmt.Appendf(nil, "k%d", i), Value: []byte(value)}
		if r.Headers {
			record.Headers = []Header{{"n", fmt.Appendf(nil, "h%d", i)}, {"bin", []byte{0x00, 0xff}}}
		}
		if r.Timestamp != 0 {
			record.Time = time.UnixMilli(r.Timestamp + int64(i))
		}
		records = append(records, record)
	}
	return records
}

// Servers returns the bootstrap servers.
func (r Request) Servers() []string {
	return strings.Split(r.Bootstrap, ",")
}

// EachChunk passes the records to send: all at once, or Chunk of them per line of input. A chunk
// counts as acknowledged when send returns without an error.
func (r Request) EachChunk(send func([]Record) error) {
	records := r.Records()
	if r.Chunk == 0 {
		Must(send(records))
		return
	}
	input := bufio.NewScanner(os.Stdin)
	for len(records) > 0 && input.Scan() {
		chunk := records[:min(r.Chunk, len(records))]
		records = records[len(chunk):]
		Must(send(chunk))
		Emit("sent", nil)
	}
}

// EachTransaction passes each Chunk of records to send, which begins a transaction, and then calls
// end with the decision from the next line of input.
func (r Request) EachTransaction(send func([]Record) error, end func(commit bool) error) {
	input := bufio.NewScanner(os.Stdin)
	for chunk := range slices.Chunk(r.Records(), r.Chunk) {
		Must(send(chunk))
		Emit("sent", nil)
		Must(end(input.Scan() && input.Text() == "commit"))
		Emit("done", nil)
	}
}

var output sync.Mutex

// Emit prints one line.
func Emit(event string, fields map[string]any) {
	output.Lock()
	defer output.Unlock()
	line := map[string]any{"event": event}
	for name, value := range fields {
		line[name] = value
	}
	Must(json.NewEncoder(os.Stdout).Encode(line))
}

// EmitRecord prints a record that was read.
func EmitRecord(partition int, offset int64, record Record) {
	headers := map[string]string{}
	for _, header := range record.Headers {
		headers[header.Name] = hex.EncodeToString(header.Data)
	}
	Emit("record", map[string]any{
		"partition": partition,
		"offset":    offset,
		"key":       string(record.Key),
		"value":     strings.TrimRight(string(record.Value), "."),
		"size":      len(record.Value),
		"timestamp": record.Time.UnixMilli(),
		"headers":   headers,
	})
}

// EmitAssigned prints the member's current assignment.
func EmitAssigned(partitions []int) {
	slices.Sort(partitions)
	if partitions == nil {
		partitions = []int{}
	}
	Emit("assigned", map[string]any{"partitions": partitions})
}

// EndOfInput is closed when standard input ends.
func EndOfInput() <-chan struct{} {
	ended := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(ended)
	}()
	return ended
}

// Run calls the command that the argument asks for.
func Run(codecs, assignors []string, idempotent bool, commands map[string]func(Request)) {
	log.SetFlags(0)
	var request Request
	Must(json.Unmarshal([]byte(os.Args[1]), &request))
	if request.Command == "codecs" {
		_, transactions := commands["transact"]
		Emit("codecs", map[string]any{"codecs": codecs, "assignors": assignors, "idempotent": idempotent, "transactions": transactions})
		return
	}
	commands[request.Command](request)
	if request.Command == "create" || request.Command == "produce" {
		Emit("done", nil)
	}
}

// Must exits the program on an error.
func Must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
