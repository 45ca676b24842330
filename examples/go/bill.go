// Works a queue as a share consumer. A job that fails three times becomes a dead letter.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

// tries is the setting of the queue.
const tries = 3

func bill(ctx context.Context, limit int) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(kafkaServers...),
		kgo.ShareGroup("shop-billing"),
		kgo.ConsumeTopics("shop-orders"),
		// A job's lock begins with its fetch, so the worker takes one job at a time.
		kgo.ShareMaxRecords(1),
		kgo.ShareMaxRecordsStrict(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				log.Printf("an ack failed, so its job may run again: %v", err)
			}
		}),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	for ended := 0; ended < limit && ctx.Err() == nil; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			log.Printf("a poll failed, and will be repeated: %v", err)
		}
		for job := range fetches.RecordsAll() {
			outcome := attempt(job)
			job.Ack(outcome)
			if outcome != kgo.AckRelease || job.DeliveryCount() >= tries {
				ended++
			}
		}
	}
	return client.FlushAcks(context.WithoutCancel(ctx))
}

func attempt(job *kgo.Record) kgo.AckStatus {
	var order Order
	if err := json.Unmarshal(job.Value, &order); err != nil {
		log.Printf("rejected a job that is not an order: %v", err)
		return kgo.AckReject // It becomes a dead letter at once.
	}
	if err := charge(order); err != nil {
		fmt.Printf("attempt %d for %s failed: %v\n", job.DeliveryCount(), order.Customer, err)
		return kgo.AckRelease // The server retries it, unless this was its last attempt.
	}
	return kgo.AckAccept
}

func charge(order Order) error {
	if order.Cents <= 0 {
		return errors.New("the amount must be positive")
	}
	fmt.Printf("billed %s %d cents\n", order.Customer, order.Cents)
	return nil
}
