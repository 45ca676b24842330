// Reads the orders in a consumer group.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

func ship(ctx context.Context, limit int) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(kafkaServers...),
		kgo.ConsumerGroup("shop-shipping"),
		kgo.ConsumeTopics("shop-orders"),
		kgo.AutoCommitMarks(),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	for shipped := 0; shipped < limit; {
		fetches := client.PollRecords(ctx, limit-shipped)
		if ctx.Err() != nil {
			break
		}
		if err := fetches.Err(); err != nil {
			log.Printf("a poll failed, and will be repeated: %v", err)
		}
		for record := range fetches.RecordsAll() {
			var order Order
			if err := json.Unmarshal(record.Value, &order); err != nil {
				return err
			}
			fmt.Printf("shipped %s to %s\n", order.Item, order.Customer)
			// The client commits only what is marked, so a crash skips no order.
			client.MarkCommitRecords(record)
			shipped++
		}
	}
	// The last commit must be sent even after Ctrl-C.
	return client.CommitMarkedOffsets(context.WithoutCancel(ctx))
}
