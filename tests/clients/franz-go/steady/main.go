// franz-go on its defaults, for tests/chaos/disruption/applications.py, which describes the roles.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var began = time.Now()

func main() {
	if os.Args[3] == "produce" {
		produce(os.Args[2], must(strconv.Atoi(os.Args[4])), must(strconv.Atoi(os.Args[5])))
	} else {
		consume(os.Args[2])
	}
}

func produce(topic string, partitionCount, rate int) {
	client := connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for number := 0; ; number++ {
		time.Sleep(time.Duration(number)*time.Second/time.Duration(rate) - time.Since(began))
		report("sent", number)
		record := &kgo.Record{Topic: topic, Partition: int32(number % partitionCount), Value: fmt.Appendf(nil, "%0100d", number)}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				report("failed", number)
				log.Print(err)
			} else {
				report("acknowledged", number)
			}
		})
	}
}

func consume(topic string) {
	client := connect(kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		fetches.EachRecord(func(record *kgo.Record) { report("consumed", must(strconv.Atoi(string(record.Value)))) })
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	logger := kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.WithLogger(logger))...))
}

func report(event string, number int) {
	fmt.Println(event, number, time.Since(began).Nanoseconds())
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
