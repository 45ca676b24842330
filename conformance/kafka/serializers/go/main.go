// Does the tasks that `../__init__.py` describes with Confluent's Go serializers.
package main

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/jhump/protoreflect/desc"
)

type task struct {
	Action, URL, Topic, Kind, Files string
	Register, Normalize, Latest     bool
	Messages                        []message
}

type message struct {
	Name    string
	Content json.RawMessage
}

// Order is the value for Avro and JSON Schema. The serializers derive their schemas from it.
type Order struct {
	ID     int32             `avro:"id" json:"id"`
	Weight float64           `avro:"weight" json:"weight"`
	Paid   bool              `avro:"paid" json:"paid"`
	Labels map[string]string `avro:"labels" json:"labels"`
	Items  []Item            `avro:"items" json:"items"`
}

type Item struct {
	Title string `avro:"title" json:"title"`
}

// described stands in for generated code, whose descriptor the serializer finds by the message's name.
type described struct{ *dynamicpb.Message }

func (it described) GetMessageDescriptor() *desc.MessageDescriptor {
	return must(desc.WrapMessage(it.Descriptor()))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func (t task) newMessage(name string) proto.Message {
	var files descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(must(hex.DecodeString(t.Files)), &files))
	found := must(must(protodesc.NewFiles(&files)).FindDescriptorByName(protoreflect.FullName(name)))
	return described{dynamicpb.NewMessage(found.(protoreflect.MessageDescriptor))}
}

func (t task) serializer(client schemaregistry.Client) (serde.Serializer, error) {
	config := *serde.NewSerializerConfig()
	config.AutoRegisterSchemas, config.NormalizeSchemas, config.UseLatestVersion = t.Register, t.Normalize, t.Latest
	switch t.Kind {
	case "AVRO":
		return avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: config})
	case "JSON":
		return jsonschema.NewSerializer(client, serde.ValueSerde, &jsonschema.SerializerConfig{SerializerConfig: config})
	default:
		return protobuf.NewSerializer(client, serde.ValueSerde, &protobuf.SerializerConfig{SerializerConfig: config})
	}
}

func (t task) write(client schemaregistry.Client, it message) any {
	var value any = &Order{}
	if t.Kind == "PROTOBUF" {
		value = t.newMessage(it.Name)
		check(protojson.Unmarshal(it.Content, value.(proto.Message)))
	} else {
		check(json.Unmarshal(it.Content, value))
	}
	return hex.EncodeToString(must(must(t.serializer(client)).Serialize(t.Topic, value)))
}

func (t task) read(client schemaregistry.Client, it message) any {
	var text string
	check(json.Unmarshal(it.Content, &text))
	payload := must(hex.DecodeString(text))
	var value map[string]any
	switch t.Kind {
	case "AVRO":
		reader := must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
		check(reader.DeserializeInto(t.Topic, payload, &value))
	case "JSON":
		reader := must(jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig()))
		check(reader.DeserializeInto(t.Topic, payload, &value))
	default:
		reader := must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		reader.MessageFactory = func(_, name string) (any, error) { return t.newMessage(name), nil }
		return json.RawMessage(must(protojson.Marshal(must(reader.Deserialize(t.Topic, payload)).(proto.Message))))
	}
	return value
}

func (t task) outcome(client schemaregistry.Client, it message) (result map[string]any) {
	// The library panics too, at an index that is out of range.
	defer func() {
		if failure := recover(); failure != nil {
			result = map[string]any{"error": fmt.Sprint(failure)}
		}
	}()
	if t.Action == "write" {
		return map[string]any{"content": t.write(client, it)}
	}
	return map[string]any{"content": t.read(client, it)}
}

func main() {
	for tasks := json.NewDecoder(os.Stdin); tasks.More(); {
		var t task
		check(tasks.Decode(&t))
		client := must(schemaregistry.NewClient(schemaregistry.NewConfig(t.URL)))
		outcomes := []any{}
		for _, it := range t.Messages {
			outcomes = append(outcomes, t.outcome(client, it))
		}
		check(client.Close())
		check(json.NewEncoder(os.Stdout).Encode(outcomes))
	}
}
