package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	partitionCount        = 2
	recordsPerTransaction = 10
)

type producer struct {
	client          *kgo.Client
	number          uint32
	sentCount       uint32
	commits, totals []time.Duration
}

// transactions prints transactions a second, then in milliseconds the p50 and p99 of a commit and the p99 of a transaction.
func transactions(ctx context.Context) {
	createTopic(ctx, partitionCount)
	producers := make([]*producer, *producerCount)
	for number := range producers {
		client := connect(kgo.TransactionalID(fmt.Sprintf("%s-%d", *topic, number)))
		defer client.Close()
		producers[number] = &producer{client: client, number: uint32(number)}
	}
	// The first transaction also opens connections and gets a producer id.
	inParallel(producers, func(p *producer) { p.transact(ctx) })
	began := time.Now()
	inParallel(producers, func(p *producer) {
		for time.Since(began) < *duration {
			commit, total := p.transact(ctx)
			p.commits, p.totals = append(p.commits, commit), append(p.totals, total)
		}
	})
	elapsed := time.Since(began)
	checkCommitted(ctx, producers)

	var commits, totals []time.Duration
	for _, p := range producers {
		commits, totals = append(commits, p.commits...), append(totals, p.totals...)
	}
	fmt.Println(float64(len(commits))/elapsed.Seconds(), percentileMs(commits, 50), percentileMs(commits, 99), percentileMs(totals, 99))
}

func (p *producer) transact(ctx context.Context) (commit, total time.Duration) {
	began := time.Now()
	check(p.client.BeginTransaction())
	for range recordsPerTransaction {
		key := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, p.number), p.sentCount)
		record := &kgo.Record{Partition: int32(p.sentCount % partitionCount), Key: key, Value: make([]byte, *valueBytes)}
		p.client.Produce(ctx, record, checkDelivery)
		p.sentCount++
	}
	check(p.client.Flush(ctx))
	flushed := time.Now()
	check(p.client.EndTransaction(ctx, kgo.TryCommit))
	return time.Since(flushed), time.Since(began)
}

// checkCommitted reads every record back: once, and in its producer's order.
func checkCommitted(ctx context.Context, producers []*producer) {
	var count int64
	for _, p := range producers {
		count += int64(p.sentCount)
	}
	seen := make([][partitionCount]uint32, len(producers))
	consume(ctx, count, func(record *kgo.Record) {
		number, sequence := binary.BigEndian.Uint32(record.Key), binary.BigEndian.Uint32(record.Key[4:])
		if expected := seen[number][record.Partition]*partitionCount + uint32(record.Partition); sequence != expected {
			log.Fatalf("offset %d has record %d of producer %d, expected %d", record.Offset, sequence, number, expected)
		}
		seen[number][record.Partition]++
	})
}

func inParallel(producers []*producer, work func(*producer)) {
	var group sync.WaitGroup
	for _, p := range producers {
		group.Go(func() { work(p) })
	}
	group.Wait()
}
