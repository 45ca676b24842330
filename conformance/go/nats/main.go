// Command nats uses streams through the unchanged Go client of NATS, and reads them back through the Liftbridge client.
// The server's address is in LIFTBRIDGE_ADDRESS. NATS clients connect to NATS_ADDRESS, which is the server itself, or a
// NATS server that it is attached to. It fails at the first answer that a program written for NATS would not expect.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"conformance/steps"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
	"github.com/nats-io/nats.go"
)

// patience is how long any step may take before the server counts as hanging.
const patience = 30 * time.Second

type clients struct {
	lift lift.Client
	nats *nats.Conn
}

type step struct {
	name string
	run  func(ctx context.Context, clients clients) error
}

var all = []step{
	{"what is published is stored, with its headers", storePlain},
	{"wildcards, in order", storeWildcard},
	{"a request is a durable publish", publishDurably},
	{"who responds to requests is not disturbed", respond},
	{"of a queue group one subscriber gets each message", shareQueue},
	{"a subscription ends after as many messages as wanted", unsubscribeAfter},
	{"a request that absent answers fails at once", requestWithoutResponder},
	{"what the API publishes is heard", hearStream},
	{"an ack inbox that an API call names gets its acks", countAcks},
	{"many messages, each once", storeMany},
}

func main() {
	var clients clients
	steps.Run("connect", patience, func(context.Context) (err error) {
		if clients.lift, err = lift.Connect([]string{os.Getenv("LIFTBRIDGE_ADDRESS")}); err != nil {
			return err
		}
		clients.nats, err = nats.Connect("nats://" + os.Getenv("NATS_ADDRESS"))
		return err
	})
	for _, step := range all {
		steps.Run(step.name, patience, func(ctx context.Context) error { return step.run(ctx, clients) })
	}
	fmt.Println("the Go client of NATS", nats.Version, "finds what it expects at", clients.nats.ConnectedServerName())
}

// stored waits for the first messages of a stream and returns them.
func (c clients) stored(ctx context.Context, stream string, count int) ([]*lift.Message, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	messages := make(chan *lift.Message, count)
	failed := make(chan error, 1)
	err := c.lift.Subscribe(ctx, stream, func(message *lift.Message, err error) {
		if err != nil {
			select {
			case failed <- err:
			default:
			}
			return
		}
		select {
		case messages <- message:
		case <-ctx.Done():
		}
	}, lift.StartAtEarliestReceived())
	if err != nil {
		return nil, err
	}
	var found []*lift.Message
	for len(found) < count {
		select {
		case message := <-messages:
			found = append(found, message)
		case err := <-failed:
			return nil, fmt.Errorf("%d of %d messages: %w", len(found), count, err)
		case <-ctx.Done():
			return nil, fmt.Errorf("%d of %d messages: %w", len(found), count, ctx.Err())
		}
	}
	return found, nil
}

// expectStored compares the values of a stream's first messages.
func (c clients) expectStored(ctx context.Context, stream string, expected ...string) error {
	found, err := c.stored(ctx, stream, len(expected))
	if err != nil {
		return err
	}
	for i, message := range found {
		if string(message.Value()) != expected[i] {
			return fmt.Errorf("message %d of %s is %q, want %q", i, stream, message.Value(), expected[i])
		}
	}
	return nil
}

func storePlain(ctx context.Context, c clients) error {
	if err := c.lift.CreateStream(ctx, "plain", "plain"); err != nil {
		return err
	}
	message := nats.NewMsg("plain")
	message.Data = []byte("value")
	message.Header.Set("Color", "red")
	if err := c.nats.PublishMsg(message); err != nil {
		return err
	}
	found, err := c.stored(ctx, "plain", 1)
	if err != nil {
		return err
	}
	if string(found[0].Value()) != "value" || string(found[0].Headers()["Color"]) != "red" {
		return fmt.Errorf("stored %q with headers %q", found[0].Value(), found[0].Headers())
	}
	return nil
}

func storeWildcard(ctx context.Context, c clients) error {
	if err := c.lift.CreateStream(ctx, "orders.>", "orders"); err != nil {
		return err
	}
	for _, subject := range []string{"orders.eu", "orders.eu.1", "orders.us"} {
		if err := c.nats.Publish(subject, []byte(subject)); err != nil {
			return err
		}
	}
	return c.expectStored(ctx, "orders", "orders.eu", "orders.eu.1", "orders.us")
}

func publishDurably(ctx context.Context, c clients) error {
	if err := c.lift.CreateStream(ctx, "durable", "durable"); err != nil {
		return err
	}
	for offset := range int64(3) {
		message := nats.NewMsg("durable")
		message.Header.Set("Liftbridge-Ack", "all")
		answer, err := c.nats.RequestMsgWithContext(ctx, message)
		if err != nil {
			return err
		}
		var ack struct {
			Stream string
			Offset int64
		}
		if err := json.Unmarshal(answer.Data, &ack); err != nil {
			return err
		}
		if ack.Stream != "durable" || ack.Offset != offset {
			return fmt.Errorf("ack %d says %s", offset, answer.Data)
		}
	}
	return nil
}

