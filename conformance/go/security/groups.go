package main

import (
	"context"
	"fmt"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
	api "github.com/liftbridge-io/liftbridge-api/v2/go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
)

const (
	group = "billing"
	// largeBytes uses up the fetch quota of the test for 4 s, which is longer than the group's timeout.
	largeBytes = 40000
)

// member is ada's consumer of `orders`. Any error of its subscription ends the program.
type member struct {
	*lift.Consumer
	client, ops lift.Client
	offsets     chan int64
}

// join returns when the consumer has read and committed a message.
func join(ctx context.Context, options ...lift.ConsumerOption) *member {
	m := &member{client: connect("ada"), ops: connect("ops"), offsets: make(chan int64, 16)}
	var err error
	options = append(options, lift.ConsumerID("reader"), lift.AutoOffsetEarliest(), lift.AutoCheckpoint(0))
	m.Consumer, err = m.client.CreateConsumer(group, options...)
	check("create the consumer", err)
	check("join", m.Subscribe(ctx, []string{"orders"}, func(message *lift.Message, err error) {
		check("the member's subscription", err)
		m.offsets <- message.Offset()
	}))
	// The client does not note the offsets of messages that arrive in the first moment of a subscription.
	for m.checkpoint(ctx) < 0 {
		m.read(ctx, m.publish(ctx, 1))
	}
	return m
}

func (m *member) publish(ctx context.Context, bytes int) int64 {
	ack, err := m.ops.Publish(ctx, "orders", make([]byte, bytes), lift.AckPolicyAll())
	check("publish", err)
	return ack.Offset()
}

func (m *member) read(ctx context.Context, offset int64) {
	found := next(ctx, "a message", m.offsets)
	require(found == offset, "the member has read offset %d, expected %d", found, offset)
}

// checkpoint commits, and returns the group's position on the server.
func (m *member) checkpoint(ctx context.Context) int64 {
	check("commit", m.Checkpoint(ctx))
	position, err := m.client.FetchCursor(ctx, "__group:"+group, "orders", 0)
	check("fetch the position", err)
	return position
}

// commit repeats the checkpoint, because the client notes an offset only after its handler has returned.
func (m *member) commit(ctx context.Context, offset int64) {
	for m.checkpoint(ctx) < offset {
	}
}

// epoch is the version of the assignments. The call fails if the consumer is no member.
func (m *member) epoch(ctx context.Context) uint64 {
	found, err := m.ops.FetchMetadata(ctx, lift.ConsumerGroups([]string{group}))
	check("fetch the group", err)
	request := &api.FetchConsumerGroupAssignmentsRequest{
		GroupId: group, ConsumerId: "reader", Epoch: found.GetConsumerGroup(group).Epoch(),
	}
	assigned, err := stub("ada").FetchConsumerGroupAssignments(ctx, request)
	check("fetch the assignments", err)
	return assigned.Epoch
}

// stub is the generated code under the client, for requests that the client does not offer.
func stub(name string) api.APIClient {
	connection, err := grpc.NewClient(address, grpc.WithTransportCredentials(credentials.NewTLS(certificateOf(name))))
	check("dial", err)
	return api.NewAPIClient(connection)
}

func subscribeDirectly(ctx context.Context, name, stream string, consumer *api.Consumer) error {
	messages, err := stub(name).Subscribe(ctx, &api.SubscribeRequest{Stream: stream, Consumer: consumer})
	check("send Subscribe", err)
	return failure(messages.Recv())
}

// groupRule needs `read` on the stream for ada and bob, and on the group only for ada.
func groupRule(ctx context.Context) {
	outsider, err := connect("bob").CreateConsumer(group)
	check("create bob's consumer", err)
	requireDenied(outsider.Subscribe(ctx, []string{"orders"}, ignore), "JoinConsumerGroup", group)
	// Close can hang while the client fetches assignments, so it fetches them only once.
	m := join(ctx, lift.FetchAssignmentsInterval(func(time.Duration) time.Duration { return stepTimeMax }))
	offset := m.publish(ctx, 1)
	m.read(ctx, offset)
	m.commit(ctx, offset)
	check("close", m.Close())
}

// deniedSubscribe asks for the place of an active reader. Bob may read the stream, carl may do nothing.
func deniedSubscribe(ctx context.Context) {
	m := join(ctx)
	newer := &api.Consumer{GroupId: group, ConsumerId: "reader", GroupEpoch: m.epoch(ctx) + 1}
	requireDenied(subscribeDirectly(ctx, "bob", "orders", newer), "JoinConsumerGroup", group)
	m.read(ctx, m.publish(ctx, 1))
	requireDenied(subscribeDirectly(ctx, "carl", "orders", newer), "Subscribe", "orders")
	m.read(ctx, m.publish(ctx, 1))
}

// slowGroup reads three large messages under a fetch quota, and commits each one while the next is held back.
func slowGroup(ctx context.Context) {
	m := join(ctx, lift.FetchAssignmentsInterval(func(time.Duration) time.Duration { return 200 * time.Millisecond }))
	epoch, began := m.epoch(ctx), time.Now()
	offsets := []int64{m.publish(ctx, largeBytes), m.publish(ctx, largeBytes), m.publish(ctx, largeBytes)}
	for number, offset := range offsets {
		m.read(ctx, offset)
		m.commit(ctx, offset)
		require(number > 0 || len(m.offsets) < 2, "the first commit ended only after the last message")
	}
	require(m.epoch(ctx) == epoch, "the group has changed")
	fmt.Printf("{\"seconds\": %f}\n", time.Since(began).Seconds())
}
