// nats.go publishes and reads through failures. test_cluster.py describes the arguments and the output.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	stream  = "ORDERS"
	subject = "orders.go"
	// The time for one attempt, and for an ack.
	patience = 3 * time.Second
	pause    = 50 * time.Millisecond
)

// persist repeats a call until it succeeds.
func persist[T any](call func(context.Context) (T, error)) T {
	for {
		attempt, cancel := context.WithTimeout(context.Background(), patience)
		result, err := call(attempt)
		cancel()
		if err == nil {
			return result
		}
		log.Print(err)
		time.Sleep(pause)
	}
}

// acknowledge tries once. If the ack does not count, the message comes again.
func acknowledge(ack func(context.Context) error, event string, id []byte) {
	attempt, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := ack(attempt); err != nil {
		log.Print(err)
		return
	}
	fmt.Println(event, string(id))
}

func publish(js jetstream.JetStream, ended <-chan struct{}) {
	for number := 0; ; number++ {
		id := fmt.Sprintf("go-%d", number)
		fmt.Println("sending", id)
		ack := persist(func(attempt context.Context) (*jetstream.PubAck, error) {
			return js.Publish(attempt, subject, []byte(id), jetstream.WithMsgID(id))
		})
		fmt.Println("stored", id, ack.Sequence)
		select {
		case <-ended:
			fmt.Println("finished", id)
			return
		case <-time.After(pause):
		}
	}
}

func pull(js jetstream.JetStream) {
	config := jetstream.ConsumerConfig{Durable: "go-pull", FilterSubject: subject, AckWait: patience}
	consumer := persist(func(attempt context.Context) (jetstream.Consumer, error) {
		return js.CreateConsumer(attempt, stream, config)
	})
	for {
		batch := persist(func(context.Context) (jetstream.MessageBatch, error) {
			return consumer.Fetch(10, jetstream.FetchMaxWait(time.Second))
		})
		var messages []jetstream.Msg
		for message := range batch.Messages() {
			fmt.Println("pulled", string(message.Data()))
			messages = append(messages, message)
		}
		if batch.Error() != nil {
			log.Print(batch.Error())
			time.Sleep(pause)
		}
		for _, message := range messages {
			acknowledge(message.DoubleAck, "pull-confirmed", message.Data())
		}
	}
}

// receivePushes uses the older API, as most programs with push consumers do.
func receivePushes(connection *nats.Conn) {
	js := persist(func(context.Context) (nats.JetStreamContext, error) { return connection.JetStream() })
	handle := func(message *nats.Msg) {
		fmt.Println("pushed", string(message.Data))
		ack := func(attempt context.Context) error { return message.AckSync(nats.Context(attempt)) }
		acknowledge(ack, "push-confirmed", message.Data)
	}
	config := &nats.ConsumerConfig{
		Durable:        "go-push",
		DeliverSubject: "deliveries.go",
		FilterSubject:  subject,
		AckPolicy:      nats.AckExplicitPolicy,
		AckWait:        patience,
		MaxAckPending:  20,
	}
	persist(func(context.Context) (*nats.ConsumerInfo, error) { return js.AddConsumer(stream, config) })
	persist(func(context.Context) (*nats.Subscription, error) {
		return js.Subscribe(subject, handle, nats.Bind(stream, config.Durable), nats.ManualAck())
	})
}

func readInOrder(js jetstream.JetStream) {
	consumer := persist(func(attempt context.Context) (jetstream.Consumer, error) {
		return js.OrderedConsumer(attempt, stream, jetstream.OrderedConsumerConfig{})
	})
	handle := func(message jetstream.Msg) { fmt.Println("ordered", string(message.Data())) }
	persist(func(context.Context) (jetstream.ConsumeContext, error) {
		return consumer.Consume(handle, jetstream.PullExpiry(patience), jetstream.PullHeartbeat(patience/2))
	})
}

func main() {
	connection := persist(func(context.Context) (*nats.Conn, error) {
		return nats.Connect(os.Args[1], nats.DontRandomize(), nats.MaxReconnects(-1), nats.ReconnectWait(pause))
	})
	js, err := jetstream.New(connection)
	if err != nil {
		log.Fatal(err)
	}
	receivePushes(connection)
	readInOrder(js)
	ended := make(chan struct{})
	go func() {
		io.Copy(io.Discard, os.Stdin)
		close(ended)
	}()
	go publish(js, ended)
	pull(js)
}
