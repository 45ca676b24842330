// The application of the failover drill with franz-go. drill/application.py describes its arguments, roles and output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

const (
	partitions = 3
	step       = 500 * time.Millisecond
)

var ctx = context.Background()

func main() {
	go produce("producer")
	go runJob("job")
	go readAssigned("assign")
	go readInGroup("classic")
	go readInGroup("consumer", kgo.ServerSideBalancer())
	work("queue")
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func options(role string, own ...kgo.Opt) []kgo.Opt {
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM(must(os.ReadFile(os.Args[2])))
	return append(own,
		kgo.SeedBrokers(os.Args[1]),
		kgo.ClientID("franz-"+role),
		kgo.DialTLSConfig(&tls.Config{RootCAs: authorities}),
		kgo.SASL(plain.Auth{User: "shop", Pass: "shop-secret"}.AsMechanism()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, func() string {
			return time.Now().Format("15:04:05.000 ") + role + " "
		})))
}

func memberOptions(role string, own ...kgo.Opt) []kgo.Opt {
	return append(options(role, own...),
		kgo.ConsumerGroup("orders-franz-"+role),
		kgo.ConsumeTopics("orders"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DisableAutoCommit(),
		kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(time.Second))
}

func poll(role string, client interface {
	PollFetches(context.Context) kgo.Fetches
}) []*kgo.Record {
	fetches := client.PollFetches(ctx)
	fetches.EachError(func(_ string, _ int32, err error) { fmt.Println(role, "error", err) })
	return fetches.Records()
}

func show(role string, records []*kgo.Record) {
	for _, it := range records {
		fmt.Println(role, "got", it.Partition, it.Offset, string(it.Value))
	}
}

func produce(role string) {
	client := must(kgo.NewClient(options(role)...))
	var number int32
	for range time.Tick(step) {
		if _, err := os.Stat(os.Args[3]); err == nil {
			fmt.Println(role, "paused")
			continue
		}
		value := fmt.Sprint("franz-", number)
		fmt.Println(role, "sent", value)
		record := &kgo.Record{Topic: "orders", Partition: number % partitions, Value: []byte(value)}
		client.Produce(ctx, record, func(it *kgo.Record, err error) {
			if err != nil {
				fmt.Println(role, "failed", value, err)
				return
			}
			fmt.Println(role, "acked", it.Partition, it.Offset, value)
		})
		number++
	}
}

// In franz-go, the producer and the consumer of a job are one client, so they are opened anew together.
func runJob(role string) {
	for {
		all := memberOptions(role, kgo.TransactionalID("orders-franz"), kgo.TransactionTimeout(10*time.Second))
		session := must(kgo.NewGroupTransactSession(all...))
		var err error
		for err == nil {
			err = copyOnce(role, session)
			time.Sleep(step)
		}
		fmt.Println(role, "reopened", err)
		session.Close()
	}
}

func copyOnce(role string, session *kgo.GroupTransactSession) error {
	records := poll(role, session)
	if err := session.Begin(); err != nil {
		return err
	}
	var results []*kgo.Record
	for _, it := range records {
		result := &kgo.Record{Topic: "orders.results", Partition: it.Partition, Key: []byte("franz"), Value: it.Value}
		results = append(results, result)
	}
	end := kgo.TryCommit
	if err := session.ProduceSync(ctx, results...).FirstErr(); err != nil {
		fmt.Println(role, "error", err)
		end = kgo.TryAbort
	}
	isCommitted, err := session.End(ctx, end)
	if isCommitted {
		show(role, records)
	}
	return err
}

func readAssigned(role string) {
	starts := map[int32]kgo.Offset{}
	for partition := range int32(partitions) {
		starts[partition] = kgo.NewOffset().At(0)
	}
	assigned := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"orders": starts})
	client := must(kgo.NewClient(options(role, assigned)...))
	for {
		show(role, poll(role, client))
	}
}

func readInGroup(role string, own ...kgo.Opt) {
	client := must(kgo.NewClient(memberOptions(role, own...)...))
	for range time.Tick(step) {
		records := poll(role, client)
		show(role, records)
		if err := client.CommitRecords(ctx, records...); err != nil {
			fmt.Println(role, "error", err)
			continue
		}
		for _, it := range records {
			fmt.Println(role, "committed", it.Partition, it.Offset+1)
		}
	}
}

func work(role string) {
	noteAcks := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		for _, it := range results {
			if it.Err != nil {
				fmt.Println(role, "error", it.Err)
			}
		}
	})
	all := options(role, kgo.ShareGroup("orders-franz-queue"), kgo.ConsumeTopics("orders"), noteAcks)
	client := must(kgo.NewClient(all...))
	for {
		records := poll(role, client)
		show(role, records)
		time.Sleep(step)
		for _, it := range records {
			it.Ack(kgo.AckAccept)
		}
		if err := client.FlushAcks(ctx); err != nil {
			fmt.Println(role, "error", err)
		}
	}
}
