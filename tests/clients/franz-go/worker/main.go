// franz-go for tests/chaos/parts/key_order/workers.py, which describes the arguments and the output.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var outcomes = map[string]kgo.AckStatus{"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject}

func main() {
	brokers, topic, group, mode := strings.Split(os.Args[1], ","), os.Args[2], os.Args[3], os.Args[4]
	membership := kgo.ShareGroup(group)
	if mode == "consumer" {
		membership = kgo.ConsumerGroup(group)
	}

	for number := range must(strconv.Atoi(os.Args[5])) {
		client := must(kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumeTopics(topic), membership))
		go run(client, number, mode == "explicit", must(time.ParseDuration(os.Args[6]+"ms")))
	}
	select {}
}

func run(client *kgo.Client, number int, isExplicit bool, workTime time.Duration) {
	for {
		fetches := client.PollFetches(context.Background())
		at, records := time.Now(), fetches.Records()
		fetches.EachError(func(_ string, partition int32, err error) { log.Println(partition, err) })
		var lines strings.Builder
		for _, record := range records {
			lines.WriteString(line(at, number, "got", record))
		}
		fmt.Print(lines.String())

		for _, record := range records {
			time.Sleep(workTime)
			outcome := "accept"
			if plan := record.Value[0]; isExplicit && plan == 'r' {
				outcome = "reject"
			} else if isExplicit && record.DeliveryCount() <= int32(plan-'0') {
				outcome = "release"
			}
			fmt.Print(line(time.Now(), number, outcome, record))
			if isExplicit {
				record.Ack(outcomes[outcome])
			}
		}

		if isExplicit && len(records) > 0 {
			must(0, client.FlushAcks(context.Background()))
			fmt.Println(time.Now().UnixMicro(), number, "committed")
		}
	}
}

func line(at time.Time, number int, event string, record *kgo.Record) string {
	return fmt.Sprintln(at.UnixMicro(), number, event, record.Partition, record.Offset, cmp.Or(string(record.Key), "-"), string(record.Value))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
