package main

import (
	"context"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

func writeByFranz(address, codec string) {
	codecs := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}
	producer := must(kgo.NewClient(kgo.SeedBrokers(address), kgo.ProducerBatchCompression(codecs[codec])))
	defer producer.Close()
	var batch []*kgo.Record
	for _, it := range records {
		next := &kgo.Record{Topic: topic, Key: it.key, Value: it.value}
		for _, each := range it.headers {
			next.Headers = append(next.Headers, kgo.RecordHeader{Key: each.name, Value: []byte(each.value)})
		}
		batch = append(batch, next)
	}
	check(producer.ProduceSync(context.Background(), batch...).FirstErr())
}

func readByFranz(address string, count int) {
	consumer := must(kgo.NewClient(kgo.SeedBrokers(address), kgo.ConsumerGroup("franz-go"), kgo.ConsumeTopics(topic),
		kgo.Rack(os.Getenv("RACK"))))
	defer consumer.Close()
	for count > 0 {
		fetches := consumer.PollFetches(context.Background())
		check(fetches.Err())
		for _, it := range fetches.Records() {
			next := record{key: it.Key, value: it.Value}
			for _, each := range it.Headers {
				next.headers = append(next.headers, header{each.Key, string(each.Value)})
			}
			show(next)
			count--
		}
	}
	check(consumer.CommitUncommittedOffsets(context.Background()))
}
