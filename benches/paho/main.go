// Command paho drives any MQTT 3.1.1 server with Eclipse Paho, for `cargo xtask bench mqtt`.
//
// Each call does one step, and prints its report as one line of JSON.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

const (
	// A step that takes longer has failed.
	stepTimeMax = 5 * time.Minute
	// A server may drop messages. After this time without a delivery, the missing ones count as dropped.
	silenceMax = time.Second
	// The unacknowledged messages of each publisher in the step fan-in, and of the only one in other steps.
	deviceWindow = 20
	bulkWindow   = 1000
	// The step fill spreads its messages over this many topics.
	otherTopics = 10_000
)

var (
	address       = flag.String("address", "", "HOST:PORT of the server")
	serverProcess = flag.Int("server-process", 0, "process id of the server")
	clientCount   = flag.Int("clients", 100, "publishers of fan-in, subscribers of fan-out, or connections of other steps")
	messages      = flag.Int("messages", 200, "messages that fan-out, fill and exactly-once publish")
	duration      = flag.Duration("duration", 2*time.Second, "how long fan-in publishes")
	keepAlive     = flag.Duration("keep-alive", time.Minute, "keep-alive of the clients, and how long idle measures")
	retain        = flag.Bool("retain", false, "whether messages have the retain flag")
	filterCount   = flag.Int("filters", 1, "filters of the session of exactly-once")
	fleet         = flag.String("fleet", "fleet", "name of the persistent sessions of leave and return")
)

func main() {
	flag.Parse()
	steps := map[string]func() report{"fan-in": fanIn, "fan-out": fanOut, "capacity": capacity, "idle": idle,
		"publish": publishOnly, "leave": leave, "fill": fill, "return": comeBack, "exactly-once": exactlyOnce}
	step, known := steps[flag.Arg(0)]
	if !known || *address == "" || *serverProcess == 0 {
		fmt.Fprintln(os.Stderr, "usage: paho -address HOST:PORT -server-process PID [flags] "+
			"fan-in|publish|fan-out|capacity|idle|leave|fill|return|exactly-once")
		os.Exit(2)
	}
	time.AfterFunc(stepTimeMax, func() { check(fmt.Errorf("the step has not ended within %v", stepTimeMax)) })
	check(json.NewEncoder(os.Stdout).Encode(step()))
}

// check ends the program at an error, because one failed client makes the whole measurement worthless.
func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// fanIn lets many publishers send with QoS 1 to one subscriber.
func fanIn() report {
	var arrived arrivals
	subscriber := connect(options("subscriber", 0).SetDefaultPublishHandler(arrived.note))
	subscribe(subscriber, "sensors/#", 1)
	clients := connectPublishers()
	meter := startMeter()
	publishTime := publishFromAll(clients)
	arrived.await(published.Load(), silenceMax)
	result := meter.reportWith(&arrived)
	result.PublishSeconds = publishTime.Seconds()
	disconnect(append(clients, subscriber))
	return result
}

// publishOnly is fanIn without the subscriber.
func publishOnly() report {
	clients := connectPublishers()
	meter := startMeter()
	publishTime := publishFromAll(clients)
	result := meter.report()
	result.PublishSeconds = publishTime.Seconds()
	disconnect(clients)
	return result
}

func connectPublishers() []mqtt.Client {
	return connectAll(func(number int) mqtt.Client { return connect(options("publisher", number)) })
}

// publishFromAll returns the time until the last ack.
func publishFromAll(clients []mqtt.Client) time.Duration {
	begun := time.Now()
	inParallel(len(clients), len(clients), func(number int) {
		sender := publisher{client: clients[number], qos: 1, window: deviceWindow}
		topic := fmt.Sprint("sensors/", number)
		for time.Since(begun) < *duration {
			sender.publish(topic)
		}
		sender.flush()
	})
	return time.Since(begun)
}

// fanOut lets one publisher send a burst with QoS 0 to many subscribers.
func fanOut() report {
	var arrived arrivals
	clients := connectAll(func(number int) mqtt.Client {
		client := connect(options("subscriber", number).SetDefaultPublishHandler(arrived.note))
		subscribe(client, "news", 0)
		return client
	})
	sender := publisher{client: connect(options("publisher", 0)), qos: 0, window: bulkWindow}
	meter := startMeter()
	for range *messages {
		sender.publish("news")
	}
	sender.flush()
	arrived.await(int64(*messages*len(clients)), silenceMax)
	result := meter.reportWith(&arrived)
	disconnect(append(clients, sender.client))
	return result
}

// capacity counts the connections that the server accepts before it refuses one.
func capacity() report {
	accepted := 0
	// Batches save time, because a server may sync for each CONNECT. A batch with a refusal does not count.
	for accepted < *clientCount {
		refusals := make([]error, min(connectsAtOnce, *clientCount-accepted))
		inParallel(len(refusals), len(refusals), func(number int) {
			client := mqtt.NewClient(options("device", accepted+number).SetConnectionLostHandler(nil))
			refusals[number] = outcome(client.Connect())
		})
		if err := errors.Join(refusals...); err != nil {
			if accepted == 0 {
				check(err)
			}
			break
		}
		accepted += len(refusals)
	}
	return report{Clients: accepted}
}

// idle holds connections without subscriptions for one keep-alive.
func idle() report {
	connectAll(func(number int) mqtt.Client { return connect(options("device", number)) })
	// Paho pings up to five seconds late. After this pause, the measured time has a ping of each client.
	time.Sleep(min(6*time.Second, *keepAlive))
	meter := startMeter()
	time.Sleep(*keepAlive)
	return meter.report()
}

// leave creates persistent sessions with one topic each, and disconnects them.
func leave() report {
	meter := startMeter()
	disconnect(connectAll(func(number int) mqtt.Client {
		client := connect(options(*fleet, number).SetCleanSession(false))
		subscribe(client, deviceTopic(*fleet, number), 1)
		return client
	}))
	return meter.report()
}

// fill publishes messages that no session wants.
func fill() report {
	meter := startMeter()
	publishAll(*messages, func(number int) string { return deviceTopic("other", number%otherTopics) })
	return meter.report()
}

// comeBack publishes one message for each session of leave. It measures from the first CONNECT until all sessions
// have their message, which shows that they have passed everything before it.
func comeBack() report {
	publishAll(*clientCount, func(number int) string { return deviceTopic(*fleet, number) })
	var arrived arrivals
	meter := startMeter()
	clients := connectAll(func(number int) mqtt.Client {
		isServed := false
		receive := func(client mqtt.Client, message mqtt.Message) {
			if isServed || message.Topic() != deviceTopic(*fleet, number) {
				check(fmt.Errorf("session %d got an unexpected message on %s", number, message.Topic()))
			}
			isServed = true
			arrived.note(client, message)
		}
		return connect(options(*fleet, number).SetCleanSession(false).SetDefaultPublishHandler(receive))
	})
	arrived.await(int64(len(clients)), stepTimeMax)
	result := meter.reportWith(&arrived)
	disconnect(clients)
	return result
}

// All devices share the first level, so a server cannot tell their messages apart by it.
func deviceTopic(fleet string, number int) string {
	return fmt.Sprintf("devices/%s-%d", fleet, number)
}
