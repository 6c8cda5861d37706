// Loads for thalweg-bench from the franz-go client and RabbitMQ's Go client. Each command prints its figures on one line, or fails.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	broker        = flag.String("broker", "", "host:port (required)")
	topic         = flag.String("topic", "", "the topic (required)")
	replicaCount  = flag.Int("replicas", 1, "replicas of a new topic")
	producerCount = flag.Int("producers", 1, "transactions: concurrent producers")
	duration      = flag.Duration("duration", time.Second, "stock, transactions: how long to measure")
	recordCount   = flag.Int64("records", 2000, "records in the queue")
	valueBytes    = flag.Int("value-bytes", 100, "the size of a value")
	readTopic     = flag.String("read-topic", "", "soak: the topic whose oldest records are read")
	topicSettings = map[string]*string{}
)

func main() {
	flag.Func("set", "create, soak: key=value, a setting of new topics; may be repeated", func(setting string) error {
		key, value, _ := strings.Cut(setting, "=")
		topicSettings[key] = &value
		return nil
	})
	flag.Parse()
	commands := map[string]func(context.Context){
		"transactions": transactions, "create": create, "stock": stock, "remove": remove, "soak": soak,
		"share-queue": shareQueue, "amqp-queue": amqpQueue,
	}
	command := commands[flag.Arg(0)]
	if command == nil || *broker == "" || *topic == "" {
		log.Fatal("usage: -broker HOST:PORT -topic NAME [flags] create|stock|remove|soak|transactions|share-queue|amqp-queue")
	}
	limit := 90*time.Second + *lead + *duration*time.Duration(*windowCount)
	time.AfterFunc(limit, func() { log.Fatalf("not finished within %v", limit) })
	command(context.Background())
}

func connect(options ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{
		kgo.SeedBrokers(*broker),
		kgo.DefaultProduceTopic(*topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		// Finds the leaders of a new topic sooner.
		kgo.MetadataMinAge(100 * time.Millisecond),
	}
	return must(kgo.NewClient(slices.Concat(common, tlsOptions(), options)...))
}

func createTopic(ctx context.Context, partitionCount int32) {
	client := connect()
	defer client.Close()
	must(kadm.NewClient(client).CreateTopic(ctx, partitionCount, int16(*replicaCount), nil, *topic))
}

// consume passes committed records to visit until it has seen count of them.
func consume(ctx context.Context, count int64, visit func(*kgo.Record)) {
	client := connect(kgo.ConsumeTopics(*topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	defer client.Close()
	var seen int64
	for seen < count {
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		fetches := client.PollFetches(limited)
		cancel()
		if errors.Is(fetches.Err(), context.DeadlineExceeded) {
			break
		}
		check(fetches.Err())
		fetches.EachRecord(visit)
		seen += int64(fetches.NumRecords())
	}
	if seen != count {
		log.Fatalf("read %d records, expected %d", seen, count)
	}
}

// onBatch is a hook that is called for each acknowledged batch.
type onBatch func()

func (f onBatch) OnProduceBatchWritten(kgo.BrokerMetadata, string, int32, kgo.ProduceBatchMetrics) {
	f()
}

// percentileMs is NaN if there are no times.
func percentileMs(times []time.Duration, percent float64) float64 {
	if len(times) == 0 {
		return math.NaN()
	}
	slices.Sort(times)
	return times[int(float64(len(times))*percent/100)].Seconds() * 1000
}

func checkDelivery(_ *kgo.Record, err error) {
	check(err)
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
