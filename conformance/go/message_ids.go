package main

import (
	"context"
	"fmt"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

// publishWithIDs sends each of three ids twice. The client knows nothing of ids, and must get the first ack both times.
func publishWithIDs(ctx context.Context, client lift.Client) error {
	if err := client.CreateStream(ctx, "once", "once"); err != nil {
		return err
	}
	for try := range int64(6) {
		id := lift.Header("Liftbridge-Message-Id", []byte(fmt.Sprint("order-", try%3)))
		ack, err := client.Publish(ctx, "once", []byte(fmt.Sprint("try ", try)), id, lift.AckPolicyAll())
		if err != nil {
			return err
		}
		if ack.Offset() != try%3 {
			return fmt.Errorf("try %d got offset %d, expected %d", try, ack.Offset(), try%3)
		}
	}
	ack, err := client.Publish(ctx, "once", []byte("no id"), lift.AckPolicyAll())
	if err == nil && ack.Offset() != 3 {
		return fmt.Errorf("the stream had %d messages, expected 3", ack.Offset())
	}
	return err
}
