// Command reporter gets retries and dead letters with the unchanged Go client. It reads `orders` and `billing.retry`,
// and reports each failure to `billing.failed`. Its argument is the address of a server.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

func main() {
	client, err := lift.Connect(os.Args[1:])
	check(err)
	ctx := context.Background()
	handle := func(message *lift.Message, err error) {
		check(err)
		if string(message.Value()) == "third" && string(message.Headers()["Liftbridge-Retry-Tries"]) == "3" {
			fmt.Println("billed")
			return
		}
		report, err := json.Marshal(map[string]any{
			"stream": message.Stream(), "partition": message.Partition(), "offset": message.Offset(),
			"error": "bank is down",
		})
		check(err)
		_, err = client.Publish(ctx, "billing.failed", report, lift.AckPolicyAll())
		check(err)
	}
	for _, stream := range []string{"orders", "billing.retry"} {
		check(client.Subscribe(ctx, stream, handle, lift.StartAtEarliestReceived()))
	}
	select {}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
