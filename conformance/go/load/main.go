// Command load publishes to a stream through the unchanged Go client until it is killed. It sends one message at a time
// under ALL, retries until it is acknowledged, and prints each outcome. A message's content follows from its number.
// tests/src/cluster_test/message_id.rs has the same rule and checks it.
package main

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"strconv"
	"strings"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

const (
	// keys each publisher uses in turn.
	keys = 5
	// patience is how long an ack is waited for.
	patience = time.Second
	// pause is the time from one message to the next.
	pause = 10 * time.Millisecond
)

func main() {
	if len(os.Args) != 5 {
		fmt.Fprintln(os.Stderr, "usage: load ADDRESSES STREAM PARTITIONS PUBLISHER")
		os.Exit(2)
	}
	addresses, stream, publisher := strings.Split(os.Args[1], ","), os.Args[2], os.Args[4]
	partitions, err := strconv.ParseUint(os.Args[3], 10, 31)
	if err != nil || partitions == 0 {
		fmt.Fprintln(os.Stderr, "PARTITIONS is how many the stream has")
		os.Exit(2)
	}
	client, err := lift.Connect(addresses)
	if err != nil {
		fmt.Fprintln(os.Stderr, "connect:", err)
		os.Exit(1)
	}
	for sequence := uint32(0); ; sequence++ {
		for attempt := 0; !publish(client, stream, uint32(partitions), publisher, sequence, attempt); attempt++ {
			time.Sleep(2 * pause)
		}
		time.Sleep(pause)
	}
}

// publish sends one message, prints the outcome, and returns whether it was acknowledged.
//
// The request names the partition, so a message in another partition is a server's fault.
func publish(client lift.Client, stream string, partitions uint32, publisher string, sequence uint32, attempt int) bool {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	key := fmt.Sprintf("%s-%d", publisher, sequence%keys)
	filler := bytes.Repeat([]byte{byte('a' + sequence%26)}, int(64+sequence*37%448))
	value := append(fmt.Appendf(nil, "%s/%d/%d ", publisher, sequence, attempt), filler...)
	sent := time.Now()
	partition := int32(crc32.ChecksumIEEE([]byte(key)) % partitions)
	ack, err := client.Publish(ctx, stream, value, lift.Key([]byte(key)), lift.ToPartition(partition), lift.AckPolicyAll())
	if err != nil {
		fmt.Println("failed", strings.ReplaceAll(err.Error(), "\n", " "))
		return false
	}
	fmt.Println("acked", sequence, attempt, ack.Offset(), time.Since(sent).Microseconds())
	return true
}
