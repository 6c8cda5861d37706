package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// soak runs transactions, a queue, short-lived topics and reads of the oldest records of -read-topic, all at a steady pace.
// After each window it prints how many records or topics each finished. It fails if one finished none.
func soak(ctx context.Context) {
	createTopic(ctx, partitionCount)
	startAtEarliest(ctx, connect())
	go writeTransactions(ctx)
	loads := []func(context.Context, *atomic.Int64){readCommitted, workJobs, churnTopics, readOldRecords}
	counts := make([]atomic.Int64, len(loads))
	for i, load := range loads {
		go load(ctx, &counts[i])
	}
	for range *windowCount {
		time.Sleep(*duration)
		var line []any
		for i := range counts {
			count := counts[i].Swap(0)
			if count == 0 {
				log.Fatalf("load %d made no progress in %v", i+1, *duration)
			}
			line = append(line, count)
		}
		fmt.Println(line...)
	}
}

// Committed records count up from 0. Every fifth transaction aborts, and the next one repeats its numbers.
func writeTransactions(ctx context.Context) {
	client := connect(kgo.TransactionalID(*topic))
	var next int64
	for round := 1; ; round++ {
		check(client.BeginTransaction())
		for id := next; id < next+recordsPerTransaction; id++ {
			client.Produce(ctx, &kgo.Record{Partition: int32(id % partitionCount), Value: job(id)}, checkDelivery)
		}
		check(client.Flush(ctx))
		commits := round%5 != 0
		check(client.EndTransaction(ctx, kgo.TransactionEndTry(commits)))
		if commits {
			next += recordsPerTransaction
		}
		time.Sleep(250 * time.Millisecond)
	}
}

// readCommitted fails at a record that is missing, repeated or aborted.
func readCommitted(ctx context.Context, count *atomic.Int64) {
	client := connect(kgo.ConsumerGroup(*topic+"-reader"), kgo.ConsumeTopics(*topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var seen [partitionCount]uint64
	for {
		for _, record := range poll(ctx, client) {
			id, expected := binary.BigEndian.Uint64(record.Value), seen[record.Partition]*partitionCount+uint64(record.Partition)
			if id != expected {
				log.Fatalf("offset %d has record %d, expected %d", record.Offset, id, expected)
			}
			seen[record.Partition]++
			count.Add(1)
		}
	}
}

// workJobs releases one job in ten at its first delivery.
func workJobs(ctx context.Context, count *atomic.Int64) {
	client := connect(kgo.ShareGroup(*topic), kgo.ConsumeTopics(*topic))
	for {
		for _, record := range poll(ctx, client) {
			if record.DeliveryCount() == 1 && binary.BigEndian.Uint64(record.Value)%10 == 0 {
				record.Ack(kgo.AckRelease)
			} else {
				record.Ack(kgo.AckAccept)
				count.Add(1)
			}
		}
	}
}

// Each topic has a producer, a consumer group and connections of its own.
func churnTopics(ctx context.Context, count *atomic.Int64) {
	const partitions = 4
	admin := kadm.NewClient(connect())
	admin.SetTimeoutMillis(120_000)
	for number := 0; ; number++ {
		name := fmt.Sprintf("%s-%d", *topic, number)
		must(admin.CreateTopic(ctx, partitions, int16(*replicaCount), topicSettings, name))
		client := connect(kgo.ConsumerGroup(name), kgo.ConsumeTopics(name), kgo.UnknownTopicRetries(-1))
		for partition := range int32(partitions) {
			client.Produce(ctx, &kgo.Record{Topic: name, Partition: partition, Value: job(0)}, checkDelivery)
		}
		check(client.Flush(ctx))
		for seen := 0; seen < partitions; {
			seen += len(poll(ctx, client))
		}
		check(client.CommitUncommittedOffsets(ctx))
		client.Close()
		must(admin.DeleteGroups(ctx, name))
		must(admin.DeleteTopic(ctx, name))
		count.Add(1)
	}
}

// In a tiered topic, the oldest records come from the bucket.
func readOldRecords(ctx context.Context, count *atomic.Int64) {
	for {
		client := connect(kgo.ConsumeTopics(*readTopic))
		count.Add(int64(len(poll(ctx, client))))
		client.Close()
		time.Sleep(15 * time.Second)
	}
}

func poll(ctx context.Context, client *kgo.Client) []*kgo.Record {
	fetches := client.PollFetches(ctx)
	check(fetches.Err())
	return fetches.Records()
}
