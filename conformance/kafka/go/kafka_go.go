package main

import (
	"context"
	"time"

	"github.com/segmentio/kafka-go"
)

func writeByKafkaGo(address, codec string) {
	producer := &kafka.Writer{Addr: kafka.TCP(address), Topic: topic, RequiredAcks: kafka.RequireAll, BatchSize: len(records)}
	defer producer.Close()
	check(producer.Compression.UnmarshalText([]byte(codec)))
	var batch []kafka.Message
	for _, it := range records {
		next := kafka.Message{Key: it.key, Value: it.value}
		for _, each := range it.headers {
			next.Headers = append(next.Headers, kafka.Header{Key: each.name, Value: []byte(each.value)})
		}
		batch = append(batch, next)
	}
	check(producer.WriteMessages(context.Background(), batch...))
}

func readByKafkaGo(address string, count int) {
	config := kafka.ReaderConfig{Brokers: []string{address}, GroupID: "kafka-go", Topic: topic, MaxWait: 200 * time.Millisecond}
	consumer := kafka.NewReader(config)
	defer consumer.Close()
	for range count {
		it := must(consumer.ReadMessage(context.Background()))
		next := record{key: it.Key, value: it.Value}
		for _, each := range it.Headers {
			next.headers = append(next.headers, header{each.Key, string(each.Value)})
		}
		show(next)
	}
}
