// Command conformance uses a running server through the unchanged Go client, as programs written for the Go server do,
// and fails at the first answer that such a program would not expect. The server's address is in LIFTBRIDGE_ADDRESS.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"conformance/steps"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

// patience is how long any step may take before the server counts as hanging.
const patience = 60 * time.Second

type step struct {
	name string
	run  func(ctx context.Context, client lift.Client) error
}

var all = []step{
	{"create, refuse a second one, describe", createStreams},
	{"publish and wait for each ack", publishOneByOne},
	{"publish pipelined, every message acked once", publishPipelined},
	{"a message with a known id is stored once", publishWithIDs},
	{"partition by key and by turns", partition},
	{"subscribe from every position", subscribeFromEverywhere},
	{"follow what is published later", follow},
	{"expected offsets", expectOffsets},
	{"publish to a subject", publishToSubject},
	{"read-only and back", readonly},
	{"pause and resume", pause},
	{"partition metadata and its times", partitionMetadata},
	{"set cursors and find them", cursors},
	{"subscribe until the server has enough", subscribeToTheLimit},
	{"delete, and the errors after it", deleteStreams},
	// Consumers come last: some that have ended keep a processor busy until the program ends (see `leave`).
	{"share streams in a consumer group", shareStreams},
	{"read on in a group behind a pause", readOnBehindPause},
	{"read a stream made anew, whatever is committed late", readStreamMadeAnew},
	{"take over before the first commit", takeOverBeforeFirstCommit},
}

func main() {
	address := os.Getenv("LIFTBRIDGE_ADDRESS")
	var client lift.Client
	steps.Run("connect to "+address, patience, func(context.Context) (err error) {
		client, err = lift.Connect([]string{address})
		return err
	})
	for _, step := range all {
		steps.Run(step.name, patience, func(ctx context.Context) error { return step.run(ctx, client) })
	}
	steps.Run("close", patience, func(context.Context) error { return client.Close() })
	fmt.Println("the Go client", "v2.4.0", "finds what it expects")
}
