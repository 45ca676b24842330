package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	group            = "readers"
	sharedPartitions = 4
	// leaving is how long a consumer may take to close.
	leaving = 5 * time.Second
)

func cursors(ctx context.Context, client lift.Client) error {
	for _, position := range []int64{-1, 7, 3} {
		if position >= 0 {
			if err := client.SetCursor(ctx, "place", "numbers", 0, position); err != nil {
				return err
			}
		}
		found, err := client.FetchCursor(ctx, "place", "numbers", 0)
		if err != nil {
			return err
		}
		if found != position {
			return fmt.Errorf("the cursor is at %d, expected %d", found, position)
		}
	}
	return nil
}

// shareStreams lets members join and leave a group while messages are published to their streams. Each message must
// reach a member. The last member must begin where the others stopped.
func shareStreams(ctx context.Context, client lift.Client) error {
	if err := client.CreateStream(ctx, "shared", "shared", lift.Partitions(sharedPartitions)); err != nil {
		return err
	}
	if err := client.CreateStream(ctx, "extra", "extra"); err != nil {
		return err
	}
	work := &work{client: client, seen: map[string]map[string]int{}}
	first, err := work.consume(ctx, "first")
	if err != nil {
		return err
	}
	if err := work.publishUntil(ctx, func() bool { return true }); err != nil {
		return err
	}
	second, err := work.consume(ctx, "second")
	if err != nil {
		return err
	}
	if err := work.publishUntil(ctx, func() bool { return work.count("second") > 0 }); err != nil {
		return fmt.Errorf("sharing: %w", err)
	}
	if err := leave(client, group, "first", first); err != nil {
		return err
	}
	if err := work.settle(ctx, second); err != nil {
		return fmt.Errorf("after one has left: %w", err)
	}
	if err := leave(client, group, "second", second); err != nil {
		return err
	}
	published := work.published
	third, err := work.consume(ctx, "third")
	if err != nil {
		return err
	}
	if err := work.publishUntil(ctx, func() bool { return true }); err != nil {
		return fmt.Errorf("taking over: %w", err)
	}
	for number := range published {
		if work.sawIt("third", number) {
			return fmt.Errorf("message %d was committed by others and read again", number)
		}
	}
	return leave(client, group, "third", third)
}

// leave closes a consumer. Close leaves the group and then waits for the consumer's own loop, which goes on forever if
// it was fetching its assignments, or waiting to try again after the group had changed. Then it is enough that the
// consumer has left.
func leave(client lift.Client, group, id string, consumer *lift.Consumer) error {
	closed := make(chan error, 1)
	go func() { closed <- consumer.Close() }()
	select {
	case err := <-closed:
		return err
	case <-time.After(leaving):
	}
	// Another consumer of this id has no loop. Closing it only leaves the group, which is refused to a consumer that
	// has left.
	again, err := client.CreateConsumer(group, lift.ConsumerID(id))
	if err != nil {
		return err
	}
	if err := again.Close(); status.Code(err) != codes.FailedPrecondition && status.Code(err) != codes.NotFound {
		return fmt.Errorf("consumer %s was still in its group %v after it was closed: %v", id, leaving, err)
	}
	return nil
}

// work tracks the published messages, and which consumer read which message.
type work struct {
	client    lift.Client
	published int
	mu        sync.Mutex
	seen      map[string]map[string]int
}

func (w *work) consume(ctx context.Context, name string) (*lift.Consumer, error) {
	often := lift.FetchAssignmentsInterval(func(time.Duration) time.Duration { return 200 * time.Millisecond })
	consumer, err := w.client.CreateConsumer(group, lift.ConsumerID(name), lift.AutoOffsetEarliest(), often)
	if err != nil {
		return nil, err
	}
	handler := func(message *lift.Message, err error) {
		// Errors are expected while partitions are reassigned. The test only requires that no message is missed.
		if err == nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			value := string(message.Value())
			if w.seen[value] == nil {
				w.seen[value] = map[string]int{}
			}
			w.seen[value][name]++
		}
	}
	return consumer, consumer.Subscribe(ctx, []string{"shared", "extra"}, handler)
}

// publishRound stores one message in each partition and returns their offsets.
func (w *work) publishRound(ctx context.Context) (map[string]int64, error) {
	offsets := map[string]int64{}
	for partition := range int32(sharedPartitions + 1) {
		stream, number := "shared", partition
		if partition == sharedPartitions {
			stream, number = "extra", 0
		}
		value := []byte(fmt.Sprint(w.published))
		ack, err := w.client.Publish(ctx, stream, value, lift.ToPartition(number), lift.AckPolicyAll())
		if err != nil {
			return nil, err
		}
		offsets[fmt.Sprint(stream, number)] = ack.Offset()
		w.published++
	}
	return offsets, nil
}

// publishUntil publishes until the condition holds and each message was read by a consumer.
func (w *work) publishUntil(ctx context.Context, isSo func() bool) error {
	for {
		if _, err := w.publishRound(ctx); err != nil {
			return err
		}
		if err := w.waitForAll(ctx); err != nil {
			return err
		}
		if isSo() {
			return nil
		}
	}
}

func (w *work) waitForAll(ctx context.Context) error {
	for number := range w.published {
		for !w.sawIt("", number) {
			select {
			case <-ctx.Done():
				return fmt.Errorf("no consumer has read message %d of %d", number, w.published)
			case <-time.After(5 * time.Millisecond):
			}
		}
	}
	return nil
}

// settle publishes until the consumer has committed the last message of every partition.
func (w *work) settle(ctx context.Context, consumer *lift.Consumer) error {
	for {
		offsets, err := w.publishRound(ctx)
		if err != nil {
			return err
		}
		if err := w.waitForAll(ctx); err != nil {
			return err
		}
		if err := consumer.Checkpoint(ctx); err != nil {
			return err
		}
		settled := true
		for partition := range int32(sharedPartitions + 1) {
			stream, number := "shared", partition
			if partition == sharedPartitions {
				stream, number = "extra", 0
			}
			committed, err := w.client.FetchCursor(ctx, "__group:"+group, stream, number)
			if err != nil {
				return err
			}
			settled = settled && committed == offsets[fmt.Sprint(stream, number)]
		}
		if settled {
			return nil
		}
	}
}

// sawIt says whether the consumer has read the message. An empty name means any consumer.
func (w *work) sawIt(consumer string, number int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	readers := w.seen[fmt.Sprint(number)]
	return readers[consumer] > 0 || consumer == "" && len(readers) > 0
}

func (w *work) count(consumer string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	count := 0
	for _, readers := range w.seen {
		count += readers[consumer]
	}
	return count
}
