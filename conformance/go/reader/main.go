// Command reader prints the values of a stream through the unchanged Go client, one on each line. Its arguments are
// the address of a server, the stream, and what to read:
//
//	all      up to the latest message
//	latest   only that one
//	group    as a member of the group `readers`, until the program is killed
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: reader ADDRESS STREAM all|latest|group")
	}
	// The client has this error for each subscription that reaches its end.
	if err := read(os.Args[1], os.Args[2], os.Args[3]); !errors.Is(err, lift.ErrReadonlyPartition) {
		log.Fatal(err)
	}
}

func read(address, stream, what string) error {
	client, err := lift.Connect([]string{address})
	if err != nil {
		return err
	}
	ended := make(chan error)
	err = subscribe(client, stream, what, func(message *lift.Message, err error) {
		if err != nil {
			ended <- err
			return
		}
		fmt.Printf("%s\n", message.Value())
	})
	if err != nil {
		return err
	}
	return <-ended
}

func subscribe(client lift.Client, stream, what string, handler lift.Handler) error {
	ctx := context.Background()
	switch what {
	case "all":
		return client.Subscribe(ctx, stream, handler, lift.StartAtEarliestReceived(), lift.StopAtLatestReceived())
	case "latest":
		return client.Subscribe(ctx, stream, handler, lift.StartAtLatestReceived(), lift.StopAtLatestReceived())
	case "group":
		consumer, err := client.CreateConsumer("readers", lift.AutoOffsetEarliest(), lift.AutoCheckpoint(time.Second/10))
		if err != nil {
			return err
		}
		// The client notes a subscription only after its messages begin to come. It never commits those that it has
		// handled before that.
		pause := sync.OnceFunc(func() { time.Sleep(time.Second / 2) })
		return consumer.Subscribe(ctx, []string{stream}, func(message *lift.Message, err error) {
			pause()
			handler(message, err)
		})
	}
	return fmt.Errorf("cannot read %q", what)
}
