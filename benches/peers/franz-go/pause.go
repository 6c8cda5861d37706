package main

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Batches that are acknowledged before the caller is told to stop the leader.
const steadyBatchCount = 100

// pause sends a record every 2 ms to partition 0, once all its replicas are in sync. It prints the leader's id, so that the
// caller can stop that node. When another node acknowledges, it prints the longest time between two acknowledgements, in seconds.
func pause(ctx context.Context) {
	type acknowledgement struct {
		node int32
		at   time.Time
	}
	acknowledged := make(chan acknowledgement, 1000)
	client := connect(kgo.ProducerLinger(0), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		kgo.WithHooks(onBatch(func(node int32) { acknowledged <- acknowledgement{node, time.Now()} })))
	for !isInSync(ctx, client) {
		time.Sleep(100 * time.Millisecond)
	}
	go func() {
		for range time.Tick(2 * time.Millisecond) {
			client.Produce(ctx, &kgo.Record{Value: make([]byte, *valueBytes)}, checkDelivery)
		}
	}()
	var last acknowledgement
	for range steadyBatchCount {
		last = <-acknowledged
	}
	leader := last.node
	fmt.Println(leader)
	var longest time.Duration
	for last.node == leader {
		next := <-acknowledged
		longest, last = max(longest, next.at.Sub(last.at)), next
	}
	fmt.Println(longest.Seconds())
}

func isInSync(ctx context.Context, client *kgo.Client) bool {
	metadata, err := kadm.NewClient(client).Metadata(ctx, *topic)
	partition := metadata.Topics[*topic].Partitions[0]
	return err == nil && len(partition.ISR) > 0 && len(partition.ISR) == len(partition.Replicas)
}
