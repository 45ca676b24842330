package main

import (
	"context"
	"fmt"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

// followAs has a new member of the group read one stream with one partition, and passes on the values.
func followAs(ctx context.Context, client lift.Client, group, id, stream string, options ...lift.ConsumerOption) (
	*lift.Consumer, <-chan string, error) {

	often := lift.FetchAssignmentsInterval(func(time.Duration) time.Duration { return 200 * time.Millisecond })
	consumer, err := client.CreateConsumer(group, append(options, often, lift.ConsumerID(id))...)
	if err != nil {
		return nil, nil, err
	}
	values := make(chan string, 100)
	handler := func(message *lift.Message, err error) {
		// Errors are expected when a stream is paused or deleted. The test only checks the messages read afterwards.
		if err == nil {
			values <- string(message.Value())
		}
	}
	return consumer, values, consumer.Subscribe(ctx, []string{stream}, handler)
}

// expect fails unless these values come next.
func expect(ctx context.Context, values <-chan string, expected ...string) error {
	for _, value := range expected {
		select {
		case got := <-values:
			if got != value {
				return fmt.Errorf("`%s` was read, expected `%s`", got, value)
			}
		case <-ctx.Done():
			return fmt.Errorf("`%s` was not read", value)
		}
	}
	return nil
}

func publishAll(ctx context.Context, client lift.Client, stream string, values ...string) error {
	for _, value := range values {
		if _, err := client.Publish(ctx, stream, []byte(value), lift.AckPolicyAll()); err != nil {
			return err
		}
	}
	return nil
}

// readOnBehindPause pauses a stream while a consumer reads it. The client ends its subscription then. The next message
// resumes the stream.
func readOnBehindPause(ctx context.Context, client lift.Client) error {
	if err := client.CreateStream(ctx, "dozing", "dozing"); err != nil {
		return err
	}
	consumer, values, err := followAs(ctx, client, "dozers", "dozer", "dozing", lift.AutoOffsetEarliest())
	if err != nil {
		return err
	}
	if err := publishAll(ctx, client, "dozing", "before"); err != nil {
		return err
	}
	if err := expect(ctx, values, "before"); err != nil {
		return err
	}
	// The client notes an offset only after its handler has returned, so a checkpoint can come too early.
	for position := int64(-1); position == -1; {
		if err := consumer.Checkpoint(ctx); err != nil {
			return err
		}
		if position, err = client.FetchCursor(ctx, "__group:dozers", "dozing", 0); err != nil {
			return err
		}
	}
	if err := client.PauseStream(ctx, "dozing"); err != nil {
		return err
	}
	if err := publishAll(ctx, client, "dozing", "after"); err != nil {
		return err
	}
	if err := expect(ctx, values, "after"); err != nil {
		return err
	}
	return leave(client, "dozers", "dozer", consumer)
}

// readStreamMadeAnew lets a consumer commit its position in a deleted stream after a new stream has taken the name.
func readStreamMadeAnew(ctx context.Context, client lift.Client) error {
	if err := client.CreateStream(ctx, "anew", "anew"); err != nil {
		return err
	}
	rarely := lift.AutoCheckpoint(time.Hour)
	consumer, values, err := followAs(ctx, client, "renewers", "renewer", "anew", lift.AutoOffsetEarliest(), rarely)
	if err != nil {
		return err
	}
	old, others := []string{"old 0", "old 1", "old 2"}, []string{"new 0", "new 1", "new 2", "new 3", "new 4"}
	if err := publishAll(ctx, client, "anew", old...); err != nil {
		return err
	}
	if err := expect(ctx, values, old...); err != nil {
		return err
	}
	if err := client.DeleteStream(ctx, "anew"); err != nil {
		return err
	}
	if err := client.CreateStream(ctx, "anew", "anew"); err != nil {
		return err
	}
	if err := publishAll(ctx, client, "anew", others...); err != nil {
		return err
	}
	if err := consumer.Checkpoint(ctx); err != nil {
		return err
	}
	if err := expect(ctx, values, others...); err != nil {
		return err
	}
	return leave(client, "renewers", "renewer", consumer)
}

// takeOverBeforeFirstCommit kills a consumer that started at new messages and has not committed yet.
func takeOverBeforeFirstCommit(ctx context.Context, client lift.Client) error {
	if err := client.CreateStream(ctx, "young", "young"); err != nil {
		return err
	}
	if err := publishAll(ctx, client, "young", "old"); err != nil {
		return err
	}
	life, die := context.WithCancel(ctx)
	defer die()
	_, values, err := followAs(life, client, "heirs", "parent", "young", lift.AutoCheckpoint(0))
	if err != nil {
		return err
	}
	// Wait until the subscription has begun. The group has a position from then on.
	for position := int64(-1); position == -1; {
		if position, err = client.FetchCursor(ctx, "__group:heirs", "young", 0); err != nil {
			return err
		}
	}
	if err := publishAll(ctx, client, "young", "first"); err != nil {
		return err
	}
	if err := expect(ctx, values, "first"); err != nil {
		return err
	}
	die()
	if err := publishAll(ctx, client, "young", "second"); err != nil {
		return err
	}
	heir, values, err := followAs(ctx, client, "heirs", "heir", "young")
	if err != nil {
		return err
	}
	if err := expect(ctx, values, "first", "second"); err != nil {
		return err
	}
	return leave(client, "heirs", "heir", heir)
}
