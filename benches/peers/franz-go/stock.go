package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	newPartitions = flag.Int("partitions", 1, "create: partitions of the topic")
	recordRate    = flag.Int("rate", 0, "stock: records a second of all producers; 0 for no limit")
	lead          = flag.Duration("lead", time.Second, "stock: how long records flow before the measurement")
	windowCount   = flag.Int("windows", 1, "stock: measurements in a row, each of -duration")
	external      = flag.String("external", "", "stock: a program that produces in place of franz-go")
)

const (
	stockProducerCount = 4
	stockValueBytes    = 1024
)

// create returns when every partition of the new topic has taken a record.
func create(ctx context.Context) {
	client := connect(kgo.UnknownTopicRetries(-1))
	defer client.Close()
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(120_000)
	must(admin.CreateTopic(ctx, int32(*newPartitions), int16(*replicaCount), nil, *topic))
	for partition := range int32(*newPartitions) {
		client.Produce(ctx, &kgo.Record{Partition: partition}, checkDelivery)
	}
	check(client.Flush(ctx))
}

func remove(ctx context.Context) {
	must(kadm.NewClient(connect()).DeleteTopic(ctx, *topic))
}

// stock runs producers and one consumer. It prints "begin", then for each window the records consumed a second and their
// p50 and p99 latency in ms. A key starts with the time at which its record was due, in Unix microseconds.
// Without a rate there is one window, which lasts until the consumer has every record.
func stock(ctx context.Context) {
	ends := endOffsets(ctx)
	consumer := connect(kgo.ConsumePartitions(ends.Offsets().KOffsets()))
	var consumed atomic.Int64
	var lock sync.Mutex
	var latencies []int64
	flowing := make(chan struct{})
	noteFlowing := sync.OnceFunc(func() { close(flowing) })
	go func() {
		for {
			fetches := consumer.PollFetches(ctx)
			check(fetches.Err())
			noteFlowing()
			now := time.Now().UnixMicro()
			lock.Lock()
			for record := range fetches.RecordsAll() {
				latencies = append(latencies, now-int64(binary.BigEndian.Uint64(record.Key)))
			}
			lock.Unlock()
			consumed.Add(int64(fetches.NumRecords()))
		}
	}()
	take := func() (taken []int64, at time.Time) {
		lock.Lock()
		defer lock.Unlock()
		taken, latencies = latencies, nil
		return taken, time.Now()
	}
	start := startOwnProducers
	if *external != "" {
		start = startExternalProducers
	}
	stop := sync.OnceFunc(start(ctx))
	defer stop()
	<-flowing
	time.Sleep(*lead)
	_, began := take()
	fmt.Println("begin")
	for range *windowCount {
		time.Sleep(*duration)
		if *recordRate == 0 {
			stop()
			for produced := sum(endOffsets(ctx)) - sum(ends); consumed.Load() < produced; {
				time.Sleep(time.Millisecond)
			}
		}
		window, ended := take()
		if len(window) == 0 {
			log.Fatal("no record arrived during the measurement")
		}
		slices.Sort(window)
		ms := func(percent int) float64 { return float64(window[len(window)*percent/100]) / 1000 }
		fmt.Printf("%.0f %.2f %.2f\n", float64(len(window))/ended.Sub(began).Seconds(), ms(50), ms(99))
		began = ended
	}
}

func endOffsets(ctx context.Context) kadm.ListedOffsets {
	ends := must(kadm.NewClient(connect()).ListEndOffsets(ctx, *topic))
	check(ends.Error())
	return ends
}

func sum(offsets kadm.ListedOffsets) (total int64) {
	offsets.Each(func(listed kadm.ListedOffset) { total += listed.Offset })
	return total
}

func startOwnProducers(ctx context.Context) (stop func()) {
	value := make([]byte, stockValueBytes)
	must(rand.Read(value))
	var isStopping atomic.Bool
	var producers sync.WaitGroup
	for range stockProducerCount {
		client := must(kgo.NewClient(kgo.SeedBrokers(*broker), kgo.DefaultProduceTopic(*topic),
			kgo.ProducerLinger(5*time.Millisecond), kgo.ProducerBatchCompression(kgo.NoCompression())))
		producers.Go(func() {
			for due := time.Now(); !isStopping.Load(); {
				if *recordRate == 0 {
					due = time.Now()
				} else {
					due = due.Add(stockProducerCount * time.Second / time.Duration(*recordRate))
					time.Sleep(time.Until(due))
				}
				key := make([]byte, 16)
				binary.BigEndian.PutUint64(key, uint64(due.UnixMicro()))
				binary.BigEndian.PutUint64(key[8:], mathrand.Uint64())
				client.Produce(ctx, kgo.KeySliceRecord(key, value), checkDelivery)
			}
			check(client.Flush(ctx))
		})
	}
	return func() {
		isStopping.Store(true)
		producers.Wait()
	}
}

// The program gets the broker, the topic and the rate, and produces until its standard input ends.
func startExternalProducers(ctx context.Context) (stop func()) {
	command := exec.CommandContext(ctx, *external, *broker, *topic, strconv.Itoa(*recordRate))
	command.Stderr = os.Stderr
	input := must(command.StdinPipe())
	check(command.Start())
	var exit sync.WaitGroup
	exit.Go(func() { check(command.Wait()) })
	return func() {
		check(input.Close())
		exit.Wait()
	}
}
