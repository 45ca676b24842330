// Command publish sends one message to the stream `weather` through the unchanged Go client.
// Its arguments are the server's address and a `traceparent`. Run it in the module of conformance/go.
package main

import (
	"context"
	"log"
	"os"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

func main() {
	client, err := lift.Connect([]string{os.Args[1]})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	header := lift.Header("traceparent", []byte(os.Args[2]))
	if _, err := client.Publish(ctx, "weather", []byte("rain"), header, lift.AckPolicyAll()); err != nil {
		log.Fatal(err)
	}
}