func respond(ctx context.Context, c clients) error {
	if err := c.lift.CreateStream(ctx, "questions", "questions"); err != nil {
		return err
	}
	responder, err := c.nats.Subscribe("questions", func(question *nats.Msg) { _ = question.Respond([]byte("answer")) })
	if err != nil {
		return err
	}
	defer responder.Unsubscribe()
	answer, err := c.nats.RequestWithContext(ctx, "questions", []byte("question"))
	if err != nil {
		return err
	}
	if string(answer.Data) != "answer" {
		return fmt.Errorf("the answer is %q", answer.Data)
	}
	return c.expectStored(ctx, "questions", "question")
}

func countAcks(ctx context.Context, c clients) error {
	if err := c.lift.CreateStream(ctx, "counted", "counted"); err != nil {
		return err
	}
	inbox, err := c.nats.SubscribeSync("my.acks")
	if err != nil {
		return err
	}
	defer inbox.Unsubscribe()
	if err := c.nats.FlushWithContext(ctx); err != nil {
		return err
	}
	for offset := range int64(3) {
		if _, err := c.lift.PublishToSubject(ctx, "counted", []byte("value"), lift.AckInbox("my.acks")); err != nil {
			return err
		}
		received, err := inbox.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		ack, err := lift.UnmarshalAck(received.Data)
		if err != nil {
			return err
		}
		if ack.Stream() != "counted" || ack.Offset() != offset {
			return fmt.Errorf("ack %d is about offset %d of %s", offset, ack.Offset(), ack.Stream())
		}
	}
	return nil
}

func shareQueue(_ context.Context, c clients) error {
	const members, messages = 3, 300
	var counts [members]atomic.Int64
	all := make(chan struct{}, messages+members)
	for member := range members {
		subscription, err := c.nats.QueueSubscribe("work", "workers", func(*nats.Msg) {
			counts[member].Add(1)
			all <- struct{}{}
		})
		if err != nil {
			return err
		}
		defer subscription.Unsubscribe()
	}
	for range messages {
		if err := c.nats.Publish("work", nil); err != nil {
			return err
		}
	}
	// All messages delivered to this connection arrive before the answer to the flush.
	if err := c.nats.Flush(); err != nil {
		return err
	}
	for range messages {
		select {
		case <-all:
		case <-time.After(patience):
			return errors.New("messages are missing")
		}
	}
	for member := range members {
		if counts[member].Load() == 0 {
			return fmt.Errorf("member %d got nothing", member)
		}
	}
	if len(all) > 0 {
		return fmt.Errorf("%d messages came twice", len(all))
	}
	return nil
}

func unsubscribeAfter(ctx context.Context, c clients) error {
	subscription, err := c.nats.SubscribeSync("few")
	if err != nil {
		return err
	}
	if err := subscription.AutoUnsubscribe(2); err != nil {
		return err
	}
	for i := range 3 {
		if err := c.nats.Publish("few", []byte(strconv.Itoa(i))); err != nil {
			return err
		}
	}
	for i := range 2 {
		message, err := subscription.NextMsgWithContext(ctx)
		if err != nil {
			return err
		}
		if string(message.Data) != strconv.Itoa(i) {
			return fmt.Errorf("message %d is %q", i, message.Data)
		}
	}
	if _, err := subscription.NextMsgWithContext(ctx); !errors.Is(err, nats.ErrMaxMessages) && !errors.Is(err, nats.ErrBadSubscription) {
		return fmt.Errorf("the third message: %v", err)
	}
	return nil
}

func requestWithoutResponder(ctx context.Context, c clients) error {
	if _, err := c.nats.RequestWithContext(ctx, "absent.is.there", nil); !errors.Is(err, nats.ErrNoResponders) {
		return fmt.Errorf("want %v, got %v", nats.ErrNoResponders, err)
	}
	return nil
}

func hearStream(ctx context.Context, c clients) error {
	subscription, err := c.nats.SubscribeSync("news")
	if err != nil {
		return err
	}
	defer subscription.Unsubscribe()
	if err := c.nats.Flush(); err != nil {
		return err
	}
	if err := c.lift.CreateStream(ctx, "news", "news"); err != nil {
		return err
	}
	if _, err := c.lift.Publish(ctx, "news", []byte("extra")); err != nil {
		return err
	}
	message, err := subscription.NextMsgWithContext(ctx)
	if err != nil {
		return err
	}
	if len(message.Data) <= len("extra") {
		return fmt.Errorf("no enveloped message: %q", message.Data)
	}
	return nil
}

func storeMany(ctx context.Context, c clients) error {
	const count = 20_000
	if err := c.lift.CreateStream(ctx, "many", "many"); err != nil {
		return err
	}
	expected := make([]string, count)
	for i := range expected {
		expected[i] = strconv.Itoa(i)
		if err := c.nats.Publish("many", []byte(expected[i])); err != nil {
			return err
		}
	}
	return c.expectStored(ctx, "many", expected...)
}
