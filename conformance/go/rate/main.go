// Command rate publishes messages with the unchanged Go client's PublishAsync, reads them back with Subscribe, and prints
// the rates and the server's processor time for each message. docs/internals/benchmarks.md has its results.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

const (
	// valueBytes is the size of each message.
	valueBytes = 256
	// window is how many messages may wait for their acks.
	window = 20000
	// tick is the unit of processor time in /proc.
	tick = 10 * time.Millisecond
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: rate ADDRESS SERVER_PID MESSAGES")
		os.Exit(2)
	}
	count, err := strconv.Atoi(os.Args[3])
	check(err)
	client, err := lift.Connect([]string{os.Args[1]}, lift.AckWaitTime(time.Minute))
	check(err)
	ctx, stream := context.Background(), fmt.Sprintf("rate-%d", os.Getpid())
	check(client.CreateStream(ctx, stream, stream))
	measure("PublishAsync", os.Args[2], count, func() { publish(ctx, client, stream, count) })
	measure("Subscribe", os.Args[2], count, func() { read(ctx, client, stream, count) })
	check(client.DeleteStream(ctx, stream))
}

// publish returns when every message is acknowledged under ALL.
func publish(ctx context.Context, client lift.Client, stream string, count int) {
	value, room := make([]byte, valueBytes), make(chan struct{}, window)
	rand.Read(value)
	var unacked sync.WaitGroup
	unacked.Add(count)
	acked := func(_ *lift.Ack, err error) {
		check(err)
		<-room
		unacked.Done()
	}
	for range count {
		room <- struct{}{}
		check(client.PublishAsync(ctx, stream, value, acked, lift.AckPolicyAll()))
	}
	unacked.Wait()
}

// read returns when the last message has arrived.
func read(ctx context.Context, client lift.Client, stream string, count int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done, left := make(chan struct{}), count
	check(client.Subscribe(ctx, stream, func(_ *lift.Message, err error) {
		if left > 0 {
			check(err)
			if left--; left == 0 {
				close(done)
			}
		}
	}, lift.StartAtEarliestReceived()))
	<-done
}

func measure(name, server string, count int, work func()) {
	began, before := time.Now(), processorTime(server)
	work()
	rate, spent := float64(count)/time.Since(began).Seconds(), processorTime(server)-before
	fmt.Printf("%s: %.0f messages/s, server %.2f µs a message\n", name, rate, float64(spent.Microseconds())/float64(count))
}

// processorTime is the user and system time that the process has used so far.
func processorTime(pid string) time.Duration {
	stat, err := os.ReadFile("/proc/" + pid + "/stat")
	check(err)
	// The name of the program may contain spaces, so count from its end.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	var ticks int
	for _, field := range fields[11:13] {
		number, err := strconv.Atoi(field)
		check(err)
		ticks += number
	}
	return time.Duration(ticks) * tick
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
