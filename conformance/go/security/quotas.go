package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
	"google.golang.org/grpc/codes"
)

const (
	valueBytes = 1000
	// warmUp lets the client spend what its quota has saved up.
	warmUp   = 2 * time.Second
	measured = 8 * time.Second
)

// fullSpeed publishes without a window of its own, and prints what was acknowledged.
func fullSpeed(ctx context.Context) {
	client, value := connect("ada"), make([]byte, valueBytes)
	var bytes atomic.Int64
	var unacked sync.WaitGroup
	acked := func(_ *lift.Ack, err error) {
		check("an ack", err)
		bytes.Add(valueBytes)
		unacked.Done()
	}
	// A deadline would replace the client's own ack timeout of 5 s.
	ctx = context.WithoutCancel(ctx)
	publishFor := func(span time.Duration) (bytesPerSecond float64) {
		began, before := time.Now(), bytes.Load()
		for time.Since(began) < span {
			unacked.Add(1)
			check("send", client.PublishAsync(ctx, "orders", value, acked, lift.AckPolicyAll()))
		}
		return float64(bytes.Load()-before) / time.Since(began).Seconds()
	}
	began := time.Now()
	publishFor(warmUp)
	rate := publishFor(measured)
	unacked.Wait()
	fmt.Printf("{\"rate\": %f, \"bytes\": %d, \"seconds\": %f}\n", rate, bytes.Load(), time.Since(began).Seconds())
}

// subscriptionRoom needs a quota of two subscriptions.
func subscriptionRoom(ctx context.Context) {
	client := connect("ada")
	first, closeFirst := context.WithCancel(ctx)
	check("the first subscription", client.Subscribe(first, "orders", ignore))
	check("the second subscription", client.Subscribe(ctx, "orders", ignore))
	err := client.Subscribe(ctx, "orders", ignore)
	require(!errors.Is(err, lift.ErrReadonlyPartition), "the client takes the stream for read-only")
	requireStatus(err, codes.Unavailable, "the quota of 2 subscriptions")
	closeFirst()
	for client.Subscribe(ctx, "orders", ignore) != nil {
		check("wait for the free place", ctx.Err())
	}
}
