// Command steady publishes to a stream or subscribes to it with the unchanged Go client, until it is killed. It prints
// the value of each message that was acknowledged or delivered.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

const pause = 400 * time.Millisecond

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: steady ADDRESS,... STREAM publish|subscribe")
	}
	addresses := strings.Split(os.Args[1], ",")
	if os.Args[3] == "publish" {
		publish(addresses, os.Args[2])
	} else {
		log.Fatal(subscribe(addresses, os.Args[2]))
	}
}

// publish connects to the next address after a failure. The client picks a server by a hash of the partition, among
// those that the cluster names and those that it was given. So it would stay with a given one that is cut off or dead.
func publish(addresses []string, stream string) {
	number := 0
	for attempt := 0; ; attempt++ {
		client, err := lift.Connect([]string{addresses[attempt%len(addresses)]})
		if err != nil {
			log.Print(err)
			time.Sleep(pause)
			continue
		}
		for ; err == nil; time.Sleep(pause) {
			number++
			value := fmt.Sprint("Go publisher ", number)
			if _, err = client.Publish(context.Background(), stream, []byte(value), lift.AckPolicyAll()); err == nil {
				fmt.Println(value)
			}
		}
		log.Print(err)
		client.Close()
	}
}

// subscribe leaves it to the client to subscribe again, and returns when the client gives up.
func subscribe(addresses []string, stream string) error {
	client, err := lift.Connect(addresses)
	if err != nil {
		return err
	}
	ended := make(chan error)
	handle := func(message *lift.Message, err error) {
		if err != nil {
			ended <- err
			return
		}
		fmt.Printf("%s\n", message.Value())
	}
	if err := client.Subscribe(context.Background(), stream, handle, lift.StartAtEarliestReceived()); err != nil {
		return err
	}
	return <-ended
}
