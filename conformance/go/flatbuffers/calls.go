package main

import (
	"context"

	flatbuffers "github.com/google/flatbuffers/go"
	"google.golang.org/grpc"
)

// asFlatBuffers makes a call send and receive FlatBuffers. It also sets the content type.
var asFlatBuffers = grpc.ForceCodec(flatbuffers.FlatbuffersCodec{})

// request is any type of the object API that flatc generates.
type request interface {
	Pack(*flatbuffers.Builder) flatbuffers.UOffsetT
}

// built is a request as the codec takes it.
func built(request request) *flatbuffers.Builder {
	builder := flatbuffers.NewBuilder(256)
	builder.Finish(request.Pack(builder))
	return builder
}

// call begins a streaming call, sends the requests and ends the client's side. RecvMsg then gives the answers.
func call(ctx context.Context, connection *grpc.ClientConn, path string, requests ...request) (grpc.ClientStream, error) {
	stream, err := connection.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, path, asFlatBuffers)
	if err != nil {
		return nil, err
	}
	for _, request := range requests {
		if err := stream.SendMsg(built(request)); err != nil {
			return nil, err
		}
	}
	return stream, stream.CloseSend()
}
