// Writes a payment as Avro, reads it back, and decodes it with the schema that it names.

package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

const paymentSchema = `{"type": "record", "name": "Payment", "fields": [
	{"name": "customer", "type": "string"}, {"name": "cents", "type": "long"}]}`

type Payment struct {
	Customer string `avro:"customer"`
	Cents    int64  `avro:"cents"`
}

func pay(ctx context.Context) error {
	registry, err := sr.NewClient(sr.URLs(httpAddress))
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(kafkaServers...))
	if err != nil {
		return err
	}
	defer client.Close()

	sent := Payment{Customer: "ada", Cents: 450}
	value, err := encode(ctx, registry, "shop-payments-value", paymentSchema, sent)
	if err != nil {
		return err
	}
	record := &kgo.Record{Topic: "shop-payments", Key: []byte("ada"), Value: value}
	if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
		return err
	}

	client.AddConsumePartitions(map[string]map[int32]kgo.Offset{
		record.Topic: {record.Partition: kgo.NewOffset().At(record.Offset)},
	})
	var fetches kgo.Fetches
	for fetches.Empty() {
		fetches = client.PollRecords(ctx, 1)
		if err := fetches.Err(); err != nil {
			return err
		}
	}
	var payment Payment
	if err := decode(ctx, registry, fetches.Records()[0].Value, &payment); err != nil {
		return err
	}
	fmt.Printf("decoded a payment of %d cents by %s\n", payment.Cents, payment.Customer)
	return nil
}
