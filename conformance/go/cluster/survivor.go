package main

import (
	"context"
	"fmt"
	"syscall"
	"time"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
)

// keptOnce is the prefix of streams with one replica each, enough for every server to lead one.
const keptOnce = "kept-once-"

// describePartitions has the client describe every partition while a server that keeps replicas of them is gone.
func (c *crew) describePartitions(ctx context.Context) error {
	for name, partitions := range streams {
		for number := range partitions {
			partition, err := c.client.FetchPartitionMetadata(ctx, name, number)
			if err != nil {
				return fmt.Errorf("partition %d of `%s` is not described: %w", number, name, err)
			}
			if len(partition.Replicas()) != len(c.servers) {
				return fmt.Errorf("partition %d of `%s` has %d replicas", number, name, len(partition.Replicas()))
			}
		}
	}
	return nil
}

// useSurvivor kills all servers but one. A new client has to connect to that one, and to publish to and read the
// streams that it leads. Streams of the other servers give errors.
func (c *crew) useSurvivor(ctx context.Context) error {
	names := make([]string, 0, 2*len(c.servers))
	for number := range 2 * len(c.servers) {
		names = append(names, fmt.Sprint(keptOnce, number))
		if err := c.client.CreateStream(ctx, names[number], names[number]); err != nil {
			return err
		}
	}
	if err := c.killOthers(ctx); err != nil {
		return err
	}
	client, err := lift.Connect(addresses(c.servers))
	if err != nil {
		return fmt.Errorf("no new client can connect: %w", err)
	}
	defer client.Close()
	metadata, err := client.FetchMetadata(ctx)
	if err != nil {
		return err
	}
	led := 0
	for _, name := range names {
		if metadata.GetStream(name).GetPartition(0).Leader() != nil {
			led++
			if err := publishAndRead(ctx, client, name); err != nil {
				return fmt.Errorf("`%s` is led by the server that is left: %w", name, err)
			}
		} else if err := publishAndRead(ctx, client, name); err == nil {
			return fmt.Errorf("`%s` was read, though its server is gone", name)
		}
	}
	if led == 0 || led == len(names) {
		return fmt.Errorf("the server that is left leads %d of %d streams", led, len(names))
	}
	return nil
}

// killOthers kills all servers but the first, and waits until that one names no others.
func (c *crew) killOthers(ctx context.Context) error {
	for _, server := range c.servers[1:] {
		if err := syscall.Kill(server.process, syscall.SIGKILL); err != nil {
			return err
		}
	}
	c.servers = c.servers[:1]
	for ; ; time.Sleep(100 * time.Millisecond) {
		metadata, err := c.metadata(ctx)
		if err != nil {
			return fmt.Errorf("the server that is left still names others: %w", err)
		}
		if len(metadata.GetBrokers()) == 1 {
			return nil
		}
	}
}

// publishAndRead stores one message and reads it from any in-sync replica.
func publishAndRead(ctx context.Context, client lift.Client, stream string) error {
	read := make(chan error, 1)
	handler := func(_ *lift.Message, err error) {
		select {
		case read <- err:
		default:
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := client.Subscribe(ctx, stream, handler, lift.StartAtEarliestReceived(), lift.ReadISRReplica()); err != nil {
		return err
	}
	if _, err := client.Publish(ctx, stream, []byte("still there")); err != nil {
		return err
	}
	select {
	case err := <-read:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
