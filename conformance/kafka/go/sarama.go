package main

import (
	"context"
	"os"

	"github.com/IBM/sarama"
)

// sarama sends the versions of the Kafka release that it is configured for, whatever the broker offers.
func saramaConfig() *sarama.Config {
	config := sarama.NewConfig()
	if version := os.Getenv("SARAMA_VERSION"); version != "" {
		config.Version = must(sarama.ParseKafkaVersion(version))
	}
	config.Producer.Return.Successes = true
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	return config
}

// The transactions of test_transactions.py, which has `transactions` in the place of the codec.
func writeTransactionsBySarama(address string) {
	config := saramaConfig()
	config.Producer.Transaction.ID, config.Producer.Idempotent = "writer", true
	config.Producer.RequiredAcks, config.Net.MaxOpenRequests = sarama.WaitForAll, 1
	producer := must(sarama.NewSyncProducer([]string{address}, config))
	defer producer.Close()
	for _, value := range []string{"first", "aborted", "last"} {
		check(producer.BeginTxn())
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
		check(err)
		if value == "aborted" {
			check(producer.AbortTxn())
		} else {
			check(producer.CommitTxn())
		}
	}
}

func writeBySarama(address, codec string) {
	if codec == "transactions" {
		writeTransactionsBySarama(address)
		return
	}
	config := saramaConfig()
	check(config.Producer.Compression.UnmarshalText([]byte(codec)))
	producer := must(sarama.NewSyncProducer([]string{address}, config))
	defer producer.Close()
	for _, it := range records {
		next := &sarama.ProducerMessage{Topic: topic, Key: sarama.ByteEncoder(it.key), Value: sarama.ByteEncoder(it.value)}
		for _, each := range it.headers {
			next.Headers = append(next.Headers, sarama.RecordHeader{Key: []byte(each.name), Value: []byte(each.value)})
		}
		_, _, err := producer.SendMessage(next)
		check(err)
	}
}

// saramaReader is the number of records to read.
type saramaReader int

func (saramaReader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (saramaReader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (count saramaReader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for range count {
		it := <-claim.Messages()
		next := record{key: it.Key, value: it.Value}
		for _, each := range it.Headers {
			next.headers = append(next.headers, header{string(each.Key), string(each.Value)})
		}
		show(next)
		session.MarkMessage(it, "")
	}
	return nil
}

func readBySarama(address string, count int) {
	config := saramaConfig()
	if config.Version.IsAtLeast(sarama.V0_11_0_0) {
		config.Consumer.IsolationLevel = sarama.ReadCommitted
	}
	group := must(sarama.NewConsumerGroup([]string{address}, "sarama"+os.Getenv("SARAMA_VERSION"), config))
	defer group.Close()
	check(group.Consume(context.Background(), []string{topic}, saramaReader(count)))
}
