// Eight clients increment one key by conditional updates, until the input ends. Porcupine then checks their history,
// and the program fails if that is not linearizable. Its arguments are the URLs of the servers.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	clientCount = 8
	key         = "count"
	// The time for one attempt.
	patience = 2 * time.Second
	pause    = 20 * time.Millisecond
)

// An increment changes the count from the value that its client has read to the next one. So each value has one
// revision, and the model needs only the values.
type increment struct{ from int }

type get struct{}

type outcome int

const (
	stored outcome = iota
	refused
	// The increment may take effect at any later time, or never.
	unknown
)

var counter = porcupine.Model{
	Init: func() any { return 0 },
	Step: func(state, input, output any) (bool, any) {
		count := state.(int)
		change, isIncrement := input.(increment)
		switch {
		case !isIncrement:
			return output == count, count
		case change.from == count:
			return output != refused, count + 1
		default:
			return output != stored, count
		}
	},
}

// withoutLateUnknowns ends each increment of unknown outcome when a get has seen a higher count, because it can have
// no effect after that. Otherwise the checker would try it at each later step.
func withoutLateUnknowns(history []porcupine.Operation) []porcupine.Operation {
	for position, open := range history {
		if open.Output != unknown {
			continue
		}
		for _, other := range history {
			if count, isGet := other.Output.(int); isGet && count > open.Input.(increment).from {
				history[position].Return = min(history[position].Return, max(other.Return, open.Call+1))
			}
		}
	}
	return history
}

var began = time.Now()

func now() int64 { return int64(time.Since(began)) }

func open(urls []string) jetstream.KeyValue {
	options := []nats.Option{nats.DontRandomize(), nats.MaxReconnects(-1), nats.ReconnectWait(pause)}
	connection, err := nats.Connect(strings.Join(urls, ","), options...)
	if err != nil {
		log.Fatal(err)
	}
	js, err := jetstream.New(connection)
	if err != nil {
		log.Fatal(err)
	}
	bucket, err := js.CreateKeyValue(context.Background(), jetstream.KeyValueConfig{Bucket: "counter", Replicas: 3})
	if err != nil {
		log.Fatal(err)
	}
	return bucket
}

// tryIncrement returns the operations that it has made.
func tryIncrement(bucket jetstream.KeyValue, client int) []porcupine.Operation {
	attempt, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	read := porcupine.Operation{ClientId: client, Input: get{}, Call: now()}
	entry, err := bucket.Get(attempt, key)
	read.Return = now()
	count, revision := 0, uint64(0)
	if err == nil {
		revision = entry.Revision()
		if count, err = strconv.Atoi(string(entry.Value())); err != nil {
			log.Fatal(err)
		}
	} else if !errors.Is(err, jetstream.ErrKeyNotFound) {
		log.Print(err)
		return nil
	}
	read.Output = count
	write := porcupine.Operation{ClientId: client, Input: increment{from: count}, Call: now()}
	_, err = bucket.Update(attempt, key, []byte(strconv.Itoa(count+1)), revision)
	write.Return = now()
	failure, isAnswer := errors.AsType[*jetstream.APIError](err)
	switch {
	case err == nil:
		write.Output = stored
		fmt.Println("incremented", count+1)
	case isAnswer && failure.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequence:
		write.Output = refused
	default:
		log.Print(err)
		write.Output, write.Return = unknown, math.MaxInt64
	}
	return []porcupine.Operation{read, write}
}

func main() {
	running, stop := context.WithCancel(context.Background())
	histories := make([][]porcupine.Operation, clientCount)
	urls := os.Args[1:]
	// All clients connect before the first increment, because the kills begin after that.
	var buckets []jetstream.KeyValue
	for client := range clientCount {
		first := client % len(urls)
		buckets = append(buckets, open(slices.Concat(urls[first:], urls[:first])))
	}
	var clients sync.WaitGroup
	for client, bucket := range buckets {
		clients.Go(func() {
			for running.Err() == nil {
				histories[client] = append(histories[client], tryIncrement(bucket, client)...)
				time.Sleep(pause)
			}
		})
	}
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		log.Fatal(err)
	}
	stop()
	clients.Wait()

	history := withoutLateUnknowns(slices.Concat(histories...))
	if !porcupine.CheckOperations(counter, history) {
		log.Fatal("the history is not linearizable")
	}
	// The check must be able to fail: here a client reads 0 after all others have ended.
	stale := porcupine.Operation{Input: get{}, Output: 0, Call: now(), Return: now()}
	if porcupine.CheckOperations(counter, append(history, stale)) {
		log.Fatal("the checker accepts a stale read")
	}
	counts := map[any]int{}
	for _, operation := range history {
		counts[operation.Output]++
	}
	if counts[refused] == 0 || counts[unknown] > counts[stored] {
		log.Fatalf("the history shows too little: %d refused, %d unknown", counts[refused], counts[unknown])
	}
	fmt.Printf("%d operations: %d stored, %d refused, %d unknown\n", len(history), counts[stored], counts[refused], counts[unknown])
}
