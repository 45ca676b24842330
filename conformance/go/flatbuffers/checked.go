package main

import (
	"context"
	"fmt"
	"strings"

	"conformance/flatbuffers/flat"

	lift "github.com/liftbridge-io/go-liftbridge/v2"
	"google.golang.org/grpc"
)

// The stream `checked` takes Avro records with the schema 1, which has a zip and a count.
const (
	fitting = "\x00\x00\x00\x00\x01\x02a\x06"
	cutOff  = "\x00\x00\x00\x00\x01\x02a"
)

// publishChecked sends a wrong message and then a good one, as FlatBuffers and with the unchanged Go client.
func publishChecked(ctx context.Context, connection *grpc.ClientConn) error {
	client, err := lift.Connect([]string{connection.Target()})
	if err != nil {
		return err
	}
	defer client.Close()
	byFlatBuffers := func(value string) (int64, error) {
		var answer flat.PublishResponse
		request := &flat.PublishRequestT{Stream: "checked", Value: []byte(value), AckPolicy: flat.AckPolicyALL}
		if err := connection.Invoke(ctx, "/proto.API/Publish", built(request), &answer, asFlatBuffers); err != nil {
			return 0, err
		}
		return answer.Ack(nil).Offset(), nil
	}
	byClient := func(value string) (int64, error) {
		ack, err := client.Publish(ctx, "checked", []byte(value), lift.AckPolicyAll())
		if err != nil {
			return 0, err
		}
		return ack.Offset(), nil
	}
	for stored, send := range []func(string) (int64, error){byFlatBuffers, byClient} {
		if _, err := send(cutOff); err == nil || !strings.Contains(err.Error(), "field `count`") {
			return fmt.Errorf("wanted a refusal that names the field, got %v", err)
		}
		if offset, err := send(fitting); err != nil || offset != int64(stored) {
			return fmt.Errorf("wanted offset %d, got %d and %v", stored, offset, err)
		}
	}
	return nil
}
