// This file connects clients, and publishes with them.

package main

import (
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

const (
	payloadBytes = 256
	// The payloads are slices of random bytes, so that no server gains by compressing them.
	poolBytes = 1 << 20
	stepBytes = 4099
	// More could overflow a server's listen backlog, and the kernel would try again only after a second.
	connectsAtOnce         = 100
	protocolLevel311       = 4
	disconnectMilliseconds = 1000
)

var (
	pool = make([]byte, poolBytes+payloadBytes)
	// The messages of all publishers.
	published atomic.Int64
)

func init() {
	rand.Read(pool)
}

func options(role string, number int) *mqtt.ClientOptions {
	id := fmt.Sprint(role, "-", number)
	lost := func(_ mqtt.Client, err error) { check(fmt.Errorf("%s has lost its connection: %w", id, err)) }
	// By default, Paho formats debug lines for each packet and then discards them.
	silent := slog.New(slog.DiscardHandler)
	return mqtt.NewClientOptions().AddBroker("tcp://" + *address).SetClientID(id).SetProtocolVersion(protocolLevel311).
		SetKeepAlive(*keepAlive).SetAutoReconnect(false).SetConnectionLostHandler(lost).SetLogger(silent)
}

func outcome(token mqtt.Token) error {
	token.Wait()
	return token.Error()
}

func connect(options *mqtt.ClientOptions) mqtt.Client {
	client := mqtt.NewClient(options)
	check(outcome(client.Connect()))
	return client
}

// connectAll opens as many clients as the flag -clients says.
func connectAll(open func(number int) mqtt.Client) []mqtt.Client {
	clients := make([]mqtt.Client, *clientCount)
	inParallel(len(clients), connectsAtOnce, func(number int) { clients[number] = open(number) })
	return clients
}

func disconnect(clients []mqtt.Client) {
	inParallel(len(clients), connectsAtOnce, func(number int) { clients[number].Disconnect(disconnectMilliseconds) })
}

func inParallel(count, workers int, work func(number int)) {
	var running sync.WaitGroup
	for worker := range workers {
		running.Go(func() {
			for number := worker; number < count; number += workers {
				work(number)
			}
		})
	}
	running.Wait()
}

func subscribe(client mqtt.Client, filter string, qos byte) {
	token := client.Subscribe(filter, qos, nil)
	check(outcome(token))
	if granted := token.(*mqtt.SubscribeToken).Result()[filter]; granted != qos {
		check(fmt.Errorf("the server has answered the filter %s with %#x", filter, granted))
	}
}

// publisher keeps at most `window` messages unacknowledged. With QoS 0, a message is done when it is written.
type publisher struct {
	client  mqtt.Client
	qos     byte
	window  int
	pending []mqtt.Token
}

func (sender *publisher) publish(topic string) {
	if len(sender.pending) == sender.window {
		sender.awaitOldest()
	}
	place := published.Add(1) * stepBytes % poolBytes
	token := sender.client.Publish(topic, sender.qos, *retain, pool[place:place+payloadBytes])
	sender.pending = append(sender.pending, token)
}

func (sender *publisher) awaitOldest() {
	check(outcome(sender.pending[0]))
	sender.pending = sender.pending[1:]
}

func (sender *publisher) flush() {
	for len(sender.pending) > 0 {
		sender.awaitOldest()
	}
}

// publishAll sends messages with QoS 1 on a new connection, and waits for their acks.
func publishAll(count int, topic func(number int) string) {
	sender := publisher{client: connect(options("publisher", 0)), qos: 1, window: bulkWindow}
	for number := range count {
		sender.publish(topic(number))
	}
	sender.flush()
	sender.client.Disconnect(disconnectMilliseconds)
}
