// Makes exactly one invoice for each order, by committing it together with the group's offset.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

func invoice(ctx context.Context, limit int) error {
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(kafkaServers...),
		kgo.ConsumerGroup("shop-invoicing"),
		kgo.ConsumeTopics("shop-orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		// Each running copy of this program needs an id of its own.
		kgo.TransactionalID("shop-invoicing-1"),
	)
	if err != nil {
		return err
	}
	defer session.Close()

	for invoiced := 0; invoiced < limit && ctx.Err() == nil; {
		// A commit covers all that was polled, so each transaction has its own poll.
		fetches := session.PollRecords(ctx, 1)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			log.Printf("a poll failed, and will be repeated: %v", err)
		}
		for record := range fetches.RecordsAll() {
			var order Order
			if err := json.Unmarshal(record.Value, &order); err != nil {
				return err
			}
			committed, err := writeInvoice(session, record.Key, order)
			if err != nil {
				return err
			}
			// After a rebalance the session aborts and rewinds instead.
			if committed {
				fmt.Printf("invoiced %s\n", order.Customer)
				invoiced++
			}
		}
	}
	return nil
}

func writeInvoice(session *kgo.GroupTransactSession, key []byte, order Order) (bool, error) {
	value, err := json.Marshal(map[string]any{"customer": order.Customer, "cents": order.Cents})
	if err != nil {
		return false, err
	}
	if err := session.Begin(); err != nil {
		return false, err
	}
	ctx := context.Background() // Ctrl-C lets the transaction finish.
	record := &kgo.Record{Topic: "shop-invoices", Key: key, Value: value}
	if err := session.ProduceSync(ctx, record).FirstErr(); err != nil {
		_, abortErr := session.End(ctx, kgo.TryAbort)
		return false, errors.Join(err, abortErr)
	}
	return session.End(ctx, kgo.TryCommit)
}
