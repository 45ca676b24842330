// Encodes values as Confluent's serializer does: a zero byte, the schema's id, and then Avro.

package main

import (
	"context"

	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"
)

var header sr.ConfluentHeader

// encode and decode ask the registry each time. A busy service should cache the answers.
func encode(ctx context.Context, registry *sr.Client, subject, text string, v any) ([]byte, error) {
	schema, err := avro.Parse(text)
	if err != nil {
		return nil, err
	}
	// A schema that is registered again keeps its id.
	registered, err := registry.CreateSchema(ctx, subject, sr.Schema{Schema: text})
	if err != nil {
		return nil, err
	}
	value, err := header.AppendEncode(nil, registered.ID, nil)
	if err != nil {
		return nil, err
	}
	return schema.AppendEncode(value, v)
}

func decode(ctx context.Context, registry *sr.Client, value []byte, v any) error {
	id, body, err := header.DecodeID(value)
	if err != nil {
		return err
	}
	text, err := registry.SchemaTextByID(ctx, id)
	if err != nil {
		return err
	}
	schema, err := avro.Parse(text)
	if err != nil {
		return err
	}
	_, err = schema.Decode(body, v)
	return err
}
