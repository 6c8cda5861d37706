// franz-go, for tests/chaos/parts/disruptions/applications.py, which describes the roles.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"thalweg/clients/record/steady"

	"github.com/twmb/franz-go/pkg/kgo"
)

var began = time.Now()

// A timeout is written as in Go.
var setting = regexp.MustCompile(`^kgo\.(\w+)\((\d+)\*time\.Second\)$`)
var timeouts = map[string]func(time.Duration) kgo.Opt{
	"DialTimeout":            kgo.DialTimeout,
	"MetadataMinAge":         kgo.MetadataMinAge,
	"ProduceRequestTimeout":  func(limit time.Duration) kgo.Opt { return kgo.ProduceRequestTimeout(limit) },
	"RequestTimeoutOverhead": kgo.RequestTimeoutOverhead,
}

func main() {
	if os.Args[3] == "produce" {
		produce(os.Args[2], must(strconv.Atoi(os.Args[4])), must(strconv.Atoi(os.Args[5])), must(strconv.Atoi(os.Args[6])))
	} else {
		consume(os.Args[2])
	}
}

func produce(topic string, partitionCount, rate, first int) {
	client := connect(os.Args[7:], kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for number := first; ; number++ {
		time.Sleep(time.Duration(number-first)*time.Second/time.Duration(rate) - time.Since(began))
		steady.Report("sent", number)
		record := &kgo.Record{Topic: topic, Partition: int32(number % partitionCount), Value: fmt.Appendf(nil, "%0100d", number)}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				steady.Report("failed", number)
				log.Print(err)
			} else {
				steady.Report("acknowledged", number)
			}
		})
	}
}

func consume(topic string) {
	options := []kgo.Opt{kgo.ConsumerGroup(steady.Group()), kgo.ConsumeTopics(topic)}
	if steady.Setting("group.protocol") == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	if id := steady.Setting("group.instance.id"); id != "" {
		options = append(options, kgo.InstanceID(id))
	}
	client := connect(nil, options...)
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(record *kgo.Record) { steady.Handle(record.Value) })
	}
}

func connect(settings []string, options ...kgo.Opt) *kgo.Client {
	for _, text := range settings {
		parts := setting.FindStringSubmatch(text)
		options = append(options, timeouts[parts[1]](time.Duration(must(strconv.Atoi(parts[2])))*time.Second))
	}
	logger := kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.WithLogger(logger))...))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
