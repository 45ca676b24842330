// Command franz drives any server of Kafka's protocol with franz-go, for `cargo xtask bench versus`, `neighbours`
// and `sizing`.
//
// Each call does one step: create, configure, publish, read or delete. The steps publish and read print one line with the
// seconds, the messages, the bytes and the requests. The time begins when the clients are connected. With a rate,
// publish adds the median, the 99th percentile and the longest of the waits for an ack, in seconds.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// A step that takes longer has failed.
	stepTimeMax = 10 * time.Minute
	// The messages are slices of random bytes, so that no server gains by compressing them.
	poolBytes = 1 << 20
	stepBytes = 4099
	// Enough for the five requests of 1 MB that an idempotent producer may have in flight.
	bufferedRecords = 50_000
)

var (
	address    = flag.String("address", "", "HOST:PORT of the server")
	topic      = flag.String("topic", "", "name of the topic")
	partitions = flag.Int("partitions", 1, "partitions of the topic")
	replicas   = flag.Int("replicas", 1, "replicas of each partition")
	flushed    = flag.Bool("flushed", false, "create the topic with flush.messages=1")
	producers  = flag.Int("producers", 1, "producers that share the messages")
	batchBytes = flag.Int("batch-bytes", 1_000_000, "most bytes of a batch")
	messages   = flag.Int("messages", 0, "number of messages")
	rate       = flag.Int("rate", 0, "messages a second; 0 = as many as possible")
	linger     = flag.Duration("linger", 0, "with a rate, how long a producer waits to fill a batch")
	keys       = flag.Int("keys", 0, "number of different keys; 0 = messages have none")
	config     = flag.String("config", "", "NAME=VALUE of a topic config, for create and configure")
	size       = flag.Int("size", 256, "bytes of a message")
)

func main() {
	flag.Parse()
	steps := map[string]func(context.Context) error{
		"create": create, "configure": configure, "publish": publish, "read": read, "delete": remove,
	}
	step, known := steps[flag.Arg(0)]
	if !known {
		fmt.Fprintln(os.Stderr, "usage: franz [flags] create|configure|publish|read|delete")
		os.Exit(2)
	}
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeMax)
	err := step(ctx)
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// requestCounter counts the requests that move records.
type requestCounter struct{ atomic.Int64 }

var requests requestCounter

func (counter *requestCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.Produce.Int16() || key == kmsg.Fetch.Int16() {
		counter.Add(1)
	}
}

func connect(ctx context.Context, options ...kgo.Opt) (*kgo.Client, error) {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(*address), kgo.WithHooks(&requests))...)
	if err != nil {
		return nil, err
	}
	return client, client.Ping(ctx)
}

func create(ctx context.Context) error {
	client, err := connect(ctx)
	if err != nil {
		return err
	}
	wanted := kmsg.NewCreateTopicsRequestTopic()
	wanted.Topic, wanted.NumPartitions, wanted.ReplicationFactor = *topic, int32(*partitions), int16(*replicas)
	if *flushed {
		wanted.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "flush.messages", Value: kmsg.StringPtr("1")}}
	}
	if name, value, found := strings.Cut(*config, "="); found {
		wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, wanted)
	answer, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(answer.Topics[0].ErrorCode); err != nil {
		return err
	}
	// Kafka answers before it has made the partitions. That time must not count as publishing.
	for !arePartitionsServed(ctx, client) && ctx.Err() == nil {
		time.Sleep(100 * time.Millisecond)
	}
	return publishFirstRecords(ctx)
}

func configure(ctx context.Context) error {
	client, err := connect(ctx)
	if err != nil {
		return err
	}
	name, value, _ := strings.Cut(*config, "=")
	resource := kmsg.NewIncrementalAlterConfigsRequestResource()
	resource.ResourceType, resource.ResourceName = kmsg.ConfigResourceTypeTopic, *topic
	resource.Configs = []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, resource)
	answer, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(answer.Resources[0].ErrorCode)
}

// keyOf gives the key of the message with this number.
func keyOf(message int) []byte {
	if *keys == 0 {
		return nil
	}
	return strconv.AppendInt(nil, int64(message%*keys), 10)
}

