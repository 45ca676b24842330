// Publishes three orders. The second has an amount that cannot be billed.

package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
)

type Order struct {
	Customer string `json:"customer"`
	Item     string `json:"item"`
	Cents    int64  `json:"cents"`
}

var orders = []Order{
	{Customer: "ada", Item: "tea", Cents: 450},
	{Customer: "bob", Item: "cake", Cents: -1},
	{Customer: "eve", Item: "coffee", Cents: 300},
}

func publish(ctx context.Context) error {
	// The client is idempotent by default, so its retries store no order twice.
	client, err := kgo.NewClient(
		kgo.SeedBrokers(kafkaServers...),
		kgo.DefaultProduceTopic("shop-orders"),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	var records []*kgo.Record
	for _, order := range orders {
		value, err := json.Marshal(order)
		if err != nil {
			return err
		}
		records = append(records, &kgo.Record{Key: []byte(order.Customer), Value: value})
	}
	// This waits until the server has acked each order.
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	fmt.Printf("published %d orders\n", len(orders))
	return nil
}
