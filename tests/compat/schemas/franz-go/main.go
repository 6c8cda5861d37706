// franz-go's pkg/sr, as a client of exchange.py. The package has no codecs, so they are built from the registry's texts.
package main

import (
	"context"
	"encoding/json"
	"os"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

type job struct {
	Topic, Schema string
	Format        sr.SchemaType
	Message       protoreflect.FullName
	References    []struct{ Name, Subject, Schema string }
	Records       []json.RawMessage
}

type address struct {
	City  string `avro:"city" json:"city"`
	Floor *int32 `avro:"floor" json:"floor"`
}

type order struct {
	ID     int64            `avro:"id" json:"id"`
	Total  float64          `avro:"total" json:"total"`
	IsPaid bool             `avro:"is_paid" json:"is_paid"`
	State  string           `avro:"state" json:"state"`
	Counts map[string]int32 `avro:"counts" json:"counts"`
	Sender address          `avro:"sender" json:"sender"`
	Stops  []address        `avro:"stops" json:"stops"`
}

var (
	ctx      = context.Background()
	registry = must(sr.NewClient(sr.URLs(os.Getenv("SR_URL"))))
	header   sr.ConfluentHeader
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func referenced(reference sr.SchemaReference) string {
	return must(registry.SchemaByVersion(ctx, reference.Subject, reference.Version)).Schema.Schema
}

// avroType returns the schema, and an empty value for its records.
func avroType(schema sr.Schema) (avro.Schema, any) {
	cache := &avro.SchemaCache{}
	for _, reference := range schema.References {
		must(avro.ParseWithCache(referenced(reference), "", cache))
	}
	parsed := must(avro.ParseWithCache(schema.Schema, "", cache))
	if parsed.(avro.NamedSchema).Name() == "Order" {
		return parsed, &order{Counts: map[string]int32{}, Stops: []address{}}
	}
	return parsed, &address{}
}

func messages(schema sr.Schema) protoreflect.MessageDescriptors {
	files := map[string]string{"root.proto": schema.Schema}
	for _, reference := range schema.References {
		files[reference.Name] = referenced(reference)
	}
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(files)}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(resolver)}
	return must(compiler.Compile(ctx, "root.proto"))[0].Messages()
}

func encode(registered sr.SubjectSchema, message protoreflect.FullName, record []byte) []byte {
	var index []int
	switch registered.Type {
	case sr.TypeAvro:
		schema, value := avroType(registered.Schema)
		check(json.Unmarshal(record, value))
		record = must(avro.Marshal(schema, value))
	case sr.TypeProtobuf:
		descriptor := messages(registered.Schema).ByName(message.Name())
		value := dynamicpb.NewMessage(descriptor)
		check(protojson.Unmarshal(record, value))
		index, record = []int{descriptor.Index()}, must(proto.Marshal(value))
	}
	return append(must(header.AppendEncode(nil, registered.ID, index)), record...)
}

func decode(record []byte) json.RawMessage {
	id, payload, err := header.DecodeID(record)
	check(err)
	switch schema := must(registry.SchemaByID(ctx, id)); schema.Type {
	case sr.TypeAvro:
		parsed, value := avroType(schema)
		check(avro.Unmarshal(parsed, payload, value))
		return must(json.Marshal(value))
	case sr.TypeProtobuf:
		index, payload, err := header.DecodeIndex(payload, 1)
		check(err)
		value := dynamicpb.NewMessage(messages(schema).Get(index[0]))
		check(proto.Unmarshal(payload, value))
		return must(protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(value))
	}
	return payload
}

func write(client *kgo.Client, jobs []job) {
	for _, job := range jobs {
		schema := sr.Schema{Schema: job.Schema, Type: job.Format}
		for _, reference := range job.References {
			version := must(registry.CreateSchema(ctx, reference.Subject, sr.Schema{Schema: reference.Schema, Type: job.Format})).Version
			schema.References = append(schema.References, sr.SchemaReference{Name: reference.Name, Subject: reference.Subject, Version: version})
		}
		registered := must(registry.CreateSchema(ctx, job.Topic+"-value", schema))
		for _, record := range job.Records {
			check(client.ProduceSync(ctx, &kgo.Record{Topic: job.Topic, Value: encode(registered, job.Message, record)}).FirstErr())
		}
	}
}

func read(client *kgo.Client, jobs []job) {
	var topics []string
	missing, records := 0, map[string][]json.RawMessage{}
	for _, job := range jobs {
		topics, missing = append(topics, job.Topic), missing+len(job.Records)
	}
	client.AddConsumeTopics(topics...)
	for missing > 0 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		for _, record := range fetches.Records() {
			records[record.Topic] = append(records[record.Topic], decode(record.Value))
			missing--
		}
	}
	check(json.NewEncoder(os.Stdout).Encode(records))
}

func main() {
	var jobs []job
	check(json.NewDecoder(os.Stdin).Decode(&jobs))
	// KafkaJS has no Snappy.
	client := must(kgo.NewClient(kgo.SeedBrokers(os.Getenv("BROKERS")), kgo.ProducerBatchCompression(kgo.NoCompression())))
	defer client.Close()
	map[string]func(*kgo.Client, []job){"write": write, "read": read}[os.Args[1]](client, jobs)
}
