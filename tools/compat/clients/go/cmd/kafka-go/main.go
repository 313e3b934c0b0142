// segmentio/kafka-go. By default its Writer requests no acks and creates no topics; both are
// enabled.
package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/scram"

	"millrace/compat/driver"
)

var background = context.Background()

const (
	attemptsMax = 100
	askAgain    = 100 * time.Millisecond
)

// The Writer connects through the default transport, and everything else through the default dialer.
func init() {
	if login, isSecured := driver.Secured(); isSecured {
		mechanism, err := scram.Mechanism(scram.SHA512, login.User, login.Password)
		driver.Must(err)
		kafka.DefaultTransport = &kafka.Transport{TLS: login.TLS(), SASL: mechanism}
		kafka.DefaultDialer.TLS, kafka.DefaultDialer.SASLMechanism = login.TLS(), mechanism
	}
}

func create(r driver.Request) {
	client := &kafka.Client{Addr: kafka.TCP(r.Servers()...)}
	response, err := client.CreateTopics(background, &kafka.CreateTopicsRequest{
		Topics: []kafka.TopicConfig{{Topic: r.Topic, NumPartitions: r.Partitions, ReplicationFactor: r.Replicas}},
	})
	driver.Must(err)
	driver.Must(response.Errors[r.Topic])
}

func produce(r driver.Request) {
	codecs := map[string]kafka.Compression{
		"gzip": kafka.Gzip, "snappy": kafka.Snappy, "lz4": kafka.Lz4, "zstd": kafka.Zstd,
	}
	writer := &kafka.Writer{
		Addr: kafka.TCP(r.Servers()...), Topic: r.Topic, Compression: codecs[r.Codec],
		RequiredAcks: kafka.RequireAll, AllowAutoTopicCreation: true,
	}
	// An auto-created topic does not exist yet for the first request, and this library leaves the
	// retry to its caller.
	write := func(messages []kafka.Message) error {
		for attempt := 1; ; attempt++ {
			err := writer.WriteMessages(background, messages...)
			missing := err == kafka.UnknownTopicOrPartition || err == kafka.LeaderNotAvailable
			if !missing || attempt == attemptsMax {
				return err
			}
			time.Sleep(askAgain)
		}
	}
	r.EachChunk(func(chunk []driver.Record) error {
		var messages []kafka.Message
		for _, record := range chunk {
			message := kafka.Message{Key: record.Key, Value: record.Value, Time: record.Time}
			for _, header := range record.Headers {
				message.Headers = append(message.Headers, kafka.Header{Key: header.Name, Value: header.Data})
			}
			messages = append(messages, message)
		}
		return write(messages)
	})
	driver.Must(writer.Close())
}

func emit(message kafka.Message) {
	read := driver.Record{Key: message.Key, Value: message.Value, Time: message.Time}
	for _, header := range message.Headers {
		read.Headers = append(read.Headers, driver.Header{Name: header.Key, Data: header.Value})
	}
	driver.EmitRecord(message.Partition, message.Offset, read)
}

func consume(r driver.Request) {
	connection, err := kafka.Dial("tcp", r.Servers()[0])
	driver.Must(err)
	partitions, err := connection.ReadPartitions(r.Topic)
	driver.Must(err)
	messages := make(chan kafka.Message)
	for _, partition := range partitions {
		reader := kafka.NewReader(kafka.ReaderConfig{Brokers: r.Servers(), Topic: r.Topic, Partition: partition.ID})
		if from, timed := r.FromTime(); timed {
			driver.Must(reader.SetOffsetAt(background, from))
		}
		go func() {
			for {
				message, err := reader.ReadMessage(background)
				driver.Must(err)
				messages <- message
			}
		}()
	}
	for range r.Count {
		emit(<-messages)
	}
}

var assigned = regexp.MustCompile(`partition:(\d+)`)

// emitLogged extracts the assignment from the Reader's log, the only place that exposes it.
func emitLogged(format string, args ...any) {
	if !strings.HasPrefix(format, "subscribed to topics and partitions") {
		return
	}
	var partitions []int
	for _, found := range assigned.FindAllStringSubmatch(fmt.Sprintf(format, args...), -1) {
		partition, err := strconv.Atoi(found[1])
		driver.Must(err)
		partitions = append(partitions, partition)
	}
	driver.EmitAssigned(partitions)
}

var balancers = map[string]kafka.GroupBalancer{
	"range": kafka.RangeGroupBalancer{}, "roundrobin": kafka.RoundRobinGroupBalancer{},
}

func member(r driver.Request) {
	config := kafka.ReaderConfig{
		Brokers: r.Servers(), GroupID: r.Group, Topic: r.Topic,
		StartOffset: kafka.FirstOffset, Logger: kafka.LoggerFunc(emitLogged),
	}
	if balancer, ok := balancers[r.Assignor]; ok {
		config.GroupBalancers = []kafka.GroupBalancer{balancer}
	}
	reader := kafka.NewReader(config)
	ctx, stop := context.WithCancel(background)
	go func() {
		<-driver.EndOfInput()
		stop()
	}()
	for {
		message, err := reader.ReadMessage(ctx)
		if errors.Is(err, context.Canceled) {
			break
		}
		driver.Must(err)
		emit(message)
	}
	driver.Must(reader.Close())
	driver.Emit("left", nil)
}

func main() {
	driver.Run([]string{"gzip", "snappy", "lz4", "zstd"}, slices.Collect(maps.Keys(balancers)), false, map[string]func(driver.Request){
		"create": create, "produce": produce, "consume": consume, "member": member,
	})
}
