// sarama.
package main

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/IBM/sarama"

	"millrace/compat/driver"
)

func config() *sarama.Config {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Producer.Return.Successes = true // a synchronous producer needs it
	if login, isSecured := driver.Secured(); isSecured {
		config.Net.TLS.Enable, config.Net.TLS.Config = true, login.TLS()
		sasl := &config.Net.SASL
		sasl.Enable, sasl.Mechanism = true, sarama.SASLTypeSCRAMSHA512
		sasl.User, sasl.Password = login.User, login.Password
		sasl.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramClient{} }
	}
	return config
}

func create(r driver.Request) {
	admin, err := sarama.NewClusterAdmin(r.Servers(), config())
	driver.Must(err)
	driver.Must(admin.CreateTopic(r.Topic, &sarama.TopicDetail{NumPartitions: int32(r.Partitions), ReplicationFactor: int16(r.Replicas)}, false))
	driver.Must(admin.Close())
}

func produce(r driver.Request) {
	config := config()
	codecs := map[string]sarama.CompressionCodec{
		"gzip": sarama.CompressionGZIP, "snappy": sarama.CompressionSnappy,
		"lz4": sarama.CompressionLZ4, "zstd": sarama.CompressionZSTD,
	}
	if codec, asked := codecs[r.Codec]; asked {
		config.Producer.Compression = codec
	}
	if r.Idempotent {
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Net.MaxOpenRequests = 1  // both are required of an idempotent producer
		config.Producer.Retry.Max = 100 // three retries run out before a leader is elected
	}
	producer, err := sarama.NewSyncProducer(r.Servers(), config)
	driver.Must(err)
	r.EachChunk(func(chunk []driver.Record) error {
		var messages []*sarama.ProducerMessage
		for _, record := range chunk {
			message := &sarama.ProducerMessage{
				Topic: r.Topic, Key: sarama.ByteEncoder(record.Key), Value: sarama.ByteEncoder(record.Value), Timestamp: record.Time,
			}
			for _, header := range record.Headers {
				message.Headers = append(message.Headers, sarama.RecordHeader{Key: []byte(header.Name), Value: header.Data})
			}
			messages = append(messages, message)
		}
		return producer.SendMessages(messages)
	})
	driver.Must(producer.Close())
}

func transact(r driver.Request) {
	config := config()
	config.Producer.Transaction.ID = r.TransactionalID
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Net.MaxOpenRequests = 1
	producer, err := sarama.NewSyncProducer(r.Servers(), config)
	driver.Must(err)
	r.EachTransaction(func(chunk []driver.Record) error {
		driver.Must(producer.BeginTxn())
		var messages []*sarama.ProducerMessage
		for _, record := range chunk {
			messages = append(messages, &sarama.ProducerMessage{
				Topic: r.Topic, Key: sarama.ByteEncoder(record.Key), Value: sarama.ByteEncoder(record.Value),
			})
		}
		return producer.SendMessages(messages)
	}, func(commit bool) error {
		if commit {
			return producer.CommitTxn()
		}
		return producer.AbortTxn()
	})
	driver.Must(producer.Close())
}

func emit(message *sarama.ConsumerMessage) {
	read := driver.Record{Key: message.Key, Value: message.Value, Time: message.Timestamp}
	for _, header := range message.Headers {
		read.Headers = append(read.Headers, driver.Header{Name: string(header.Key), Data: header.Value})
	}
	driver.EmitRecord(int(message.Partition), message.Offset, read)
}

func consume(r driver.Request) {
	config := config()
	if r.ReadCommitted {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	client, err := sarama.NewClient(r.Servers(), config)
	driver.Must(err)
	consumer, err := sarama.NewConsumerFromClient(client)
	driver.Must(err)
	partitions, err := consumer.Partitions(r.Topic)
	driver.Must(err)
	messages := make(chan *sarama.ConsumerMessage)
	for _, partition := range partitions {
		offset := sarama.OffsetOldest
		if from, timed := r.FromTime(); timed {
			offset, err = client.GetOffset(r.Topic, partition, from.UnixMilli())
			driver.Must(err)
		}
		stream, err := consumer.ConsumePartition(r.Topic, partition, offset)
		driver.Must(err)
		go func() {
			for message := range stream.Messages() {
				messages <- message
			}
		}()
	}
	for range r.Count {
		emit(<-messages)
	}
}

// handler prints the assignments and records of a group session.
type handler struct{ topic string }

func (h handler) Setup(session sarama.ConsumerGroupSession) error {
	var partitions []int
	for _, partition := range session.Claims()[h.topic] {
		partitions = append(partitions, int(partition))
	}
	driver.EmitAssigned(partitions)
	return nil
}

func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		emit(message)
		session.MarkMessage(message, "")
	}
	return nil
}

// cooperativeHandler also prints the changes of an assignment, which do not begin a new session.
type cooperativeHandler struct {
	handler
	lock    sync.Mutex
	claimed map[int]bool
}

func (h *cooperativeHandler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	partition := int(claim.Partition())
	h.changeAssignment(func() { h.claimed[partition] = true })
	defer h.changeAssignment(func() { delete(h.claimed, partition) })
	return h.handler.ConsumeClaim(session, claim)
}

func (h *cooperativeHandler) changeAssignment(change func()) {
	h.lock.Lock()
	defer h.lock.Unlock()
	change()
	driver.EmitAssigned(slices.Sorted(maps.Keys(h.claimed)))
}

var strategies = map[string]sarama.BalanceStrategy{
	"range": sarama.NewBalanceStrategyRange(), "roundrobin": sarama.NewBalanceStrategyRoundRobin(),
	"sticky": sarama.NewBalanceStrategySticky(), "cooperative-sticky": sarama.NewBalanceStrategyCooperativeSticky(),
}

func member(r driver.Request) {
	config := config()
	if strategy, ok := strategies[r.Assignor]; ok {
		config.Consumer.Group.Rebalance.GroupStrategies = []sarama.BalanceStrategy{strategy}
	}
	group, err := sarama.NewConsumerGroup(r.Servers(), r.Group, config)
	driver.Must(err)
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		<-driver.EndOfInput()
		stop()
	}()

	var printer sarama.ConsumerGroupHandler = handler{r.Topic}
	if r.Assignor == "cooperative-sticky" {
		printer = &cooperativeHandler{handler: handler{r.Topic}, claimed: map[int]bool{}}
	}
	for ctx.Err() == nil {
		driver.Must(group.Consume(ctx, []string{r.Topic}, printer))
	}
	driver.Must(group.Close())
	driver.Emit("left", nil)
}

func main() {
	driver.Run([]string{"gzip", "snappy", "lz4", "zstd"}, slices.Collect(maps.Keys(strategies)), true, map[string]func(driver.Request){
		"create": create, "produce": produce, "consume": consume, "member": member, "transact": transact,
	})
}
