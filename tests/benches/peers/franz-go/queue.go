package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	workerCount         = 8
	queuePartitionCount = 4
	// The default of a share consumer's fetch.
	prefetchCount = 500
	// Three heartbeat intervals, in which the workers get their partitions.
	joinTime = 3 * time.Second
)

// shareQueue fills a topic and prints how many jobs a second a share group acknowledges.
func shareQueue(ctx context.Context) {
	createTopic(ctx, queuePartitionCount)
	producer := connect(kgo.ProducerBatchMaxBytes(16 << 10))
	defer producer.Close()
	startAtEarliest(ctx, producer)
	for id := range *recordCount {
		producer.Produce(ctx, &kgo.Record{Partition: int32(id % queuePartitionCount), Value: job(id)}, checkDelivery)
	}
	check(producer.Flush(ctx))

	checkAcks := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
		for _, result := range results {
			check(result.Err)
		}
	})
	var clients [workerCount]*kgo.Client
	for i := range clients {
		// The last acknowledgements wait for the fetch before them.
		clients[i] = connect(kgo.ShareGroup(*topic), kgo.ConsumeTopics(*topic), kgo.FetchMaxWait(20*time.Millisecond), checkAcks)
	}
	time.Sleep(joinTime)
	drain(ctx, func(running context.Context, worker int, process func([]byte)) {
		client := clients[worker]
		for running.Err() == nil {
			fetches := client.PollFetches(running)
			if running.Err() == nil {
				check(fetches.Err())
			}
			fetches.EachRecord(func(record *kgo.Record) { process(record.Value) })
			client.MarkAcks(kgo.AckAccept)
		}
		check(client.FlushAcks(ctx))
	})
	for _, client := range clients {
		client.Close()
	}
	must(kadm.NewClient(producer).DeleteTopic(ctx, *topic))
}

func startAtEarliest(ctx context.Context, client *kgo.Client) {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: *topic,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: kmsg.StringPtr("earliest")}},
	}}
	check(kerr.ErrorForCode(must(request.RequestWith(ctx, client)).Resources[0].ErrorCode))
}

// amqpQueue does the same with a durable RabbitMQ queue.
func amqpQueue(ctx context.Context) {
	open := func() *amqp.Channel { return must(must(amqp.Dial("amqp://guest:guest@" + *broker)).Channel()) }
	producer := open()
	waiting := func() int64 {
		return int64(must(producer.QueueDeclare(*topic, true, false, false, false, nil)).Messages)
	}
	waiting()
	check(producer.Confirm(false))
	var last *amqp.DeferredConfirmation
	for id := range *recordCount {
		last = must(producer.PublishWithDeferredConfirm("", *topic, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: job(id)}))
	}
	if !last.Wait() {
		log.Fatal("the last job was refused")
	}
	var channels [workerCount]*amqp.Channel
	for i := range channels {
		channels[i] = open()
		check(channels[i].Qos(prefetchCount, 0, false))
	}
	drain(ctx, func(running context.Context, worker int, process func([]byte)) {
		channel := channels[worker]
		deliveries := must(channel.Consume(*topic, "", false, false, false, false, nil))
		for {
			select {
			case delivery := <-deliveries:
				process(delivery.Body)
				if delivery.DeliveryTag%(prefetchCount/2) == 0 {
					check(delivery.Ack(true))
				}
			case <-running.Done():
				// Tag 0 acknowledges everything, and closing waits for the broker.
				check(channel.Ack(0, true))
				check(channel.Close())
				return
			}
		}
	})
	if left := waiting(); left != 0 {
		log.Fatalf("%d jobs were not acknowledged", left)
	}
}

// drain runs the workers until each job was processed exactly once, and prints the jobs a second.
func drain(ctx context.Context, work func(running context.Context, worker int, process func([]byte))) {
	running, stop := context.WithCancel(ctx)
	defer stop()
	seen := make([]atomic.Bool, *recordCount)
	var count atomic.Int64
	process := func(value []byte) {
		if id := binary.BigEndian.Uint64(value); seen[id].Swap(true) {
			log.Fatalf("job %d was delivered twice", id)
		}
		if count.Add(1) == *recordCount {
			stop()
		}
	}
	started := time.Now()
	var workers sync.WaitGroup
	for worker := range workerCount {
		workers.Go(func() { work(running, worker, process) })
	}
	workers.Wait()
	fmt.Println(float64(*recordCount) / time.Since(started).Seconds())
}

func job(id int64) []byte {
	value := make([]byte, *valueBytes)
	binary.BigEndian.PutUint64(value, uint64(id))
	return value
}
