package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// subscribers is how many subscriptions are begun at the same time.
const subscribers = 32

// subscribeToTheLimit opens as many subscriptions as the server allows, all over the client's one connection, and one
// more.
func subscribeToTheLimit(ctx context.Context, client lift.Client) error {
	limit, err := strconv.Atoi(os.Getenv("LIFTBRIDGE_LIMITS_SUBSCRIPTIONS"))
	if err != nil {
		return fmt.Errorf("the server's limit of subscriptions is not known: %w", err)
	}
	if err := client.CreateStream(ctx, "crowded", "crowded"); err != nil {
		return err
	}
	all, cancel := context.WithCancel(ctx)
	defer cancel()
	begun := make(chan error, subscribers)
	for subscriber := range subscribers {
		go func() {
			var err error
			for number := subscriber; number < limit && err == nil; number += subscribers {
				err = client.Subscribe(all, "crowded", func(*lift.Message, error) {})
			}
			begun <- err
		}()
	}
	for range subscribers {
		if err := <-begun; err != nil {
			return fmt.Errorf("a subscription within the limit: %w", err)
		}
	}
	err = client.Subscribe(all, "crowded", func(*lift.Message, error) {})
	if errors.Is(err, lift.ErrReadonlyPartition) || status.Code(err) != codes.Unavailable {
		return fmt.Errorf("one subscription too many ended with `%v`, which is not that the server is unavailable", err)
	}
	_, err = client.Publish(ctx, "crowded", []byte("there is room for calls that are no subscriptions"))
	return err
}
