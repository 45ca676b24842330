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

func writeBySarama(address, codec string) {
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
	group := must(sarama.NewConsumerGroup([]string{address}, "sarama"+os.Getenv("SARAMA_VERSION"), saramaConfig()))
	defer group.Close()
	check(group.Consume(context.Background(), []string{topic}, saramaReader(count)))
}
