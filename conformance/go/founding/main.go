// Command founding uses a cluster of three servers with the unchanged Go client from the first moment that one of them
// answers. It creates streams with three replicas, publishes to each at once through every server, reads the messages
// back and sets a cursor. Only the creation may be refused, as long as the other servers are missing. The servers'
// addresses are in LIFTBRIDGE_ADDRESSES, separated by commas.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"conformance/steps"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

const (
	// patience is how long the three servers may take to become a cluster.
	patience = 60 * time.Second
	// rounds is how many streams are created one after the other.
	rounds = 20
)

func main() {
	addresses := strings.Split(os.Getenv("LIFTBRIDGE_ADDRESSES"), ",")
	var client lift.Client
	steps.Run("connect to the first server that answers", patience, func(ctx context.Context) (err error) {
		client, err = connect(ctx, addresses)
		return err
	})
	for round := range rounds {
		stream := fmt.Sprintf("founding-%d", round)
		steps.Run("create "+stream+" and use it at once", patience, func(ctx context.Context) error {
			if err := create(ctx, client, stream); err != nil {
				return fmt.Errorf("create: %w", err)
			}
			return use(ctx, addresses, stream)
		})
	}
	fmt.Println("the Go client publishes to a cluster from its first moment on")
}

// connect returns a client of the first server that answers.
func connect(ctx context.Context, addresses []string) (lift.Client, error) {
	for {
		for _, address := range addresses {
			attempt, cancel := context.WithTimeout(ctx, time.Second)
			client, err := lift.ConnectCtx(attempt, []string{address})
			cancel()
			if err == nil {
				return client, nil
			}
			if ctx.Err() != nil {
				return nil, err
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func create(ctx context.Context, client lift.Client, stream string) error {
	for {
		attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := client.CreateStream(attempt, stream, stream, lift.ReplicationFactor(3))
		cancel()
		if err == nil || errors.Is(err, lift.ErrStreamExists) {
			return nil
		}
		if ctx.Err() != nil {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// use publishes through each server, reads everything back, and sets a cursor.
func use(ctx context.Context, addresses []string, stream string) error {
	for number, address := range addresses {
		client, err := lift.Connect([]string{address})
		if err != nil {
			return fmt.Errorf("connect to %s: %w", address, err)
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		ack, err := client.Publish(ctx, stream, []byte(address), lift.AckPolicyAll())
		if err != nil {
			return fmt.Errorf("publish through %s: %w", address, err)
		}
		if ack.Offset() != int64(number) {
			return fmt.Errorf("message %d is at offset %d", number, ack.Offset())
		}
		if err := read(ctx, client, stream, number+1); err != nil {
			return fmt.Errorf("read through %s: %w", address, err)
		}
		if err := client.SetCursor(ctx, "reader", stream, 0, int64(number)); err != nil {
			return fmt.Errorf("set a cursor through %s: %w", address, err)
		}
		if offset, err := client.FetchCursor(ctx, "reader", stream, 0); err != nil || offset != int64(number) {
			return fmt.Errorf("the cursor through %s is %d, %w", address, offset, err)
		}
	}
	return nil
}

func read(ctx context.Context, client lift.Client, stream string, count int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outcomes := make(chan error, count+1)
	handler := func(_ *lift.Message, err error) { outcomes <- err }
	if err := client.Subscribe(ctx, stream, handler, lift.StartAtEarliestReceived()); err != nil {
		return err
	}
	for range count {
		select {
		case err := <-outcomes:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