// publishFirstRecords gives each partition a record without a value. Liftbridge creates a partition's files with its
// first record, and Kafka with the topic. That work must not count as publishing for either.
func publishFirstRecords(ctx context.Context) error {
	client, err := connect(ctx, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	records := make([]*kgo.Record, *partitions)
	for number := range records {
		records[number] = &kgo.Record{Topic: *topic, Partition: int32(number), Key: keyOf(number)}
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

func arePartitionsServed(ctx context.Context, client *kgo.Client) bool {
	asked := kmsg.NewListOffsetsRequestTopic()
	asked.Topic = *topic
	for number := range int32(*partitions) {
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition, partition.Timestamp = number, -1
		asked.Partitions = append(asked.Partitions, partition)
	}
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = append(request.Topics, asked)
	answer, err := request.RequestWith(ctx, client)
	if err != nil {
		return false
	}
	served := 0
	for _, found := range answer.Topics {
		for _, partition := range found.Partitions {
			if partition.ErrorCode == 0 {
				served++
			}
		}
	}
	return served == *partitions
}

// The producers are idempotent and wait for all replicas, which are the defaults of franz-go.
func publish(ctx context.Context) error {
	pool := make([]byte, poolBytes+*size)
	rand.Read(pool)
	options := []kgo.Opt{kgo.DefaultProduceTopic(*topic), kgo.ProducerBatchMaxBytes(int32(*batchBytes)),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(bufferedRecords)}
	var waits []time.Duration
	if *rate > 0 {
		options = append(options, kgo.ProducerLinger(*linger), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
		waits = make([]time.Duration, *messages)
	}
	clients := make([]*kgo.Client, *producers)
	for number := range clients {
		client, err := connect(ctx, options...)
		if err != nil {
			return err
		}
		if _, _, err := client.ProducerID(ctx); err != nil {
			return err
		}
		clients[number] = client
	}
	failures := make([]error, len(clients))
	var running sync.WaitGroup
	begun := time.Now()
	for number, client := range clients {
		running.Go(func() { failures[number] = publishShare(ctx, client, pool, number, waits) })
	}
	running.Wait()
	if err := errors.Join(failures...); err != nil {
		return err
	}
	report(begun, *messages, *messages**size, waits)
	return nil
}

// publishShare sends the messages of the producer with this number, and waits for their acks. With a rate, it notes
// the wait of each message.
func publishShare(ctx context.Context, client *kgo.Client, pool []byte, producer int, waits []time.Duration) error {
	var once sync.Once
	var failure error
	acked := func(_ *kgo.Record, err error) {
		if err != nil {
			once.Do(func() { failure = err })
		}
	}
	begun := time.Now()
	for message := producer; message < *messages; message += *producers {
		place, done := message*stepBytes%poolBytes, acked
		if *rate > 0 {
			// The wait counts from when the message is due. So a stalled client does not hide a slow server.
			due := begun.Add(time.Duration(message) * time.Second / time.Duration(*rate))
			time.Sleep(time.Until(due))
			done = func(record *kgo.Record, err error) {
				waits[message] = time.Since(due)
				acked(record, err)
			}
		}
		client.Produce(ctx, &kgo.Record{Key: keyOf(message), Value: pool[place : place+*size]}, done)
	}
	if err := client.Flush(ctx); err != nil {
		return err
	}
	return failure
}

func read(ctx context.Context) error {
	// The client begins to fetch as soon as it knows the topic. So it gets the topic only when the time runs.
	client, err := connect(ctx)
	if err != nil {
		return err
	}
	begun := time.Now()
	client.AddConsumeTopics(*topic)
	count, bytes := 0, 0
	for count < *messages {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(record *kgo.Record) {
			// The first record of each partition is not part of the load.
			if record.Offset > 0 {
				count++
				bytes += len(record.Value)
			}
		})
	}
	report(begun, count, bytes, nil)
	return nil
}

func remove(ctx context.Context) error {
	client, err := connect(ctx)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames, request.Topics = []string{*topic}, []kmsg.DeleteTopicsRequestTopic{{Topic: topic}}
	answer, err := request.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(answer.Topics[0].ErrorCode)
}

func report(begun time.Time, count, bytes int, waits []time.Duration) {
	figures := []any{time.Since(begun).Seconds(), count, bytes, requests.Load()}
	// In the first fifth, the clients look up the partitions.
	if waits = waits[len(waits)/5:]; len(waits) > 0 {
		slices.Sort(waits)
		figures = append(figures, waits[len(waits)/2].Seconds(), waits[len(waits)*99/100].Seconds(),
			waits[len(waits)-1].Seconds())
	}
	fmt.Println(figures...)
}
