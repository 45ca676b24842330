// Command flatbuffers uses the five calls that take FlatBuffers (docs/internals/flatbuffers.md), with the code that flatc
// generates. It reads with each format what the other one wrote. The server's address is in LIFTBRIDGE_ADDRESS.
package main

//go:generate flatc --go --gen-object-api --gen-onefile --go-namespace flat -o flat ../../../proto/liftbridge/v1/messages.fbs
//go:generate gofmt -w flat

import (
	"context"
	"fmt"
	"io"
	"os"
	"reflect"
	"time"

	"conformance/flatbuffers/flat"
	"conformance/steps"

	api "github.com/liftbridge-io/liftbridge-api/v2/go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

const (
	stream   = "flat"
	patience = 60 * time.Second
)

// values is what the steps store, in this order.
var values = []string{"by protobuf", "by Publish", "by PublishAsync", "by Append", "by Append too"}

func main() {
	connection, err := grpc.NewClient(os.Getenv("LIFTBRIDGE_ADDRESS"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		steps.Fail("connect", err)
	}
	defer connection.Close()
	run := func(name string, step func(context.Context, *grpc.ClientConn) error) {
		steps.Run("FlatBuffers: "+name, patience, func(ctx context.Context) error { return step(ctx, connection) })
	}
	run("create a stream and publish with protobuf", beginWithProtobuf)
	run("Publish", publish)
	run("PublishAsync", publishAsync)
	run("Append", appendBatch)
	run("Subscribe, beside a subscription with protobuf", subscribe)
	run("Read", read)
	run("a check against a schema, also with the Go client", publishChecked)
	run("no other call", otherCall)
}

// expect compares two lists of values.
func expect(got []any, wanted ...any) error {
	if !reflect.DeepEqual(got, wanted) {
		return fmt.Errorf("got %v, wanted %v", got, wanted)
	}
	return nil
}

func beginWithProtobuf(ctx context.Context, connection *grpc.ClientConn) error {
	client := api.NewAPIClient(connection)
	if _, err := client.CreateStream(ctx, &api.CreateStreamRequest{Name: stream, Subject: "flat.subject"}); err != nil {
		return err
	}
	_, err := client.Publish(ctx, &api.PublishRequest{
		Stream: stream, Key: []byte("key"), Value: []byte(values[0]), Headers: map[string][]byte{"shop": []byte("7")},
	})
	return err
}

func message(stream string, offset int) *flat.PublishRequestT {
	return &flat.PublishRequestT{
		Stream:        stream,
		Key:           []byte("key"),
		Value:         []byte(values[offset]),
		Headers:       []*flat.HeaderT{{Name: "shop", Value: []byte("overridden")}, {Name: "shop", Value: []byte("7")}},
		CorrelationId: stream + "-id",
		AckPolicy:     flat.AckPolicyALL,
	}
}

func expectAck(answer *flat.PublishResponse, offset int64) error {
	ack := answer.Ack(nil).UnPack()
	if ack == nil || ack.ReceptionTimestamp == 0 || ack.CommitTimestamp == 0 {
		return fmt.Errorf("no complete ack: %+v", ack)
	}
	return expect([]any{ack.Stream, ack.PartitionSubject, ack.MsgSubject, ack.Offset, ack.CorrelationId, ack.AckPolicy},
		stream, "flat.subject", "flat.subject", offset, "flat-id", flat.AckPolicyALL)
}

func publish(ctx context.Context, connection *grpc.ClientConn) error {
	var answer flat.PublishResponse
	if err := connection.Invoke(ctx, "/proto.API/Publish", built(message(stream, 1)), &answer, asFlatBuffers); err != nil {
		return err
	}
	return expectAck(&answer, 1)
}

func publishAsync(ctx context.Context, connection *grpc.ClientConn) error {
	answers, err := call(ctx, connection, "/proto.API/PublishAsync", message(stream, 2), message("missing", 2))
	if err != nil {
		return err
	}
	// The answers come in any order.
	byID := map[string]*flat.PublishResponse{}
	for {
		answer := new(flat.PublishResponse)
		if err := answers.RecvMsg(answer); err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		byID[string(answer.CorrelationId())] = answer
	}
	stored, refused := byID["flat-id"], byID["missing-id"].UnPack()
	if stored == nil || refused == nil || refused.AsyncError == nil || refused.AsyncError.Code != flat.PublishAsyncErrorCodeNOT_FOUND {
		return fmt.Errorf("wanted an ack and a refusal, got %+v and %+v", stored.UnPack(), refused)
	}
	return expectAck(stored, 2)
}

func appendBatch(ctx context.Context, connection *grpc.ClientConn) error {
	first := &flat.AppendRequestT{Stream: stream, AckPolicy: flat.AckPolicyALL, Batch: encodeBatch(values[3:]...)}
	answers, err := call(ctx, connection, "/liftbridge.v1.Batches/Append", first)
	if err != nil {
		return err
	}
	var answer flat.AppendResponse
	if err := answers.RecvMsg(&answer); err != nil {
		return err
	}
	end := answers.RecvMsg(new(flat.AppendResponse))
	return expect([]any{answer.BaseOffset(), answer.AppendTime() > 0, answer.Copies(), answer.Synced(), end},
		uint64(3), true, uint32(1), uint32(1), io.EOF)
}

var everything = &flat.SubscribeRequestT{
	Stream: stream, StartPosition: flat.StartPositionEARLIEST, StopPosition: flat.StopPositionSTOP_LATEST,
}

func subscribe(ctx context.Context, connection *grpc.ClientConn) error {
	messages, err := call(ctx, connection, "/proto.API/Subscribe", everything)
	if err != nil {
		return err
	}
	twins, err := api.NewAPIClient(connection).Subscribe(ctx, &api.SubscribeRequest{Stream: stream, StartPosition: api.StartPosition_EARLIEST})
	if err != nil {
		return err
	}
	// The first message is empty. It says that the subscription has started.
	for n, value := range append([]string{""}, values...) {
		// The accessors of a message read from the received bytes.
		var got flat.Message
		if err := messages.RecvMsg(&got); err != nil {
			return err
		}
		twin, err := twins.Recv()
		if err != nil {
			return err
		}
		headers, twinHeaders := map[string]string{}, map[string]string{}
		for i := range got.HeadersLength() {
			var header flat.Header
			got.Headers(&header, i)
			headers[string(header.Name())] = string(header.ValueBytes())
		}
		for name, value := range twin.Headers {
			twinHeaders[name] = string(value)
		}
		if err := expect(
			[]any{got.Offset(), string(got.KeyBytes()), string(got.ValueBytes()), got.Timestamp(), string(got.Stream()), string(got.Subject()), headers},
			twin.Offset, string(twin.Key), string(twin.Value), twin.Timestamp, twin.Stream, twin.Subject, twinHeaders,
		); err != nil {
			return err
		}
		// The messages that were published one by one have a key and a header.
		isSingle := n >= 1 && n <= 3
		if err := expect([]any{string(twin.Value), string(twin.Key) == "key", headers["shop"] == "7"}, value, isSingle, isSingle); err != nil {
			return err
		}
	}
	return expect([]any{status.Code(messages.RecvMsg(new(flat.Message)))}, codes.ResourceExhausted)
}

func read(ctx context.Context, connection *grpc.ClientConn) error {
	answers, err := call(ctx, connection, "/liftbridge.v1.Batches/Read", everything)
	if err != nil {
		return err
	}
	var got []string
	var highWatermark uint64
	for {
		var answer flat.ReadResponse
		if err := answers.RecvMsg(&answer); status.Code(err) == codes.ResourceExhausted {
			// The stop position is reached.
			return expect([]any{got, highWatermark}, values, uint64(len(values)))
		} else if err != nil {
			return err
		}
		highWatermark = answer.HighWatermark()
		for i := range answer.BatchesLength() {
			var batch flat.Batch
			answer.Batches(&batch, i)
			more, err := batchValues(batch.DataBytes())
			if err != nil {
				return err
			}
			got = append(got, more...)
		}
	}
}

func otherCall(ctx context.Context, connection *grpc.ClientConn) error {
	err := connection.Invoke(ctx, "/proto.API/FetchMetadata", built(everything), new(flat.Message), asFlatBuffers)
	return expect([]any{status.Code(err)}, codes.Unimplemented)
}
