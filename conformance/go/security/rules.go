package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
)

// turns is how many messages go to each of the two streams.
const turns = 10000

// policyFile makes each call of the policy on `foo`, which the policy names, and on `bar`, which it does not.
func policyFile(ctx context.Context) {
	client, value := connect("client1"), []byte("value")
	check("create bar", connect("ops").CreateStream(ctx, "bar", "bar"))
	calls := []struct {
		action string
		call   func(name string) error
	}{
		{"CreateStream", func(name string) error { return client.CreateStream(ctx, name, name) }},
		{"Subscribe", func(name string) error { return client.Subscribe(ctx, name, ignore) }},
		{"Publish", func(name string) error { return failure(client.Publish(ctx, name, value)) }},
		{"PublishToSubject", func(name string) error { return failure(client.PublishToSubject(ctx, name, value)) }},
		{"FetchPartitionMetadata", func(name string) error { return failure(client.FetchPartitionMetadata(ctx, name, 0)) }},
		{"SetCursor", func(name string) error { return client.SetCursor(ctx, "place", name, 0, 1) }},
		{"FetchCursor", func(name string) error { return failure(client.FetchCursor(ctx, "place", name, 0)) }},
		{"SetStreamReadonly", func(name string) error { return client.SetStreamReadonly(ctx, name) }},
		{"PauseStream", func(name string) error { return client.PauseStream(ctx, name) }},
		{"DeleteStream", func(name string) error { return client.DeleteStream(ctx, name) }},
	}
	for _, each := range calls {
		check(each.action+" on foo", each.call("foo"))
		if err := each.call("bar"); each.action == "Publish" {
			// The client publishes through PublishAsync, and keeps only the text of an error.
			require(err != nil && err.Error() == denial("Publish", "bar"), "a publish to bar ended with `%v`", err)
		} else {
			requireDenied(err, each.action, "bar")
		}
	}
	require(newestOffset(ctx, "bar") == -1, "bar has stored a message")
	// The Go server does not check the calls of groups.
	consumer, err := client.CreateConsumer(group)
	check("create a consumer", err)
	check("join a group", consumer.Subscribe(ctx, []string{"bar"}, ignore))
	_, err = lift.Connect([]string{address}, lift.TLSConfig(certificateOf("bob")))
	requireDenied(err, "FetchMetadata", "*")
}

// publishInTurns publishes to `orders` and to the forbidden `secret` over one call. The client never opens a new call
// after a denial, so the last ack shows that the call has stayed open.
func publishInTurns(ctx context.Context) {
	client, answers := connect("ada"), make(chan error, 2*turns)
	denied := func(_ *lift.Ack, err error) {
		if err != nil && err.Error() == denial("Publish", "secret") {
			answers <- nil
		} else {
			answers <- fmt.Errorf("a publish to secret ended with `%v`", err)
		}
	}
	for turn := range int64(turns) {
		acked := func(ack *lift.Ack, err error) {
			if err == nil && ack.Offset() != turn {
				err = fmt.Errorf("message %d has the offset %d", turn, ack.Offset())
			}
			answers <- err
		}
		check("send to secret", client.PublishAsync(ctx, "secret", []byte("no"), denied, lift.AckPolicyAll()))
		check("send to orders", client.PublishAsync(ctx, "orders", []byte("yes"), acked, lift.AckPolicyAll()))
	}
	for range 2 * turns {
		check("an answer", next(ctx, "an answer", answers))
	}
	require(newestOffset(ctx, "orders") == turns-1, "orders does not have %d messages", turns)
	require(newestOffset(ctx, "secret") == -1, "secret has stored a message")
}

// cursors needs `read` on all streams. That includes cursors, but not the internal streams.
func cursors(ctx context.Context) {
	client, ops := connect("ada"), connect("ops")
	check("set a cursor", client.SetCursor(ctx, "place", "orders", 0, 7))
	found, err := client.FetchCursor(ctx, "place", "orders", 0)
	check("fetch the cursor", err)
	require(found == 7, "the cursor is at %d", found)
	requireDenied(client.Subscribe(ctx, "__cursors", ignore), "Subscribe", "__cursors")
	for _, stream := range []string{"__activity", "__audit"} {
		// The server creates these streams in the background.
		for ops.Subscribe(ctx, stream, ignore) != nil {
			check("wait for "+stream, ctx.Err())
		}
		// The client does not find the stream in its metadata, and so sends no request.
		require(client.Subscribe(ctx, stream, ignore) != nil, "%s is open", stream)
		requireDenied(subscribeDirectly(ctx, "ada", stream, nil), "Subscribe", stream)
	}
}

// basic logs in with a password. It prints `cut` when the test is to cut its connections.
func basic(ctx context.Context) {
	with := func(password string) context.Context {
		encoded := base64.StdEncoding.EncodeToString([]byte("ada:" + password))
		return metadata.AppendToOutgoingContext(ctx, "authorization", "Basic "+encoded)
	}
	requireStatus(failure(lift.ConnectCtx(ctx, []string{address})), codes.Unauthenticated, "no credentials")
	requireStatus(failure(lift.ConnectCtx(with("wrong"), []string{address})), codes.Unauthenticated, "password is wrong")
	ada := with("ada-secret")
	client, err := lift.ConnectCtx(ada, []string{address})
	check("connect", err)
	check("publish", failure(client.Publish(ada, "orders", []byte("value"))))
	read := make(chan error, 1)
	reading, stop := context.WithCancel(ada)
	check("subscribe", client.Subscribe(reading, "orders", func(_ *lift.Message, err error) { read <- err }, lift.StartAtOffset(0)))
	check("read", next(ctx, "the message", read))
	stop()

	fmt.Println("cut")
	check("wait for the cut", failure(fmt.Scanln()))
	// The client opens its new PublishAsync call without the context. A message on the old call gets no answer.
	for err == nil || !strings.Contains(err.Error(), "no credentials") {
		check("wait for the refusal", ctx.Err())
		attempt, cancel := context.WithTimeout(ada, time.Second)
		err = failure(client.Publish(attempt, "orders", []byte("value")))
		cancel()
		require(err != nil, "a publish has passed without credentials")
	}
	check("a call with the context", failure(client.FetchPartitionMetadata(ada, "orders", 0)))
}
